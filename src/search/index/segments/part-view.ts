/** One part as of a snapshot: its live documents, its terms, and the values of its columns for a list of documents. */

import type { ByteText } from '../../../util/byte-text.ts';
import type { VectorAttribute } from '../../query/definition.ts';
import type { Vector } from '../../query/query.ts';
import { latin1 } from '../../../util/bytes.ts';
import { cost, type Reading, type Sliced } from '../../../keyspace/rows/reading.ts';
import { type CellColumn, cellColumnOf, file, KEY_COLUMN, NUMBER_PAGE_DOCS, vectorTypeOf } from './columns.ts';
import { BLOCK_TERMS, blockOf, type Dictionary, TermCursor, type TermEntry } from './dictionary.ts';
import {
  bitsOf,
  type Docs,
  type DocUnion,
  everyDoc,
  hasBit,
  NO_DOCS,
  seek,
  selectRange,
  setBit,
  withoutBits,
} from './docs.ts';
import { hits } from './hits.ts';
import type { Deletions, Part } from './part.ts';
import { PostingReader } from './postings.ts';
import { Segment } from './segment.ts';

/** A reader may rest after this many documents of a whole column. */
const LONGEST_RUN = 32_768;

/** The documents at the places [from, to) of `docs`. The value of a document is at `doc - firstDoc` of `values`. */
export interface NumberRun {
  readonly docs: Docs;
  readonly from: number;
  readonly to: number;
  readonly values: Float64Array;
  readonly firstDoc: number;
}

export class PartView {
  readonly part: Part;
  readonly reading: Reading;
  readonly size: number;
  private readonly firstDueMs: number;
  private deletions: Deletions;
  /** How many of `deletions.serials` belong to the snapshot. */
  private unresolved: number;
  private dictionary: Dictionary | undefined = undefined;
  private readonly reader = new PostingReader();

  /** Requires: it is called in the tick of the snapshot. */
  constructor(part: Part, reading: Reading) {
    this.part = part;
    this.reading = reading;
    this.size = part.size;
    this.firstDueMs = part.firstDueMs;
    this.deletions = part.deletions;
    this.unresolved = part.deletions.serials.length;
  }

  /** All documents, including the deleted ones. */
  get all(): Docs {
    return everyDoc(this.size);
  }

  /** Returns those of the documents that are not deleted. */
  *live(docs: Docs): Sliced<Docs> {
    if (docs.length === 0) return docs;
    const bits = yield* this.deleted();
    if (bits.length > 0) this.reading.spendItems(docs.length);
    return withoutBits(docs, bits);
  }

  /** Returns the bitset of some live documents. Its bits beyond the size mean nothing. */
  *bitsOfLive(docs: Docs): Sliced<Int32Array> {
    const deleted = yield* this.deleted();
    const areAll = docs.length === this.size - this.deletions.count;
    const bits = bitsOf(areAll ? NO_DOCS : docs, this.size);
    if (areAll) for (let i = 0; i < bits.length; i++) bits[i] = ~(deleted[i] ?? 0);
    this.reading.spendItems(areAll ? bits.length : docs.length);
    return bits;
  }

  /** Returns the bitset of the deleted documents, and leaves it with the part for later readers. */
  *deleted(): Sliced<Int32Array> {
    const { part, deletions: before, unresolved } = this;
    if (unresolved === 0) return before.bits;
    const bits = bitsOf(NO_DOCS, this.size);
    bits.set(before.bits);
    let { count } = before;
    for (const doc of yield* this.docsOf(before.serials.slice(0, unresolved))) {
      if (!hasBit(bits, doc)) count++;
      setBit(bits, doc);
    }
    this.deletions = { bits, count, serials: before.serials.slice(unresolved) };
    this.unresolved = 0;
    if (part.deletions === before) part.deletions = this.deletions;
    return bits;
  }

