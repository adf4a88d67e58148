/**
 * The secondary indexes of one node. It keeps its own copy of their definitions, so that after a restart the first write
 * already updates them.
 *
 * An index that this node does not have, or has not built, is searched by scanning. So nothing here decides what a search
 * returns, only how fast it is.
 */

import { textOf, utf8 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { type Batch, lookup, type Store } from '../../engine/store.ts';
import type { Search, Statistics } from '../../search/search.ts';
import type { KeyspaceState } from '../rows/keyspace-state.ts';
import type { IndexHook, WrittenRow } from '../rows/row-writer.ts';
import { Backfill, type BackfillOptions } from './backfill.ts';
import { describePlan } from './describe-plan.ts';
import { findMatches } from './find-matches.ts';
import { findStatistics } from './find-statistics.ts';
import { catalogKey, INDEX_NUMBERS, indexStart, numberOfCatalogKey } from './index-keys.ts';
import { IndexWriter } from './index-writer.ts';
import {
  type Buckets,
  type IdentifiedIndex,
  type IndexFigures,
  type LocalMatches,
  type LocalSearch,
  NOT_ASKED,
  type StatisticsRequest,
} from './local-search.ts';
import { DEFAULT_PLAN_LIMITS, type PlanLimits } from './plan-streams.ts';
import type { Sliced } from './reading.ts';
import { total } from './slot-totals.ts';
import { StoredIndex } from './stored-index.ts';

/** Indexes cover this logical database, as in Redis. */
export const INDEXED_DATABASE = 0;

export class LocalIndexes implements IndexHook {
  readonly store: Store;
  readonly state: KeyspaceState;
  /** The array is replaced whenever it changes. */
  stored: readonly StoredIndex[] = [];
  limits: PlanLimits = DEFAULT_PLAN_LIMITS;
  private readonly mayStore: () => boolean;
  private readonly writer: IndexWriter;
  private backfill: Backfill | undefined = undefined;
  /** The indexes that should exist, for as long as the stored ones differ from them. */
  private wanted: readonly IdentifiedIndex[] | undefined = undefined;

  /** `mayStore` says whether the data directory may contain indexes yet. */
  constructor(store: Store, state: KeyspaceState, mayStore: () => boolean) {
    this.store = store;
    this.state = state;
    this.mayStore = mayStore;
    this.writer = new IndexWriter(store, () => this.backfill?.wake());
  }

  /** The physical database that the indexes cover. */
  get database(): number {
    return this.state.databases[INDEXED_DATABASE] as number;
  }

  /** Whether the backfill has anything to do. */
  get hasWork(): boolean {
    return this.wanted !== undefined || this.stored.some((index) => index.pending.size > 0 || !index.isComplete);
  }

  /**
   * Reads the stored indexes. If `hasLostRecords`, their entries cannot be trusted, and are built again. Requires: no row
   * has been written since the store was opened. Rejects with an `EngineError`.
   */
  async load(hasLostRecords: boolean): Promise<void> {
    const stored: StoredIndex[] = [];
    const cursor = this.store.cursor({ lower: catalogKey(0), upper: catalogKey(INDEX_NUMBERS) });
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else
          stored.push(
            new StoredIndex(numberOfCatalogKey(cursor.key), JSON.parse(textOf(cursor.value)) as IdentifiedIndex),
          );
      }
    } finally {
      cursor.close();
    }
    if (!hasLostRecords) for (const index of stored) await index.load(this.store);
    this.install(stored);
    if (hasLostRecords && (stored.length > 0 || this.mayStore())) this.rebuild();
  }

  /** Starts the backfill. */
  start(options: BackfillOptions): void {
    this.backfill = new Backfill(this, options);
    this.install(this.stored);
  }

  /** Makes these the indexes of this node. If the store refuses that now, the backfill tries again. */
  follow(indexes: readonly IdentifiedIndex[]): void {
    this.wanted = indexes;
    if (!this.catchUp()) this.backfill?.wake();
  }

  catchUp(): boolean {
    const { wanted, stored } = this;
    if (wanted === undefined) return true;
    const wantedIds = new Set(wanted.map(({ id }) => id));
    const kept = stored.filter((index) => wantedIds.has(index.identified.id));
    const added = wanted.filter(({ id }) => this.find(id) === undefined);
    if (added.length > 0 && !this.mayStore()) return false;
    const batch = this.store.newBatch();
    for (const { number, identified } of stored) {
      if (wantedIds.has(identified.id)) continue;
      batch.deleteRange(indexStart(number), indexStart(number + 1));
      batch.delete(catalogKey(number));
    }
    const taken = new Set(stored.map(({ number }) => number));
    let number = 0;
    for (const { id, definition } of added) {
      while (taken.has(number)) number++;
      if (number < INDEX_NUMBERS) kept.push(this.create(batch, number++, { id, definition }));
    }
    try {
      if (batch.count > 0) this.store.write(batch, added.length === 0);
    } catch (error) {
      if (error instanceof EngineError) return false;
      throw error;
    }
    this.wanted = undefined;
    this.install(kept);
    return true;
  }

  /** The generator takes its snapshot in its first slice. It throws `EngineError`, but never `Miss`. */
  *search(request: LocalSearch): Sliced<LocalMatches> {
    return yield* findMatches(this, this.find(request.id), request);
  }

  *statistics(request: StatisticsRequest): Sliced<Statistics> {
    return yield* findStatistics(this, this.find(request.id), request);
  }

  explain(id: string, search: Search): string[] {
    return describePlan(this.find(id), search);
  }

  figures(id: string, buckets?: Buckets): IndexFigures {
    const index = this.find(id);
    const figures = { documents: 0, failures: 0, entries: 0, slots: 0, builtSlots: 0, lastFailure: index?.lastFailure };
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (buckets?.ofSlot[slot] === NOT_ASKED) continue;
      figures.slots++;
      if (index === undefined) continue;
      if (index.isBuilt(slot)) figures.builtSlots++;
      figures.documents += index.totals.of(slot, total.DOCUMENTS);
      figures.failures += index.totals.of(slot, total.FAILURES);
      figures.entries += index.totals.of(slot, total.ENTRIES);
    }
    return figures;
  }

  beginBatch(): void {
    this.writer.changes.clear();
  }

  putRow(batch: Batch, row: WrittenRow): void {
    this.writer.putRow(batch, this.stored, this.database, row);
  }

  write(batch: Batch, frees: boolean): number {
    return this.writer.changes.write(batch, this.stored, frees);
  }

  markStale(slots: readonly number[]): void {
    const batch = this.store.newBatch();
    for (const index of this.stored) for (const slot of slots) index.markStale(batch, slot);
    this.backfill?.wake();
    this.beginBatch();
    this.write(batch, true);
  }

  rebuild(): void {
    const batch = this.store.newBatch();
    batch.deleteRange(indexStart(0), indexStart(INDEX_NUMBERS));
    const fresh = this.stored.map(({ number, identified }) => new StoredIndex(number, identified));
    for (const index of fresh) putCatalogRecord(batch, index);
    this.store.write(batch, true);
    this.install(fresh);
  }

  private find(id: string): StoredIndex | undefined {
    return this.stored.find((index) => index.identified.id === id);
  }

  /** An index over an empty database is built from the start. */
  private create(batch: Batch, number: number, identified: IdentifiedIndex): StoredIndex {
    const index = new StoredIndex(number, identified);
    index.frontier = this.state.counts.nextSlot(this.database, 0, SLOT_COUNT);
    index.putProgress(batch);
    putCatalogRecord(batch, index);
    return index;
  }

  private install(stored: readonly StoredIndex[]): void {
    const kept = new Set(stored);
    for (const index of this.stored) index.isGone = !kept.has(index);
    this.stored = stored;
    this.state.indexes = stored.length === 0 ? undefined : this;
    if (this.hasWork) this.backfill?.wake();
  }
}

function putCatalogRecord(batch: Batch, { number, identified }: StoredIndex): void {
  batch.put(catalogKey(number), utf8(JSON.stringify(identified)));
}
