/**
 * A damaged table of an owner heals from the other owners, while these answer for the rows that it may hold:
 *
 * ```
 * damaged table ─▶ what can be read of it, in a new one ─▶ slots of the keys that are lost: suspect, no vote on them
 *               ─▶ the new table takes its place ─▶ the slots are got back (slot-recovery.ts) and counted ─▶ votes again
 * ```
 *
 * That is what `kvorum repair` and the next start do, without the stop, and for the slots that have lost something only.
 * The values by which that start would know it (`RECOUNT`, `LOST_RECORDS`) are durable before the table is replaced, and
 * cleared when everything is back, so a crash in between loses nothing.
 *
 * Records that belong to no slot are derived, and made anew: the indexes by deadline, the counts, flush marks. Hints may be
 * lost with them, so then the other owners are compared.
 *
 * Invariant: nothing is replaced unless every slot that the table may hold has another owner, and all its owners are in reach.
 */

import { messageOf, monotonicMs, sleep, type Env } from '../../env/env.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { DurableValues } from '../../cluster/durable-values.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { SavedTable } from '../../engine/compaction/tree.ts';
import type { Store } from '../../engine/store.ts';
import type { TableMeta } from '../../engine/table/format.ts';
import type { Owner } from '../owner/owner.ts';
import { visitRows } from '../owner/slot-walk.ts';
import { indexRow } from '../../keyspace/rows/deadline-index.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { RECOUNT } from '../../keyspace/rows/recount.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';

/** Named value, not empty while records are missing that a damaged table has lost. */
export const HEALING = 'healing';

const CHECK_INTERVAL_MS = 1_000;
const RETRY_MS = 2_000;

/** Entries of the indexes written at a time. */
const BATCH_ENTRIES = 1_000;

const NOTHING = new Uint8Array(0);

/** The engine, as far as damaged tables go. */
export interface HealedStore extends Store, DurableValues {
  readonly damagedTables: readonly TableMeta[];
  salvage(table: number): Promise<SavedTable | undefined>;
  endSalvage(saved: SavedTable, replaces: boolean): Promise<void>;
}

export interface DamagedTablesOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
  readonly store: HealedStore;
  readonly state: KeyspaceState;
  readonly view: Pick<ClusterView, 'topology' | 'self' | 'isHealthy' | 'isShared'>;
  readonly owner: Pick<Owner, 'recall' | 'isUndecided'>;
  /** These slots have lost records, or are about to: they are suspect from now on, and got back from their other owners. */
  lost(slots: readonly number[]): void;
  /** Nothing is missing any more. */
  regained(): void;
  /** What this node kept for others may be lost. */
  lostHints(): void;
}

export class DamagedTables {
  private readonly options: DamagedTablesOptions;
  private isClosed = false;
  /** Tables that were replaced, and whose records are not all back yet. */
  private open = 0;
  /** Records are lost that belong to no slot. */
  private lacksLocal = false;
  private beganMs = 0;
  /** Since the start. */
  healed = 0;

  constructor(options: DamagedTablesOptions) {
    this.options = options;
  }

  close(): void {
    this.isClosed = true;
  }

  async run(): Promise<void> {
    const { env, store } = this.options;
    while (!this.isClosed) {
      await sleep(env.timers, CHECK_INTERVAL_MS);
      if (this.isClosed || store.refusal !== undefined) continue;
      try {
        // Another damaged table may be in the way of what is to come back.
        for (const table of store.damagedTables) if (this.mayHeal(table)) await this.replace(table);
        if (this.open > 0) await this.finishIfRecovered();
      } catch (error) {
        env.log.warn('failed to repair damaged SSTables from other replicas; retrying', { reason: messageOf(error) });
        await sleep(env.timers, RETRY_MS);
      }
    }
  }

  private mayHeal({ lower, upper }: Pick<TableMeta, 'lower' | 'upper'>): boolean {
    const { view, owner } = this.options;
    const { topology, self } = view;
    if (topology === undefined || !view.isShared || owner.isUndecided) return false;
    return slotsBetween(lower, upper).every((slot) => {
      const { current = [], incoming = [] } = topology.slots[slot]?.owners ?? {};
      if (!current.includes(self)) return !incoming.includes(self);
      return incoming.length === 0 && current.length > 1 && current.every((id) => id === self || view.isHealthy(id));
    });
  }

