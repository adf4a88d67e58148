/**
 * Scans the rows of some slots in the order of their names, a bounded number of records per tick. It serves LIST, and
 * local jobs such as building Merkle trees.
 *
 * Invariant: a scan sees a snapshot from the moment it began, and its cursor is closed before it returns.
 */

import { latin1 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { lookup, type Cursor, type Store } from '../../engine/store.ts';
import { tickEnd, type Timers } from '../../env/env.ts';
import { Head, isAbsentType, readHead, shownType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import {
  databaseOfHead,
  databaseStart,
  headEnd,
  rowEnd,
  slotOfHead,
  SYSTEM_DATABASE,
} from '../../keyspace/rows/row-key.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { DEAD_ROWS_STEPPED } from '../../keyspace/rows/row-scan.ts';
import { ANY_DATABASE, type ListedRow, type ListRequest, type RowList, type SlotRange } from './slot-list.ts';
import { SliceTimer } from '../../util/slice-timer.ts';

/** The number of records that are examined in one tick, which takes about a millisecond. */
const CELLS_PER_TICK = 1_000;

/** After stepping over this many cells of one large collection, the scan skips the rest by seeking to the next row. */
const CELLS_STEPPED = 2;

/** A list of live keys that has passed this many tombstones ends with the next one, so that its work is bounded. */
const MAX_PASSED = 4_096;

export interface WalkDeps {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly timers: Pick<Timers, 'atTickEnd'>;
}

/** Returns the rows that the request asks for. Rejects with an `EngineError`. */
export async function listRows(deps: WalkDeps, request: ListRequest): Promise<RowList> {
  const walk = new Walk(deps, request);
  try {
    return await walk.run();
  } finally {
    walk.close();
  }
}

/**
 * Calls `visit` with the head of each row of the slot after `after`, until `visit` returns false. Tombstones are
 * included, even those that are already due to be purged. Rejects with an `EngineError`.
 */
export function visitRows(deps: WalkDeps, slot: number, visit: RowVisitor, after?: RowName): Promise<void> {
  return visitRange(deps, { from: slot, end: slot + 1 }, visit, after);
}

/** The same for consecutive slots. Opening a cursor costs more than reading a small slot. */
export async function visitRange(deps: WalkDeps, range: SlotRange, visit: RowVisitor, after?: RowName): Promise<void> {
  const request = { slots: [range], database: ANY_DATABASE, deleted: true, limit: Infinity, after };
  const walk = new Walk(deps, request, visit);
  try {
    await walk.run();
  } finally {
    walk.close();
  }
}

/**
 * Returns false to stop the scan. The key and the head are valid only during the call. The head has the length of its
 * value, but its bytes may end after the header (keyspace/rows/row-header.ts).
 */
export type RowVisitor = (key: Uint8Array, head: Head) => boolean;

class Walk {
  private readonly deps: WalkDeps;
  private readonly request: ListRequest;
  /** The callback for each row. If it is undefined, the rows are collected in `rows` instead. */
  private readonly visit: RowVisitor | undefined;
  private readonly cursor: Cursor;
  private readonly head = new Head();
  private readonly rows: ListedRow[] = [];
  /** The index of the slot range that is being scanned. */
  private range = 0;
  private target: Uint8Array | undefined;
  private stepped = 0;
  private isStopped = false;
  private limit: number;
  /** Whether only the live keys of one database are wanted. The key counts then tell which slots have any. */
  private readonly listsLiveKeys: boolean;
  /** The tombstones that were left out, and the rows that were left out since the last listed one. */
  private passed = 0;
  private dead = 0;

  constructor(deps: WalkDeps, request: ListRequest, visit?: RowVisitor) {
    this.deps = deps;
    this.request = request;
    this.visit = visit;
    this.limit = request.limit;
    this.listsLiveKeys = !request.deleted && request.database !== ANY_DATABASE;
    const { slots, after } = request;
    const first = slots[0];
    const last = slots.at(-1);
    const begin = databaseStart(first?.from ?? 0, 0);
    this.target = after === undefined ? this.startOf(first?.from ?? 0) : rowEnd(Buffer.from(after, 'latin1'));
    this.cursor = deps.store.cursor({
      lower: begin,
      upper: last === undefined ? begin : databaseStart(last.end, 0),
      headersOnly: true,
      skipsTombstones: this.listsLiveKeys,
    });
  }

  close(): void {
    this.cursor.close();
  }

  async run(): Promise<RowList> {
    const timer = new SliceTimer();
    for (let cells = 1; this.rows.length < this.limit; cells++) {
      const step = this.target === undefined ? this.cursor.next() : this.cursor.seek(this.target);
      if (step === lookup.MISS) {
        await this.cursor.load();
        continue;
      }
      this.target = undefined;
      if (step === lookup.ABSENT || !this.look(this.cursor.key) || this.isStopped) {
        return { rows: this.rows, complete: true };
      }
      if (cells % CELLS_PER_TICK === 0 || timer.step()) {
        // Yield to the event loop. The cursor's key and value are valid only within a tick, so they are not kept.
        await tickEnd(this.deps.timers);
        timer.restart();
      }
    }
    return { rows: this.rows, complete: false };
  }

  /** Handles the record at the cursor, or sets the next seek target. Returns false after the last slot range. */
  private look(key: Uint8Array): boolean {
    const { database, slots } = this.request;
    const slot = slotOfHead(key);
    while ((slots[this.range]?.end ?? Infinity) <= slot) this.range++;
    const range = slots[this.range];
    if (range === undefined) return false;
    if (slot < range.from) {
      this.target = this.startOf(range.from);
      return true;
    }
    if (database !== ANY_DATABASE && databaseOfHead(key) !== database) {
      this.target = this.startOf(databaseOfHead(key) < database ? slot : slot + 1);
      return true;
    }
    if (this.listsLiveKeys && this.dead >= DEAD_ROWS_STEPPED && this.deps.state.counts.inSlot(database, slot) === 0) {
      this.target = this.startOf(slot + 1);
      return true;
    }
    const end = headEnd(key);
    if (end === key.length) this.take(key, slot);
    else if (++this.stepped > CELLS_STEPPED) {
      this.stepped = 0;
      this.target = rowEnd(key.slice(0, end));
    }
    return true;
  }

  private take(key: Uint8Array, slot: number): void {
    const { head } = this;
    const { flushMarks, slotMarks } = this.deps.state;
    const value = this.cursor.value;
    this.stepped = 0;
    readHead(head, value, 0, this.cursor.valueLength);
    this.dead++;
    const isUnwanted = isAbsentType(head.type) && !this.request.deleted;
    if (isUnwanted && (!this.listsLiveKeys || ++this.passed <= MAX_PASSED)) return;
    if (this.visit === undefined && this.deps.state.isGone(slot, head)) return;
    const database = databaseOfHead(key);
    const isFlushed =
      head.stamp <= (flushMarks[database] as number) || slotMarks.covers(slot, database, head.stamp, head.actor);
    if (isFlushed && database !== SYSTEM_DATABASE) return;
    if (this.visit !== undefined) {
      this.isStopped = !this.visit(key, head);
      return;
    }
    this.rows.push({
      name: latin1(key),
      type: shownType(head.type),
      version: { stamp: head.stamp, actor: head.actor },
      expiresAtMs: head.expiresAtMs,
    });
    this.dead = 0;
    if (isUnwanted) this.limit = this.rows.length;
  }

  /** Returns where the first slot from `from` on begins that may have wanted rows. */
  private startOf(from: number): Uint8Array {
    const { database } = this.request;
    const slot = this.listsLiveKeys ? this.deps.state.counts.nextSlot(database, from, SLOT_COUNT) : from;
    return databaseStart(slot, database === ANY_DATABASE ? 0 : database);
  }
}
