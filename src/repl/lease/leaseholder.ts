/**
 * The writer of a journal: runs what changes the rows of its slots (span.ts) in *turns*, in memory on this node's own copies, and
 * proposes what a turn has changed as one entry (DESIGN.md, section 8).
 *
 * ```
 * arrivals ─▶ a turn: transactions one after another (transaction-batch.ts), then changes of single rows
 *          ─▶ one change of the journal's register ─▶ chosen ─▶ this node's rows have it ─▶ replies; the next turn
 * ```
 *
 * What cannot run here ends `elsewhere`, having done nothing: it needs rows of other slots, or one that a transaction over
 * several slots has locked.
 *
 * Invariants:
 * - A turn runs only on rows that have all entries before it, and is proposed only on top of them: if the journal has one
 *   that is not known to be chosen, it is proposed again first.
 * - Nobody is answered before the entry is chosen.
 * - A transaction neither reads nor changes a row that another one has locked.
 */

import { assert } from '../../util/assert.ts';
import { pushAll, unshiftAll } from '../../util/arrays.ts';
import type { NotChosen } from '../coordinator/learner-reply.ts';
import type { RowTask, Whole } from '../coordinator/row-tasks.ts';
import { runTasks } from '../coordinator/row-tasks.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { ProposedRun } from '../lineage/link-recorder.ts';
import { isDelta, isLockedState, modifiedOfState, modifiedState } from '../../keyspace/state/row-state.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome, Held } from '../register/register-deps.ts';
import { compareVersions, equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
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
  encodeEntry,
  encodeJournal,
  isJournalOf,
  MAX_PAST,
  versionOfEntry,
} from '../owner/journal-state.ts';

/** Transactions and changes of single rows in one turn. */
const MAX_TRANSACTIONS = 128;
const MAX_CHANGES = 256;

/** Bytes of an entry: more would not fit into a message together with the entry before it. */
const MAX_BYTES = 8 << 20;

/**
 * How long a transaction waits, in ms, for rows that one over several slots has locked, before it goes where the locks of dead
 * nodes are ended; that needs most of the time that it has.
 */
const LOCKED_MS = 100;
const LOCKED_SHARE = 0.2;

/** How often it looks whether they are free, if no other change of the slot's rows shows it. */
const LOOK_MS = 10;

/** How often a transaction may begin again because it met data that had to be read from disk. */
const MAX_LOADS = 64;

/** How long, in ms, a chosen entry waits for this node's own owner, which may have had to read its disk while the others took it. */
const OWN_COPY_MS = 100;

export interface LeaseholderDeps extends NoticeDeps {
  /** The slot that has the journal. */
  readonly home: number;
  /** As `Coordinator.notChosen`. */
  readonly notChosen: NotChosen;
  /** Whether the journal is for rows of this slot. */
  covers(slot: number): boolean;
  /** Whether all owners are healthy. */
  areAllThere(): boolean;
  /** This node's copy; undefined: it must be loaded. */
  held(row: RowName): Held<Uint8Array> | undefined;
  load(row: RowName): Promise<void>;
  /** As `Whole`, for this row. */
  whole(row: RowName, state: Uint8Array): Uint8Array;
  /** Changes the journal's register. */
  propose(task: RowTask, deadlineMs: number): void;
  /** Writes the entry, which is chosen, to this node's rows: see `OwnerJournals.chosen`. */
  apply(version: Version): boolean | Promise<boolean>;
  wallMs(): number;
  atTurnEnd(run: () => void): void;
  /** As `RowInterest.watched`. */
  watched(row: RowName, task: RowTask): RowTask;
  /** The row has this state now. */
  changed(row: RowName, state: Uint8Array | undefined): void;
  /** This writer cannot go on: the journal has to be closed. */
  stuck(): void;
  /** The journal is closed, or somebody else has it: nothing comes here any more. */
  over(): void;
  /** Runs the change of a row as a register. */
  resubmit(row: RowName, task: RowTask, deadlineMs: number): void;
}

const NO_CHANGES: readonly JournaledChange[] = [];
const NO_TASKS: readonly RowTask[] = [];

