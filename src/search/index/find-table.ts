/** Makes a table (table.ts) from one snapshot. It has the tuples that `projectionTask` would give for every row. */

import type { ByteText } from '../../util/byte-text.ts';
import type { Tuple } from '../query/projection.ts';
import { slotOfAddress } from './segments/columns.ts';
import type { Docs } from './segments/docs.ts';
import type { PartView } from './segments/part-view.ts';
import { PartMatcher } from './segments/query/part-matcher.ts';
import { isProjectable, projectPart, type TableSink } from './segments/query/part-table.ts';
import { SegmentSearch } from './segments/query/segment-search.ts';
import type { SegmentSet } from './segments/segment-set.ts';
import { projectionTask } from './document-tasks.ts';
import type { Choice } from './index-choice.ts';
import { BucketSums } from './bucket-sums.ts';
import { bucketCountsOf, keyHash, type StatisticsRequest } from './local-search.ts';
import { cost, type Sliced } from '../../keyspace/rows/reading.ts';
import { type SearchedStore, SnapshotSearch } from './snapshot-search.ts';
import { addToDigests } from './table-digest.ts';
import {
  ALL_HASHES,
  bytesOfChunk,
  bytesOfTuples,
  type Chunk,
  chunksOf,
  isInHashRange,
  type KeyTuples,
  selectTuples,
  type TableAnswer,
  type TableRequest,
} from './table.ts';

export interface LocalTable extends StatisticsRequest, TableRequest {
  /** These keys are left out. */
  readonly locked: readonly ByteText[];
}

const UNAVAILABLE: TableAnswer = { kind: 'unavailable' };

/** Keys with more than this share of a table would need very many ranges. */
const MAX_SHARE_OF_KEY = 1 / 8;

/** The size of a table is extrapolated from its beginning, with this reserve, and to no more than this many times that. */
const RESERVE = 1.2;
const MAX_PARTS = 16;

/** Thrown to end the work with an answer other than a table. */
class GivenUp {
  readonly answer: TableAnswer;
  constructor(answer: TableAnswer) {
    this.answer = answer;
  }
}

export function* findTable(
  searched: SearchedStore,
  { index, isExact }: Choice,
  request: LocalTable,
): Sliced<TableAnswer> {
  // Every range would scan the unbuilt slots again.
  if (index?.segments === undefined || !index.isFilled || !isExact) return UNAVAILABLE;
  if (request.search.keys !== undefined || !isProjectable(index.rows.definition, request.projection))
    return UNAVAILABLE;
  const snapshot = new SnapshotSearch(searched, index, request);
  try {
    return yield* new TableFinder(snapshot, request).run(index.segments);
  } catch (thrown) {
    if (thrown instanceof GivenUp) return thrown.answer;
    throw thrown;
  } finally {
    snapshot.close();
  }
}

class TableFinder implements TableSink {
  readonly request: LocalTable;
  readonly seen: Set<ByteText>[] = [];
  private readonly snapshot: SnapshotSearch;
  private readonly locked: ReadonlySet<ByteText>;
  private readonly chunks: Chunk[] = [];
  private readonly fromRows: KeyTuples[] = [];
  private readonly digests: BucketSums | undefined;
  /** Undefined if all buckets are supplied. Otherwise it has 1 for those that are. */
  private readonly isSupplied: Uint8Array | undefined;
  private bytes = 0;
  /** The shares of all documents that are in the finished parts, and in the current one. */
  private finished = 0;
  private current = 0;

  constructor(snapshot: SnapshotSearch, request: LocalTable) {
    this.request = request;
    this.snapshot = snapshot;
    this.locked = new Set(request.locked.filter((key) => isInHashRange(request, keyHash(key))));
    const { buckets, supplied } = request;
    if (buckets === undefined || supplied === undefined) return;
    this.digests = new BucketSums(buckets);
    this.isSupplied = new Uint8Array(buckets.count);
    for (const bucket of supplied) this.isSupplied[bucket] = 1;
  }

  *run(set: SegmentSet): Sliced<TableAnswer> {
    const { snapshot, request, chunks } = this;
    const { coverage, reading } = snapshot;
    const search = new SegmentSearch(snapshot, set, request);
    const task = projectionTask(request.search, request.projection);
    const read = (key: ByteText): void =>
      this.addRow(key, this.isWanted(key) ? snapshot.inspect(key, () => task) : undefined);
    const documents = search.views.reduce((sum, { size }) => sum + size, 0);
    coverage.distrust(this.locked);
    for (const view of search.views) {
      const matcher = new PartMatcher(view);
      const { sure, unsure } = yield* search.match(matcher);
      this.current = view.size / documents;
      yield* search.visitKeys(view, yield* projectPart(matcher, yield* this.inRange(view, sure), this), read);
      yield* search.visitKeys(view, unsure, read);
      this.finished += this.current;
    }
    yield* snapshot.visitKeys(coverage.rechecked(), read);
    yield* snapshot.scan(
      () => task,
      (key, _slot, tuples) => this.addRow(key, this.isWanted(key) ? tuples : undefined),
    );
    for (const chunk of chunksOf(this.fromRows)) {
      reading.spend(chunk.keys.length * cost.STEP);
      this.keep(yield* reading.paced(request.withKeys ? chunk : { ...chunk, keys: [] }));
    }
    const counts = this.digests === undefined ? [] : bucketCountsOf(this.digests);
    return { kind: 'table', chunks, counts, locked: [...this.locked] };
  }

  add(chunk: Chunk, share: number): void {
    this.grow(this.keep(chunk), share);
  }

  /** Adds a chunk to the digests, and its supplied tuples to the table. Returns the memory that those take. */
  private keep(chunk: Chunk): number {
    const { isSupplied } = this;
    const { buckets, supplied } = this.request;
    if (this.digests !== undefined) addToDigests(this.digests, chunk);
    if (supplied?.length === 0) return 0;
    const { addresses } = chunk;
    const kept =
      buckets === undefined || isSupplied === undefined
        ? chunk
        : selectTuples(
            chunk,
            (place) => isSupplied[buckets.ofSlot[slotOfAddress(addresses[place] as number)] as number] === 1,
          );
    if (kept.addresses.length === 0) return 0;
    this.chunks.push(kept);
    return bytesOfChunk(kept);
  }

  private isWanted(key: ByteText): boolean {
    return isInHashRange(this.request, keyHash(key)) && !this.locked.has(key);
  }

  private addRow(key: ByteText, tuples: readonly Tuple[] = []): void {
    if (tuples.length === 0) return;
    const bytes = bytesOfTuples(key, tuples);
    if (bytes > this.request.maxBytes * MAX_SHARE_OF_KEY) throw new GivenUp(UNAVAILABLE);
    this.fromRows.push({ key, stamp: this.snapshot.stamp, tuples });
    this.grow(bytes, 1);
  }

  private grow(bytes: number, share: number): void {
    this.bytes += bytes;
    if (this.bytes <= this.request.maxBytes) return;
    const parts = Math.ceil(RESERVE / (this.finished + share * this.current));
    throw new GivenUp({ kind: 'too-large', parts: Math.min(Math.max(parts, 2), MAX_PARTS) });
  }

  private *inRange(view: PartView, docs: Docs): Sliced<Docs> {
    const { request } = this;
    if (request.to - request.from === ALL_HASHES) return docs;
    return yield* view.withHashIn(docs, request.from, request.to);
  }
}
