/**
 * Represents a transaction that another node, the origin, has forwarded to this node. This class decides what the
 * origin is told, and when.
 *
 * Invariant: a transaction with an id and an expiry (repl/forwarding/tracked-request.ts) commits only in ways that the
 * origin can find out about later. Under a lease, it must commit before its expiry, in a journal that the origin would
 * search. In a two-phase commit, the origin must first have learned the lock and agreed to the commit. Otherwise the
 * transaction writes nothing, and the origin is told to send it again.
 */

import type { Answer } from '../cluster/bus.ts';
import type { MemberId } from '../cluster/member.ts';
import { UNCERTAIN } from '../commands/errors-cluster.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../repl/coordinator/learner-reply.ts';
import type { RunReceipt } from '../repl/lineage/edge-recorder.ts';
import type { Outcomes } from '../repl/forwarding/outcomes.ts';
import { encodePostponed, type TrackedRequest } from '../repl/forwarding/tracked-request.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import { encodeForwardAnswer, NOT_BEGUN } from './codecs/forward-codec.ts';
import { encodeTransactionReply, type TransactionReply } from './codecs/transaction-codec.ts';
import type { RouteView } from './route.ts';

export interface ServedTransactionOptions {
  readonly coordinator: Pick<Coordinator, 'notChosen' | 'newestStamp'>;
  readonly outcomes: Outcomes | undefined;
  readonly tracked: TrackedRequest | undefined;
  readonly firstRow: RowName;
  /** The member id of the client's node if that node asks for an early reply (learner-reply.ts), else 0. */
  readonly learner: MemberId;
  readonly answer: Answer;
  readonly deadlineMs: number;
  readonly view: Pick<RouteView, 'isPrompt'>;
}

export class ServedTransaction {
  readonly learner: MemberId;
  readonly asked: LearnerReply;
  /**
   * Whether the latest execution of the commands produced a reply that does not fit into a message. If so, its writes
   * were discarded.
   */
  isTooLong = false;
  isCommitted = false;
  /** Whether the transaction runs by two-phase commit rather than under a lease. */
  usesLocks = false;
  private readonly options: ServedTransactionOptions;
  private isPostponed = false;
  private hasAnnounced = false;
  private isRefused = false;
  private isDeclined = false;

  constructor(options: ServedTransactionOptions) {
    this.options = options;
    this.learner = options.learner;
    this.asked = new LearnerReply(options.coordinator.notChosen);
    this.asked.answer = options.answer;
  }

  get isTracked(): boolean {
    return this.options.tracked !== undefined;
  }

  /** Whether the latest attempt has executed the commands and produced a reply that can be sent. */
  get hasRun(): boolean {
    return !this.isTooLong && !this.isPostponed;
  }

  /** Must be called before each run of the commands. If it returns false, the run must change nothing. */
  mayRun(): boolean {
    const { tracked, coordinator, outcomes, firstRow, view } = this.options;
    if (tracked === undefined) return true;
    const isFindable =
      this.usesLocks ||
      (!this.hasAnnounced &&
        coordinator.newestStamp <= tracked.expiry &&
        outcomes?.anchorOf(firstRow) === tracked.anchor);
    // The locks would be held while a late origin is asked for its consent, and other clients would wait for them.
    this.isDeclined = this.usesLocks && !view.isPrompt(tracked.origin);
    this.isPostponed = this.isDeclined || this.isRefused || !isFindable;
    return !this.isPostponed;
  }

  /**
   * Returns the receipt that lets the client's node find the transaction in the history of the lease's journal
   * (repl/lineage/edge.ts). Returns undefined if the request has no id, or the latest attempt produced no reply.
   */
  receipt(done: () => TransactionReply): RunReceipt | undefined {
    const { tracked } = this.options;
    if (tracked === undefined || !this.hasRun) return undefined;
    return { origin: tracked.origin, id: tracked.id, answer: encodeTransactionReply(done()), publishes: false };
  }

  /**
   * Asks the client's node whether the transaction may commit under this lock. That node also gets the reply `done`, in
   * case the final answer is lost.
   */
  async mayCommit(lock: RowLock, done: TransactionReply): Promise<boolean> {
    const { tracked, outcomes, deadlineMs } = this.options;
    if (tracked === undefined || outcomes === undefined || !this.hasRun) return true;
    this.hasAnnounced = true;
    this.isRefused = !(await outcomes.announce(tracked, lock, encodeTransactionReply(done), deadlineMs));
    return !this.isRefused;
  }

  /** Answers that the transaction has had no effect, and that the client's node should send it again. */
  postpone(stamp = this.options.coordinator.newestStamp): void {
    this.asked.end(encodePostponed(stamp));
  }

  end(done: TransactionReply): void {
    const { asked } = this;
    const isUncertain = done.reply instanceof ErrorReply && done.reply.message === UNCERTAIN;
    if (isUncertain) asked.end(encodeForwardAnswer({ kind: 'uncertain' }));
    else if (this.isDeclined) asked.end(NOT_BEGUN);
    else if (this.isPostponed) this.postpone();
    else if (this.isTooLong) asked.end(NOT_BEGUN);
    else if (!asked.isTold || !this.isCommitted) asked.end(encodeTransactionReply(done));
  }
}
