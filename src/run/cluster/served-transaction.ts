/**
 * A transaction that another node has forwarded, while it runs here. This class decides what the origin is told, and
 * when.
 *
 * Invariant: a tracked transaction (repl/forwarding/) commits only in ways that its origin can find out about. Either
 * it commits before its expiry under a lease whose journal the origin would search, or the origin has agreed to its
 * lock. Otherwise it writes nothing and is postponed.
 */

import type { Answer } from '../../cluster/bus.ts';
import type { MemberId } from '../../cluster/member.ts';
import { UNCERTAIN } from '../../commands/errors-cluster.ts';
import { ErrorReply } from '../../commands/reply.ts';
import type { Coordinator } from '../../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../../repl/coordinator/learner-reply.ts';
import type { RunReceipt } from '../../repl/lineage/link-recorder.ts';
import type { Outcomes } from '../../repl/forwarding/outcomes.ts';
import { encodePostponed, type TrackedRequest } from '../../repl/forwarding/tracked-request.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { encodeForwardAnswer, NOT_BEGUN } from './codecs/forward-codec.ts';
import { encodeTransactionReply, type TransactionReply } from './codecs/transaction-codec.ts';

export interface ServedTransactionOptions {
  readonly coordinator: Pick<Coordinator, 'notChosen' | 'newestStamp'>;
  readonly outcomes: Outcomes | undefined;
  readonly tracked: TrackedRequest | undefined;
  readonly firstRow: RowName;
  /** The origin, if it can act as a learner, else 0. */
  readonly learner: MemberId;
  readonly answer: Answer;
}

export class ServedTransaction {
  readonly learner: MemberId;
  readonly asked: LearnerReply;
  /** The reply of the last run does not fit into a message, so that run has changed nothing. */
  isTooLong = false;
  isCommitted = false;
  /** Whether the transaction runs by two-phase commit rather than under a lease. */
  usesLocks = false;
  private readonly options: ServedTransactionOptions;
  private isPostponed = false;
  private hasAnnounced = false;
  private isRefused = false;

  constructor(options: ServedTransactionOptions) {
    this.options = options;
    this.learner = options.learner;
    this.asked = new LearnerReply(options.coordinator.notChosen);
    this.asked.answer = options.answer;
  }

  get isTracked(): boolean {
    return this.options.tracked !== undefined;
  }

  /** Whether the last run has produced the reply. */
  get hasRun(): boolean {
    return !this.isTooLong && !this.isPostponed;
  }

  /** Must be called before each run of the commands. If it returns false, the run must change nothing. */
  mayRun(): boolean {
    const { tracked, coordinator, outcomes, firstRow } = this.options;
    if (tracked === undefined) return true;
    const isFindable =
      this.usesLocks ||
      (!this.hasAnnounced &&
        coordinator.newestStamp <= tracked.expiry &&
        outcomes?.anchorOf(firstRow) === tracked.anchor);
    this.isPostponed = this.isRefused || !isFindable;
    return !this.isPostponed;
  }

  /** Returns the receipt for the journal entry that contains the last run. */
  receipt(done: () => TransactionReply): RunReceipt | undefined {
    const { tracked } = this.options;
    if (tracked === undefined || !this.hasRun) return undefined;
    return { origin: tracked.origin, id: tracked.id, answer: encodeTransactionReply(done()), publishes: false };
  }

  /** Asks the origin whether the last run may commit under this lock. */
  async mayCommit(lock: RowLock, done: TransactionReply): Promise<boolean> {
    const { tracked, outcomes } = this.options;
    if (tracked === undefined || outcomes === undefined || !this.hasRun) return true;
    this.hasAnnounced = true;
    this.isRefused = !(await outcomes.announce(tracked, lock, encodeTransactionReply(done)));
    return !this.isRefused;
  }

  /** Answers that nothing has happened, and that the origin is to send the transaction again. */
  postpone(): void {
    this.asked.end(encodePostponed(this.options.coordinator.newestStamp));
  }

  end(done: TransactionReply): void {
    const { asked } = this;
    const isUncertain = done.reply instanceof ErrorReply && done.reply.message === UNCERTAIN;
    if (isUncertain) asked.end(encodeForwardAnswer({ kind: 'uncertain' }));
    else if (this.isPostponed) this.postpone();
    else if (this.isTooLong) asked.end(NOT_BEGUN);
    else if (!asked.isTold || !this.isCommitted) asked.end(encodeTransactionReply(done));
  }
}
