/** Checks an index from outside: its records against each other, and its answers against the rows as commands see them. */

import assert from 'node:assert/strict';
import { NOT_ASKED, slotOfKey } from '../../../src/keyspace/rows/buckets.ts';
import { bytesOf, latin1 } from '../../../src/util/bytes.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { lookup, type Store } from '../../../src/engine/store.ts';
import {
  indexStart,
  RECORD_KEY_AT,
  recordKey,
  recordKind,
  slotOfRecord,
} from '../../../src/search/index/index-keys.ts';
import { keyHash, type LocalMatches, type LocalSearch } from '../../../src/search/index/local-search.ts';
import { total } from '../../../src/search/index/slot-totals.ts';
import type { StoredIndex } from '../../../src/search/index/stored-index.ts';
import { putEntryChanges } from '../../../src/search/index/entries/terms-record.ts';
import { inspectRow } from '../../../src/search/index/view-document.ts';
import type { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { Miss } from '../../../src/keyspace/rows/miss.ts';
import { valueAt } from '../../../src/search/query/column.ts';
import type { IndexDefinition } from '../../../src/search/query/definition.ts';
import type { Document } from '../../../src/search/query/document.ts';
import { matchDocument } from '../../../src/search/query/match.ts';
import { compareRanked, type Ranked } from '../../../src/search/query/search.ts';
import { MemoryStore } from '../../support/memory-store.ts';
import { documentIn, type DocumentTask } from '../../../src/search/index/document-job.ts';
import { termsKind } from '../../../src/search/index/record-header.ts';
import { Reading, type Sliced } from '../../../src/keyspace/rows/reading.ts';
import { file } from '../../../src/search/index/segments/columns.ts';
import { type SegmentSet, serialOf } from '../../../src/search/index/segments/segment-set.ts';
import { inspect } from 'node:util';
import type { LocalTable } from '../../../src/search/index/find-table.ts';
import { type Chunk, isInHashRange } from '../../../src/search/index/table.ts';
import type { Tuple } from '../../../src/search/query/projection.ts';

/** The keys and values in [lower, upper), with one character per byte. */
export async function recordsIn(store: Store, lower: Uint8Array, upper: Uint8Array): Promise<[string, string][]> {
  const records: [string, string][] = [];
  const cursor = store.cursor({ lower, upper });
  for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
    if (step === lookup.MISS) await cursor.load();
    else records.push([latin1(cursor.key), latin1(cursor.value)]);
  }
  cursor.close();
  return records;
}

/** The key and serial of each live document. */
function* liveDocuments(store: Store, segments: SegmentSet): Sliced<string[]> {
  const reading = new Reading(store);
  const found: string[] = [];
  for (const view of segments.views(reading)) {
    const docs = yield* view.live(view.all);
    const serials = yield* view.numbers(file.SERIAL, docs);
    for (const [i, key] of (yield* view.keys(docs)).entries()) found.push(`${key} ${serials[i]}`);
  }
  reading.close();
  return found.sort();
}

async function finished<T>(slices: Sliced<T>): Promise<T> {
  for (;;) {
    const step = slices.next();
    if (step.done === true) return step.value;
    await step.value;
  }
}

async function entriesListedIn(records: readonly [string, string][], number: number): Promise<string[]> {
  const listed = new MemoryStore();
  const batch = listed.newBatch();
  const replica = { number, noteSeveralValues: () => {}, noteDue: () => {} };
  for (const [key, record] of records) {
    putEntryChanges(batch, replica, {
      key: key.slice(RECORD_KEY_AT),
      before: undefined,
      after: bytesOf(record),
      document: undefined,
    });
  }
  listed.write(batch);
  return await entriesIn(listed, number);
}

async function entriesIn(store: Store, number: number): Promise<string[]> {
  return (await recordsIn(store, indexStart(number), recordKey(number, recordKind.PROGRESS))).map(([key]) => key);
}

/** The live documents, or the entries, are those that the records of the keys name, and the totals count those records. */
export async function assertRecordsAgree(store: Store, index: StoredIndex): Promise<void> {
  const { number, segments } = index;
  const documents = new Int32Array(SLOT_COUNT);
  for (let slot = 0; slot < SLOT_COUNT; slot++) documents[slot] = index.totals.of(slot, total.DOCUMENTS);
  const recordCount = index.totals.sum(total.RECORDS);
  const [held, records] = await Promise.all([
    segments === undefined ? entriesIn(store, number) : finished(liveDocuments(store, segments)),
    recordsIn(store, recordKey(number, recordKind.TERMS), indexStart(number + 1)),
  ]);
  for (const [key, record] of records) {
    const slot = slotOfRecord(bytesOf(key));
    if (record.charCodeAt(0) === termsKind.DOCUMENT) documents[slot] = (documents[slot] as number) - 1;
  }
  const named = segments && records.map(([key, record]) => `${key.slice(RECORD_KEY_AT)} ${serialOf(bytesOf(record))}`);
  assert.deepEqual(held, named?.sort() ?? (await entriesListedIn(records, number)));
  assert.equal(recordCount, records.length);
  assert.equal(
    documents.findIndex((count) => count !== 0),
    -1,
    'a slot has the wrong number of documents',
  );
}

