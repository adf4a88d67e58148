/**
 * One round of a leaseholder (leaseholder.ts): the work that runs together, and its results. To the coordinator, a
 * round is a single write to the journal's register.
 *
 * A replica that has forwarded work need not wait for the leaseholder's answer. Once the entry lacks only that
 * replica's vote for a majority, the replica becomes a learner. The leaseholder sends a learner the reply in advance.
 * The learner passes the reply to its client as soon as it has accepted the entry itself
 * (coordinator/learner-reply.ts).
 *
 * Invariant: a version that was announced to a learner is either chosen for this round or recorded in `notChosen`.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { NotChosen } from '../coordinator/learner-reply.ts';
import { learnersOf, type RowTask } from '../coordinator/row-tasks.ts';
import type { ProposedRun, RunReceipt } from '../lineage/link-recorder.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { TransactionBatch } from '../transactions/transaction-batch.ts';
import type { TransactionOutcome, TransactionRun } from '../transactions/transaction-run.ts';
import type { Writes } from '../register/row-writes.ts';

/** `elsewhere` means that the transaction has had no effect and cannot run under this lease. */
export type JournalOutcome = TransactionOutcome | 'elsewhere';

export interface JournaledTransaction {
  readonly run: TransactionRun;
  readonly end: (outcome: JournalOutcome) => void;
  readonly fail: (thrown: unknown) => void;
  /** The transaction could not finish in a batch, so it needs a round without other transactions. */
  isAlone: boolean;
  /** How often the transaction has started again after a read from disk. */
  loads: number;
  /** The time at which the transaction stops waiting for locked rows; 0 if it has not met a lock. */
  lockedUntilMs: number;
}

export interface JournaledChange {
  readonly row: RowName;
  readonly task: RowTask;
  readonly deadlineMs: number;
  /** The row's version after the round. */
  version: Version;
}

/** What kept the round's transactions from finishing. */
interface Blockers {
  /** A transaction needs a row outside the lease. */
  isElsewhere: boolean;
  /** A transaction needs a row that another transaction has locked. */
  isLocked: boolean;
  /** Rows that must be loaded from disk. */
  readonly rows: Set<RowName>;
}

interface RoundDeps {
  /** The slot that stores the journal. */
  readonly home: number;
  /** Records the versions for which another node got an early reply (a learner), but which were not chosen. */
  readonly notChosen: NotChosen;
  nowMs(): number;
  wallMs(): number;
}

interface RoundRunner {
  readonly deps: RoundDeps;
  run(round: JournalRound, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined;
  done(round: JournalRound, outcome: ChangeOutcome<undefined>): void;
}

export const NO_WRITES: Writes = new Map();

/**
 * A round with more transactions and writes than this sends no early replies to the nodes that forwarded them. Early
 * replies would spread the clients' next requests out in time, and so make the following rounds smaller.
 */
const MAX_WITH_LEARNERS = 4;

export class JournalRound implements RowTask {
  readonly elements = 'here';
  readonly transactions: readonly JournaledTransaction[];
  readonly changes: readonly JournaledChange[];
  readonly batch: TransactionBatch | undefined;
  readonly blockers: Blockers = { isElsewhere: false, isLocked: false, rows: new Set() };
  private readonly runner: RoundRunner;
  /** What the round may do with the journal, as decided when the round last ran (see `LeaseCore.standingOf`). */
  standing: 'ours' | 'lost' | 'behind' = 'ours';
  /** The version of the entry to apply when the round is chosen; zero if there is none. */
  version: Version = ZERO_VERSION;
  writes: Writes = NO_WRITES;
  /**
   * What the round did to each row when it last ran. This goes into the row's lineage, the record from which a node
   * finds out whether a write with an uncertain outcome took effect (lineage/link.ts).
   */
  rowRuns = new Map<RowName, ProposedRun>();
  /**
   * The function that loads the data from disk for which a transaction that ran alone had to stop. If such a
   * transaction threw an error instead, `thrown` holds the error.
   */
  load: (() => Promise<void>) | undefined = undefined;
  thrown: { readonly thrown: unknown } | undefined = undefined;
  isTooLarge = false;
  /** The version for which this round has sent early replies to other nodes (learners); undefined if there is none. */
  private announced: Version | undefined = undefined;

  constructor(runner: RoundRunner, transactions: readonly JournaledTransaction[], changes: readonly JournaledChange[]) {
    this.runner = runner;
    this.transactions = transactions;
    this.changes = changes;
    const [first] = transactions;
    const isOne = transactions.length === 1 && first?.isAlone === true;
    if (transactions.length > 0 && !isOne) {
      this.batch = new TransactionBatch(
        transactions.map(({ run }) => run),
        runner.deps,
      );
    }
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    this.retractAnnouncement();
    return this.runner.run(this, state, ballot);
  }

  done(outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind !== 'done') this.retractAnnouncement();
    this.runner.done(this, outcome);
  }

  // --- lineage -----------------------------------------------------------------------------------------------------

  /**
   * Returns a receipt for each forwarded transaction that commits with this round. The receipts go into the lineage of
   * the journal's register (lineage/link.ts), where a node that got no answer looks up its transaction's outcome.
   */
  receipts(): readonly RunReceipt[] {
    const receipts: RunReceipt[] = [];
    if (!this.isProposed) return receipts;
    for (const { run } of this.transactions) {
      const receipt = this.isMade(run) ? run.proposedIn?.(this.runner.deps.home, this.version) : undefined;
      if (receipt !== undefined) receipts.push(receipt);
    }
    return receipts;
  }

  includedRuns(): readonly ProposedRun[] {
    return this.isProposed ? [...this.rowRuns.values()] : [];
  }

  private get isProposed(): boolean {
    return this.standing === 'ours' && !this.isTooLarge;
  }

  // --- learners ----------------------------------------------------------------------------------------------------

  get learners(): readonly MemberId[] {
    if (this.transactions.length + this.changes.length > MAX_WITH_LEARNERS) return [];
    const learners = new Set<MemberId>();
    for (const { run } of this.transactions) if (run.learner !== undefined) learners.add(run.learner);
    for (const { task } of this.changes) for (const learner of learnersOf(task)) learners.add(learner);
    return [...learners];
  }

  tellLearner(version: Version, learner: MemberId): void {
    if (!this.isProposed) return;
    const { home } = this.runner.deps;
    this.announced = version;
    for (const { run } of this.transactions) {
      if (run.learner === learner && this.isMade(run)) run.tellLearner?.(version, home, this.version);
    }
    for (const { task } of this.changes) {
      if (learnersOf(task).includes(learner)) task.tellLearner?.(version, learner, home);
    }
  }

  /** Whether the transaction commits if the round's latest proposal is chosen. */
  private isMade(run: TransactionRun): boolean {
    const { batch, blockers, thrown, load } = this;
    if (batch !== undefined) return batch.isMade(run);
    const isBlocked = blockers.isElsewhere || blockers.isLocked || blockers.rows.size > 0;
    return !isBlocked && thrown === undefined && load === undefined;
  }

  private retractAnnouncement(): void {
    if (this.announced !== undefined) this.runner.deps.notChosen.add(this.announced.stamp);
    this.announced = undefined;
  }
}
