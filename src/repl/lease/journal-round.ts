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
import type { ProposedRun, RunReceipt } from '../lineage/edge-recorder.ts';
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
  /**
   * Set if the transaction could not finish when it was batched with others, and so must be the only transaction of its
   * next journal entry.
   */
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
  /** The row's version once the journal entry with this write is committed. */
  version: Version;
}

/** The reasons why transactions that the leaseholder ran for a journal entry could not finish. */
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
  /**
   * Records the journal versions that were announced in an early reply to a forwarding node, but were then not chosen
   * (coordinator/learner-reply.ts).
   */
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
 * If a journal entry has more transactions and writes than this, the nodes that forwarded them get their replies only
 * after the entry is chosen, not in advance. Replies in advance would spread the clients' next requests out in time,
 * and so make the following batches smaller.
 */
const MAX_WITH_LEARNERS = 4;

export class JournalRound implements RowTask {
  readonly elements = 'here';
  readonly transactions: readonly JournaledTransaction[];
  readonly changes: readonly JournaledChange[];
  readonly batch: TransactionBatch | undefined;
  readonly blockers: Blockers = { isElsewhere: false, isLocked: false, rows: new Set() };
  private readonly runner: RoundRunner;
  /**
   * What this round found in the journal when it last ran. `ours`: it may append its entry. `behind`: the journal's
   * last entry has yet to be applied at this node. `lost`: the lease is over or ending.
   */
  standing: 'ours' | 'lost' | 'behind' = 'ours';
  /** The version of the entry to apply when the round is chosen; zero if there is none. */
  version: Version = ZERO_VERSION;
  writes: Writes = NO_WRITES;
  /**
   * The writes that this round made to each row when it last ran. They are recorded in the row's recent history
   * (lineage/edge.ts), in which a node can look up whether a write with an unknown outcome took effect.
   */
  rowRuns = new Map<RowName, ProposedRun>();
  /** The rows of its transactions on which blocked clients must be woken. A single-key write does that itself. */
  waking: RowName[] = [];
  /**
   * The outcome of a transaction that ran alone in this round and did not finish. If it needed data from disk, `load`
   * is the loading of that data. If it threw an error, `thrown` holds the error.
   */
  load: Promise<void> | undefined = undefined;
  thrown: { readonly thrown: unknown } | undefined = undefined;
  isTooLarge = false;
  /** How often the round has run its work. */
  runs = 0;
  /** Whether its write has ended with an unknown outcome, so that it now looks for its entry in the journal. */
  isInDoubt = false;
  /** Whether the journal, as the round last found it after such a write, does not show what became of that. */
  isUntraceable = false;
  /**
   * The journal version that this round has named in early replies to forwarding nodes, before it was chosen. It is
   * undefined if no such reply was sent.
   */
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

  /** The earliest deadline of the round's work. */
  get deadlineMs(): number {
    let deadlineMs = Infinity;
    for (const { run } of this.transactions) deadlineMs = Math.min(deadlineMs, run.deadlineMs);
    for (const change of this.changes) deadlineMs = Math.min(deadlineMs, change.deadlineMs);
    return deadlineMs;
  }

  // --- lineage -----------------------------------------------------------------------------------------------------

  /**
   * Returns a receipt (the request's id and reply) for each forwarded transaction that commits with this round. The
   * receipts are recorded in the journal's recent history (lineage/edge.ts), where a node that got no answer can look
   * up its transaction's outcome.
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
    return this.standing === 'ours' && !this.isTooLarge && !this.isUntraceable;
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
