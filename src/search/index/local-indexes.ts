/**
 * The secondary indexes of one node. It keeps its own copy of their definitions, so that after a restart the first write
 * already updates them.
 *
 * An index that this node does not have, or has not built, is searched by scanning. So nothing here decides what a search
 * returns, only how fast it is.
 */

import { textOf, utf8 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Batch, lookup, type Store } from '../../engine/store.ts';
import type { Search, Statistics } from '../query/search.ts';
import { type Buckets, NOT_ASKED } from '../../keyspace/rows/buckets.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { INDEXED_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { IndexHook, WrittenRow } from '../../keyspace/rows/row-writer.ts';
import { Backfill, type BackfillOptions } from './backfill.ts';
import { describePlan } from './describe-plan.ts';
import { findMatches } from './find-matches.ts';
import { findStatistics } from './find-statistics.ts';
import { catalogKey, INDEX_NUMBERS, indexStart, numberOfCatalogKey } from './index-keys.ts';
import { IndexWriter } from './index-writer.ts';
import type { IdentifiedIndex, IndexFigures, LocalMatches, LocalSearch, StatisticsRequest } from './local-search.ts';
import { DEFAULT_PLAN_LIMITS, type PlanLimits } from './entries/plan-streams.ts';
import type { Sliced } from '../../keyspace/rows/reading.ts';
import { total } from './slot-totals.ts';
import { StoredIndex } from './stored-index.ts';
import type { IndexDefinition } from '../query/definition.ts';
import { groupBy } from '../../util/arrays.ts';
import { assert } from '../../util/assert.ts';
import { Emitter } from '../../util/emitter.ts';
import { SegmentUpkeep } from './segments/segment-upkeep.ts';
import { chooseIndex, indexesFor, predecessorOf } from './index-choice.ts';
import { findTable, type LocalTable } from './find-table.ts';
import type { TableAnswer } from './table.ts';

/** Says whether the data directory may contain the records of a feature yet. */
type MayStore = (feature: 'search' | 'search-segments' | 'time-series') => boolean;

interface CatalogRecord extends IdentifiedIndex {
  readonly hasSegments?: true;
}

export class LocalIndexes implements IndexHook {
  readonly store: Store;
  readonly state: KeyspaceState;
  /** The array is replaced whenever it changes. */
  stored: readonly StoredIndex[] = [];
  limits: PlanLimits = DEFAULT_PLAN_LIMITS;
  readonly upkeep: SegmentUpkeep;
  /** Called when `stored` has been replaced. */
  readonly onChanged = new Emitter();
  private readonly mayStore: MayStore;
  private readonly writer: IndexWriter;
  private backfill: Backfill | undefined = undefined;
  /** The indexes that should exist, once the catalog has been read. */
  private wanted: readonly IdentifiedIndex[] | undefined = undefined;
  private isCaughtUp = true;

