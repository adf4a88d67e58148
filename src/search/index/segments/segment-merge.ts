/** Writes the blobs of a new segment from the live documents of some parts. A flush is a merge whose only input is a tail. */

import { type ByteText, compareText } from '../../../util/byte-text.ts';
import { isApproximate } from '../../query/vectors.ts';
import { Heap } from '../../../util/heap.ts';
import { cost, type Sliced } from '../../../keyspace/rows/reading.ts';
import { type CellColumn, Cells, columnsOf, encodeNumbers, file, NUMBER_PAGE_DOCS } from './columns.ts';
import type { TermCursor } from './dictionary.ts';
import { attributeOf, termOfAlias } from './fields.ts';
import { leastOf } from './part-view.ts';
import { PartitionWriter } from './partition-writer.ts';
import { type PostingReader, PostingWriter } from './postings.ts';
import type { MergeInput, SegmentWriter } from './segment-writer.ts';
import { TermsWriter } from './stored-terms.ts';

/** A long list is copied in runs of about this many bytes, between which the merge may rest. */
const RUN_BYTES = 16 * 1024;

/** Returns what the summary says about the blobs. Requires: the inputs have some document. Throws `EngineError`. */
export function* writeSegment(
  writer: SegmentWriter,
  inputs: readonly MergeInput[],
): Sliced<{ termBytes: number; firstDueMs: number }> {
  for (const { view } of inputs) for (const name of view.part.traits) writer.traits.add(name);
  yield* writeTerms(writer, inputs);
  const termBytes = writer.bytes;
  const { numbers, cells } = columnsOf(writer.definition);
  for (const ofFile of numbers) yield* writeNumbers(writer, ofFile, yield* numbersOf(inputs, ofFile));
  for (const column of cells) yield* writeCells(writer, inputs, column);
  for (const [position, attribute] of writer.definition.attributes.entries()) {
    if (isApproximate(attribute)) yield* new PartitionWriter(writer, inputs, position).write();
  }
  writer.flush();
  return { termBytes, firstDueMs: leastOf(yield* numbersOf(inputs, file.DUE)) };
}

export function sizeOf(inputs: readonly MergeInput[]): number {
  return inputs.reduce((sum, { docs }) => sum + docs.length, 0);
}

function* numbersOf(inputs: readonly MergeInput[], ofFile: number): Sliced<Float64Array> {
  const values = new Float64Array(sizeOf(inputs));
  let first = 0;
  for (const { view, docs } of inputs) {
    values.set(yield* view.numbers(ofFile, docs), first);
    first += docs.length;
  }
  return values;
}

function* writeNumbers({ put, reading }: SegmentWriter, ofFile: number, values: Float64Array): Sliced<void> {
  for (let at = 0; at < values.length; at += NUMBER_PAGE_DOCS) {
    put(ofFile, at / NUMBER_PAGE_DOCS, encodeNumbers(values.subarray(at, at + NUMBER_PAGE_DOCS)));
    reading.spendItems(4 * NUMBER_PAGE_DOCS);
    if (reading.isDue) yield* reading.rest();
  }
}

function* writeCells({ put }: SegmentWriter, inputs: readonly MergeInput[], column: CellColumn): Sliced<void> {
  const cells = new Cells();
  let page = 0;
  for (const { view, docs } of inputs) {
    yield* view.cells(column, docs, (_, bytes, start, end) => {
      cells.output.raw(bytes, start, end);
      cells.endCell();
      if (cells.count === column.pageDocs) put(column.file, page++, cells.takePage());
    });
  }
  if (cells.count > 0) put(column.file, page, cells.takePage());
}

interface Source extends MergeInput {
  readonly cursor: TermCursor;
  /** The new number of its first document. */
  readonly first: number;
}

function* sourcesOf(inputs: readonly MergeInput[]): Sliced<Heap<Source>> {
  const sources = new Heap<Source>(
    (a, b) => compareText(a.cursor.term as ByteText, b.cursor.term as ByteText) || a.first - b.first,
  );
  let first = 0;
  for (const { view, docs } of inputs) {
    if (docs.length === 0) continue;
    const cursor = yield* view.cursor();
    yield* cursor.seek('');
    sources.push({ view, docs, cursor, first });
    first += docs.length;
  }
  return sources;
}

function* writeTerms({ put, reading, definition }: SegmentWriter, inputs: readonly MergeInput[]): Sliced<void> {
  const lengths = yield* numbersOf(inputs, file.LENGTH);
  const sources = yield* sourcesOf(inputs);
  const terms = new TermsWriter(put);
  const postings = new PostingWriter();
  /** The words whose documents are all deleted. Their aliases go with them. */
  const dropped = new Set<ByteText>();
  for (let source = sources.top; source !== undefined; source = sources.top) {
    const { view, cursor } = source;
    const { entry } = cursor;
    const { term } = entry;
    const isAlias = entry.count === 0;
    if (!isAlias) {
      const reader = yield* view.postings(entry, true);
      if (source.docs.length === view.size) postings.addList(reader, entry.count, source.first);
      else while (copyRun(reader, source, lengths, postings)) yield* reading.rest();
    }
    if (!cursor.step()) yield* cursor.nextBlock();
    if (cursor.term === undefined) sources.pop();
    else sources.replaceTop(source);
    reading.spend(2 * cost.STEP);
    if (sources.top?.cursor.term === term) continue;
    postings.endBlock();
    if (isAlias ? dropped.size === 0 || !dropped.has(termOfAlias(term)) : postings.count > 0) terms.add(term, postings);
    else if (!isAlias && definition.attributes[attributeOf(term)]?.type === 'TEXT') dropped.add(term);
    reading.spendItems(4 * postings.count + postings.positions.length);
    postings.clear();
    if (reading.isDue) yield* reading.rest();
  }
  terms.finish();
}

/** Returns false at the end of the list. */
function copyRun(
  reader: PostingReader,
  { docs, first }: Source,
  lengths: Float64Array,
  postings: PostingWriter,
): boolean {
  const { blocks, positions } = postings;
  for (const end = blocks.length + positions.length + RUN_BYTES; blocks.length + positions.length < end;) {
    if (!reader.next(docs)) return false;
    const doc = first + reader.place;
    postings.add(doc, reader.frequency, lengths[doc] as number, reader.positions());
  }
  return true;
}
