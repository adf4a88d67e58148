/** Makes the tuples of a projection from the columns and the dictionary of one part. */

import { conversionOf, KEY_PROPERTY, type LoadRequest } from '../../../aggregate/loads.ts';
import type { ByteText } from '../../../../util/byte-text.ts';
import { type Column, columnOf } from '../../../query/column.ts';
import { attributeNamed, type IndexDefinition } from '../../../query/definition.ts';
import type { Projection, TermSelector, TermsProjection, ValuesProjection } from '../../../query/projection.ts';
import { cost, type Sliced } from '../../../../keyspace/rows/reading.ts';
import { type Chunk, CHUNK_TUPLES, type TableRequest } from '../../table.ts';
import type { Decoded } from '../blob-cache.ts';
import { cellColumnOf, file, isStored, valueFile } from '../columns.ts';
import type { TermEntry } from '../dictionary.ts';
import { difference, type Docs, DocUnion, seek, selectRange } from '../docs.ts';
import { fieldOf, IRREGULAR, withoutField } from '../fields.ts';
import { leastOf, type PartView } from '../part-view.ts';
import { Segment } from '../segment.ts';
import { CellCoder } from './cell-coder.ts';
import { bytesToRemember, fieldsOf, isCut, termsLike } from './expansion.ts';
import type { PartMatcher } from './part-matcher.ts';

/** Whether the segments of this definition have the values of the projection. */
export function isProjectable(definition: IndexDefinition, projection: Projection): boolean {
  const { attributes, on } = definition;
  if (projection.kind === 'terms')
    return projection.selectors.every((each) => each.attributes.every((i) => attributes[i]?.isIndexed));
  return projection.loads.every(({ source, showsAllMatches }) => {
    const attribute = attributes[attributeNamed(definition, source)];
    return (
      source === KEY_PROPERTY || (attribute !== undefined && isStored(attribute) && (on === 'hash' || !showsAllMatches))
    );
  });
}

export interface TableSink {
  readonly request: TableRequest;
  /** For each selector of a distinct projection, the words that have a tuple already. */
  readonly seen: Set<ByteText>[];
  /** `share` says roughly how much of the part is done. It may throw to end the work. */
  add(chunk: Chunk, share: number): void;
}

/** Adds the tuples of the documents to the sink. Returns the documents that it has left out, since only their rows have them. */
export function projectPart(matcher: PartMatcher, docs: Docs, sink: TableSink): Sliced<Docs> {
  const { projection } = sink.request;
  if (docs.length === 0) return matcher.view.reading.paced(docs);
  return projection.kind === 'values'
    ? projectValues(matcher, docs, projection, sink)
    : projectTerms(matcher, docs, projection, sink);
}

function* projectValues({ view }: PartMatcher, docs: Docs, { loads }: ValuesProjection, sink: TableSink): Sliced<Docs> {
  const union = new DocUnion(view.size);
  for (const { source } of loads) {
    const attribute = attributeNamed(view.part.definition, source);
    if (attribute >= 0) yield* view.addHolders(yield* view.find(fieldOf(attribute) + IRREGULAR), docs, union);
  }
  const irregular = union.result();
  const regular = difference(docs, irregular);
  const readers = loads.map((load) => readerOf(view, load));
  const step = Math.ceil(CHUNK_TUPLES / Math.max(1, loads.length / 4));
  for (let from = 0; from < regular.length; from += step) {
    const some = regular.subarray(from, from + step);
    const columns: Column[] = [];
    for (const read of readers) columns.push(yield* read(some));
    const stamps = yield* view.numbers(file.STAMP, some);
    sink.add({ ...(yield* identify(view, some, sink)), stamps, columns }, (from + some.length) / regular.length);
  }
  return irregular;
}

function* identify(view: PartView, docs: Docs, { request }: TableSink): Sliced<Pick<Chunk, 'addresses' | 'keys'>> {
  return { addresses: yield* view.numbers(file.ADDRESS, docs), keys: request.withKeys ? yield* view.keys(docs) : [] };
}

function readerOf(view: PartView, { source, isExplicit }: LoadRequest): (docs: Docs) => Sliced<Column> {
  if (source === KEY_PROPERTY) {
    return function* (docs) {
      return columnOf(yield* view.keys(docs));
    };
  }
  const { definition } = view.part;
  const position = attributeNamed(definition, source);
  const attribute = definition.attributes[position];
  if (attribute?.type === 'NUMERIC') return (docs) => view.numbers(valueFile(position), docs);
  const convert = conversionOf(definition.on === 'hash' ? attribute : undefined, isExplicit);
  const coder = new CellCoder(convert);
  return function* (docs) {
    const codes = new Uint16Array(docs.length);
    coder.beginChunk();
    yield* view.cells(cellColumnOf(definition, position), docs, (place, bytes, start, end) => {
      codes[place] = coder.codeOf(bytes, start, end);
    });
    return { codes, values: coder.values.slice() };
  };
}

interface Word {
  readonly word: ByteText;
  readonly entries: readonly TermEntry[];
  /** The document in which it was last found, or `NO_WITNESS`. While that one matches, no postings are read. */
  witness: number;
}

