/**
 * Applies the flush markers of a slot at a replica. One write batch updates the register that holds the markers, and a
 * node-local record with the markers and the slot's new key counts (slot-marks.ts).
 *
 * A new marker is above every version in the slot, because its ballot was above every promise there (promise-table.ts).
 * Such a marker empties its databases.
 *
 * A marker that arrives late, through a hint or a slot move, may find rows that are newer than itself. Those rows
 * survive, and are counted in the same tick, before the marker is written. Compaction is not told of a late marker
 * (`lateMarks` in keyspace-state.ts), because a surviving collection may have cells that are older than the marker. The
 * flushed data then stays on disk until the row is deleted or the slot is flushed again.
 */

import { assert } from '../../util/assert.ts';
import { lookup, type Store } from '../../engine/store.ts';
import type { Timers } from '../../env/env.ts';
import { Head, isAbsentType, readHead } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { MarkReclaim } from './mark-reclaim.ts';
import type { ReplicaRows } from './replica-rows.ts';
import type { PromiseTable } from '../register/promise-table.ts';
import { databaseEnd, databaseStart, headEnd, SYSTEM_DATABASE } from '../../keyspace/rows/row-key.ts';
import type { RowState } from '../../keyspace/state/row-state.ts';
import {
  decodeMarks,
  encodeMarkRecord,
  EVERY_DATABASE,
  markFor,
  slotMarkKey,
  type DatabaseMark,
  type RowsLeft,
} from '../../keyspace/state/slot-marks.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

export class MarkApply {
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly promises: PromiseTable;
  private readonly rows: ReplicaRows;
  private readonly reclaim: MarkReclaim;
  private readonly isFilling: (slot: number) => boolean;
  private readonly head = new Head();
  /**
   * `prepare` sets `slot`, `marks` and `left`, and `apply` uses them in the same tick. `left` has the number of rows
   * that survive the flush in each database.
   */
  private slot = 0;
  private marks: readonly DatabaseMark[] = [];
  private left: RowsLeft[] = [];
  private loading: Promise<void> | undefined = undefined;

  constructor(options: {
    timers: Pick<Timers, 'after' | 'atTickEnd'>;
    store: Store;
    state: KeyspaceState;
    promises: PromiseTable;
    rows: ReplicaRows;
    isFilling(slot: number): boolean;
  }) {
    const { timers, store, state, promises } = options;
    const isFilling = (slot: number): boolean => options.isFilling(slot);
    this.reclaim = new MarkReclaim({
      timers,
      store,
      slotMarks: state.slotMarks,
      flushedHeads: state.flushedHeads,
      promises,
      isFilling,
    });
    this.isFilling = isFilling;
    this.store = options.store;
    this.state = options.state;
    this.promises = options.promises;
    this.rows = options.rows;
  }

  /**
   * Decodes a slot's new flush markers, and counts the rows that are newer and so survive the flush. Returns false if
   * that needs a disk read; the caller then awaits `load` and starts over. Throws `DamagedError`.
   */
  prepare(slot: number, state: RowState | undefined): boolean {
    this.slot = slot;
    this.loading = undefined;
    this.left = [];
    this.marks = state === undefined ? [] : decodeMarks(state.value);
    const { counts, lateMarks, slotMarks } = this.state;
    const highest = this.promises.highestOfRows(slot);
    for (let database = 0; database < SYSTEM_DATABASE; database++) {
      if (counts.inSlot(database, slot) === 0) continue;
      const mark = markFor(this.marks, database);
      const known = slotMarks.of(slot, database);
      if (mark === undefined || (known !== undefined && compareVersions(mark, known) <= 0)) {
        // This database is not being flushed now. But rows may have survived an earlier flush whose marker arrived
        // late, and the slot's marker record stores their count. `apply` rewrites that record from `left`, so the count
        // must be added to `left` again.
        if (lateMarks.has(slot * 256 + database)) this.left.push({ database, count: counts.inSlot(database, slot) });
        continue;
      }
      const count = compareVersions(mark, highest) >= 0 ? 0 : this.countAbove(slot, database, mark);
      if (count === undefined) return false;
      this.left.push({ database, count });
    }
    return true;
  }

  close(): void {
    this.reclaim.close();
  }

  /** Called when this replica has promised the ballot of a flush marker. */
  promised(slot: number, ballot: Version): void {
    this.state.flushedHeads.noteMarker(slot, ballot);
  }

  /** Resolves when the block that `prepare` needs is in memory. */
  load(): Promise<void> {
    return this.loading ?? Promise.resolve();
  }

  /**
   * Writes the flush markers and the row counts that `prepare` has computed, and returns the write's sequence number.
   * Requires: the latest lookup in `rows` was for the row that stores the slot's markers.
   */
  apply(version: Version, state: RowState | undefined): number {
    assert(this.loading === undefined, 'the rows above a flush marker must be counted before it is written');
    const { slot, marks, left } = this;
    const key = slotMarkKey(slot);
    // If the flush may delete rows (`left` lists the affected databases), the slot's index entries become stale.
    if (left.length > 0) {
      this.state.derived.markStale([slot]);
    }
    const sequence = this.rows.apply(version, state, { key, value: encodeMarkRecord(marks, left) });
    if (this.isFilling(slot)) this.state.flushedHeads.dropping(slot);
    else this.state.flushedHeads.flushing(slot, this.state.slotMarks.list(slot));
    if (state !== undefined) this.state.flushedHeads.noteMarker(slot, state.modified);
    this.state.slotMarks.raise(slot, marks);
    this.state.freshMarks.add(slot);
    this.state.changedInBulk(slot);
    const { counts, lateMarks } = this.state;
    if (lateMarks.size > 0) for (let each = 0; each < SYSTEM_DATABASE; each++) lateMarks.delete(slot * 256 + each);
    for (const { database, count } of left) {
      counts.set(database, slot, count);
      if (count > 0) lateMarks.add(slot * 256 + database);
    }
    if (marks.some(({ database }) => database === EVERY_DATABASE)) this.reclaim.add(slot);
    return sequence;
  }

  /**
   * Counts the database's live rows in the slot that are newer than the marker. Returns undefined if that needs a disk
   * read.
   */
  private countAbove(slot: number, database: number, mark: Version): number | undefined {
    const cursor = this.store.cursor({
      lower: databaseStart(slot, database),
      upper: databaseEnd(slot, database),
      headersOnly: true,
    });
    let count = 0;
    try {
      for (;;) {
        const step = cursor.next();
        if (step === lookup.ABSENT) return count;
        if (step === lookup.MISS) {
          this.loading = cursor.load().finally(() => cursor.close());
          return undefined;
        }
        if (this.isLiveAbove(cursor.key, cursor.value, mark)) count++;
      }
    } finally {
      if (this.loading === undefined) cursor.close();
    }
  }

  private isLiveAbove(key: Uint8Array, value: Uint8Array, mark: Version): boolean {
    if (headEnd(key) !== key.length) return false;
    const { head } = this;
    readHead(head, value, 0, value.length);
    return !isAbsentType(head.type) && compareVersions(head, mark) > 0;
  }
}