  /** Puts what can be read of the table in its place. */
  private async replace(table: TableMeta): Promise<void> {
    const { env, store, state, lost } = this.options;
    const saved = await store.salvage(table.number);
    if (saved === undefined) return;
    let isReplaced = false;
    try {
      await store.setValue(RECOUNT, Uint8Array.of(1));
      await store.setValue(HEALING, Uint8Array.of(1));
      isReplaced = !this.isClosed && this.mayHeal(table);
    } finally {
      if (!isReplaced) await store.endSalvage(saved, false);
    }
    if (!isReplaced) return;
    const slots = this.ownedOf(saved);
    if (this.open === 0) this.beganMs = monotonicMs(env.clock);
    this.open++;
    lost(slots);
    await store.endSalvage(saved, true);
    for (const slot of slots) state.upset(slot);
    this.lacksLocal ||= losesMoreThanRows(saved);
    // Whoever remembers rows notices by this that the store has changed.
    this.writeCounts();
    env.log.warn('replaced a damaged SSTable with its readable part; recovering the lost keys from other replicas', {
      table: table.number,
      slots: slots.length,
    });
  }

  /** The slots of lost keys that this node owns. */
  private ownedOf({ damaged, lost }: SavedTable): number[] {
    const { topology, self } = this.options.view;
    const slots = new Set(
      lost.flatMap(({ after, upTo }) => slotsBetween(after ?? damaged.lower, upTo ?? damaged.upper)),
    );
    return [...slots].filter((slot) => topology?.slots[slot]?.owners.current.includes(self));
  }

  /** Ends it if everything is back. Rejects with an `EngineError`, also if another table is damaged. */
  private async finishIfRecovered(): Promise<void> {
    const { env, store, state, owner, lostHints, regained } = this.options;
    if (this.lacksLocal) {
      const batch = store.newBatch();
      state.putAll(batch);
      store.write(batch);
      lostHints();
      for (let slot = 0; slot < SLOT_COUNT && !this.isClosed; slot++) await this.index(slot);
      this.lacksLocal = false;
    }
    if (owner.recall.suspectSlots > 0) return;
    const { open } = this;
    this.writeCounts();
    await store.flush();
    if (this.isClosed) return;
    await store.setValue(HEALING, NOTHING);
    await store.setValue(RECOUNT, NOTHING);
    regained();
    this.open = 0;
    this.healed += open;
    env.log.info('damaged tables are healed', { tables: open, ms: Math.round(monotonicMs(env.clock) - this.beganMs) });
  }

  private writeCounts(): void {
    const { store, state } = this.options;
    const batch = store.newBatch();
    state.putCounts(batch);
    store.write(batch);
  }

  /** Counts the rows of slots that nobody writes, since this node does not vote on them yet. */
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
   * Writes the entries that the rows of a slot have in the indexes by deadline, and counts its rows by database. An entry of a
   * row that has changed meanwhile is dropped when it is due.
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
      live.set(database, (live.get(database) ?? 0) + 1);
      indexRow(batch, state.firstDue, key, key.length, undefined, head);
      if (batch.count >= BATCH_ENTRIES) write();
      return true;
    });
    write();
    return live;
  }
}

/** The slots of the keys in [lower, upper]; none behind the last slot. */
function slotsBetween(lower: Uint8Array, upper: Uint8Array): number[] {
  const from = slotOfHead(lower);
  const end = Math.min(slotOfHead(upper) + 1, SLOT_COUNT);
  return Array.from({ length: Math.max(0, end - from) }, (_, i) => from + i);
}

/** Whether records that belong to no slot may be lost. */
function losesMoreThanRows({ damaged, lost }: SavedTable): boolean {
  return lost.some(({ upTo }) => slotOfHead(upTo ?? damaged.upper) >= SLOT_COUNT);
}
