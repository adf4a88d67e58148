/**
 * Which nodes want to hear of changes of which rows: a node whose clients wait for a row asks its owners, for a
 * limited time, to be told when they have coordinated a change of it. These notices are only hints: the waiting node
 * looks for itself, and polls in case none arrives.
 *
 * ```
 * WANT_ROWS    u32 lease in ms | rows, each u32 length | name          a notice to the owners of the rows
 * ROW_CHANGED  u8 type of the row now (0: not there) | its name        a notice to whoever wants to hear of it
 * ```
 * Big-endian; names are latin1. Anything else is a `DamagedError`.
 *
 * Invariants: the number of remembered rows is bounded by MAX_WANTED_ROWS, and ends with the lease; a change is told
 * after it is done or may have been done, never before.
 */

import { latin1 } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Owners } from '../../cluster/owners.ts';
import type { RowTask, Whole } from '../coordinator/row-tasks.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import { isRowName, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { RunReceipt } from '../lineage/link-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** Rows that others want to hear of; for more they have to rely on polling. */
const MAX_WANTED_ROWS = 100_000;

/** How often expired leases are removed. */
const SWEEP_MS = 5_000;

/** Approximate limit for the names in one notice, in bytes. */
const NOTICE_BYTES = 256 * 1024;

/** A node as the bus names it; `undefined`: this one. */
type Listener = string | undefined;

export interface RowInterestDeps {
  readonly self: MemberId;
  owners(slot: number): Owners;
  nameOf(id: MemberId): string;
  /** The monotonic clock. */
  nowMs(): number;
  tell(name: string, method: number, payload: Uint8Array): void;
  /** A row that this node wants to hear of has changed; `type`: its type now. */
  heard(row: RowName, type: RowType): void;
}

export class RowInterest {
  private readonly deps: RowInterestDeps;
  /** By row and listener: until when it wants to hear of the row. */
  private readonly wanted = new Map<RowName, Map<Listener, number>>();
  private sweepAtMs = 0;

  constructor(deps: RowInterestDeps) {
    this.deps = deps;
  }

  /** Asks the owners of the rows, which may include this node. */
  want(rows: readonly RowName[], leaseMs: number): void {
    const { deps } = this;
    const byOwner = new Map<MemberId, ByteWriter>();
    const send = (owner: MemberId, notice: ByteWriter): void =>
      deps.tell(deps.nameOf(owner), busMethod.WANT_ROWS, notice.finish());
    for (const row of rows) {
      for (const owner of deps.owners(slotOfRow(row)).current) {
        if (owner === deps.self) {
          this.note(undefined, row, leaseMs);
          continue;
        }
        let notice = byOwner.get(owner);
        if (notice === undefined) byOwner.set(owner, (notice = new ByteWriter().u32(leaseMs)));
        notice.name(row);
        if (notice.length < NOTICE_BYTES) continue;
        send(owner, notice);
        byOwner.delete(owner);
      }
    }
    for (const [owner, notice] of byOwner) send(owner, notice);
  }

  /** The notice WANT_ROWS. Throws `DamagedError`. */
  onWant(from: string, payload: Uint8Array): void {
    const reader = new ByteReader(payload);
    const leaseMs = reader.u32();
    while (reader.left > 0) {
      const row = reader.name();
      if (!isRowName(row)) throw new DamagedError('somebody wants to hear of what is no row');
      this.note(from, row, leaseMs);
    }
  }

  /** The notice ROW_CHANGED. Throws `DamagedError`. */
  onChanged(payload: Uint8Array): void {
    const reader = new ByteReader(payload);
    const type = reader.u8();
    if (!isRowType(type)) throw new DamagedError('a type of rows');
    this.deps.heard(latin1(reader.raw(reader.left)), type);
  }

  /** The task; wrapped if somebody wants to hear of its row. */
  readonly watched = (row: RowName, task: RowTask): RowTask => {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return task;
    return new WatchedTask(task, (type) => this.changed(row, type));
  };

  /** The row was changed, and has this state now. */
  noteChange(row: RowName, state: Uint8Array | undefined): void {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return;
    this.changed(row, state === undefined ? rowType.DELETED : decodeRowState(state).type);
  }

  private note(listener: Listener, row: RowName, leaseMs: number): void {
    const { wanted } = this;
    const nowMs = this.deps.nowMs();
    if (nowMs >= this.sweepAtMs) this.sweep(nowMs);
    let listeners = wanted.get(row);
    if (listeners === undefined) {
      if (wanted.size >= MAX_WANTED_ROWS) return;
      wanted.set(row, (listeners = new Map()));
    }
    listeners.set(listener, nowMs + leaseMs);
  }

  private changed(row: RowName, type: RowType): void {
    const { deps } = this;
    const nowMs = deps.nowMs();
    for (const [listener, untilMs] of this.wanted.get(row) ?? []) {
      if (untilMs <= nowMs) continue;
      if (listener === undefined) deps.heard(row, type);
      else deps.tell(listener, busMethod.ROW_CHANGED, encodeChange(row, type));
    }
  }

  private sweep(nowMs: number): void {
    this.sweepAtMs = nowMs + SWEEP_MS;
    for (const [row, listeners] of this.wanted) {
      for (const [listener, untilMs] of listeners) if (untilMs <= nowMs) listeners.delete(listener);
      if (listeners.size === 0) this.wanted.delete(row);
    }
  }
}

function encodeChange(row: RowName, type: RowType): Uint8Array {
  const payload = new Uint8Array(1 + row.length);
  payload[0] = type;
  payload.set(Buffer.from(row, 'latin1'), 1);
  return payload;
}

function isRowType(value: number): value is RowType {
  return value >= rowType.DELETED && value <= rowType.STREAM;
}

/** Tells those who want to hear of the row once the change is done. */
class WatchedTask implements RowTask {
  readonly passOn?: () => void;
  private readonly task: RowTask;
  private readonly changed: (type: RowType) => void;
  private hasChanged = false;
  private type: RowType = rowType.DELETED;

  constructor(task: RowTask, changed: (type: RowType) => void) {
    this.task = task;
    this.changed = changed;
    if (task.passOn !== undefined) this.passOn = () => task.passOn?.();
  }

  get elements(): RowTask['elements'] {
    return this.task.elements;
  }

  get looks(): boolean {
    return this.task.looks === true;
  }

  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined {
    const after = this.task.nextState(state, ballot, whole);
    this.hasChanged = after !== state;
    if (this.hasChanged) this.type = after === undefined ? rowType.DELETED : decodeRowState(after).type;
    return after;
  }

  receipts(): readonly RunReceipt[] {
    return this.task.receipts?.() ?? [];
  }

  done(outcome: ChangeOutcome<undefined>): void {
    this.task.done(outcome);
    if (this.hasChanged && (outcome.kind === 'done' || outcome.kind === 'uncertain')) this.changed(this.type);
  }
}
