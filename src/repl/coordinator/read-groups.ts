/**
 * Batches the first round of all quorum reads of a tick, for slots where this node and one other replica are a quorum.
 *
 * ```
 * read the local copy ─ ask the other replica for its versions ─ equal, and durable here ───▶ done
 *                                                              └ anything else, or overdue ─▶ read-core
 * ```
 *
 * This is the most frequent case of register/read-core.ts, with the same messages but without its per-read bookkeeping.
 *
 * Invariants:
 * - A read ends here exactly once: with `done`, or by falling back to `ReadCore` (`left`).
 * - A read joins only a group that has not been sent, so both replicas are consulted after the read began.
 */

import { assert } from '../../util/assert.ts';
import { writeU32 } from '../../util/big-endian.ts';
import { BATCH_BYTES, BATCH_PARTS, Bundle, type Ended, REQUEST_HEADER } from '../../cluster/bus-batch.ts';
import type { BusOutcome } from '../../cluster/bus-core.ts';
import { busMethod, METHOD_ANSWERED } from '../../cluster/bus-method.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { digestRequestLength, encodeRequest, isDigestOf, writeDigestRequest } from '../register/replica-codec.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { tallyOf } from '../register/quorum.ts';
import { MAX_READS } from '../register/read-core.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { Held } from '../register/register-deps.ts';
import type { CoordinatorBus, CoordinatorReplica, CoordinatorView } from './coordinator-deps.ts';
import type { ReplicaRanking } from './replica-ranking.ts';
import { type ElementsSent, type ReadDone, readOutcome } from './row-tasks.ts';

/** A quorum read of a row. */
export interface Read {
  readonly row: RowName;
  readonly elements: ElementsSent;
  readonly deadlineMs: number;
  readonly done: ReadDone;
}

/**
 * A request for a remote replica's version of a row that was sent in a batch of reads. If the read falls back to the
 * general read path, `ReadCore`, that path reuses the request instead of sending it again.
 */
export interface Asked {
  readonly replica: MemberId;
  readonly epoch: number;
  readonly sentMs: number;
  /**
   * Registers a callback for the request's outcome. The callback may run immediately. The receiver of this object
   * (`ReadGroupsOptions.left`) must call this method synchronously or not at all.
   */
  whenEnded(ended: Ended): void;
}

export interface ReadGroupsOptions {
  readonly view: CoordinatorView;
  readonly bus: Pick<CoordinatorBus, 'sendTogether'>;
  readonly replica: Pick<CoordinatorReplica, 'answerNow' | 'isDurable'>;
  readonly ranking: ReplicaRanking;
  nowMs(): number;
  /** Called when `ReadGroups.wakeAtMs` may have changed, so that the caller can reset its timer. */
  waits(): void;
  /** Hands a read that its batch could not complete over to the general read path (read-core.ts). */
  left(read: Read, asked: Asked): void;
}

/** A quorum read that is batched with the other reads of its tick. */
class GroupedRead implements Read {
  readonly row: RowName;
  readonly elements: ElementsSent;
  readonly deadlineMs: number;
  readonly done: ReadDone;
  /**
   * The local copy of the row when the read began. It is reset to undefined once the read has ended or fallen back to
   * `ReadCore`.
   */
  own: Held<Uint8Array> | undefined = undefined;
  /** The log sequence number that must be durable before `own` may be returned. */
  sequence = 0;
  /** Receives the remote replica's answer if that arrives after the read has fallen back to `ReadCore`. */
  ended: Ended | undefined = undefined;

  constructor(row: RowName, elements: ElementsSent, deadlineMs: number, done: ReadDone) {
    this.row = row;
    this.elements = elements;
    this.deadlineMs = deadlineMs;
    this.done = done;
  }
}

