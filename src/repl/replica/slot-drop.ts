/**
 * Deletes the rows of slots that this node no longer owns, in small steps.
 *
 * A slot with few records is emptied by point deletes, because a range delete slows every lookup until its memtable is
 * flushed. A range with many rows gets one range delete. Entries in the expiry index are left to the expiry sweep,
 * which drops those whose row is gone. Each batch also lists the dropped slots (`DROPPED_KEY`), so that WAL replay gets
 * the key counts right.
 *
 * Invariants:
 * - A slot is pending from the moment it is added until it is empty, and its rows are not written meanwhile.
 * - Urgent slots come first. These are newly assigned slots, which the node may not serve until they are empty.
 * - No progress is stored, because all slots that are not owned are added again after a restart.
 * - A node that owns no slot also drops the flush markers of whole databases, because the data that they applied to is
 *   gone.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { copyOf } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { lookup, type Batch, type Cursor, type Store } from '../../engine/store.ts';
import { monotonicMs, sleep, tickEnd, type Env } from '../../env/env.ts';
import { DROPPED_KEY, FLUSH_KEY, type KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { databaseStart, slotOfHead } from '../../keyspace/rows/row-key.ts';
import { slotMarkKey } from '../../keyspace/state/slot-marks.ts';

/** A slot with up to this many records is emptied by point deletes. */
const FEW_CELLS = 64;

/** Neighbouring slots with this many rows in all get a range delete. */
const MANY_ROWS = 256;

/** The most slots whose records are removed by point deletes in one write batch. */
const SLOTS_IN_BATCH = 64;

/** The most cursor seeks in one tick. This many take about a millisecond. */
const SEEKS_PER_TICK = 256;

export class SlotDrop {
  private readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly waits = new Uint8Array(SLOT_COUNT);
  private count = 0;
  /**
   * Has a 1 for each slot that is to be emptied first, because it is newly assigned and cannot be served until it is
   * empty.
   */
  private readonly urgent = new Uint8Array(SLOT_COUNT);
  private urgentCount = 0;
  private onUrgentDone: () => void = () => undefined;
  /**
   * Whether this node owns no slot, so that all slots are being dropped, together with the database-wide flush markers.
   */
  private isWhole = false;
  private running: Promise<void> | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(options: { env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>; store: Store; state: KeyspaceState }) {
    this.env = options.env;
    this.store = options.store;
    this.state = options.state;
  }

  /** The number of slots whose deletion has been requested and is not finished. */
  get pending(): number {
    return this.count;
  }

  /**
   * Starts deleting the rows of `slots` and of `urgent`. The slots in `urgent` are emptied first. `done` is called when
   * all urgent slots are empty, or immediately if there are none. If the `done` callback of an earlier call is still
   * waiting, it is replaced and never called.
   */
  add(slots: readonly number[], urgent: readonly number[], done: () => void): void {
    for (const slot of slots) this.mark(slot);
    for (const slot of urgent) {
      this.mark(slot);
      if (this.urgent[slot] === 1) continue;
      this.urgent[slot] = 1;
      this.urgentCount++;
    }
    this.isWhole = slots.length === SLOT_COUNT;
    this.onUrgentDone = done;
    if (this.urgentCount === 0) this.endUrgent();
    this.begin();
  }

  private mark(slot: number): void {
    if (this.waits[slot] === 1) return;
    this.waits[slot] = 1;
    this.count++;
  }

  private begin(): void {
    if (this.count === 0 || this.running !== undefined || this.life.isOver) return;
    this.running = this.run().finally(() => {
      this.running = undefined;
      this.begin();
    });
  }

  private unmark(slot: number): void {
    if (this.waits[slot] === 0) return;
    this.waits[slot] = 0;
    this.count--;
    if (this.urgent[slot] === 0) return;
    this.urgent[slot] = 0;
    this.state.emptied(slot);
    if (--this.urgentCount === 0) this.endUrgent();
  }

  private endUrgent(): void {
    const done = this.onUrgentDone;
    this.onUrgentDone = () => undefined;
    done();
  }

  /** Resolves when no slot is left to delete. */
  async whenIdle(): Promise<void> {
    while (this.running !== undefined) await this.running;
  }

  async close(): Promise<void> {
    this.life.end();
    await this.running;
  }

  private async run(): Promise<void> {
    while (this.count > 0 && !this.life.isOver) {
      try {
        if (this.isWhole && (await this.holdsAnything())) this.dropAll();
        else await this.walk();
      } catch (error) {
        if (!isStorageError(error)) throw error;
        this.env.log.warn('failed to delete the keys of slots that moved to other nodes; retrying', {
          cause: error.message,
        });
        await sleep(this.env.timers, retryMs.UPKEEP);
      }
    }
  }

