/**
 * Frees the disk space of flushed slots. Compaction drops the rows under a flush marker, but after a FLUSHALL there may
 * be too few writes to trigger one. So each range of adjacent slots in which all databases were flushed gets one range
 * delete. The range's rows in the system database (markers, users, functions, transaction records) are written back,
 * because a flush does not apply to them.
 *
 * Only long ranges are deleted, because a range delete slows every lookup until its memtable is flushed. After a
 * FLUSHALL of a large data set, all slots of a node form a few ranges. With a small data set there is little space to
 * free.
 *
 * Invariant: a slot gets a range delete only while all its rows and tombstones are older than its flush marker. Reading
 * the system rows that must be written back takes several ticks. If the condition still holds afterwards, no row of the
 * slot was written meanwhile. The markers themselves are read in the same tick as the range delete.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { pushAll } from '../../util/arrays.ts';
import { copyOf, equalBytes } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Found, lookup, type Batch, type Cursor, type Store } from '../../engine/store.ts';
import { tickEnd, type Timer, type Timers } from '../../env/env.ts';
import { markRowOf } from '../../keyspace/rows/row-name.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { databaseStart, slotOfHead, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { SlotMarks } from '../../keyspace/state/slot-marks.ts';
import { compareVersions } from '../../keyspace/versions/version.ts';
import type { FlushedHeads } from '../../keyspace/state/flushed-heads.ts';

/** A run of adjacent flushed slots gets a range delete only if it has at least this many slots. */
const MIN_STRETCH_SLOTS = 64;

/**
 * The disk space of flushed slots is freed once no flush marker has arrived for this long. The markers of one FLUSHALL
 * arrive within about a second, so they are handled together.
 */
const QUIET_MS = 1_000;

/** The number of slots whose system rows are read in one tick, which takes about a millisecond. */
const SLOTS_PER_TICK = 64;

interface Cell {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

export interface MarkReclaimOptions {
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly store: Store;
  readonly slotMarks: SlotMarks;
  readonly flushedHeads: Pick<FlushedHeads, 'dropping'>;
  readonly promises: PromiseTable;
  /**
   * Whether recovery, or the copying of a large collection, may be writing to the slot. Such a slot gets no range
   * delete, and is left to compaction. A range delete requires that nothing was written since the flush. That is judged
   * by the slot's Paxos promises, and these two kinds of writes do not raise them.
   */
  isFilling(slot: number): boolean;
}

export class MarkReclaim {
  private readonly options: MarkReclaimOptions;
  private readonly slots = new Set<number>();
  private timer: Timer | undefined = undefined;
  private readonly life = new Lifetime();

  constructor(options: MarkReclaimOptions) {
    this.options = options;
  }

  /** Schedules freeing the disk space of a slot in which all databases were flushed. */
  add(slot: number): void {
    this.slots.add(slot);
    this.timer?.cancel();
    this.timer = this.life.after(this.options.timers, QUIET_MS, () => void this.reclaim());
  }

  close(): void {
    this.life.end();
  }

  private async reclaim(): Promise<void> {
    const { store } = this.options;
    const slots = [...this.slots].sort((a, b) => a - b);
    this.slots.clear();
    const candidates = stretchesOf(slots.filter((slot) => this.isDead(slot))).flat();
    if (candidates.length === 0) return;
    try {
      const cells = await this.systemCells(candidates);
      if (this.life.isOver) return;
      const batch = store.newBatch();
      for (const run of stretchesOf(candidates.filter((slot) => this.isDead(slot)))) this.empty(batch, run, cells);
      if (batch.count > 0) store.write(batch, true);
    } catch (error) {
      if (!isStorageError(error)) throw error;
    }
  }

  /**
   * Whether all rows of the slot are older than its flush marker. It is enough to check the slot's highest Paxos
   * promise, because writing a newer row would have raised it.
   */
  private isDead(slot: number): boolean {
    const { slotMarks, promises, isFilling } = this.options;
    const mark = slotMarks.ofEvery(slot);
    return mark !== undefined && compareVersions(promises.highestOfRows(slot), mark) <= 0 && !isFilling(slot);
  }

  /**
   * Adds to the batch a range delete for the adjacent slots in `run`, followed by puts that restore their rows in the
   * system database.
   */
  private empty(batch: Batch, run: readonly number[], cells: ReadonlyMap<number, readonly Cell[]>): void {
    const found = new Found();
    const kept: Cell[] = [];
    for (const slot of run) {
      const key = markKey(slot);
      // The slot's flush marker must be written back after the range delete. If the marker cannot be read from memory,
      // the whole range is left to compaction.
      if (this.options.store.get(key, key.length, found) !== lookup.FOUND) return;
      pushAll(kept, [{ key, value: copyOf(found.bytes.subarray(found.start, found.end)) }, ...(cells.get(slot) ?? [])]);
    }
    for (const slot of run) this.options.flushedHeads.dropping(slot);
    batch.deleteRange(databaseStart(run[0] as number, 0), databaseStart((run.at(-1) as number) + 1, 0));
    for (const { key, value } of kept) batch.put(key, value);
  }

  /** Reads the records of these slots in the system database, except for the markers. Returns them by slot. */
  private async systemCells(slots: readonly number[]): Promise<Map<number, Cell[]>> {
    const { store, timers } = this.options;
    const cells = new Map<number, Cell[]>();
    const cursor = store.cursor({ lower: databaseStart(0, 0), upper: databaseStart(SLOT_COUNT, 0), headersOnly: true });
    try {
      for (const [i, slot] of slots.entries()) {
        if (i % SLOTS_PER_TICK === SLOTS_PER_TICK - 1) await tickEnd(timers);
        if (this.life.isOver) break;
        const found = await systemCellsOf(cursor, slot);
        if (found.length > 0) cells.set(slot, found);
      }
    } finally {
      cursor.close();
    }
    return cells;
  }
}

/** Groups ascending slots into ranges of adjacent ones, and returns the ranges that are worth a range delete. */
function stretchesOf(slots: readonly number[]): number[][] {
  const runs: number[][] = [];
  for (const slot of slots) {
    const last = runs.at(-1);
    if (last?.at(-1) === slot - 1) last.push(slot);
    else runs.push([slot]);
  }
  return runs.filter((run) => run.length >= MIN_STRETCH_SLOTS);
}

function markKey(slot: number): Uint8Array {
  return Buffer.from(markRowOf(slot), 'latin1');
}

/** Reads the slot's records in the system database, except for its marker. */
async function systemCellsOf(cursor: Cursor, slot: number): Promise<Cell[]> {
  const start = databaseStart(slot, SYSTEM_DATABASE);
  const mark = markKey(slot);
  const cells: Cell[] = [];
  let step = cursor.seek(start);
  while (step === lookup.MISS) {
    await cursor.load();
    step = cursor.seek(start);
  }
  while (step !== lookup.ABSENT) {
    if (step === lookup.MISS) await cursor.load();
    else if (slotOfHead(cursor.key) !== slot) break;
    else if (!equalBytes(cursor.key, mark)) cells.push({ key: copyOf(cursor.key), value: copyOf(cursor.value) });
    step = cursor.next();
  }
  return cells;
}