export class Leaseholder {
  readonly deps: LeaseholderDeps;
  readonly notices: ChosenNotices;
  /** The ballot of the change that opened the journal; undefined: it is not open yet, and everything waits. */
  private id: Version | undefined = undefined;
  /** The last entry of the journal that this node knows to be chosen, and has in its rows; zero: there is none. */
  private applied: Version = ZERO_VERSION;
  private transactions: JournaledTransaction[] = [];
  /** Those that wait until rows are not locked any more. */
  private locked: JournaledTransaction[] = [];
  private changes: JournaledChange[] = [];
  private turn: JournalRound | undefined = undefined;
  /** Entries that were proposed, and are not chosen. */
  private discarded: Version[] = [];
  private haveAllFollowed = false;
  private isScheduled = false;
  private isOver = false;
  private whenIdle: (() => void) | undefined = undefined;
  /** When the last transaction came. */
  usedMs: number;
  /** What has come since `takeCounts`. */
  private came = { transactions: 0, changes: 0 };

  constructor(deps: LeaseholderDeps) {
    this.deps = deps;
    this.notices = new ChosenNotices(deps);
    this.usedMs = deps.nowMs();
  }

  /** Changes that are not answered yet. */
  get pending(): number {
    return this.transactions.length + this.locked.length + this.changes.length + (this.turn === undefined ? 0 : 1);
  }

  /** How many transactions and changes of single rows have come since the last call. */
  takeCounts(): { readonly transactions: number; readonly changes: number } {
    const { came } = this;
    this.came = { transactions: 0, changes: 0 };
    return came;
  }

  /**
   * The journal is open, and this node's rows are the newest. `discarded`: of earlier journals; undefined: all owners have this
   * one, and need to know nothing of the past.
   */
  begin(id: Version, discarded: readonly Version[] | undefined): void {
    this.id = id;
    this.discarded = [...(discarded ?? [])];
    this.haveAllFollowed = discarded === undefined;
    this.next();
  }

  transact(run: TransactionRun): Promise<JournalOutcome> {
    return new Promise((end, fail) => {
      this.usedMs = this.deps.nowMs();
      this.came.transactions++;
      this.transactions.push({ run, end, fail, isAlone: false, loads: 0, lockedUntilMs: 0 });
      this.schedule();
    });
  }

  change(row: RowName, task: RowTask, deadlineMs: number): void {
    // Repairs come in floods, and end by themselves.
    if (task.looks !== true) this.came.changes++;
    this.changes.push({ row, task: this.deps.watched(row, task), deadlineMs, version: ZERO_VERSION });
    this.schedule();
  }

  /** Settles when no turn is under way; none begins any more. */
  stop(): Promise<void> {
    this.id = undefined;
    if (this.turn === undefined) return Promise.resolve();
    return new Promise((resolve) => {
      this.whenIdle = resolve;
    });
  }

  /** Closes the journal's register if this writer still has it. To be called after `stop`, with the `id` of `begin`. */
  closing(id: Version): (state: Uint8Array | undefined, ballot: Version) => Uint8Array | undefined {
    return (state, ballot) => {
      const journal = decodeJournal(state);
      if (!isJournalOf(journal, id) || !equalVersions(versionOfEntry(journal.last), this.applied)) return state;
      const chosen = journal.last === undefined ? journal.chosen : this.applied;
      return encodeJournal({ ...journal, isOpen: false, chosen, last: undefined }, ballot);
    };
  }

  /** Sends everybody who waits elsewhere. */
  end(): void {
    if (this.isOver) return;
    this.isOver = true;
    const { changes, deps } = this;
    const transactions = [...this.transactions, ...this.locked];
    this.locked = [];
    this.transactions = [];
    this.changes = [];
    deps.over();
    this.whenIdle?.();
    for (const { end } of transactions) end('elsewhere');
    for (const { row, task, deadlineMs } of changes) deps.resubmit(row, task, deadlineMs);
  }

  // --- turns -------------------------------------------------------------------------------------------------------

  /** What arrives in one turn of the event loop runs together. */
  private schedule(): void {
    if (this.isScheduled || this.turn !== undefined || this.id === undefined) return;
    this.isScheduled = true;
    this.deps.atTurnEnd(() => {
      this.isScheduled = false;
      this.next();
    });
  }

