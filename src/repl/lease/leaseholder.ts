/**
 * The leaseholder's queue and rounds. A round runs queued work in memory, on this node's own rows, and proposes all its
 * writes as one entry of the journal. lease-core.ts decides when a round may start and when its clients may be
 * answered.
 *
 * ```
 * queue ─▶ round: relayed commands (round-work.ts), then register writes
 *       ─▶ one write to the journal's register ─▶ chosen ─▶ applied to this node's rows ─▶ next round, replies
 * ```
 */

import { assert, must } from '../../util/assert.ts';
import { pushAll, unshiftAll } from '../../util/arrays.ts';
import type { RowTask, WriteInterest } from '../coordinator/row-tasks.ts';
import { journalRowOf, type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { Writes } from '../register/row-writes.ts';
import { ChosenNotices, type NoticeDeps } from './chosen-notices.ts';
import { type JournaledChange, JournalRound, type RoundDeps } from './journal-round.ts';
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
import type { RoundWork } from './round-work.ts';
import { CommitDelay } from './commit-delay.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { Timer } from '../../env/env.ts';

/** The most pieces of work, and the most register writes, in one round. */
const MAX_WORK = 128;
const MAX_CHANGES = 256;

/** The largest entry in bytes. A larger one would not fit into a message together with the previous entry. */
const MAX_BYTES = 8 << 20;

const UNCERTAIN = { kind: 'uncertain' } as const;

export interface LeaseholderDeps extends NoticeDeps, RoundDeps {
  /** The lease's state. Events must go through `step`, which also carries out their effects. */
  readonly core: Omit<LeaseCore, 'step'>;
  step(event: LeaseEvent): void;
  /** Returns the earlier journals that a replica may still need to know about (past-journals.ts). */
  past(): readonly PastJournal[];
  /** Whether this node's replica has seen the lease's journal closed or replaced. */
  isSuperseded(): boolean;
  /** Whether the current topology would still give the slot to this lease. */
  stillCovers(slot: number): boolean;
  /** Gives a write to this node's `Coordinator`, which proposes it. */
  submit(row: RowName, task: RowTask, deadlineMs: number): void;
  /** Whether the work is a reason to keep the lease. That of a sole replica's own clients is faster without one. */
  needsLease(work: RoundWork): boolean;
  /** Offers work to the lease that follows this one, if there is any. */
  handOn(work: RoundWork): void;
  atTickEnd(run: () => void): void;
  after(ms: number, run: () => void): Timer;
  readonly interest: WriteInterest;
}

const NO_CHANGES: readonly JournaledChange[] = [];

export class Leaseholder {
  readonly deps: LeaseholderDeps;
  readonly notices: ChosenNotices;
  readonly gate: RoundGate;
  private readonly journalRow: RowName;
  private work: RoundWork[] = [];
  /** Work that waits for a lock to be released. */
  private locked: RoundWork[] = [];
  /** The earliest time at which such work gives up; Infinity if no timer is set. */
  private lockTimerAtMs = Number.POSITIVE_INFINITY;
  private changes: JournaledChange[] = [];
  private round: JournalRound | undefined = undefined;
  /** Entries of this journal that were proposed but not chosen. A replica that accepted one of them must not apply it. */
  private discarded: Version[] = [];
  private isScheduled = false;
  private readonly delay: CommitDelay<MemberId>;

  constructor(deps: LeaseholderDeps) {
    this.deps = deps;
    this.notices = new ChosenNotices(deps);
    this.delay = new CommitDelay(deps, () => void this.startRound());
    this.gate = new RoundGate({
      isInRound: () => this.round !== undefined,
      resume: () => void this.startRound(),
      atTickEnd: (run) => deps.atTickEnd(run),
    });
    this.journalRow = journalRowOf(deps.home);
  }

  /** The number of queued writes and pieces of work, plus one for a round in flight. */
  get pending(): number {
    return this.work.length + this.locked.length + this.changes.length + (this.round === undefined ? 0 : 1);
  }

  /** Starts committing the queued work to a journal that has just been opened. */
  begin(): void {
    this.discarded = [];
    this.startRound();
  }

  submit(work: RoundWork): void {
    if (work.transactions > 0 && this.deps.needsLease(work))
      this.deps.core.countTransaction(this.deps.nowMs(), work.transactions);
    this.deps.core.countWrite(work.plainCommands);
    this.work.push(work);
    this.delay.arrived(work.origin, work.commands);
    this.schedule();
  }

  change(row: RowName, task: RowTask, deadlineMs: number): void {
    // The lease counts single-key writes, because a wide lease closes if it gets too many of them. No-op writes
    // (`looks`) are not counted: they come from repair, in bursts that end by themselves.
    if (task.looks !== true) this.deps.core.countWrite();
    this.changes.push({ row, task: this.deps.interest.watched(row, task), deadlineMs, version: ZERO_VERSION });
    this.schedule();
  }

  /**
   * Empties the queue when the lease has ended. Each register write is then proposed in its own key's register.
   */
  end(): void {
    assert(this.round === undefined, 'a lease ends only when no round is in flight');
    const { changes, deps } = this;
    const work = [...this.work, ...this.locked];
    this.locked = [];
    this.work = [];
    this.changes = [];
    this.gate.admitWaiting();
    for (const each of work) deps.handOn(each);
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
  private startRound(overlapping?: Writes): boolean {
    const { deps } = this;
    if (!deps.core.mayStartRound || this.work.length + this.changes.length === 0) return false;
    if (this.changes.length === 0 && this.delay.holdsBack()) return false;
    if (!this.gate.admitsRound()) return false;
    const nowMs = deps.nowMs();
    const work = this.takeWork(nowMs);
    const changes = this.takeChanges(nowMs);
    if (work.length === 0 && changes.length === 0) return this.startRound();
    const round = new JournalRound(this, work, changes, overlapping);
    this.round = round;
    this.delay.started();
    for (const { origin } of work) this.delay.expect(origin);
    deps.step({ kind: 'round-started' });
    this.notices.followed();
    deps.submit(this.journalRow, round, round.deadlineMs);
    return true;
  }

  private takeWork(nowMs: number): readonly RoundWork[] {
    const taken: RoundWork[] = [];
    for (const each of this.work.splice(0, MAX_WORK)) {
      if (each.deadlineMs > nowMs) taken.push(each);
      else this.deps.atTickEnd(() => each.end('no-quorum'));
    }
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
    round.standing = this.deps.core.standingOf(journal);
    round.version = round.standing === 'behind' ? last : ZERO_VERSION;
    if (journal === undefined || round.standing !== 'ours') return this.closed(journal, ballot) ?? state;
    const writes = round.collect(ballot);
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

  // --- ending a round ----------------------------------------------------------------------------------------------

  /** Receives the coordinator's outcome for the round's write to the journal. */
  done(round: JournalRound, outcome: ChangeOutcome<undefined>): void {
    assert(round === this.round, 'only the current round ends');
    const { deps } = this;
    if (outcome.kind === 'done' && !round.isUntraceable) this.onChosen(round);
    else if (outcome.kind === 'uncertain' && !round.isInDoubt && this.mayRepeat(round)) {
      round.isInDoubt = true;
      deps.atTickEnd(() => deps.submit(this.journalRow, round, round.deadlineMs));
    } else this.onFailed(round, outcome.kind === 'done' || round.isInDoubt ? UNCERTAIN : outcome);
  }

  /** The replicas accept an entry for a slot that has begun to move only from a revocation, which should not wait. */
  private mayRepeat({ rows }: JournalRound): boolean {
    const { deps } = this;
    return !deps.isSuperseded() && [...(rows?.writes.keys() ?? [])].every((row) => deps.stillCovers(slotOfRow(row)));
  }

  /** Each write that ends as `uncertain` here finds its own outcome in the lineage (forwarding/outcome-finder.ts). */
  private onFailed(round: JournalRound, outcome: Exclude<ChangeOutcome<undefined>, { kind: 'done' }>): void {
    const { deps } = this;
    this.round = undefined;
    const answers: (() => void)[] = [];
    for (const each of round.work) {
      if (outcome.kind === 'no-quorum' && each.deadlineMs > deps.nowMs()) this.work.push(each);
      else answers.push(() => each.end(outcome.kind));
    }
    for (const { task, ...change } of round.changes) {
      if (outcome.kind === 'no-quorum' && change.deadlineMs > deps.nowMs()) this.changes.push({ task, ...change });
      else answers.push(() => task.done(outcome));
    }
    // If this node does not know which entry is the last, only a revocation can close the journal.
    deps.step({ kind: outcome.kind === 'uncertain' || deps.isSuperseded() ? 'round-abandoned' : 'round-failed' });
    this.gate.admitWaiting();
    this.startRound();
    for (const answer of answers) answer();
  }

  private onChosen(round: JournalRound): void {
    if (round.standing === 'lost' || round.isTooLarge) {
      this.round = undefined;
      this.requeue(round);
      this.deps.step({ kind: 'round-abandoned' });
    } else this.deps.step({ kind: 'round-chosen', entry: round.version });
  }

  private requeue(round: JournalRound): void {
    unshiftAll(this.work, round.work);
    unshiftAll(this.changes, round.changes);
  }

  /**
   * Ends the current round, whose entry is chosen. The other replicas learn that from the next entry or from a commit
   * notice before any client is answered. So a client that next reads there usually finds its write applied.
   */
  answerRound(): void {
    const { deps } = this;
    const round = must(this.round, 'a round is answered only once');
    this.round = undefined;
    this.gate.admitWaiting();
    if (round.standing === 'behind') {
      this.requeue(round);
      this.startRound();
      return;
    }
    const { writes, waking, contended } = must(round.rows, 'a chosen round has run');
    if (contended > 0 && round.work.some((each) => deps.needsLease(each)))
      deps.core.countTransaction(deps.nowMs(), contended);
    const finished = this.sortOut(round);
    // Under a lease, a two-phase commit releases its locks by register writes, which run after the round's commands.
    if (round.changes.length > 0) this.retryLocked();
    this.delay.answered();
    if (!this.startRound(writes) && round.version.stamp !== 0) this.notices.chosen(round.version, writes.size);
    for (const row of waking) deps.interest.noteChange(row, writes.get(row));
    for (const each of finished) each.end('chosen');
    for (const { row, task, version } of round.changes) {
      task.done({ kind: 'done', reply: undefined, version });
      deps.interest.noteChosen(row, task, writes.get(row));
    }
  }

  /** Lets the work wait that the round has left out, and returns the rest. */
  private sortOut({ work, waits }: JournalRound): readonly RoundWork[] {
    let next = 0;
    return work.filter((each, i) => {
      const wait = waits[i];
      // The senders of work that is left over will not come back.
      if (wait !== undefined) this.delay.arrived(each.origin, Infinity);
      if (wait === 'next') this.work.splice(next++, 0, each);
      else if (wait instanceof Promise) void wait.then(() => this.resume(each));
      else if (wait !== undefined) this.awaitLock(each, wait.lockedUntilMs);
      return wait === undefined;
    });
  }

  private resume(work: RoundWork): void {
    if (this.deps.core.state === 'closed') this.deps.handOn(work);
    else this.work.push(work);
    this.schedule();
  }

  private awaitLock(work: RoundWork, untilMs: number): void {
    this.locked.push(work);
    if (untilMs >= this.lockTimerAtMs) return;
    this.lockTimerAtMs = untilMs;
    this.deps.after(Math.max(0, Math.ceil(untilMs - this.deps.nowMs())), () => {
      if (this.lockTimerAtMs !== untilMs) return;
      this.lockTimerAtMs = Number.POSITIVE_INFINITY;
      this.retryLocked();
    });
  }

  private retryLocked(): void {
    if (this.locked.length === 0) return;
    pushAll(this.work, this.locked);
    this.locked = [];
    this.schedule();
  }
}
