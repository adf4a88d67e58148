/**
 * The leaseholder's queue and rounds. A round runs queued work in memory, on this node's own rows, and proposes all its
 * writes as one entry of the journal. lease-core.ts decides when a round may start and when its clients may be
 * answered.
 *
 * ```
 * queue ─▶ round: transactions one after another (transaction-batch.ts), then single-key writes
 *       ─▶ one write to the journal's register ─▶ chosen ─▶ applied to this node's rows ─▶ next round, replies
 * ```
 *
 * A transaction ends with `elsewhere` if it needs keys outside the lease, or a key that stays locked by a two-phase
 * commit. Such a transaction has had no effect, and the caller runs it with locks.
 *
 * Invariant: a transaction neither reads nor writes a row that another transaction has locked.
 */

import { mayWake } from '../feeds/row-interest.ts';
import { assert, must } from '../../util/assert.ts';
import { pushAll, unshiftAll } from '../../util/arrays.ts';
import type { NotChosen } from '../coordinator/learner-reply.ts';
import type { RowTask, Whole, WriteInterest } from '../coordinator/row-tasks.ts';
import { runTasks } from '../coordinator/row-tasks.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { ProposedRun } from '../lineage/edge-recorder.ts';
import { isDelta, isLockedState, lockOfState, modifiedOfState, modifiedState } from '../../keyspace/state/row-state.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome, Held } from '../register/register-deps.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Guess } from '../transactions/row-guesses.ts';
import { hasMarks } from '../transactions/transaction-batch.ts';
import type { TransactionRun } from '../transactions/transaction-run.ts';
import type { Writes } from '../register/row-writes.ts';
import { ChosenNotices, type NoticeDeps } from './chosen-notices.ts';
import {
  type JournaledChange,
  type JournaledTransaction,
  type JournalOutcome,
  JournalRound,
  NO_WRITES,
} from './journal-round.ts';
import {
  decodeJournal,
  discardedIn,
  encodeEntry,
  encodeJournal,
  isJournalOf,
  type Journal,
  MAX_PAST,
  type PastJournal,
  versionOfEntry,
} from '../replica/journal-state.ts';
import type { LeaseCore, LeaseEvent } from './lease-core.ts';
import { RoundGate } from '../replica/round-gate.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';

/** The most transactions, and the most single-key writes, in one round. */
const MAX_TRANSACTIONS = 128;
const MAX_CHANGES = 256;

/** The largest entry in bytes. A larger one would not fit into a message together with the previous entry. */
const MAX_BYTES = 8 << 20;

/** The largest share of its remaining time that a transaction spends waiting for a locked key. */
const LOCK_WAIT_SHARE = 0.2;

/** How often a transaction may start again because it needed data from disk. */
const MAX_LOADS = 64;

const UNCERTAIN = { kind: 'uncertain' } as const;

export interface LeaseholderDeps extends NoticeDeps {
  /** The slot that stores the journal. */
  readonly home: number;
  /** The lease's state. Events must go through `step`, which also carries out their effects. */
  readonly core: Omit<LeaseCore, 'step'>;
  step(event: LeaseEvent): void;
  /**
   * Records the journal versions that were announced in an early reply to a forwarding node, but were then not chosen
   * (coordinator/learner-reply.ts).
   */
  readonly notChosen: NotChosen;
  /** Whether the lease covers this slot. */
  covers(slot: number): boolean;
  /** Returns the earlier journals that a replica may still need to know about (past-journals.ts). */
  past(): readonly PastJournal[];
  /** Whether this node's replica has seen the lease's journal closed or replaced. */
  isSuperseded(): boolean;
  /** Whether a replica of the slot is unhealthy, and no move relies on the slot's no-op writes. */
  mayPutOffRepair(slot: number): boolean;
  /** Returns this node's copy of the row, or undefined if it must be loaded from disk first. */
  held(row: RowName): Held<Uint8Array> | undefined;
  load(row: RowName): Promise<void>;
  /** Has a two-phase commit's lock resolved if its node is late, or does not remove it soon. */
  watchLock(row: RowName, lock: RowLock): void;
  lockWaitMs(): number;
  /** Expands a delta of a large collection into the row's full state. */
  whole(row: RowName, state: Uint8Array): Uint8Array;
  /** Gives a write to this node's `Coordinator`, which proposes it. */
  submit(row: RowName, task: RowTask, deadlineMs: number): void;
  wallMs(): number;
  atTickEnd(run: () => void): void;
  readonly interest: WriteInterest;
}

