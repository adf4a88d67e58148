/**
 * One turn of a journal's writer (leaseholder.ts): what runs together, and what came of it.
 *
 * Clients of other owners need not wait for the writer's answer. Once only their node is missing from a majority, it is told
 * what holds when it has taken the journal's new version (coordinator/learner-reply.ts).
 *
 * Invariant: a version that somebody was told of is the one that is chosen for the turn, or noted as one that is not.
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

/** `elsewhere`: nothing happened, and it cannot run in this journal. */
export type JournalOutcome = TransactionOutcome | 'elsewhere';

export interface JournaledTransaction {
  readonly run: TransactionRun;
  readonly end: (outcome: JournalOutcome) => void;
  readonly fail: (thrown: unknown) => void;
  /** It did not get on in company. */
  isAlone: boolean;
  loads: number;
  /** How long it waits for locked rows; 0: it has met none. */
  lockedUntilMs: number;
}

export interface JournaledChange {
  readonly row: RowName;
  readonly task: RowTask;
  readonly deadlineMs: number;
  /** Of the row, after the turn. */
  version: Version;
}

/** Why a transaction that ran by itself came to nothing. */
interface Trouble {
  isElsewhere: boolean;
  isLocked: boolean;
  /** Rows of which this node's copy is not in memory. */
  readonly rows: Set<RowName>;
}

interface TurnDeps {
  /** The slot that has the journal. */
  readonly home: number;
  /** Versions that learners were told of, and that were not chosen. */
  readonly notChosen: NotChosen;
  nowMs(): number;
  wallMs(): number;
}

interface TurnWriter {
  readonly deps: TurnDeps;
  run(turn: JournalRound, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined;
  done(turn: JournalRound, outcome: ChangeOutcome<undefined>): void;
}

export const NO_WRITES: Writes = new Map();

/** In a larger turn nobody is told early: their next requests would come one by one, and turns become smaller and more. */
const MAX_TOLD = 4;

export class JournalRound implements RowTask {
  readonly elements = 'here';
  readonly transactions: readonly JournaledTransaction[];
  readonly changes: readonly JournaledChange[];
  readonly batch: TransactionBatch | undefined;
  readonly trouble: Trouble = { isElsewhere: false, isLocked: false, rows: new Set() };
  private readonly writer: TurnWriter;
  /** What the last run has found the journal to be. */
  standing: 'ours' | 'lost' | 'behind' = 'ours';
  /** Of the entry that is to be in the rows when the turn is over; zero: none is. */
  version: Version = ZERO_VERSION;
  writes: Writes = NO_WRITES;
  /** What the last run has done to each row, for the rows' lineages (lineage/link.ts). */
  rowRuns = new Map<RowName, ProposedRun>();
  /** What a transaction that ran by itself wants to have loaded, or has thrown. */
  load: (() => Promise<void>) | undefined = undefined;
  thrown: { readonly thrown: unknown } | undefined = undefined;
  isTooLarge = false;
  /** The version that learners were told of. */
  private told: Version | undefined = undefined;

  constructor(writer: TurnWriter, transactions: readonly JournaledTransaction[], changes: readonly JournaledChange[]) {
    this.writer = writer;
    this.transactions = transactions;
    this.changes = changes;
    const [first] = transactions;
    const isOne = transactions.length === 1 && first?.isAlone === true;
    if (transactions.length > 0 && !isOne) {
      this.batch = new TransactionBatch(
        transactions.map(({ run }) => run),
        writer.deps,
      );
    }
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    this.takeBack();
    return this.writer.run(this, state, ballot);
  }

  done(outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind !== 'done') this.takeBack();
    this.writer.done(this, outcome);
  }

  // --- lineage -----------------------------------------------------------------------------------------------------

  /** Transactions are found in the lineage of the journal's register. */
  receipts(): readonly RunReceipt[] {
    const receipts: RunReceipt[] = [];
    if (!this.isProposed) return receipts;
    for (const { run } of this.transactions) {
      const receipt = this.isMade(run) ? run.proposedIn?.(this.writer.deps.home, this.version) : undefined;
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
    if (this.transactions.length + this.changes.length > MAX_TOLD) return [];
    const learners = new Set<MemberId>();
    for (const { run } of this.transactions) if (run.learner !== undefined) learners.add(run.learner);
    for (const { task } of this.changes) for (const learner of learnersOf(task)) learners.add(learner);
    return [...learners];
  }

  tellLearner(version: Version, learner: MemberId): void {
    if (!this.isProposed) return;
    const { home } = this.writer.deps;
    this.told = version;
    for (const { run } of this.transactions) {
      if (run.learner === learner && this.isMade(run)) run.tellLearner?.(version, home, this.version);
    }
    for (const { task } of this.changes) {
      if (learnersOf(task).includes(learner)) task.tellLearner?.(version, learner, home);
    }
  }

  /** Whether the transaction is committed if the turn's last run is. */
  private isMade(run: TransactionRun): boolean {
    const { batch, trouble, thrown, load } = this;
    if (batch !== undefined) return batch.isMade(run);
    const isHindered = trouble.isElsewhere || trouble.isLocked || trouble.rows.size > 0;
    return !isHindered && thrown === undefined && load === undefined;
  }

  private takeBack(): void {
    if (this.told !== undefined) this.writer.deps.notChosen.add(this.told.stamp);
    this.told = undefined;
  }
}