/** The reads of one tick that ask the same remote replica. */
class ReadGroup extends Bundle {
  readonly replica: MemberId;
  readonly openedMs: number;
  /**
   * `sentMs` is when this batch of reads was sent. At `dueMs`, its unanswered reads fall back to `ReadCore`, which asks
   * further replicas. Both are set by `seal`.
   */
  sentMs = 0;
  dueMs = 0;
  /** Answered reads are cleared from this array, so that their commands can be garbage-collected early. */
  readonly reads: (GroupedRead | undefined)[] = [];
  length = 0;
  isTimed = false;
  private isSealed = false;
  private readonly groups: ReadGroups;

  constructor(groups: ReadGroups, replica: MemberId, epoch: number, nowMs: number) {
    super({ method: busMethod.REPLICA, epoch, deadlineMs: nowMs + PHASE_TIMEOUT_MS });
    this.groups = groups;
    this.replica = replica;
    this.openedMs = nowMs;
  }

  get count(): number {
    return this.reads.length;
  }

  protected firstPayload(): Uint8Array {
    return encodeRequest({ kind: 'read', row: (this.reads[0] as GroupedRead).row, digest: true });
  }

  takes(epoch: number): boolean {
    return epoch === this.epoch && this.length < BATCH_BYTES && this.count < BATCH_PARTS;
  }

  include(read: GroupedRead): void {
    assert(!this.isSealed, 'a read must not join a group that has been sent');
    this.reads.push(read);
    this.length += REQUEST_HEADER + digestRequestLength(read.row);
  }

  seal(): void {
    this.isSealed = true;
    this.groups.sealed(this);
  }

  writePayload(into: Uint8Array, start: number): void {
    let at = start;
    for (const { row } of this.reads as readonly GroupedRead[]) {
      writeU32(into, at, digestRequestLength(row));
      at = writeDigestRequest(into, at + REQUEST_HEADER, row);
    }
  }

  protected endRequests(from: number, to: number, outcome: BusOutcome): void {
    const { reads } = this;
    for (let place = from; place < to; place++) {
      const read = reads[place] as GroupedRead;
      reads[place] = undefined;
      this.groups.answered(this, read, outcome);
    }
  }
}

/**
 * The longest row name for which a read is batched. A longer name would take up too much of the batch's message, so its
 * read goes to `ReadCore` instead.
 */
const MAX_NAME_BYTES = 1_024;

export class ReadGroups {
  /** The number of unfinished reads in groups. */
  pending = 0;
  /** When `wake` must next be called. It is Infinity while no read is in progress. */
  wakeAtMs = Number.POSITIVE_INFINITY;
  private readonly options: ReadGroupsOptions;
  /**
   * The batches of reads that can still take more reads, and those that were sent. `wake` removes finished batches from
   * `sent`.
   */
  private open: ReadGroup[] = [];
  private sent: ReadGroup[] = [];
  /** Caches, for each replica set, the unsent batch that its reads join. */
  private routes: Map<Replicas, ReadGroup> | undefined = undefined;

  constructor(options: ReadGroupsOptions) {
    this.options = options;
  }

  /**
   * Adds a quorum read to one of this tick's batches. Returns false, with nothing sent, if the read needs the general
   * path (`ReadCore`).
   */
  add(row: RowName, elements: ElementsSent, deadlineMs: number, done: ReadDone): boolean {
    const { view, replica } = this.options;
    if (this.pending >= MAX_READS || row.length > MAX_NAME_BYTES) return false;
    const replicas = view.replicas(slotOfRow(row));
    const epoch = view.topology?.epoch ?? 0;
    const group = this.groupFor(replicas, epoch);
    if (group === undefined || deadlineMs <= group.openedMs) return false;
    const read = new GroupedRead(row, elements, deadlineMs, done);
    const request = { kind: 'read', row, digest: false, byReference: elements === 'none' } as const;
    const own = replica.answerNow(request, group.epoch, read);
    if (own?.kind !== 'held') return false;
    read.own = own;
    group.include(read);
    this.pending++;
    return true;
  }