  /** Begins the next turn; false: there is nothing to do. */
  private next(): boolean {
    if (this.turn !== undefined || this.id === undefined || this.isOver) return false;
    const nowMs = this.deps.nowMs();
    const transactions = this.takeTransactions(nowMs);
    const changes = this.takeChanges(nowMs);
    if (transactions.length === 0 && changes.length === 0) return false;
    let deadlineMs = Infinity;
    for (const { run } of transactions) deadlineMs = Math.min(deadlineMs, run.deadlineMs);
    for (const change of changes) deadlineMs = Math.min(deadlineMs, change.deadlineMs);
    const turn = new JournalRound(this, transactions, changes);
    this.turn = turn;
    this.notices.followed();
    this.deps.propose(turn, deadlineMs);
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
    const late: JournaledChange[] = [];
    const taking = this.changes.splice(0, MAX_CHANGES);
    for (const change of taking) (change.deadlineMs <= nowMs ? late : taken).push(change);
    for (const { task } of late) task.done({ kind: 'no-quorum' });
    return taken;
  }

  /** The journal's state after the turn. Throws `Miss`: it is then run again. */
  run(turn: JournalRound, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    const journal = decodeJournal(state);
    const last = versionOfEntry(journal?.last);
    // It runs again, so what it has proposed is not chosen.
    const hasProposed = turn.standing === 'ours' && turn.version.stamp !== 0;
    if (hasProposed && !equalVersions(turn.version, last)) this.discarded.push(turn.version);
    turn.version = ZERO_VERSION;
    turn.writes = NO_WRITES;
    if (!isJournalOf(journal, this.id ?? ZERO_VERSION)) {
      turn.standing = 'lost';
      return state;
    }
    if (!equalVersions(last, this.applied)) {
      turn.standing = 'behind';
      turn.version = last;
      return state;
    }
    turn.standing = 'ours';
    const writes = this.collect(turn, ballot);
    turn.writes = writes;
    const entry = writes.size === 0 ? undefined : encodeEntry({ version: ballot, was: [], writes });
    turn.isTooLarge = (entry?.length ?? 0) > MAX_BYTES || this.discarded.length > MAX_PAST;
    if (turn.isTooLarge) return state;
    if (entry !== undefined) turn.version = ballot;
    const chosen = journal.last === undefined ? journal.chosen : last;
    const past = this.haveAllFollowed ? [] : journal.past;
    return encodeJournal({ ...journal, chosen, discarded: this.discarded, past, last: entry }, ballot);
  }

