/**
 * Repairs a damaged SSTable from the other replicas while the node runs. Meanwhile the other replicas answer for the
 * rows that the SSTable may hold.
 *
 * 1. The readable records are copied to a new SSTable.
 * 2. The slots of the lost key ranges are marked as recovering, so that this node does not vote on them.
 * 3. The new SSTable replaces the damaged one.
 * 4. The slots are recovered (slot-recovery.ts) and their rows are counted. The node then votes on them again.
 *
 * `kvorum repair` followed by a start does the same, but needs a stop and recovers all slots. Two persistent flags,
 * `RECOUNT` and `HEALING`, are set before the SSTable is replaced, and cleared at the end. After a crash in between,
 * they make the next start recover all slots.
 *
 * Node-local records, which belong to no slot, are rebuilt: the expiry indexes, the counts, the flush markers and the
 * secondary indexes. If such records were lost, hints for other nodes may have been lost too, so anti-entropy is told
 * to compare the replicas.
 *
 * Invariant: an SSTable is replaced only if every slot that it may hold has another replica, and all replicas of those
 * slots are reachable.
 */

import { monotonicMs, type Env } from '../../env/env.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { SavedTable } from '../../engine/compaction/saved-table.ts';
import type { Store } from '../../engine/store.ts';
import type { TableMeta } from '../../engine/table/format.ts';
import type { Replica } from '../replica/replica.ts';
import { visitRows } from '../replica/slot-walk.ts';
import { indexRow } from '../../keyspace/rows/deadline-index.ts';
import { isAbsentType, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { RECOUNT } from '../../keyspace/rows/recount.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import { indexLinkedRow } from '../../keyspace/linked/link-index.ts';
import type { Job } from '../../util/jobs.ts';

/**
 * The name of a persistent flag in the engine. The flag is set while this node recovers the records that it lost with a
 * damaged SSTable.
 */
export const HEALING = 'healing';

const CHECK_INTERVAL_MS = 1_000;

/** The number of expiry index entries that are written in one batch while a slot's entries are rebuilt. */
const BATCH_ENTRIES = 1_000;

const NOTHING = new Uint8Array(0);

/** The parts of the engine that are needed to repair an SSTable. */
export interface HealedStore extends Store, DurableValues {
  readonly damagedTables: readonly TableMeta[];
  salvage(table: number): Promise<SavedTable | undefined>;
  endSalvage(saved: SavedTable, replaces: boolean): Promise<void>;
}

export interface DamagedTablesOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  readonly store: HealedStore;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'isShared'>;
  readonly replica: Pick<Replica, 'recall' | 'isUndecided'>;
  /**
   * Called for slots that are about to lose records. The callback must mark the slots as recovering and start their
   * recovery.
   */
  lost(slots: readonly number[]): void;
  /** Called when all lost records have been recovered. */
  regained(): void;
  /** Called if the hints that this node kept for others may have been lost. */
  lostHints(): void;
}

export class DamagedTables {
  private readonly options: DamagedTablesOptions;
  private readonly job: Job;
  /** The number of SSTables that have been replaced and whose records are not all recovered yet. */
  private open = 0;
  /** Whether node-local records, such as key counts, expiry indexes and hints, may have been lost with an SSTable. */
  private lacksLocal = false;
  private beganMs = 0;
  /** The number of SSTables that have been repaired since the process started. */
  healed = 0;

  constructor(options: DamagedTablesOptions) {
    this.options = options;
    // The node can serve with a damaged SSTable, so a failed repair must not end it.
    const spec = { name: 'table-repair', intervalMs: CHECK_INTERVAL_MS, isTransient: () => true };
    this.job = options.env.jobs.every(spec, () => this.heal());
  }

  private async heal(): Promise<void> {
    const { store } = this.options;
    if (store.refusal !== undefined) return;
    // Replace all damaged SSTables first, because recovering the rows of one SSTable may need to read another damaged one.
    for (const table of store.damagedTables)
      if (!this.job.signal.aborted && this.mayHeal(table)) await this.replace(table);
    if (this.open > 0) await this.finishIfRecovered();
  }

  private mayHeal({ lower, upper }: Pick<TableMeta, 'lower' | 'upper'>): boolean {
    const { view, replica } = this.options;
    const { topology, self } = view;
    if (topology === undefined || !view.isShared || replica.isUndecided) return false;
    return slotsBetween(lower, upper).every((slot) => {
      const { current = [], incoming = [] } = topology.slots[slot]?.replicas ?? {};
      if (!current.includes(self)) return !incoming.includes(self);
      return incoming.length === 0 && current.length > 1 && current.every((id) => id === self || view.isHealthy(id));
    });
  }