  private groupFor(replicas: Replicas, epoch: number): ReadGroup | undefined {
    const known = this.routes?.get(replicas);
    if (known?.takes(epoch) === true) return known;
    const other = this.partnerAmong(replicas);
    if (other === undefined) return undefined;
    const group = this.open.find((each) => each.replica === other && each.takes(epoch)) ?? this.newGroup(other, epoch);
    if (group !== undefined) (this.routes ??= new Map()).set(replicas, group);
    return group;
  }

  /**
   * Returns the best-ranked remote replica if this node is a replica too and needs exactly that one for a quorum.
   * Otherwise returns undefined.
   */
  private partnerAmong(replicas: Replicas): MemberId | undefined {
    const { view, ranking } = this.options;
    const tally = tallyOf(replicas);
    const own = tally.bitOf(view.self);
    if (own === 0 || tally.isQuorum(own)) return undefined;
    const other = ranking.rank(tally.members, tally.changingMask)[1] as MemberId;
    return tally.isQuorum(own | tally.bitOf(other)) ? other : undefined;
  }

  private newGroup(other: MemberId, epoch: number): ReadGroup | undefined {
    const { view, bus } = this.options;
    const group = new ReadGroup(this, other, epoch, this.options.nowMs());
    if (!bus.sendTogether(view.nameOf(other), group)) return undefined;
    this.open.push(group);
    return group;
  }

  sealed(group: ReadGroup): void {
    this.open = this.open.filter((each) => each !== group);
    this.routes = undefined;
    if (group.count === 0) return;
    group.sentMs = this.options.nowMs();
    group.dueMs = group.sentMs + this.options.ranking.hedgeAfterMs([group.replica]);
    this.sent.push(group);
    this.wakeAtMs = Math.min(this.wakeAtMs, group.dueMs);
    this.options.waits();
  }

  answered(group: ReadGroup, read: GroupedRead, outcome: BusOutcome): void {
    const { replica, ranking } = this.options;
    const { own } = read;
    const isAnswer = outcome.kind === 'answered' && outcome.message.method === METHOD_ANSWERED;
    if (isAnswer && !group.isTimed) {
      group.isTimed = true;
      ranking.took(group.replica, this.options.nowMs() - group.sentMs);
    }
    if (own === undefined) {
      read.ended?.(outcome);
      return;
    }
    const isAgreed = isAnswer && isDigestOf(outcome.message, own.version) && replica.isDurable(read.sequence);
    if (isAgreed) {
      this.forget(read);
      read.done(readOutcome(own.version, own.value, read.elements));
    } else this.leave(group, read, (ended) => ended(outcome));
  }

  private leave({ replica, epoch, sentMs }: ReadGroup, read: GroupedRead, whenEnded: Asked['whenEnded']): void {
    this.forget(read);
    this.options.left(read, { replica, epoch, sentMs, whenEnded });
  }

  private forget(read: GroupedRead): void {
    assert(read.own !== undefined, 'a read must leave its group only once');
    read.own = undefined;
    this.pending--;
  }

  /** Makes the reads that wait for a late replica overdue. */
  skipLate(nowMs: number): void {
    for (const group of this.sent) {
      if (this.options.view.isLate(group.replica)) this.wakeAtMs = group.dueMs = nowMs;
    }
  }

  /** Hands overdue reads to `ReadCore`. */
  wake(nowMs: number): void {
    if (nowMs < this.wakeAtMs) return;
    const { sent } = this;
    this.sent = sent.filter(({ dueMs, reads }) => dueMs > nowMs && reads.some((read) => read !== undefined));
    this.wakeAtMs = this.sent.reduce((first, { dueMs }) => Math.min(first, dueMs), Number.POSITIVE_INFINITY);
    for (const group of sent) {
      if (group.dueMs > nowMs) continue;
      for (const read of group.reads)
        if (read?.own !== undefined) this.leave(group, read, (ended) => (read.ended = ended));
    }
  }
}
