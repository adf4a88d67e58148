/**
 * Wakes blocked clients (BLPOP, XREAD BLOCK) across nodes. A node whose clients wait for a row subscribes at the row's
 * replicas for a limited time, and a replica notifies the subscribers when it has proposed a write of that row. A
 * notice is only a wake-up call: the waiting node runs the command itself. Notices may be lost, so a replica also
 * remembers which subscribed rows it has stored a write of, until the subscriber asks (row-watch.ts).
 *
 * ```
 * WANT_ROWS    u32 duration in ms | rows, each u32 length | name        a notice to the replicas of the rows
 * ROW_CHANGED  u8 new type of the row (0: absent) | its name            a notice to each subscriber
 * CHECK_ROWS   u32 rows sent in WANT_ROWS since the previous check      a request to a replica
 *     answer   u8 1: complete, 0: not | rows, each u32 length | name
 * ```
 * Integers are big-endian and names are latin1. A malformed message is a `DamagedError`.
 *
 * Invariants:
 * - At most MAX_WANTED_ROWS rows have subscribers, and every subscription expires.
 * - A notice is sent only after the write has succeeded or its outcome has become uncertain.
 * - An answer is complete only if every subscription since the previous check has arrived and was kept. It then lists
 *   each of the subscriber's rows that was newly subscribed to or changed here since that check, or that is locked.
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import { busMethod } from '../../cluster/bus-method.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import type { RowTask, Whole } from '../coordinator/row-tasks.ts';
import { type Head, isRowType, rowType, type RowType, shownType } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { isRowName, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { RunReceipt } from '../lineage/edge-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { looksAsBefore } from './change-feed.ts';

/**
 * The most rows for which this replica keeps subscriptions on behalf of blocked clients. Nodes that wait for further
 * rows must poll them.
 */
const MAX_WANTED_ROWS = 100_000;

/** How often expired subscriptions are removed. */
const SWEEP_MS = 5_000;

/**
 * The longest allowed gap between two of a subscriber's requests for its changed rows (CHECK_ROWS). After a longer gap
 * its subscriptions may have expired, so this replica marks its next answer as incomplete.
 */
const MAX_SILENCE_MS = 5_000;

/** Approximate limit for the names in one notice or answer, in bytes. */
const NOTICE_BYTES = 256 * 1024;

/** The bus name of a subscriber, or undefined for this node. */
type Listener = string | undefined;

/**
 * What this replica has recorded for one subscriber since the subscriber last asked for its changed rows (CHECK_ROWS).
 */
interface Unreported {
  readonly sinceMs: number;
  /**
   * How many row subscriptions (WANT_ROWS) have arrived. The subscriber says how many it sent, which reveals any loss.
   */
  received: number;
  readonly rows: Set<RowName>;
}

/**
 * A replica's answer to CHECK_ROWS: the subscribed rows that may have changed since the previous check. If `isComplete`
 * is false, others may have changed too.
 */
export interface Checked {
  readonly isComplete: boolean;
  readonly rows: readonly RowName[];
}

const INCOMPLETE = Uint8Array.of(0);

export interface RowInterestDeps {
  readonly self: MemberId;
  replicas(slot: number): Replicas;
  nameOf(id: MemberId): string;
  /** Reads the monotonic clock. */
  nowMs(): number;
  tell(name: string, method: number, payload: Uint8Array): void;
  /** Called when a row to which this node subscribes has changed. `type` is its new type. */
  heard(row: RowName, type: RowType): void;
}

export class RowInterest implements RowListener {
  private readonly deps: RowInterestDeps;
  /** For each row and subscriber, the time at which the subscription expires. */
  private readonly wanted = new Map<RowName, Map<Listener, number>>();
  /** For each slot, how many of its rows have subscribers. A write to a slot with none skips the lookup in `wanted`. */
  private readonly wantedInSlot = new Uint32Array(SLOT_COUNT);
  /**
   * For each subscriber, what to report when it next asks for its changed rows (CHECK_ROWS). A subscriber without an
   * entry is told that the answer is incomplete.
   */
  private readonly unreported = new Map<Listener, Unreported>();
  private sweepAtMs = 0;

  constructor(deps: RowInterestDeps) {
    this.deps = deps;
  }

  get isListening(): boolean {
    return this.unreported.size > 0;
  }

  /**
   * Subscribes to the rows at their replicas, which may include this node. Returns, for each replica, the number of
   * rows subscribed to there.
   */
  want(rows: Iterable<RowName>, durationMs: number): Map<MemberId, number> {
    const { deps } = this;
    const counts = new Map<MemberId, number>();
    const byReplica = new Map<MemberId, ByteWriter>();
    const send = (replica: MemberId, notice: ByteWriter): void =>
      deps.tell(deps.nameOf(replica), busMethod.WANT_ROWS, notice.finish());
    for (const row of rows) {
      for (const replica of distinctReplicas(deps.replicas(slotOfRow(row)))) {
        counts.set(replica, (counts.get(replica) ?? 0) + 1);
        if (replica === deps.self) {
          this.note(undefined, row, durationMs);
          continue;
        }
        let notice = byReplica.get(replica);
        if (notice === undefined) byReplica.set(replica, (notice = new ByteWriter().u32(durationMs)));
        notice.name(row);
        if (notice.length < NOTICE_BYTES) continue;
        send(replica, notice);
        byReplica.delete(replica);
      }
    }
    for (const [replica, notice] of byReplica) send(replica, notice);
    return counts;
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

  /**
   * Answers a subscriber that asks which of its rows have changed since it last asked (CHECK_ROWS). Subscribed rows in
   * `locked` are listed too, because the transaction that holds the lock may have committed, and its node may have died
   * before writing them. Throws `DamagedError` if the request is malformed.
   */
  onCheck(from: Listener, request: Uint8Array, locked: Iterable<RowName>): Uint8Array {
    const reader = new ByteReader(request);
    const sent = reader.u32();
    reader.finish();
    const nowMs = this.deps.nowMs();
    const unreported = this.unreported.get(from);
    this.unreported.set(from, { sinceMs: nowMs, received: 0, rows: new Set() });
    if (unreported?.received !== sent || nowMs - unreported.sinceMs > MAX_SILENCE_MS) return INCOMPLETE;
    for (const row of locked) if (this.wanted.get(row)?.has(from) === true) unreported.rows.add(row);
    const answer = new ByteWriter().u8(1);
    for (const row of unreported.rows) if (answer.name(row).length > NOTICE_BYTES) return INCOMPLETE;
    return answer.finish();
  }

  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
    if (this.wantedInSlot[slot] === 0 || looksAsBefore(before, after)) return;
    this.sweepIfDue(this.deps.nowMs());
    this.remember(latin1(key, start, end));
  }