const NO_CHANGES: readonly JournaledChange[] = [];
const NO_TASKS: readonly RowTask[] = [];

export class Leaseholder {
  readonly deps: LeaseholderDeps;
  readonly notices: ChosenNotices;
  readonly gate: RoundGate;
  private readonly journalRow: RowName;
  private transactions: JournaledTransaction[] = [];
  /** Transactions that wait for a lock to be released. */
  private locked: JournaledTransaction[] = [];
  /** The earliest time at which a transaction that waits for a locked key gives up; Infinity if no timer is set. */
  private lockTimerAtMs = Number.POSITIVE_INFINITY;
  private changes: JournaledChange[] = [];
  private round: JournalRound | undefined = undefined;
  /** Entries of this journal that were proposed but not chosen. A replica that accepted one of them must not apply it. */
  private discarded: Version[] = [];
  private isScheduled = false;

  constructor(deps: LeaseholderDeps) {
    this.deps = deps;
    this.notices = new ChosenNotices(deps);
    this.gate = new RoundGate({
      isInRound: () => this.round !== undefined,
      resume: () => void this.startRound(),
      atTickEnd: (run) => deps.atTickEnd(run),
    });
    this.journalRow = journalRowOf(deps.home);
  }

  /** The number of queued writes and transactions, plus one for a round in flight. */
  get pending(): number {
    return this.transactions.length + this.locked.length + this.changes.length + (this.round === undefined ? 0 : 1);
  }

  /** Starts committing the queued work to a journal that has just been opened. */
  begin(): void {
    this.discarded = [];
    this.startRound();
  }

  transact(run: TransactionRun): Promise<JournalOutcome> {
    return new Promise((end, fail) => {
      if (run.plainWrites === undefined || (run.plainWrites > 0 && this.isContended(run)))
        this.deps.core.countTransaction(this.deps.nowMs());
      else this.deps.core.countWrite(run.plainWrites);
      this.transactions.push({ run, end, fail, isAlone: false, loads: 0, lockedUntilMs: 0 });
      this.schedule();
    });
  }

  /** Whether a pipeline on several keys meets another client's work, and so would be held up again without the lease. */
  private isContended({ rows }: TransactionRun): boolean {
    if (rows.size === 1) return false;
    const queued = this.transactions.at(-1)?.run.rows;
    for (const row of rows.keys()) if (this.round?.writes.has(row) === true || queued?.has(row) === true) return true;
    return false;
  }

  change(row: RowName, task: RowTask, deadlineMs: number): void {
    // The lease counts single-key writes, because a wide lease closes if it gets too many of them. No-op writes
    // (`looks`) are not counted: they come from repair, in bursts that end by themselves.
    if (task.looks !== true) this.deps.core.countWrite();
    this.changes.push({ row, task: this.deps.interest.watched(row, task), deadlineMs, version: ZERO_VERSION });
    this.schedule();
  }

  /**
   * Empties the queue when the lease has ended. The queued transactions continue with locks, and each queued single-key
   * write is proposed in its own key's register.
   */
  end(): void {
    assert(this.round === undefined, 'a lease ends only when no round is in flight');
    const { changes, deps } = this;
    const transactions = [...this.transactions, ...this.locked];
    this.locked = [];
    this.transactions = [];
    this.changes = [];
    this.gate.admitWaiting();
    for (const { end } of transactions) end('elsewhere');
    for (const { row, task, deadlineMs } of changes) deps.submit(row, task, deadlineMs);
  }

  // --- running a round ---------------------------------------------------------------------------------------------

  /** Starts a round at the end of the tick, so that everything that arrives in this tick runs together. */
  private schedule(): void {
    if (this.isScheduled || !this.deps.core.mayStartRound) return;
    this.isScheduled = true;
    this.deps.atTickEnd(() => {
      this.isScheduled = false;
      this.startRound();
    });
  }

  /**
   * Takes a batch of work from the queue and proposes it as the next journal entry. Returns false if the lease's state
   * does not allow that now, or if the queue is empty.
   */
  private startRound(): boolean {
    const { deps } = this;
    if (!deps.core.mayStartRound || this.transactions.length + this.changes.length === 0) return false;
    if (!this.gate.admitsRound()) return false;
    const nowMs = deps.nowMs();
    const transactions = this.takeTransactions(nowMs);
    const changes = this.takeChanges(nowMs);
    if (transactions.length === 0 && changes.length === 0) return false;
    const round = new JournalRound(this, transactions, changes);
    this.round = round;
    deps.step({ kind: 'round-started' });
    this.notices.followed();
    deps.submit(this.journalRow, round, round.deadlineMs);
    return true;
  }