  constructor(store: Store, state: KeyspaceState, mayStore: MayStore) {
    this.upkeep = new SegmentUpkeep(store);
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
    return !this.isCaughtUp || this.stored.some((index) => index.pending.size > 0 || !index.isComplete);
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
        else {
          const { hasSegments, ...identified } = JSON.parse(textOf(cursor.value)) as CatalogRecord;
          stored.push(new StoredIndex(numberOfCatalogKey(cursor.key), identified, hasSegments && this.upkeep));
        }
      }
    } finally {
      cursor.close();
    }
    if (!hasLostRecords) for (const index of stored) await index.load(this.store);
    this.install(stored);
    if (hasLostRecords && (stored.length > 0 || this.mayStore('search') || this.mayStore('time-series')))
      this.rebuild();
  }

  /** Starts the background work. */
  start(options: BackfillOptions): void {
    this.backfill = new Backfill(this, options);
    this.install(this.stored);
    this.upkeep.start(options.env);
  }

  /** Makes these the indexes of this node. If the store refuses that now, the backfill tries again. */
  follow(indexes: readonly IdentifiedIndex[]): void {
    this.wanted = indexes;
    this.review();
  }

  /** Creates a built-in index, unless this node has it or the store refuses writes. It is never dropped. */
  addBuiltIn({ id, definition }: IdentifiedIndex): void {
    const { stored } = this;
    if (stored.some(({ identified }) => identified.id === id)) return;
    const batch = this.store.newBatch();
    const index = this.create(batch, new Set(stored.map(({ number }) => number)), { id, definition }, this.upkeep);
    try {
      this.store.write(batch);
    } catch (error) {
      if (isStorageError(error)) return;
      throw error;
    }
    this.install([...stored, index]);
  }

  /** Begins to convert the indexes that have entries, if segments are allowed, and drops those that have been succeeded. */
  review(): void {
    this.isCaughtUp = this.wanted === undefined;
    if (!this.catchUp()) this.backfill?.wake();
  }

  catchUp(): boolean {
    const { wanted = [], stored } = this;
    if (this.isCaughtUp) return true;
    const batch = this.store.newBatch();
    const taken = new Set(stored.map(({ number }) => number));
    const byName = groupBy(stored, ({ rows }) => rows.definition.name);
    const kept = new Map<StoredIndex, IdentifiedIndex>();
    for (const index of stored) if (index.rows.definition.builtIn !== undefined) kept.set(index, index.identified);
    for (const { id, definition } of wanted) {
      const related = byName.get(definition.name) ?? [];
      let index = indexesFor(related, definition).find(
        ({ segments }) => segments !== undefined || this.host === undefined,
      );
      if (index === undefined && !this.mayStore('search')) return false;
      index ??= this.create(batch, taken, { id, definition });
      if (index.identified.id !== id) putCatalogRecord(batch, index, { id, definition });
      const predecessor = index.isFilled ? undefined : predecessorOf(related, definition);
      if (predecessor !== undefined) kept.set(predecessor, predecessor.identified);
      kept.set(index, { id, definition });
    }
    for (const { number } of stored.filter((index) => !kept.has(index))) {
      batch.deleteRange(indexStart(number), indexStart(number + 1));
      batch.delete(catalogKey(number));
    }
    try {
      if (batch.count > 0) this.store.write(batch, taken.size === stored.length);
    } catch (error) {
      if (isStorageError(error)) return false;
      throw error;
    }
    this.isCaughtUp = true;
    for (const [index, identified] of kept) index.identified = identified;
    this.install([...kept.keys()]);
    return true;
  }

  /** The generator takes its snapshot in its first slice. It throws `EngineError`, but never `Miss`. */
  *search(request: LocalSearch): Sliced<LocalMatches> {
    return yield* findMatches(this, chooseIndex(this.stored, request.search), request);
  }

  *table(request: LocalTable): Sliced<TableAnswer> {
    return yield* findTable(this, chooseIndex(this.stored, request.search), request);
  }

  *statistics(request: StatisticsRequest): Sliced<Statistics> {
    return yield* findStatistics(this, chooseIndex(this.stored, request.search).index, request);
  }

  explain(search: Search): string[] {
    return describePlan(chooseIndex(this.stored, search), search);
  }

  figures(definition: IndexDefinition, buckets?: Buckets): IndexFigures {
    const [index] = indexesFor(this.stored, definition);
    const figures = { documents: 0, failures: 0, entries: 0, slots: 0, builtSlots: 0 };
    const isAsked = (slot: number): boolean => buckets?.ofSlot[slot] !== NOT_ASKED;
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if (!isAsked(slot)) continue;
      figures.slots++;
      if (index === undefined) continue;
      if (index.isBuilt(slot)) figures.builtSlots++;
      figures.documents += index.totals.of(slot, total.DOCUMENTS);
      figures.failures += index.totals.of(slot, total.FAILURES);
      figures.entries += index.totals.of(slot, total.ENTRIES);
    }
    const log = index?.failureLog;
    return { ...figures, lastFailure: log?.last, attributeFailures: log?.byAttribute(isAsked) ?? [] };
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
    const fresh = this.stored.map(
      ({ number, identified, segments }) => new StoredIndex(number, identified, segments && this.upkeep),
    );
    for (const index of fresh) putCatalogRecord(batch, index);
    this.store.write(batch, true);
    // An empty predecessor is of no use.
    this.isCaughtUp = this.wanted === undefined;
    this.install(fresh);
  }

  /** Undefined while new indexes must have entries. */
  private get host(): SegmentUpkeep | undefined {
    return this.mayStore('search-segments') ? this.upkeep : undefined;
  }

  /** An index over an empty database is built from the start. */
  private create(batch: Batch, taken: Set<number>, identified: IdentifiedIndex, host = this.host): StoredIndex {
    let number = 0;
    while (taken.has(number)) number++;
    assert(number < INDEX_NUMBERS, 'the catalog must limit the number of indexes');
    taken.add(number);
    const index = new StoredIndex(number, identified, host);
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
    this.upkeep.follow(stored.flatMap(({ segments }) => segments ?? []));
    if (this.hasWork) this.backfill?.wake();
    this.onChanged.emit();
  }
}

function putCatalogRecord(batch: Batch, index: StoredIndex, identified = index.identified): void {
  const record: CatalogRecord = { ...identified, ...(index.segments && { hasSegments: true }) };
  batch.put(catalogKey(index.number), utf8(JSON.stringify(record)));
}