  /** Replaces the SSTable with its readable part, and starts to recover the rest. */
  private async replace(table: TableMeta): Promise<void> {
    const { env, store, state, lost } = this.options;
    const saved = await store.salvage(table.number);
    if (saved === undefined) return;
    let isReplaced = false;
    try {
      await store.setValue(RECOUNT, Uint8Array.of(1));
      await store.setValue(HEALING, Uint8Array.of(1));
      const mayReplace = !this.job.signal.aborted && this.mayHeal(table);
      // The damaged SSTable may hold entries of indexes or ordered prefixes, or tombstones of such entries.
      if (mayReplace) state.derived.rebuild();
      if (mayReplace) state.changes?.markIncomplete();
      isReplaced = mayReplace;
    } finally {
      if (!isReplaced) await store.endSalvage(saved, false);
    }
    if (!isReplaced) return;
    const slots = this.ownedOf(saved);
    if (this.open === 0) this.beganMs = monotonicMs(env.clock);
    this.open++;
    lost(slots);
    await store.endSalvage(saved, true);
    for (const slot of slots) state.changedInBulk(slot);
    // Rows whose tombstones were lost have reappeared just now, possibly behind the backfill.
    state.derived.rebuild();
    this.lacksLocal ||= losesMoreThanRows(saved);
    // Writing the key counts also invalidates the row caches, because they discard their entries when the store's write
    // count changes unexpectedly.
    this.writeCounts();
    env.log.warn('replaced a damaged SSTable with its readable part; recovering the lost keys from other replicas', {
      event: 'repair',
      table: table.number,
      slots: slots.length,
    });
  }

  /** Returns the slots of which this node is a replica and which overlap the unreadable key ranges of the SSTable. */
  private ownedOf({ damaged, lost }: SavedTable): number[] {
    const { topology, self } = this.options.view;
    const slots = new Set(
      lost.flatMap(({ after, upTo }) => slotsBetween(after ?? damaged.lower, upTo ?? damaged.upper)),
    );
    return [...slots].filter((slot) => topology?.slots[slot]?.replicas.current.includes(self));
  }

  /**
   * Rebuilds any lost node-local records, such as key counts and expiry indexes, and ends the repair if no slot is
   * recovering any more. Rejects with an `EngineError`, for example if another SSTable is damaged.
   */
  private async finishIfRecovered(): Promise<void> {
    const { env, store, state, replica, lostHints, regained } = this.options;
    if (this.lacksLocal) {
      const batch = store.newBatch();
      state.putAll(batch);
      store.write(batch);
      lostHints();
      for (let slot = 0; slot < SLOT_COUNT && !this.job.signal.aborted; slot++) await this.index(slot);
      this.lacksLocal = false;
    }
    if (replica.recall.recoveringSlots > 0) return;
    const { open } = this;
    this.writeCounts();
    await store.flush();
    if (this.job.signal.aborted) return;
    await store.setValue(HEALING, NOTHING);
    await store.setValue(RECOUNT, NOTHING);
    regained();
    this.open = 0;
    this.healed += open;
    env.log.info('finished repairing damaged SSTables', {
      event: 'repair',
      tables: open,
      ms: Math.round(monotonicMs(env.clock) - this.beganMs),
    });
  }

  private writeCounts(): void {
    const { store, state } = this.options;
    const batch = store.newBatch();
    state.putCounts(batch);
    store.write(batch);
  }

  /**
   * Recounts the rows of these slots and rebuilds their entries in the expiry indexes. Requires: this node does not
   * vote on the slots yet, so that no row is written during the count.
   */
  async count(slots: readonly number[]): Promise<void> {
    const { counts } = this.options.state;
    for (const slot of slots) {
      const live = await this.index(slot);
      for (const database of new Set([...counts.databases, ...live.keys()])) {
        counts.set(database, slot, live.get(database) ?? 0);
      }
    }
  }

  /**
   * Rebuilds the slot's entries in the expiry indexes, and returns its number of live rows by database. If a row
   * changes meanwhile, its outdated index entry is harmless: the expiry sweep drops the entry when it falls due.
   */
  private async index(slot: number): Promise<ReadonlyMap<number, number>> {
    const { store, state, env } = this.options;
    const live = new Map<number, number>();
    const batch = store.newBatch();
    const write = (): void => {
      if (batch.count > 0) store.write(batch);
      batch.clear();
    };
    await visitRows({ store, state, timers: env.timers }, slot, (key, head) => {
      const database = databaseOfHead(key);
      if (database === SYSTEM_DATABASE || head.type === rowType.DELETED) return true;
      indexLinkedRow(batch, state.firstDue, { head: key, before: undefined, after: head });
      if (!isAbsentType(head.type)) live.set(database, (live.get(database) ?? 0) + 1);
      indexRow(batch, state.firstDue, key, key.length, undefined, head);
      if (batch.count >= BATCH_ENTRIES) write();
      return true;
    });
    write();
    return live;
  }
}

/**
 * Returns the slots that the keys in [lower, upper] may belong to. Keys that sort after the last slot belong to no
 * slot, and are ignored.
 */
function slotsBetween(lower: Uint8Array, upper: Uint8Array): number[] {
  const from = slotOfHead(lower);
  const end = Math.min(slotOfHead(upper) + 1, SLOT_COUNT);
  return Array.from({ length: Math.max(0, end - from) }, (_, i) => from + i);
}

/** Whether the unreadable key ranges of the SSTable may include node-local records, which sort after the last slot. */
function losesMoreThanRows({ damaged, lost }: SavedTable): boolean {
  return lost.some(({ upTo }) => slotOfHead(upTo ?? damaged.upper) >= SLOT_COUNT);
}