  private takeTransactions(nowMs: number): readonly JournaledTransaction[] {
    const taken: JournaledTransaction[] = [];
    const left: JournaledTransaction[] = [];
    for (const each of this.transactions) {
      if (each.run.deadlineMs <= nowMs) each.end('no-quorum');
      else if (taken.length >= MAX_TRANSACTIONS || taken[0]?.isAlone === true) left.push(each);
      else if (each.isAlone && taken.length > 0) left.push(each);
      else taken.push(each);
    }
    this.transactions = left;
    return taken;
  }

  private takeChanges(nowMs: number): readonly JournaledChange[] {
    if (this.changes.length === 0) return NO_CHANGES;
    const taken: JournaledChange[] = [];
    for (const change of this.changes.splice(0, MAX_CHANGES)) {
      if (change.deadlineMs > nowMs) taken.push(change);
      // `task.done` is deferred because it could close the lease, which must not happen while a round is being built.
      else this.deps.atTickEnd(() => change.task.done({ kind: 'no-quorum' }));
    }
    return taken;
  }

  /**
   * Returns the journal's state after the round. Throws `Miss` if a row is not in memory; the round then runs again.
   */
  run(round: JournalRound, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    assert(round === this.round, 'only the current round runs');
    const journal = decodeJournal(state);
    const last = versionOfEntry(journal?.last);
    const hasProposed = round.standing === 'ours' && round.version.stamp !== 0;
    if (round.isInDoubt) {
      // Only this node adds entries to its journal. So the round's entry is either the last one, and is chosen along
      // with this state, or it is absent, and the round may run again.
      const { core } = this.deps;
      const isOurs = isJournalOf(journal, must(core.id, 'a round has a journal'));
      const isLast = hasProposed && equalVersions(round.version, last);
      round.isUntraceable = !isOurs || !(isLast || core.hasApplied(journal));
      if (isLast || round.isUntraceable) return state;
    }
    // If this round has proposed an entry before, record that entry as discarded, so that no replica applies it. That
    // is safe because it can no longer be chosen once the state that says so is.
    if (hasProposed && !equalVersions(round.version, last)) this.discarded.push(round.version);
    round.runs++;
    round.writes = NO_WRITES;
    round.waking = [];
    round.standing = this.deps.core.standingOf(journal);
    round.version = round.standing === 'behind' ? last : ZERO_VERSION;
    if (journal === undefined || round.standing !== 'ours') return this.closed(journal, ballot) ?? state;
    const writes = this.collect(round, ballot);
    round.writes = writes;
    const entry = writes.size === 0 ? undefined : encodeEntry({ version: ballot, was: [], writes });
    const past = this.deps.past();
    const discarded = past.length === 0 ? this.discarded : [...discardedIn(past, journal), ...this.discarded];
    round.isTooLarge = (entry?.length ?? 0) > MAX_BYTES || Math.max(discarded.length, past.length) > MAX_PAST;
    if (round.isTooLarge) return this.closed(journal, ballot) ?? state;
    if (entry !== undefined) round.version = ballot;
    const chosen = journal.last === undefined ? journal.chosen : last;
    return encodeJournal({ ...journal, chosen, discarded, past, last: entry }, ballot);
  }

  /**
   * A round that ends the lease closes the journal if it may. The unchanged state would contain the last entry, which a
   * replica that has missed it may have to refuse.
   */
  private closed(journal: Journal | undefined, ballot: Version): Uint8Array | undefined {
    const closed = this.deps.core.closedJournal(journal);
    return closed && encodeJournal(closed, ballot);
  }

