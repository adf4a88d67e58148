/**
 * Wakes blocked clients (BLPOP, XREAD BLOCK) across nodes. A node whose clients wait for a row subscribes at the row's
 * replicas for a limited time, and a replica notifies the subscribers when it has proposed a write of that row. A
 * notice is only a wake-up call: the waiting node runs the command itself, and polls in case a notice is lost.
 *
 * ```
 * WANT_ROWS    u32 duration in ms | rows, each u32 length | name        a notice to the replicas of the rows
 * ROW_CHANGED  u8 new type of the row (0: absent) | its name            a notice to each subscriber
 * ```
 * Integers are big-endian and names are latin1. A malformed message is a `DamagedError`.
 *
 * Invariants:
 * - At most MAX_WANTED_ROWS rows have subscribers, and every subscription expires.
 * - A write is reported only after it has succeeded or its outcome has become uncertain.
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

/** The maximum number of rows with subscribers. For further rows, the waiting nodes rely on polling. */
const MAX_WANTED_ROWS = 100_000;

/** How often expired subscriptions are removed. */
const SWEEP_MS = 5_000;

/** Approximate limit for the names in one notice, in bytes. */
const NOTICE_BYTES = 256 * 1024;

/** The bus name of a subscriber, or undefined for this node. */
type Listener = string | undefined;

export interface RowInterestDeps {
  readonly self: MemberId;
  owners(slot: number): Owners;
  nameOf(id: MemberId): string;
  /** Reads the monotonic clock. */
  nowMs(): number;
  tell(name: string, method: number, payload: Uint8Array): void;
  /** Called when a row to which this node subscribes has changed. `type` is its new type. */
  heard(row: RowName, type: RowType): void;
}

export class RowInterest {
  private readonly deps: RowInterestDeps;
  /** For each row and subscriber, the time at which the subscription expires. */
  private readonly wanted = new Map<RowName, Map<Listener, number>>();
  private sweepAtMs = 0;

  constructor(deps: RowInterestDeps) {
    this.deps = deps;
  }

  /** Subscribes to the rows at their replicas, which may include this node. */
  want(rows: readonly RowName[], durationMs: number): void {
    const { deps } = this;
    const byOwner = new Map<MemberId, ByteWriter>();
    const send = (owner: MemberId, notice: ByteWriter): void =>
      deps.tell(deps.nameOf(owner), busMethod.WANT_ROWS, notice.finish());
    for (const row of rows) {
      for (const owner of deps.owners(slotOfRow(row)).current) {
        if (owner === deps.self) {
          this.note(undefined, row, durationMs);
          continue;
        }
        let notice = byOwner.get(owner);
        if (notice === undefined) byOwner.set(owner, (notice = new ByteWriter().u32(durationMs)));
        notice.name(row);
        if (notice.length < NOTICE_BYTES) continue;
        send(owner, notice);
        byOwner.delete(owner);
      }
    }
    for (const [owner, notice] of byOwner) send(owner, notice);
  }

  /** Handles another node's subscription to rows (WANT_ROWS). Throws `DamagedError` if the message is malformed. */
  onWant(from: string, payload: Uint8Array): void {
    const reader = new ByteReader(payload);
    const durationMs = reader.u32();
    while (reader.left > 0) {
      const row = reader.name();
      if (!isRowName(row)) throw new DamagedError('invalid row name in WANT_ROWS');
      this.note(from, row, durationMs);
    }
  }

  /** Handles the notice that a subscribed row has changed (ROW_CHANGED). Throws `DamagedError` if it is malformed. */
  onChanged(payload: Uint8Array): void {
    const reader = new ByteReader(payload);
    const type = reader.u8();
    if (!isRowType(type)) throw new DamagedError('unknown row type in ROW_CHANGED');
    this.deps.heard(latin1(reader.raw(reader.left)), type);
  }

  /** Returns the task, wrapped to notify the subscribers of its row if there are any. */
  readonly watched = (row: RowName, task: RowTask): RowTask => {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return task;
    return new WatchedTask(task, (type) => this.changed(row, type));
  };

  /** Notifies the subscribers of a row that was changed to this state. */
  noteChange(row: RowName, state: Uint8Array | undefined): void {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return;
    this.changed(row, state === undefined ? rowType.DELETED : decodeRowState(state).type);
  }

  private note(listener: Listener, row: RowName, durationMs: number): void {
    const { wanted } = this;
    const nowMs = this.deps.nowMs();
    if (nowMs >= this.sweepAtMs) this.sweep(nowMs);
    let listeners = wanted.get(row);
    if (listeners === undefined) {
      if (wanted.size >= MAX_WANTED_ROWS) return;
      wanted.set(row, (listeners = new Map()));
    }
    listeners.set(listener, nowMs + durationMs);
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

/** Wraps a task, and notifies the row's subscribers when the task has changed the row. */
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