  /** Runs the handlers, and returns the new states of all rows that they have changed. */
  private collect(turn: JournalRound, ballot: Version): Writes {
    const { deps } = this;
    const writes = new Map<RowName, Uint8Array | undefined>();
    turn.rowRuns = new Map();
    for (const [row, state] of this.transactAll(turn)) {
      const before = deps.held(row)?.value;
      assert(!isLockedState(before), 'a transaction in a journal changes no row that another one has locked');
      const after = state === undefined ? undefined : stamped(state, before, ballot);
      writes.set(row, after);
      turn.rowRuns.set(row, { row, ballot, parent: modifiedOf(before), after, tasks: NO_TASKS });
    }
    const byRow = new Map<RowName, JournaledChange[]>();
    for (const change of turn.changes) {
      const changes = byRow.get(change.row);
      if (changes === undefined) byRow.set(change.row, [change]);
      else changes.push(change);
    }
    for (const [row, changes] of byRow) turn.rowRuns.set(row, this.changeRow(row, changes, writes, ballot));
    return writes;
  }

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
    // Whoever only looks has met owners with different versions: all get this one. An owner that has to copy a large collection first
    // refuses the whole entry, so that is left while its vote is needed.
    const isSettling = tasks.some((task) => task.looks === true) && (!isDelta(after) || deps.areAllThere());
    if (after !== before || isSettling) writes.set(row, after);
    const version = writes.has(row) ? ballot : held.version;
    for (const change of changes) change.version = version;
    return { row, ballot, parent: modifiedOf(held.value), after, tasks };
  }

  private transactAll(turn: JournalRound): Writes {
    const { batch, trouble, transactions } = turn;
    trouble.isElsewhere = false;
    trouble.isLocked = false;
    trouble.rows.clear();
    turn.load = undefined;
    turn.thrown = undefined;
    if (batch !== undefined) return batch.run.body(this.marked(transactions), this.guessFor(trouble)) as Writes;
    const [one] = transactions;
    if (one === undefined) return NO_WRITES;
    try {
      const ran = one.run.body(NO_WRITES, this.guessFor(trouble));
      if ('load' in ran) turn.load = ran.load;
      else if ('missed' in ran) trouble.isElsewhere ||= trouble.rows.size === 0 && !trouble.isLocked;
      else return ran;
    } catch (thrown) {
      turn.thrown = { thrown };
    }
    return NO_WRITES;
  }

  /** The states of rows that somebody has a mark of. Throws `Miss`. */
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

  private guessFor(trouble: JournalRound['trouble']): Guess {
    return (row) => {
      if (!this.deps.covers(slotOfRow(row))) {
        trouble.isElsewhere = true;
        return undefined;
      }
      const held = this.deps.held(row);
      if (held === undefined) trouble.rows.add(row);
      else if (isLockedState(held.value)) trouble.isLocked = true;
      else return held;
      return undefined;
    };
  }

  // --- outcomes ----------------------------------------------------------------------------------------------------

  done(turn: JournalRound, outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind === 'done') {
      this.chosen(turn);
      return;
    }
    this.turn = undefined;
    // The other owners may not be able to take what this node proposes.
    if (outcome.kind === 'uncertain') this.deps.stuck();
    const answers: (() => void)[] = [];
    for (const each of turn.transactions) this.failed(turn, each, outcome.kind, answers);
    for (const { task, ...change } of turn.changes) {
      if (outcome.kind === 'no-quorum' && change.deadlineMs > this.deps.nowMs()) this.changes.push({ task, ...change });
      else answers.push(() => task.done(outcome));
    }
    this.goOn(answers);
  }

  private failed(
    turn: JournalRound,
    transaction: JournaledTransaction,
    kind: 'no-quorum' | 'overloaded' | 'uncertain',
    answers: (() => void)[],
  ): void {
    const { run, end } = transaction;
    const mayBeMade = kind === 'uncertain' && (turn.batch?.fateOf(run, 'uncertain') ?? 'uncertain') === 'uncertain';
    const isLate = run.deadlineMs <= this.deps.nowMs();
    if (mayBeMade) answers.push(() => end('uncertain'));
    else if (kind === 'overloaded') answers.push(() => end('overloaded'));
    else if (isLate) answers.push(() => end('no-quorum'));
    else this.transactions.push(transaction);
  }

  private chosen(turn: JournalRound, mayApply = true, untilMs = this.deps.nowMs() + OWN_COPY_MS): void {
    const { standing, version, isTooLarge } = turn;
    if (standing === 'lost' || isTooLarge) {
      this.sendElsewhere(turn);
      return;
    }
    const applied = version.stamp === 0 || (mayApply && this.deps.apply(version));
    if (typeof applied !== 'boolean') {
      void applied.then((isLoaded) => this.chosen(turn, isLoaded, untilMs));
      return;
    }
    if (!applied && this.isMissingHere(version) && this.deps.nowMs() < untilMs) {
      this.deps.after(1, () => this.chosen(turn, mayApply, untilMs));
      return;
    }
    if (!applied) {
      // What is chosen is not in this node's rows, so nothing more can run on them.
      this.id = undefined;
      this.deps.stuck();
    }
    this.applied = version;
    this.turn = undefined;
    if (standing === 'behind') {
      unshiftAll(this.transactions, turn.transactions);
      unshiftAll(this.changes, turn.changes);
      this.goOn([]);
      return;
    }
    const answers: (() => void)[] = [];
    if (turn.changes.length > 0) this.tryLocked();
    for (const row of turn.writes.keys()) turn.batch?.run.locked?.(row, version);
    for (const each of turn.transactions) this.answer(turn, each, answers);
    for (const { task, version: now } of turn.changes) {
      answers.push(() => task.done({ kind: 'done', reply: undefined, version: now }));
    }
    this.goOn(answers, turn);
  }

  /** Whether this node's own owner has not taken the entry yet. */
  private isMissingHere(entry: Version): boolean {
    const held = this.deps.held(journalRowOf(this.deps.home));
    return held === undefined || compareVersions(held.version, entry) < 0;
  }

  private answer(turn: JournalRound, transaction: JournaledTransaction, answers: (() => void)[]): void {
    const { run, end } = transaction;
    const { batch, thrown, load, trouble } = turn;
    const isBlocked = trouble.isLocked && !trouble.isElsewhere && thrown === undefined && this.mayWait(transaction);
    if (isBlocked && (batch === undefined || (batch.fateOf(run, 'committed') === 'alone' && !hasMarks(run)))) {
      this.locked.push(transaction);
    } else if (batch !== undefined) {
      const fate = batch.fateOf(run, 'committed');
      if (fate !== 'next' && fate !== 'alone') answers.push(() => end(fate));
      else if (fate === 'alone' && hasMarks(run)) answers.push(() => end('elsewhere'));
      else {
        transaction.isAlone ||= fate === 'alone';
        this.transactions.push(transaction);
      }
    } else if (thrown !== undefined) answers.push(() => transaction.fail(thrown.thrown));
    else if (trouble.isElsewhere || trouble.isLocked) answers.push(() => end('elsewhere'));
    else if (load !== undefined || trouble.rows.size > 0) {
      if (++transaction.loads > MAX_LOADS) answers.push(() => end('elsewhere'));
      else void this.loadFor(transaction, load, [...trouble.rows]);
    } else {
      for (const row of turn.writes.keys()) run.locked?.(row, turn.version);
      answers.push(() => end('committed'));
    }
  }

  private mayWait(transaction: JournaledTransaction): boolean {
    const nowMs = this.deps.nowMs();
    if (transaction.lockedUntilMs === 0) {
      transaction.lockedUntilMs = nowMs + Math.min(LOCKED_MS, LOCKED_SHARE * (transaction.run.deadlineMs - nowMs));
    }
    return nowMs < transaction.lockedUntilMs;
  }

  /** Those that wait for locks to go try again. */
  private tryLocked(): void {
    if (this.locked.length === 0) return;
    pushAll(this.transactions, this.locked);
    this.locked = [];
    this.schedule();
  }

  private async loadFor(
    transaction: JournaledTransaction,
    load: (() => Promise<void>) | undefined,
    rows: readonly RowName[],
  ): Promise<void> {
    try {
      await load?.();
      for (const row of rows) await this.deps.load(row);
    } catch {
      // Whoever runs it elsewhere will meet the damage, and say so.
      transaction.end('elsewhere');
      return;
    }
    if (this.isOver) {
      transaction.end('elsewhere');
      return;
    }
    this.transactions.push(transaction);
    this.schedule();
  }

  /**
   * The next turn begins, or the others are told, before anybody is answered: so whoever then asks another owner mostly
   * finds the rows there.
   */
  private goOn(answers: readonly (() => void)[], turn?: JournalRound): void {
    const { deps } = this;
    if (!this.next() && turn !== undefined && turn.version.stamp !== 0)
      this.notices.chosen(turn.version, turn.writes.size);
    if (turn !== undefined) for (const [row, state] of turn.writes) deps.changed(row, state);
    for (const answer of answers) answer();
    if (this.locked.length > 0) this.deps.after(LOOK_MS, () => this.tryLocked());
    if (this.turn === undefined) {
      this.whenIdle?.();
      this.whenIdle = undefined;
    }
  }

  private sendElsewhere(turn: JournalRound): void {
    this.turn = undefined;
    unshiftAll(this.transactions, turn.transactions);
    unshiftAll(this.changes, turn.changes);
    this.end();
  }
}

/**
 * What a transaction has written, with the modification version that its entry gives it, unless it has kept the row's own: a
 * row that it has changed has no version yet.
 */
function stamped(state: Uint8Array, before: Uint8Array | undefined, ballot: Version): Uint8Array {
  const was = modifiedOf(before);
  const isKept = was.stamp !== 0 && equalVersions(was, modifiedOfState(state));
  return isKept ? state : modifiedState(state, ballot);
}