  upset(slot: number): void {
    if (this.wantedInSlot[slot] !== 0) this.unreported.clear();
  }

  isWanted(row: RowName): boolean {
    return this.wanted.size > 0 && this.wanted.has(row);
  }

  /**
   * If `row` has subscribers, wraps the write `task` so that it notifies them after changing the row. Otherwise returns
   * `task` itself.
   */
  readonly watched = (row: RowName, task: RowTask): RowTask => {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return task;
    return new WatchedTask(task, (type) => this.changed(row, type));
  };

  /**
   * Notifies the subscribers of `row` that it has changed. `state` is its new state, or undefined if it was deleted.
   */
  noteChange(row: RowName, state: Uint8Array | undefined): void {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return;
    this.changed(row, state === undefined ? rowType.DELETED : shownType(decodeRowState(state).type));
  }

  private note(listener: Listener, row: RowName, durationMs: number): void {
    const { wanted } = this;
    const nowMs = this.deps.nowMs();
    this.sweepIfDue(nowMs);
    let listeners = wanted.get(row);
    if (listeners === undefined) {
      // There is no room for the subscription. It is not counted as received, so the subscriber's next check
      // (CHECK_ROWS) reveals the loss, and the subscriber polls instead.
      if (wanted.size >= MAX_WANTED_ROWS) return;
      wanted.set(row, (listeners = new Map()));
      this.countInSlot(row, 1);
    }
    const unreported = this.unreported.get(listener);
    if (unreported !== undefined) unreported.received++;
    // Report a newly subscribed row as changed. It may have been written after the subscriber last read it but before
    // the subscription arrived.
    if (!listeners.has(listener)) unreported?.rows.add(row);
    listeners.set(listener, nowMs + durationMs);
  }

  private countInSlot(row: RowName, change: number): void {
    const slot = slotOfRow(row);
    this.wantedInSlot[slot] = (this.wantedInSlot[slot] as number) + change;
  }

  private remember(row: RowName): void {
    for (const listener of this.wanted.get(row)?.keys() ?? []) this.unreported.get(listener)?.rows.add(row);
  }

  private changed(row: RowName, type: RowType): void {
    const { deps } = this;
    const nowMs = deps.nowMs();
    this.remember(row);
    for (const [listener, untilMs] of this.wanted.get(row) ?? []) {
      if (untilMs <= nowMs) continue;
      if (listener === undefined) deps.heard(row, type);
      else deps.tell(listener, busMethod.ROW_CHANGED, encodeChange(row, type));
    }
  }

  private sweepIfDue(nowMs: number): void {
    if (nowMs < this.sweepAtMs) return;
    this.sweepAtMs = nowMs + SWEEP_MS;
    for (const [row, listeners] of this.wanted) {
      for (const [listener, untilMs] of listeners) if (untilMs <= nowMs) listeners.delete(listener);
      if (listeners.size > 0) continue;
      this.wanted.delete(row);
      this.countInSlot(row, -1);
    }
    for (const [listener, { sinceMs }] of this.unreported) {
      if (nowMs - sinceMs > MAX_SILENCE_MS) this.unreported.delete(listener);
    }
  }
}

/**
 * Encodes the request CHECK_ROWS, which asks a replica for the subscribed rows that have changed. `sentRows` is the
 * number of subscriptions sent to that replica since the previous check.
 */
export function encodeCheck(sentRows: number): Uint8Array {
  return new ByteWriter().u32(sentRows).finish();
}

/** Decodes an answer to CHECK_ROWS. Returns undefined if it is malformed. */
export function decodeChecked(answer: Uint8Array): Checked | undefined {
  try {
    const reader = new ByteReader(answer);
    const isComplete = reader.u8() === 1;
    const rows: RowName[] = [];
    while (reader.left > 0) rows.push(reader.name());
    return { isComplete, rows };
  } catch (error) {
    if (error instanceof DamagedError) return undefined;
    throw error;
  }
}

function encodeChange(row: RowName, type: RowType): Uint8Array {
  const payload = new Uint8Array(1 + row.length);
  payload[0] = type;
  payload.set(Buffer.from(row, 'latin1'), 1);
  return payload;
}

/** Wraps a write of one row. If the write changes the row, the nodes whose blocked clients wait for it are notified. */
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
    if (this.hasChanged) this.type = after === undefined ? rowType.DELETED : shownType(decodeRowState(after).type);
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
