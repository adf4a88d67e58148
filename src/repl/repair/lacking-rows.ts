/**
 * The queue of rows that a replica is known to lack, or to have in an older version. A row stays until it is repaired.
 *
 * ```
 * add ─▶ short wait ─▶ next ─▶ brought ─▶ the replica has it: removed
 *                       ▲              └─▶ it still lacks it ─▶ backoff ─┐
 *                       └────────────────────────────────────────────────┘
 * ```
 *
 * The wait before the first attempt gives the row time to arrive by itself, either as a hint or as a write that was in
 * flight when the rows were listed.
 *
 * This is a pure state machine; the caller supplies the time.
 *
 * Invariants: at most `WINDOW` repairs are in progress. There is one entry for each replica and row, and it has the
 * newest version that was found.
 */

import { assert } from '../../util/assert.ts';
import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/**
 * The most rows that are repaired concurrently. Each repair costs one small request, and a no-op write if the replica
 * still lacks the row.
 */
const WINDOW = 64;

const FIRST_WAIT_MS = 500;
const MAX_WAIT_MS = 8_000;

export interface LackingRow {
  readonly row: RowName;
  /** The replica must get this version or a newer one. */
  readonly version: Version;
  /** The replica that lacks the row. */
  readonly to: MemberId;
}

interface Entry extends LackingRow {
  version: Version;
  waitMs: number;
  isUnderWay: boolean;
  isOver: boolean;
}

export class LackingRows {
  private readonly byReplica = new Map<MemberId, Map<RowName, Entry>>();
  private readonly due = new DueHeap<Entry>();
  private underWay = 0;
  private count = 0;

  get size(): number {
    return this.count;
  }

  /** Returns the number of rows that this replica lacks. */
  of(replica: MemberId): number {
    return this.byReplica.get(replica)?.size ?? 0;
  }

  /** When `next` will have a row to repair. Infinity means that nothing is due until `add` or `brought` is called. */
  get wakeAtMs(): number {
    return this.underWay < WINDOW ? this.due.nextMs : Number.POSITIVE_INFINITY;
  }

  add({ row, version, to }: LackingRow, nowMs: number): void {
    let rows = this.byReplica.get(to);
    if (rows === undefined) this.byReplica.set(to, (rows = new Map()));
    const known = rows.get(row);
    if (known !== undefined) {
      if (compareVersions(version, known.version) > 0) known.version = version;
      return;
    }
    const entry = { row, version, to, waitMs: FIRST_WAIT_MS, isUnderWay: false, isOver: false };
    rows.set(row, entry);
    this.count++;
    this.due.add(nowMs + entry.waitMs, entry);
  }

  /** Returns the next row to repair, or undefined if none is due. The caller must report the result with `brought`. */
  next(nowMs: number): LackingRow | undefined {
    while (this.underWay < WINDOW) {
      const entry = this.due.take(nowMs);
      if (entry === undefined) return undefined;
      if (entry.isOver) continue;
      assert(!entry.isUnderWay, 'a row must not be repaired twice at the same time');
      entry.isUnderWay = true;
      this.underWay++;
      return { row: entry.row, version: entry.version, to: entry.to };
    }
    return undefined;
  }

  /** Ends the attempt to repair a row. `isThere` says whether the replica now has the wanted version or a newer one. */
  brought({ row, to, version }: LackingRow, isThere: boolean, nowMs: number): void {
    assert(this.underWay > 0 && this.underWay <= WINDOW, 'the number of row repairs in progress is out of range');
    this.underWay--;
    const entry = this.byReplica.get(to)?.get(row);
    if (entry?.isUnderWay !== true) return;
    entry.isUnderWay = false;
    if (isThere && compareVersions(entry.version, version) <= 0) this.remove(entry);
    else {
      entry.waitMs = Math.min(MAX_WAIT_MS, 2 * entry.waitMs);
      this.due.add(nowMs + entry.waitMs, entry);
    }
  }

  /** Removes a replica's rows, in all slots or in those that `isDropped` selects. Returns the slots of those rows. */
  drop(replica: MemberId, isDropped: (slot: number) => boolean = () => true): Set<number> {
    const slots = new Set<number>();
    for (const entry of this.byReplica.get(replica)?.values() ?? []) {
      const slot = slotOfRow(entry.row);
      if (!isDropped(slot)) continue;
      slots.add(slot);
      this.remove(entry);
    }
    return slots;
  }

  get replicas(): readonly MemberId[] {
    return [...this.byReplica.keys()];
  }

  private remove(entry: Entry): void {
    assert(!entry.isOver, 'a lacking row was removed twice');
    entry.isOver = true;
    const rows = this.byReplica.get(entry.to);
    rows?.delete(entry.row);
    this.count--;
    if (rows?.size === 0) this.byReplica.delete(entry.to);
  }
}
