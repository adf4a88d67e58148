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
 *   each of the subscriber's rows that was newly subscribed to or changed here since that check, or that is undecided.
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { RowTask, Whole, WriteInterest } from '../coordinator/row-tasks.ts';
import { type Head, isRowType, rowType, type RowType, shownType, traitsOf } from '../../keyspace/rows/head.ts';
import type { RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { type RowName, slotOfRow, wireRowName } from '../../keyspace/rows/row-name.ts';
import type { RunReceipt } from '../lineage/edge-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { looksAsBefore } from './invalidation-feed.ts';
import type { Peers } from '../../cluster/peers.ts';
import { notice, method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { assert } from '../../util/assert.ts';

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

const INCOMPLETE: Checked = { isComplete: false, rows: [] };

/** The bytes that a name takes besides its characters. */
const LENGTH_BYTES = 4;

export const WANT_ROWS = notice({
  name: 'WANT_ROWS',
  number: 23,
  since: '967697f',
  route: "blocked client's node → replicas",
  purpose: 'subscribe to changes of keys',
  request: wire.struct({ durationMs: wire.u32, rows: wire.repeated(wireRowName) }),
});

export const ROW_CHANGED = notice({
  name: 'ROW_CHANGED',
  number: 24,
  since: '967697f',
  route: 'coordinator → subscriber',
  purpose: 'wake blocked clients',
  request: wire.struct({
    type: wire.checked<number, RowType>(wire.u8, 'row type', isRowType),
    row: wire.last<RowName>({ encode: (row) => Buffer.from(row, 'latin1'), decode: (bytes) => latin1(bytes) }),
  }),
});

/** The timeout is long, because after it the sender polls many rows, which adds to the load of a slow replica. */
export const CHECK_ROWS = method({
  name: 'CHECK_ROWS',
  number: 67,
  since: '9acbb08',
  route: "blocked client's node → replicas",
  purpose: 'ask which subscribed keys were written',
  timeoutMs: 2_000,
  request: wire.u32,
  answer: wire.struct<Checked>({ isComplete: wire.flag, rows: wire.repeated(wire.name) }),
});

export interface RowInterestDeps {
  readonly self: MemberId;
  replicas(slot: number): Replicas;
  /** Reads the monotonic clock. */
  nowMs(): number;
  readonly peers: Pick<Peers, 'tell'>;
  /** Called when a row to which this node subscribes has changed. `type` is its new type. */
  heard(row: RowName, type: RowType): void;
}

export class RowInterest implements RowListener, WriteInterest {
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
    const byReplica = new Map<MemberId, { rows: RowName[]; bytes: number }>();
    const send = (replica: MemberId, wanted: RowName[]): void =>
      deps.peers.tell(replica, WANT_ROWS, { durationMs, rows: wanted });
    for (const row of rows) {
      for (const replica of distinctReplicas(deps.replicas(slotOfRow(row)))) {
        counts.set(replica, (counts.get(replica) ?? 0) + 1);
        if (replica === deps.self) {
          this.note(undefined, row, durationMs);
          continue;
        }
        let unsent = byReplica.get(replica);
        if (unsent === undefined) byReplica.set(replica, (unsent = { rows: [], bytes: 0 }));
        unsent.rows.push(row);
        unsent.bytes += LENGTH_BYTES + row.length;
        if (unsent.bytes < NOTICE_BYTES) continue;
        send(replica, unsent.rows);
        byReplica.delete(replica);
      }
    }
    for (const [replica, unsent] of byReplica) send(replica, unsent.rows);
    return counts;
  }

  /** Handles another node's subscription to rows (WANT_ROWS). */
  onWant(from: string, { rows, durationMs }: { readonly rows: readonly RowName[]; readonly durationMs: number }): void {
    for (const row of rows) this.note(from, row, durationMs);
  }

  /**
   * Answers a subscriber that asks which of its rows have changed since it last asked (CHECK_ROWS). Subscribed rows in
   * `undecided` are listed too. They are locked or in a lease's pending entry, so a write of them may have committed, and its
   * node may have died before it was applied. `sent` is the number of subscriptions that it has sent since its previous check.
   */
  onCheck(from: Listener, sent: number, undecided: Iterable<RowName>): Checked {
    const nowMs = this.deps.nowMs();
    const unreported = this.unreported.get(from);
    this.unreported.set(from, { sinceMs: nowMs, received: 0, rows: new Set() });
    if (unreported?.received !== sent || nowMs - unreported.sinceMs > MAX_SILENCE_MS) return INCOMPLETE;
    for (const row of undecided) if (this.wanted.get(row)?.has(from) === true) unreported.rows.add(row);
    const rows = [...unreported.rows];
    const bytes = rows.reduce((sum, row) => sum + LENGTH_BYTES + row.length, 0);
    return bytes > NOTICE_BYTES ? INCOMPLETE : { isComplete: true, rows };
  }

  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
    if (this.wantedInSlot[slot] === 0 || looksAsBefore(before, after)) return;
    this.sweepIfDue(this.deps.nowMs());
    this.remember(latin1(key, start, end));
  }

  changedInBulk(slot: number): void {
    if (this.wantedInSlot[slot] !== 0) this.unreported.clear();
  }

  isWanted(row: RowName): boolean {
    return this.wanted.size > 0 && this.wanted.has(row);
  }

  /**
   * If `row` has subscribers, wraps the write `task` so that it notifies them after changing the row. Otherwise returns
   * `task` itself.
   */
  watched(row: RowName, task: RowTask): RowTask {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return task;
    return new WatchedTask(task, (type) => this.changed(row, type));
  }

  /**
   * Reports a chosen write, for subscribers that came after `watched` had returned `task`. They may have read the row
   * before the write arrived there.
   */
  noteChosen(row: RowName, task: RowTask, state: Uint8Array | undefined): void {
    if (!this.isWanted(row) || task instanceof WatchedTask || task.looks === true) return;
    if (mayWake(undefined, state)) this.changed(row, typeOf(state));
  }

  /**
   * Notifies the subscribers of `row` that it has changed. `state` is its new state, or undefined if it was deleted.
   */
  noteChange(row: RowName, state: Uint8Array | undefined): void {
    if (this.wanted.size === 0 || !this.wanted.has(row)) return;
    this.changed(row, typeOf(state));
  }

  /** Like `noteChange`, for a write that has no state, if a blocked client may care about it. */
  noteTypes(row: RowName, before: RowType, after: RowType): void {
    if (this.isWanted(row) && isWaking(before, after)) this.changed(row, after);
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
    assert(this.wantedInSlot[slotOfRow(row)] !== 0, 'writes to the slot of a subscribed row are watched');
    assert(wanted.size <= MAX_WANTED_ROWS, 'the number of subscribed rows is bounded');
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
      else deps.peers.tell(listener, ROW_CHANGED, { row, type });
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

function typeOf(state: Uint8Array | undefined): RowType {
  return state === undefined ? rowType.DELETED : shownType(decodeRowState(state).type);
}

/**
 * Whether a blocked client may care about this change. A queue that keeps up is emptied by every job, and only the readers
 * of a stream or time series are told that their key is gone.
 */
export function mayWake(before: Uint8Array | undefined, after: Uint8Array | undefined): boolean {
  return typeOf(after) !== rowType.DELETED || isWaking(typeOf(before), rowType.DELETED);
}

function isWaking(before: RowType, after: RowType): boolean {
  return after !== rowType.DELETED || traitsOf(before).isLog === true;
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

  get isFence(): boolean {
    return this.task.isFence === true;
  }

  get looks(): boolean {
    return this.task.looks === true;
  }

  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined {
    const after = this.task.nextState(state, ballot, whole);
    this.hasChanged = after !== state && mayWake(state, after);
    if (this.hasChanged) this.type = typeOf(after);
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