/** The terms of one part that a selector selects. */
interface Selection extends Decoded {
  readonly words: readonly Word[];
  /** These may stand for longer words, so the rows of their documents must decide. */
  readonly cut: readonly TermEntry[];
}

const NO_WITNESS = -1;

function selected(view: PartView, selector: TermSelector): Sliced<Selection> {
  const { part } = view;
  return part instanceof Segment
    ? part.remembered(JSON.stringify(selector), () => select(view, selector))
    : select(view, selector);
}

function* select(view: PartView, { attributes, pattern }: TermSelector): Sliced<Selection> {
  const words = new Map<ByteText, Word>();
  const cut: TermEntry[] = [];
  let heldBytes = pattern.text.length + 8 * attributes.length;
  for (const field of attributes.flatMap((attribute) => fieldsOf(view, attribute))) {
    const entries = yield* termsLike(view, field, pattern);
    heldBytes += 2 * bytesToRemember(entries);
    for (const entry of entries) {
      const word = withoutField(entry.term).slice(1);
      if (isCut(entry)) cut.push(entry);
      else words.set(word, { word, entries: [...(words.get(word)?.entries ?? []), entry], witness: NO_WITNESS });
      view.reading.spend(cost.STEP);
      if (view.reading.isDue) yield* view.reading.rest();
    }
  }
  return { words: [...words.values()], cut, heldBytes };
}

/** Replicas index concurrent writes in different orders. Up to this many holders, this close to the first, count as such. */
const CONCURRENT_HOLDERS = 16;
const CONCURRENT_DOCS = 1024;

/** Returns the oldest of the first holders. Other replicas are likely to choose the same key, which then need not be read. */
function* witnessOf(view: PartView, entries: readonly TermEntry[], docs: Docs): Sliced<number> {
  for (const entry of entries) {
    const reader = yield* view.postings(entry);
    if (!reader.next(docs)) continue;
    const first = docs[reader.place] as number;
    const holders = [first];
    while (holders.length < CONCURRENT_HOLDERS && reader.next(docs)) {
      const doc = docs[reader.place] as number;
      if (doc - first > CONCURRENT_DOCS) break;
      holders.push(doc);
    }
    return holders.length === 1 ? first : yield* oldestOf(view, new Int32Array(holders));
  }
  return NO_WITNESS;
}

/** Of documents with the same timestamp, it returns the one with the least address. */
function* oldestOf(view: PartView, docs: Docs): Sliced<number> {
  const stamps = yield* view.numbers(file.STAMP, docs);
  const oldest = selectRange(docs, stamps, -Infinity, leastOf(stamps));
  const addresses = yield* view.numbers(file.ADDRESS, oldest);
  return oldest[addresses.indexOf(leastOf(addresses))] as number;
}

interface Occurrence {
  readonly doc: number;
  readonly word: ByteText;
  readonly selector: number;
}

function* projectTerms(
  matcher: PartMatcher,
  docs: Docs,
  { selectors, isDistinct }: TermsProjection,
  sink: TableSink,
): Sliced<Docs> {
  const { view } = matcher;
  const union = new DocUnion(view.size);
  const selections: (readonly Word[])[] = [];
  for (const selector of selectors) {
    const { words, cut } = yield* selected(view, selector);
    for (const entry of cut) yield* view.addHolders(entry, docs, union);
    selections.push(words);
  }
  const unsure = union.result();
  const sure = difference(docs, unsure);
  const words = selections.reduce((sum, { length }) => sum + length, 0);
  const found: Occurrence[] = [];
  let done = 0;
  for (const [selector, selection] of selections.entries()) {
    const seen = (sink.seen[selector] ??= new Set());
    for (const each of selection) {
      const { word, entries } = each;
      done++;
      if (seen.has(word)) continue;
      if (isDistinct && sure[seek(sure, 0, each.witness)] !== each.witness)
        each.witness = yield* witnessOf(view, entries, sure);
      if (isDistinct && each.witness === NO_WITNESS) continue;
      for (const doc of isDistinct ? [each.witness] : yield* matcher.holdersOf(entries, sure)) {
        if (isDistinct) seen.add(word);
        if (found.push({ doc, word, selector }) === CHUNK_TUPLES)
          sink.add(yield* chunkOf(view, found.splice(0), sink), done / words);
      }
    }
  }
  if (found.length > 0) sink.add(yield* chunkOf(view, found, sink), 1);
  return unsure;
}

function* chunkOf(view: PartView, found: readonly Occurrence[], sink: TableSink): Sliced<Chunk> {
  const docs = new Int32Array(new Set(found.map(({ doc }) => doc))).sort();
  const { addresses, keys } = yield* identify(view, docs, sink);
  const places = found.map(({ doc }) => seek(docs, 0, doc));
  view.reading.spend(found.length * cost.STEP);
  return {
    addresses: new Float64Array(places.map((place) => addresses[place] as number)),
    stamps: new Float64Array(found.length),
    keys: keys.length === 0 ? keys : places.map((place) => keys[place] as ByteText),
    columns: [found.map(({ word }) => word), found.map(({ selector }) => selector)].map(columnOf),
  };
}