  /** Runs the round's transactions and single-key writes, and returns the new states of all rows that they wrote. */
  private collect(round: JournalRound, ballot: Version): Writes {
    const { deps } = this;
    const writes = new Map<RowName, Uint8Array | undefined>();
    round.rowRuns = new Map();
    for (const [row, state] of this.transactAll(round)) {
      const before = deps.held(row)?.value;
      assert(!isLockedState(before), 'a leased transaction never writes a row that another transaction has locked');
      const after = state === undefined ? undefined : stamped(state, before, ballot);
      writes.set(row, after);
      if (mayWake(before, after)) round.waking.push(row);
      round.rowRuns.set(row, { row, ballot, parent: modifiedOf(before), after, tasks: NO_TASKS });
    }
    const byRow = new Map<RowName, JournaledChange[]>();
    for (const change of round.changes) {
      const changes = byRow.get(change.row);
      if (changes === undefined) byRow.set(change.row, [change]);
      else changes.push(change);
    }
    for (const [row, changes] of byRow) round.rowRuns.set(row, this.changeRow(row, changes, writes, ballot));
    return writes;
  }

  /** Runs the single-key writes of one row on top of the round's transactions, and adds the result to `writes`. */
  private changeRow(
    row: RowName,
    changes: readonly JournaledChange[],
    writes: Map<RowName, Uint8Array | undefined>,
    ballot: Version,
  ): ProposedRun {
    const { deps } = this;
    const held = deps.held(row);
    if (held === undefined) throw new Miss(() => deps.load(row));
    const whole: Whole = (state) => deps.whole(row, state);
    const before = writes.has(row) ? writes.get(row) : held.value;
    const tasks = changes.map(({ task }) => task);
    const { value: after } = runTasks(tasks, before, ballot, whole);
    // A no-op write is meant to repair replicas that disagree, so its row goes into the entry even if it is unchanged.
    // A large collection (a delta) is left out while any replica is unhealthy. A replica with an outdated copy of the
    // collection would refuse the whole entry, and without the unhealthy replica there might be no majority.
    // A fence takes that risk as a client's write does, because a client waits for the row's new version.
    const isRepair = tasks.some(
      ({ looks, isFence }) =>
        looks === true && (isFence === true || !isDelta(after) || !deps.mayPutOffRepair(slotOfRow(row))),
    );
    if (after !== before || isRepair) writes.set(row, after);
    const version = writes.has(row) ? ballot : held.version;
    for (const change of changes) change.version = version;
    return { row, ballot, parent: modifiedOf(held.value), after, tasks };
  }

  /** Runs the round's transactions, as a batch or one alone, and returns their writes. */
  private transactAll(round: JournalRound): Writes {
    const { batch, blockers, transactions } = round;
    blockers.isElsewhere = false;
    blockers.isLocked = false;
    blockers.rows.clear();
    round.load = undefined;
    round.thrown = undefined;
    if (batch !== undefined) return batch.run.body(this.marked(transactions), this.guessFor(blockers)) as Writes;
    const [one] = transactions;
    if (one === undefined) return NO_WRITES;
    try {
      const ran = one.run.body(NO_WRITES, this.guessFor(blockers));
      if ('load' in ran) round.load = ran.load();
      else if ('missed' in ran) blockers.isElsewhere ||= blockers.rows.size === 0 && !blockers.isLocked;
      else return ran;
    } catch (thrown) {
      round.thrown = { thrown };
    }
    return NO_WRITES;
  }

  /** Returns the states of the rows that the transactions WATCH. Throws `Miss` if such a row is not in memory. */
  private marked(transactions: readonly JournaledTransaction[]): Writes {
    let states: Map<RowName, Uint8Array | undefined> | undefined;
    for (const { run } of transactions) {
      for (const [row, marks] of run.rows) {
        if (marks.length === 0) continue;
        const held = this.deps.held(row);
        if (held === undefined) throw new Miss(() => this.deps.load(row));
        states ??= new Map();
        states.set(row, held.value);
      }
    }
    return states ?? NO_WRITES;
  }

  /**
   * Returns the function through which transactions read rows. If a row is unavailable, the function returns undefined
   * and records the reason in `blockers`.
   */
  private guessFor(blockers: JournalRound['blockers']): Guess {
    return (row) => {
      if (!this.deps.covers(slotOfRow(row))) {
        blockers.isElsewhere = true;
        return undefined;
      }
      const held = this.deps.held(row);
      if (held === undefined) blockers.rows.add(row);
      else if (isLockedState(held.value)) {
        blockers.isLocked = true;
        this.deps.watchLock(row, lockOfState(held.value));
      } else return held;
      return undefined;
    };
  }

  // --- ending a round ----------------------------------------------------------------------------------------------