  /**
   * Empties one batch of the slots that await deletion. The batch ends after a range delete, so that urgent slots that
   * were added meanwhile can go first.
   */
  private async walk(): Promise<void> {
    const { clock, timers, jobs } = this.env;
    const beganMs = monotonicMs(clock);
    const wanted = this.urgentCount > 0 ? this.urgent.slice() : this.waits.slice();
    const first = wanted.indexOf(1);
    const upper = databaseStart(SLOT_COUNT, 0);
    const cursor = this.store.cursor({ lower: databaseStart(first, 0), upper, headersOnly: true });
    const batch = this.store.newBatch();
    const dropped: number[] = [];
    try {
      let target = first;
      for (let seeks = 0; !this.life.isOver && dropped.length < SLOTS_IN_BATCH && seeks < SEEKS_PER_TICK; seeks++) {
        const slot = await seekSlot(cursor, target);
        for (let empty = target; empty < slot; empty++) if (!dropped.includes(empty)) this.emptied(wanted, empty);
        if (slot === SLOT_COUNT) break;
        if (wanted[slot] === 1) {
          const few = this.hasManyRows(wanted, slot) ? undefined : await fewCells(cursor, slot);
          if (few === undefined) {
            dropStretch(batch, wanted, slot, dropped);
            break;
          }
          for (const key of few) batch.delete(key);
          dropped.push(slot);
        }
        target = wanted.indexOf(1, slot + 1);
        if (target < 0 || (this.urgentCount === 0 && monotonicMs(clock) - beganMs >= jobs.sliceMs)) break;
      }
    } finally {
      cursor.close();
    }
    this.write(batch, dropped);
    // Clients wait for urgent slots.
    await (this.urgentCount > 0 ? tickEnd(timers) : jobs.pace({ name: 'slot-drop' }, monotonicMs(clock) - beganMs));
  }

  /** Whether the stretch of wanted slots that begins with `from` is worth a range delete, however small each of them is. */
  private hasManyRows(wanted: Uint8Array, from: number): boolean {
    let rows = 0;
    for (let slot = from; wanted[slot] === 1 && slot < from + MANY_ROWS && rows < MANY_ROWS; slot++)
      rows += this.state.counts.ofSlot(slot);
    return rows >= MANY_ROWS;
  }

  /** Takes a slot that was found empty off the list of slots to delete, provided that `wanted` has a 1 for it. */
  private emptied(wanted: Uint8Array, slot: number): void {
    if (wanted[slot] === 1) this.unmark(slot);
  }

  private write(batch: Batch, dropped: readonly number[]): void {
    if (dropped.length === 0) return;
    const names = new Uint8Array(2 * dropped.length);
    for (const [i, slot] of dropped.entries()) {
      names[2 * i] = slot >>> 8;
      names[2 * i + 1] = slot & 0xff;
      batch.delete(slotMarkKey(slot));
    }
    batch.put(DROPPED_KEY, names);
    this.state.derived.markStale(dropped);
    this.store.write(batch);
    for (const slot of dropped) this.forget(slot);
    for (const slot of dropped) this.unmark(slot);
  }

  private async holdsAnything(): Promise<boolean> {
    if (this.state.flushMarks.some((mark) => mark > 0)) return true;
    const cursor = this.store.cursor({
      lower: databaseStart(0, 0),
      upper: databaseStart(SLOT_COUNT, 0),
      headersOnly: true,
    });
    try {
      const holds = (await seekSlot(cursor, 0)) < SLOT_COUNT;
      this.isWhole = holds;
      return holds;
    } finally {
      cursor.close();
    }
  }

  private dropAll(): void {
    const batch = this.store.newBatch();
    batch.deleteRange(databaseStart(0, 0), databaseStart(SLOT_COUNT, 0));
    batch.deleteRange(slotMarkKey(0), slotMarkKey(SLOT_COUNT));
    batch.put(FLUSH_KEY, new Uint8Array(256 * 8));
    this.state.derived.rebuild();
    this.store.write(batch);
    for (let slot = 0; slot < SLOT_COUNT; slot++) this.forget(slot);
    this.state.flushMarks.fill(0);
    this.isWhole = false;
    for (let slot = 0; slot < SLOT_COUNT; slot++) this.unmark(slot);
  }

  private forget(slot: number): void {
    const { counts, freshMarks, lateMarks, slotMarks } = this.state;
    if (lateMarks.size > 0) for (let database = 0; database < 256; database++) lateMarks.delete(slot * 256 + database);
    counts.clearSlot(slot);
    this.state.changedInBulk(slot);
    slotMarks.forget(slot);
    freshMarks.delete(slot);
    this.state.flushedHeads.dropping(slot);
  }
}

/**
 * Adds one range delete that covers `slot` and the directly following slots for which `wanted` has a 1. Appends all
 * these slots to `dropped`.
 */
function dropStretch(batch: Batch, wanted: Uint8Array, slot: number, dropped: number[]): void {
  let end = slot;
  while (end < SLOT_COUNT && wanted[end] === 1) dropped.push(end++);
  batch.deleteRange(databaseStart(slot, 0), databaseStart(end, 0));
}

/** Returns the first slot from this one on that has a record, or SLOT_COUNT if there is none. */
async function seekSlot(cursor: Cursor, slot: number): Promise<number> {
  for (;;) {
    const step = cursor.seek(databaseStart(slot, 0));
    if (step === lookup.FOUND) return slotOfHead(cursor.key);
    if (step === lookup.ABSENT) return SLOT_COUNT;
    await cursor.load();
  }
}

/**
 * Returns the keys of the slot's records, or undefined if there are more than `FEW_CELLS`. The cursor must be on the
 * slot's first record.
 */
async function fewCells(cursor: Cursor, slot: number): Promise<Uint8Array[] | undefined> {
  const keys = [copyOf(cursor.key)];
  while (keys.length <= FEW_CELLS) {
    const step = cursor.next();
    if (step === lookup.MISS) await cursor.load();
    else if (step === lookup.ABSENT || slotOfHead(cursor.key) !== slot) return keys;
    else keys.push(copyOf(cursor.key));
  }
  return undefined;
}
