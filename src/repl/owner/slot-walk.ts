/**
 * An owner's walk over the rows of some slots, for LIST: in the order of their names, a bounded number of cells a
 * turn.
 *
 * Invariant: the walk sees the rows as they were when it began, and is closed when its answer is given.
 */

import { latin1 } from '../../util/bytes.ts';
import { lookup, type Cursor, type Store } from '../../engine/store.ts';
import { turnEnd, type Timers } from '../../env/env.ts';
import { Head, readHead, rowType } from '../../keyspace/rows/head.ts';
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
import { ANY_DATABASE, type ListedRow, type ListRequest, type RowList } from './slot-list.ts';

/** Cells looked at in one turn: about a millisecond. */
const CELLS_PER_TICK = 1_000;

/** Cells of one row that are stepped over before the walk seeks past the row. */
const CELLS_STEPPED = 2;

export interface WalkDeps {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly timers: Pick<Timers, 'atTurnEnd'>;
}

/** The rows that the request asks for. Rejects with an `EngineError`. */
export async function listRows(deps: WalkDeps, request: ListRequest): Promise<RowList> {
  const walk = new Walk(deps, request);
  try {
    return await walk.run();
  } finally {
    walk.close();
  }
}

/**
 * Shows the heads of all rows of a slot, deleted and gone ones too, as they are in this turn, from the one behind `after` on, until
 * `visit` returns false. Rejects with an `EngineError`.
 */
export async function visitRows(deps: WalkDeps, slot: number, visit: RowVisitor, after?: RowName): Promise<void> {
  const slots = [{ from: slot, end: slot + 1 }];
  const request = { slots, database: ANY_DATABASE, deleted: true, limit: Infinity, after };
  const walk = new Walk(deps, request, visit);
  try {
    await walk.run();
  } finally {
    walk.close();
  }
}

/** Key and head are valid during the call. */
export type RowVisitor = (key: Uint8Array, head: Head) => boolean;

class Walk {
  private readonly deps: WalkDeps;
  private readonly request: ListRequest;
  /** Without one rows are listed. */
  private readonly visit: RowVisitor | undefined;
  private readonly cursor: Cursor;
  private readonly head = new Head();
  private readonly rows: ListedRow[] = [];
  /** The range of slots that the walk is in. */
  private range = 0;
  private target: Uint8Array | undefined;
  private stepped = 0;
  private isStopped = false;

  constructor(deps: WalkDeps, request: ListRequest, visit?: RowVisitor) {
    this.deps = deps;
    this.request = request;
    this.visit = visit;
    const { slots, after } = request;
    const first = slots[0];
    const last = slots.at(-1);
    const begin = first === undefined ? databaseStart(0, 0) : this.startOf(first.from);
    this.target = after === undefined ? begin : rowEnd(Buffer.from(after, 'latin1'));
    this.cursor = deps.store.cursor({
      lower: begin,
      upper: last === undefined ? begin : databaseStart(last.end, 0),
    });
  }

  close(): void {
    this.cursor.close();
  }

  async run(): Promise<RowList> {
    const { limit } = this.request;
    for (let cells = 1; this.rows.length < limit; cells++) {
      const step = this.target === undefined ? this.cursor.next() : this.cursor.seek(this.target);
      if (step === lookup.MISS) {
        await this.cursor.load();
        continue;
      }
      this.target = undefined;
      if (step === lookup.ABSENT || !this.look(this.cursor.key) || this.isStopped) {
        return { rows: this.rows, complete: true };
      }
      if (cells % CELLS_PER_TICK === 0) {
        // The position is kept by name: the cursor's slices are valid for this turn only.
        await turnEnd(this.deps.timers);
      }
    }
    return { rows: this.rows, complete: false };
  }

  /** Takes the row that the cursor stands on, or seeks the next one wanted. False: there is none. */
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
    if (this.isEmpty(slot)) {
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

  /** Whether nothing in the slot can be wanted: everything there is deleted, or under a flush mark. */
  private isEmpty(slot: number): boolean {
    const { database, deleted } = this.request;
    return !deleted && database !== ANY_DATABASE && this.deps.state.counts.inSlot(database, slot) === 0;
  }

  private take(key: Uint8Array, slot: number): void {
    const { head } = this;
    const { flushMarks, slotMarks } = this.deps.state;
    const value = this.cursor.value;
    this.stepped = 0;
    readHead(head, value, 0, value.length);
    if (head.type === rowType.DELETED && !this.request.deleted) return;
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
      type: head.type,
      version: { stamp: head.stamp, actor: head.actor },
      expiresAtMs: head.expiresAtMs,
    });
  }

  private startOf(slot: number): Uint8Array {
    const { database } = this.request;
    return databaseStart(slot, database === ANY_DATABASE ? 0 : database);
  }
}