  /** Receives the coordinator's outcome for the round's write to the journal. */
  done(round: JournalRound, outcome: ChangeOutcome<undefined>): void {
    assert(round === this.round, 'only the current round ends');
    const { deps } = this;
    if (outcome.kind === 'done' && !round.isUntraceable) this.onChosen(round);
    else if (outcome.kind === 'uncertain' && !round.isInDoubt && !deps.isSuperseded()) {
      round.isInDoubt = true;
      deps.atTickEnd(() => deps.submit(this.journalRow, round, round.deadlineMs));
    } else this.onFailed(round, outcome.kind === 'done' || round.isInDoubt ? UNCERTAIN : outcome);
  }

  /** Each write that ends as `uncertain` here finds its own outcome in the lineage (forwarding/outcome-finder.ts). */
  private onFailed(round: JournalRound, outcome: Exclude<ChangeOutcome<undefined>, { kind: 'done' }>): void {
    const { deps } = this;
    this.round = undefined;
    const answers: (() => void)[] = [];
    for (const each of round.transactions) this.failed(round, each, outcome.kind, answers);
    for (const { task, ...change } of round.changes) {
      if (outcome.kind === 'no-quorum' && change.deadlineMs > deps.nowMs()) this.changes.push({ task, ...change });
      else answers.push(() => task.done(outcome));
    }
    // If this node does not know which entry is the last, only a revocation can close the journal.
    deps.step({ kind: outcome.kind === 'uncertain' || deps.isSuperseded() ? 'round-abandoned' : 'round-failed' });
    this.continueAfter(answers);
  }

  /** Answers a transaction of a failed round, or queues it again if it certainly had no effect and has time left. */
  private failed(
    round: JournalRound,
    transaction: JournaledTransaction,
    kind: 'no-quorum' | 'overloaded' | 'uncertain',
    answers: (() => void)[],
  ): void {
    const { run, end } = transaction;
    // The batch knows only about the round's last run.
    const mayBeMade =
      kind === 'uncertain' &&
      (round.runs > 1 || (round.batch?.fateOf(run, 'uncertain') ?? 'uncertain') === 'uncertain');
    const isLate = run.deadlineMs <= this.deps.nowMs();
    if (mayBeMade) answers.push(() => end('uncertain'));
    else if (kind === 'overloaded') answers.push(() => end('overloaded'));
    else if (isLate) answers.push(() => end('no-quorum'));
    else this.transactions.push(transaction);
  }

  private onChosen(round: JournalRound): void {
    if (round.standing === 'lost' || round.isTooLarge) {
      this.round = undefined;
      this.requeue(round);
      this.deps.step({ kind: 'round-abandoned' });
    } else this.deps.step({ kind: 'round-chosen', entry: round.version });
  }

  private requeue(round: JournalRound): void {
    unshiftAll(this.transactions, round.transactions);
    unshiftAll(this.changes, round.changes);
  }

  /** Answers the clients of the current round, whose entry is chosen. */
  answerRound(): void {
    const round = must(this.round, 'a round is answered only once');
    this.round = undefined;
    if (round.standing === 'behind') {
      this.requeue(round);
      this.continueAfter([]);
      return;
    }
    const answers: (() => void)[] = [];
    // Under a lease, a two-phase commit releases its locks by single-key writes. So if this round had any such writes,
    // the transactions that wait for locks should try again.
    const mayHaveUnlocked = round.changes.length > 0;
    if (mayHaveUnlocked) this.retryLocked();
    for (const row of round.writes.keys()) round.batch?.run.locked?.(row, round.version);
    for (const each of round.transactions) this.answer(round, each, answers);
    // `answer` may have just added transactions to `locked`, so retry those too. They ran before this round's
    // single-key writes, which may have released the locks that blocked them.
    if (mayHaveUnlocked) this.retryLocked();
    for (const { row, task, version } of round.changes) {
      answers.push(() => {
        task.done({ kind: 'done', reply: undefined, version });
        this.deps.interest.noteChosen(row, task, round.writes.get(row));
      });
    }
    this.continueAfter(answers, round);
  }

