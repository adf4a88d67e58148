/**
 * Rows that owners are known to lack, until they have them.
 *
 * ```
 * add ─▶ waits a moment ─▶ bring ─▶ there: forgotten
 *                            └─ still lacking ─▶ waits longer each time ─▶ bring …
 * ```
 *
 * The first wait is for what is on its way anyhow: a write that was under way when the rows were listed, or a hint.
 *
 * A pure state machine; the caller gives it the time. Invariants: at most `WINDOW` rows are being brought at a time;
 * an owner and a row stand here once, with the newest version wanted.
 */

import { assert } from '../../util/assert.ts';
import { DueHeap } from '../../cluster/due-heap.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';

/** Rows brought at a time: each is one small request, and a change of the row if it is still lacking. */
const WINDOW = 64;

const FIRST_WAIT_MS = 500;
const MAX_WAIT_MS = 8_000;

export interface LackingRow {
  readonly row: RowName;
  /** At least this version is wanted. */
  readonly version: Version;
  /** The owner that lacks it. */
  readonly to: MemberId;
}

interface Entry extends LackingRow {
  version: Version;
  waitMs: number;
  isUnderWay: boolean;
  isOver: boolean;
}

export class LackingRows {
  private readonly byOwner = new Map<MemberId, Map<RowName, Entry>>();
  private readonly due = new DueHeap<Entry>();
  private underWay = 0;
  private count = 0;

  get size(): number {
    return this.count;
  }

  /** Rows that this owner lacks. */
  of(owner: MemberId): number {
    return this.byOwner.get(owner)?.size ?? 0;
  }

  /** When `next` is to be called; Infinity: only after `brought`, or `add`. */
  get wakeAtMs(): number {
    return this.underWay < WINDOW ? this.due.nextMs : Number.POSITIVE_INFINITY;
  }

  add({ row, version, to }: LackingRow, nowMs: number): void {
    let rows = this.byOwner.get(to);
    if (rows === undefined) this.byOwner.set(to, (rows = new Map()));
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

  /** The next row to bring; then report `brought`. undefined: none now. */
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

  /** `isThere`: the owner has the version that was wanted, or a newer one. */
  brought({ row, to, version }: LackingRow, isThere: boolean, nowMs: number): void {
    assert(this.underWay > 0 && this.underWay <= WINDOW, 'the number of row repairs in progress is out of range');
    this.underWay--;
    const entry = this.byOwner.get(to)?.get(row);
    if (entry?.isUnderWay !== true) return;
    entry.isUnderWay = false;
    if (isThere && compareVersions(entry.version, version) <= 0) this.remove(entry);
    else {
      entry.waitMs = Math.min(MAX_WAIT_MS, 2 * entry.waitMs);
      this.due.add(nowMs + entry.waitMs, entry);
    }
  }

  /** Forgets the rows of an owner; returns their slots. */
  drop(owner: MemberId, isDropped: (slot: number) => boolean = () => true): Set<number> {
    const slots = new Set<number>();
    for (const entry of this.byOwner.get(owner)?.values() ?? []) {
      const slot = slotOfRow(entry.row);
      if (!isDropped(slot)) continue;
      slots.add(slot);
      this.remove(entry);
    }
    return slots;
  }

  get owners(): readonly MemberId[] {
    return [...this.byOwner.keys()];
  }

  private remove(entry: Entry): void {
    assert(!entry.isOver, 'a lacking row was removed twice');
    entry.isOver = true;
    const rows = this.byOwner.get(entry.to);
    rows?.delete(entry.row);
    this.count--;
    if (rows?.size === 0) this.byOwner.delete(entry.to);
  }
}