  /** Returns the documents with these serials. It ignores serials that the part lacks. */
  *docsOf(serials: readonly number[]): Sliced<number[]> {
    const { part, reading, size } = this;
    const pages: (Float64Array | undefined)[] = [];
    const docs: number[] = [];
    for (const serial of serials) {
      if (serial < part.firstSerial || serial >= part.endSerial) continue;
      for (let low = 0, high = size; low < high;) {
        const doc = (low + high) >>> 1;
        const page = Math.floor(doc / NUMBER_PAGE_DOCS);
        const found = (pages[page] ??= yield* part.numberPage(reading, file.SERIAL, page))[
          doc % NUMBER_PAGE_DOCS
        ] as number;
        if (found === serial) docs.push(doc);
        if (found <= serial) low = doc + 1;
        if (found >= serial) high = doc;
      }
      reading.spend(cost.STEP);
      if (reading.isDue) yield* reading.rest();
    }
    return docs;
  }

  /** Returns the live documents that have expired, or have an expired field. */
  *due(nowMs: number): Sliced<Docs> {
    if (nowMs < this.firstDueMs) return NO_DOCS;
    const docs = yield* this.live(this.all);
    const times = yield* this.numbers(file.DUE, docs);
    if (this.part.size === this.size) this.part.firstDueMs = leastOf(times);
    return selectRange(docs, times, 0, nowMs);
  }

  *cursor(): Sliced<TermCursor> {
    return new TermCursor((this.dictionary ??= yield* this.part.dictionary(this.reading)));
  }

  *find(term: ByteText): Sliced<TermEntry | undefined> {
    const cursor = yield* this.cursor();
    yield* cursor.seek(term);
    this.reading.spend(cost.SEEK);
    if (this.reading.isDue) yield* this.reading.rest();
    return cursor.term === term ? cursor.entry : undefined;
  }

  /** Estimates the number of terms in [from, to). */
  *termsBetween(from: ByteText, to: ByteText): Sliced<number> {
    const { bounds } = (this.dictionary ??= yield* this.part.dictionary(this.reading));
    return BLOCK_TERMS * (blockOf(bounds, to) - blockOf(bounds, from));
  }

  /** Returns a reader that is valid until the next call, which also accounts for its work. */
  *postings({ list }: TermEntry, withPositions = false): Sliced<PostingReader> {
    const { reading, reader } = this;
    reading.spendItems(2 * reader.decoded);
    if (reading.isDue) yield* reading.rest();
    return reader.open(typeof list === 'number' ? yield* this.part.longList(reading, list, withPositions) : list);
  }

  /** Adds those of the documents that have the term to `holders`. */
  *addHolders(entry: TermEntry | undefined, docs: Docs, holders: DocUnion): Sliced<void> {
    if (entry !== undefined) addPostings(yield* this.postings(entry), docs, holders);
  }

  /** Returns the value of each document. */
  *numbers(ofFile: number, docs: Docs): Sliced<Float64Array> {
    const values = new Float64Array(docs.length);
    yield* this.numberPages(ofFile, docs, (run) => gather(run, values));
    return values;
  }

  /** Like `numbers`, for the columns of `spreadRuns`. */
  *spreadNumbers(ofFile: number, docs: Docs): Sliced<Float64Array> {
    const values = new Float64Array(docs.length);
    yield* this.spreadRuns(ofFile, docs, (run) => gather(run, values));
    return values;
  }

  /**
   * Visits the values of the documents in one of the few columns that every search reads. If the documents may lie on most
   * pages, one lookup of the whole column replaces one for each page.
   */
  *spreadRuns(ofFile: number, docs: Docs, visit: (run: NumberRun) => void): Sliced<void> {
    const { part, reading } = this;
    const isSpread = part instanceof Segment && docs.length * NUMBER_PAGE_DOCS >= part.size;
    const values = isSpread ? yield* part.numberColumn(reading, ofFile) : undefined;
    if (values === undefined) {
      yield* this.numberPages(ofFile, docs, visit);
      return;
    }
    for (let from = 0; from < docs.length; from += LONGEST_RUN) {
      const to = Math.min(from + LONGEST_RUN, docs.length);
      visit({ docs, from, to, values, firstDoc: 0 });
      reading.spendItems(to - from);
      if (reading.isDue) yield* reading.rest();
    }
  }