  /**
   * Answers a transaction of a chosen round. If the transaction could not finish, it instead waits for a lock to be
   * released, for a read from disk, or for another round.
   */
  private answer(round: JournalRound, transaction: JournaledTransaction, answers: (() => void)[]): void {
    const { run, end } = transaction;
    const { batch, thrown, load, blockers } = round;
    const isBlocked = blockers.isLocked && !blockers.isElsewhere && thrown === undefined && this.mayWait(transaction);
    if (isBlocked && (batch === undefined || (batch.fateOf(run, 'committed') === 'alone' && !hasMarks(run)))) {
      this.locked.push(transaction);
    } else if (batch !== undefined) {
      const fate = batch.fateOf(run, 'committed');
      // A round for each transaction, only to find that it needs locks, would limit the lease to one transaction per round trip.
      const needsLocks = hasMarks(run) || blockers.isElsewhere || blockers.isLocked;
      if (fate !== 'next' && fate !== 'alone') answers.push(() => end(fate));
      else if (fate === 'alone' && needsLocks) answers.push(() => end('elsewhere'));
      else {
        transaction.isAlone ||= fate === 'alone';
        this.transactions.push(transaction);
      }
    } else if (thrown !== undefined) answers.push(() => transaction.fail(thrown.thrown));
    else if (blockers.isElsewhere || blockers.isLocked) answers.push(() => end('elsewhere'));
    else if (load !== undefined || blockers.rows.size > 0) {
      if (++transaction.loads > MAX_LOADS) answers.push(() => end('elsewhere'));
      else void this.loadFor(transaction, load, [...blockers.rows]);
    } else {
      for (const row of round.writes.keys()) run.locked?.(row, round.version);
      answers.push(() => end('committed'));
    }
  }

  private mayWait(transaction: JournaledTransaction): boolean {
    const nowMs = this.deps.nowMs();
    if (transaction.lockedUntilMs === 0) {
      const shareMs = LOCK_WAIT_SHARE * (transaction.run.deadlineMs - nowMs);
      transaction.lockedUntilMs = nowMs + Math.min(this.deps.lockWaitMs(), shareMs);
    }
    return nowMs < transaction.lockedUntilMs;
  }

  /** Moves the transactions that wait for locks back into the queue. */
  private retryLocked(): void {
    if (this.locked.length === 0) return;
    pushAll(this.transactions, this.locked);
    this.locked = [];
    this.schedule();
  }

  /** Sets a timer for the first deadline among the transactions that wait for locks. */
  private setLockTimer(): void {
    let atMs = this.lockTimerAtMs;
    for (const { lockedUntilMs } of this.locked) atMs = Math.min(atMs, lockedUntilMs);
    if (atMs === this.lockTimerAtMs) return;
    this.lockTimerAtMs = atMs;
    this.deps.after(Math.max(0, Math.ceil(atMs - this.deps.nowMs())), () => {
      if (this.lockTimerAtMs !== atMs) return;
      this.lockTimerAtMs = Number.POSITIVE_INFINITY;
      this.retryLocked();
    });
  }

  private async loadFor(
    transaction: JournaledTransaction,
    load: Promise<void> | undefined,
    rows: readonly RowName[],
  ): Promise<void> {
    try {
      await load;
      for (const row of rows) await this.deps.load(row);
    } catch {
      // The transaction will meet the same disk error when it runs with locks, and will report it there.
      transaction.end('elsewhere');
      return;
    }
    if (this.deps.core.state === 'closed') {
      transaction.end('elsewhere');
      return;
    }
    this.transactions.push(transaction);
    this.schedule();
  }

  /**
   * Tells the other replicas that the entry is chosen, by proposing the next entry or with a commit notice, and only
   * then answers the clients. In this order, a client that next reads from another replica usually finds its write
   * already applied there.
   */
  private continueAfter(answers: readonly (() => void)[], round?: JournalRound): void {
    const { deps } = this;
    this.gate.admitWaiting();
    if (!this.startRound() && round !== undefined && round.version.stamp !== 0)
      this.notices.chosen(round.version, round.writes.size);
    if (round !== undefined) for (const row of round.waking) deps.interest.noteChange(row, round.writes.get(row));
    for (const answer of answers) answer();
    this.setLockTimer();
  }
}

/**
 * Sets the modification version, which WATCH compares, in a state that a transaction has written. The new value is the
 * ballot of the journal entry. If the state still has the modification version of `before`, the transaction did not
 * modify the row, and the state is returned unchanged.
 */
function stamped(state: Uint8Array, before: Uint8Array | undefined, ballot: Version): Uint8Array {
  const was = modifiedOf(before);
  const isKept = was.stamp !== 0 && equalVersions(was, modifiedOfState(state));
  return isKept ? state : modifiedState(state, ballot);
}
