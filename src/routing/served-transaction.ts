/**
 * Represents a transaction that another node, the origin, has forwarded to this node. This class decides what the
 * origin is told, and when.
 *
 * Invariant: a transaction with an id (repl/forwarding/tracked-request.ts) commits only after the origin has learned its
 * lock and agreed. Otherwise the transaction writes nothing, and the origin is told to send it again.
 */

import type { Answer } from '../cluster/bus.ts';
import { UNCERTAIN } from '../commands/errors-cluster.ts';
import { errorTextOf } from '../dispatch/effects/run.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Outcomes } from '../repl/forwarding/outcomes.ts';
import { encodePostponed, type TrackedRequest } from '../repl/forwarding/tracked-request.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import { encodeFailure, NOT_BEGUN } from './codecs/forward-codec.ts';
import { encodeTransactionReply, type TransactionReply } from './codecs/transaction-codec.ts';
import type { RouteView } from './route.ts';

export interface ServedTransactionOptions {
  readonly coordinator: Pick<Coordinator, 'newestStamp'>;
  readonly outcomes: Outcomes | undefined;
  readonly tracked: TrackedRequest | undefined;
  readonly answer: Answer;
  /** Whether the request has that form, so that its answer carries the effects of its commands. */
  readonly isCompact: boolean;
  readonly deadlineMs: number;
  readonly view: Pick<RouteView, 'isPrompt'>;
}

export class ServedTransaction {
  /**
   * Whether the latest execution of the commands produced a reply that does not fit into a message. If so, its writes
   * were discarded.
   */
  isTooLong = false;
  /** Whether the transaction has come as far as to take locks. */
  usesLocks = false;
  private readonly options: ServedTransactionOptions;
  private isPostponed = false;
  private isRefused = false;
  private isDeclined = false;

  constructor(options: ServedTransactionOptions) {
    this.options = options;
  }

  get isCompact(): boolean {
    return this.options.isCompact;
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
    const { tracked, view } = this.options;
    if (tracked === undefined) return true;
    // The locks would be held while a late origin is asked for its consent, and other clients would wait for them.
    this.isDeclined = this.usesLocks && !view.isPrompt(tracked.origin);
    this.isPostponed = this.isDeclined || this.isRefused;
    return !this.isPostponed;
  }

  /**
   * Asks the client's node whether the transaction may commit under this lock. That node also gets the reply `done`, in
   * case the final answer is lost.
   */
  async mayCommit(lock: RowLock, done: TransactionReply): Promise<boolean> {
    const { tracked, outcomes, deadlineMs } = this.options;
    if (tracked === undefined || outcomes === undefined || !this.hasRun) return true;
    this.isRefused = !(await outcomes.announce(
      tracked,
      lock,
      encodeTransactionReply(done, this.isCompact),
      deadlineMs,
    ));
    return !this.isRefused;
  }

  end(done: TransactionReply): void {
    const { answer, coordinator } = this.options;
    if (errorTextOf(done.ran) === UNCERTAIN) answer(encodeFailure({ kind: 'uncertain' }));
    else if (this.isDeclined) answer(NOT_BEGUN);
    else if (this.isPostponed) answer(encodePostponed(coordinator.newestStamp));
    else answer(this.isTooLong ? NOT_BEGUN : encodeTransactionReply(done, this.isCompact));
  }
}