/** Reads the documents of these keys through a view, without any index code that a search uses. */
export function documentsOf(
  keyspace: Keyspace,
  definition: IndexDefinition,
  keys: readonly string[],
  nowMs: number,
): Promise<Map<string, Document>> {
  return resultsOf(
    keyspace,
    { definition, name: 'document', settings: null, run: (value) => documentIn(definition, value) },
    keys,
    nowMs,
  );
}

export async function resultsOf<T>(
  keyspace: Keyspace,
  task: DocumentTask<T | undefined>,
  keys: readonly string[],
  nowMs: number,
): Promise<Map<string, T>> {
  const results = new Map<string, T>();
  const view = keyspace.newView();
  for (const key of keys) {
    for (;;) {
      view.begin(0, nowMs);
      try {
        const result = inspectRow(view, view.row(bytesOf(key)), task);
        if (result !== undefined) results.set(key, result);
        break;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
  }
  return results;
}

/** Compares an answer with what follows from matching every document. Returns the number of matches. */
export function assertAnswer(answer: LocalMatches, request: LocalSearch, documents: Map<string, Document>): number {
  const { search, statistics, buckets, after, limit, watched } = request;
  const bucketOf = (key: string): number => buckets?.ofSlot[slotOfKey(key)] ?? 0;
  const all: Ranked[] = [];
  const counts = new Uint32Array(buckets?.count ?? 1);
  const hashes = new Uint32Array(counts.length);
  for (const [key, document] of documents) {
    const match = matchDocument(search, key, document, statistics);
    const bucket = bucketOf(key);
    if (match === undefined || bucket === NOT_ASKED) continue;
    all.push({ key, sortValue: match.sortValue });
    counts[bucket] = (counts[bucket] as number) + 1;
    if (buckets !== undefined) hashes[bucket] = (hashes[bucket] as number) + keyHash(key);
  }
  all.sort((a, b) => compareRanked(search.order, a, b));
  const rest = all.filter((match) => after === undefined || compareRanked(search.order, match, after) > 0);
  const what = JSON.stringify({ id: request.id, ...search.request, limit, after, counts: request.counts });
  const plain = (matches: readonly Ranked[]): string[] => matches.map(({ key, sortValue }) => `${key} ${sortValue}`);
  assert.deepEqual(plain(answer.matches), plain(rest.slice(0, limit)), what);
  assert.equal(answer.hasMore, rest.length > limit, what);
  if (request.counts === false) return all.length;
  assert.deepEqual([answer.counts, answer.hashes], [counts, hashes], what);
  const watchedMatches = all.map(({ key }) => key).filter((key) => watched?.has(key));
  assert.deepEqual(answer.watchedMatches.toSorted(), watchedMatches.toSorted(), what);
  return all.length;
}

/** The same request for an index that no node has, which is answered by a scan. */
export function unindexed<R extends Pick<LocalSearch, 'search'>>(request: R): R {
  const { search } = request;
  return { ...request, search: { ...search, definition: { ...search.definition, name: 'not on this node' } } };
}

/** Compares a table, which has its keys, with the tuples of every row. Returns its number of tuples. */
export function assertTable(chunks: readonly Chunk[], request: LocalTable, ofRows: Map<string, Tuple[]>): number {
  const { projection, buckets, locked } = request;
  const isWanted = (key: string): boolean =>
    isInHashRange(request, keyHash(key)) && !locked.includes(key) && buckets?.ofSlot[slotOfKey(key)] !== NOT_ASKED;
  const expected = [...ofRows].flatMap(([key, tuples]) =>
    isWanted(key) ? tuples.map((tuple) => [key, ...tuple]) : [],
  );
  const actual = chunks.flatMap(({ keys, columns }) =>
    keys.map((key, i) => [key, ...columns.map((column) => valueAt(column, i))]),
  );
  const plain = (tuples: Tuple[]): string[] =>
    projection.kind === 'terms' && projection.isDistinct
      ? [...new Set(tuples.map((tuple) => inspect(tuple.slice(1))))]
      : tuples.map((tuple) => inspect(tuple));
  assert.deepEqual(
    plain(actual).sort(),
    plain(expected).sort(),
    JSON.stringify([request.id, request.search.request, projection]),
  );
  return actual.length;
}