  /** Returns the documents whose `keyHash` is in [least, end). */
  *withHashIn(docs: Docs, least: number, end: number): Sliced<Docs> {
    const kept = new Int32Array(docs.length);
    let count = 0;
    yield* this.numberPages(file.ADDRESS, docs, ({ from, to, values, firstDoc }) => {
      let at = count;
      for (let i = from; i < to; i++) {
        const hash = (values[(docs[i] as number) - firstDoc] as number) >>> 0;
        // A branch on a hash could not be predicted.
        kept[at] = docs[i] as number;
        at += +(hash >= least) & +(hash < end);
      }
      count = at;
    });
    return kept.subarray(0, count);
  }

  private *numberPages(ofFile: number, docs: Docs, visit: (run: NumberRun) => void): Sliced<void> {
    const { part, reading } = this;
    for (let from = 0; from < docs.length;) {
      const page = Math.floor((docs[from] as number) / NUMBER_PAGE_DOCS);
      const to = seek(docs, from, (page + 1) * NUMBER_PAGE_DOCS);
      const values = yield* part.numberPage(reading, ofFile, page);
      visit({ docs, from, to, values, firstDoc: page * NUMBER_PAGE_DOCS });
      reading.spendItems(to - from);
      if (reading.isDue) yield* reading.rest();
      from = to;
    }
  }

  /** Visits the cell of each document, with its place in `docs`. The bytes stay valid only if the column is cached. */
  *cells(
    column: CellColumn,
    docs: Docs,
    visit: (place: number, bytes: Uint8Array, start: number, end: number) => void,
  ): Sliced<void> {
    const { part, reading } = this;
    for (let place = 0; place < docs.length;) {
      const page = Math.floor((docs[place] as number) / column.pageDocs);
      const first = page * column.pageDocs;
      const to = seek(docs, place, first + column.pageDocs);
      const { bytes, starts } = yield* part.cellPage(reading, column, page);
      reading.spendItems(16 * (to - place));
      for (; place < to; place++) {
        const cell = (docs[place] as number) - first;
        visit(place, bytes, starts[cell] as number, starts[cell + 1] as number);
      }
      if (reading.isDue) yield* reading.rest();
    }
  }

  /** Visits the text of each document, which is undefined if it has none. */
  texts(column: CellColumn, docs: Docs, visit: (place: number, text: ByteText | undefined) => void): Sliced<void> {
    return this.cells(column, docs, (place, bytes, start, end) =>
      visit(place, start === end ? undefined : latin1(bytes, start + 1, end)),
    );
  }

  *keys(docs: Docs): Sliced<ByteText[]> {
    const keys: ByteText[] = [];
    yield* this.texts(KEY_COLUMN, docs, (_, key = '') => keys.push(key));
    return keys;
  }

  /** Visits each vector of each document. A vector is valid only during its visit. */
  vectors(position: number, docs: Docs, visit: (place: number, vector: Vector) => void): Sliced<void> {
    const { definition } = this.part;
    const attribute = definition.attributes[position] as VectorAttribute;
    const { dimensions } = attribute;
    const Type = vectorTypeOf(attribute);
    return this.cells(cellColumnOf(definition, position), docs, (place, { buffer, byteOffset }, start, end) => {
      for (let at = start; at < end; at += dimensions * Type.BYTES_PER_ELEMENT) {
        visit(place, new Type(buffer as ArrayBuffer, byteOffset + at, dimensions));
      }
    });
  }
}

// V8 optimizes a loop sooner and better outside a generator.

function gather({ docs, from, to, values, firstDoc }: NumberRun, gathered: Float64Array): void {
  for (let i = from; i < to; i++) gathered[i] = values[(docs[i] as number) - firstDoc] as number;
}

function addPostings(reader: PostingReader, docs: Docs, holders: DocUnion): void {
  for (let count = reader.nextHits(docs); count >= 0; count = reader.nextHits(docs))
    holders.addAt(docs, hits.places, count);
}

export function leastOf(values: Float64Array): number {
  let least = Infinity;
  for (let i = 0; i < values.length; i++) least = Math.min(least, values[i] as number);
  return least;
}
