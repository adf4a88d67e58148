/**
 * One round of a leaseholder (leaseholder.ts): the work that runs together, and its results. To the coordinator, a
 * round is a single write to the journal's register.
 *
 * A replica that has relayed work need not wait for the round to end. Once the entry lacks only that replica's vote
 * for a majority, it is sent the replies, and passes them on when it has accepted the entry (coordinator/learner-reply.ts).
 *
 * Invariant: a version that was announced to a learner is either chosen for this round or recorded in `notChosen`.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import type { NotChosen } from '../coordinator/learner-reply.ts';
import { learnersOf, type RowTask } from '../coordinator/row-tasks.ts';
import type { ProposedRun, RunReceipt } from '../lineage/edge-recorder.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import type { Writes } from '../register/row-writes.ts';
import { RoundRows, type RoundRowsDeps } from './round-rows.ts';
import type { RoundWork, Wait } from './round-work.ts';

/** A write to the register of a leased row. */
export interface JournaledChange {
  readonly row: RowName;
  readonly task: RowTask;
  readonly deadlineMs: number;
  /** The row's version once the journal entry with this write is committed. */
  version: Version;
}

export interface RoundDeps extends RoundRowsDeps {
  readonly notChosen: NotChosen;
}

interface RoundRunner {
  readonly deps: RoundDeps;
  run(round: JournalRound, state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined;
  done(round: JournalRound, outcome: ChangeOutcome<undefined>): void;
}

export class JournalRound implements RowTask {
  readonly elements = 'here';
  readonly work: readonly RoundWork[];
  readonly changes: readonly JournaledChange[];
  readonly learners: MemberId[] = [];
  /** The earliest deadline of the round's work. */
  readonly deadlineMs: number = Infinity;
  /**
   * What this round found in the journal when it last ran. `ours`: it may append its entry. `behind`: the journal's
   * last entry has yet to be applied at this node. `lost`: the lease is over or ending.
   */
  standing: 'ours' | 'lost' | 'behind' = 'ours';
  /** The version of the entry to apply when the round is chosen; zero if there is none. */
  version: Version = ZERO_VERSION;
  /** The rows after the last run, and what each piece of work that it left out waits for. */
  rows: RoundRows | undefined = undefined;
  waits: readonly (Wait | undefined)[] = [];
  isTooLarge = false;
  /** Whether its write has ended with an unknown outcome, so that it now looks for its entry in the journal. */
  isInDoubt = false;
  /** Whether the journal, as the round last found it after such a write, does not show what became of that. */
  isUntraceable = false;
  private readonly runner: RoundRunner;
  private readonly overlapping: Writes | undefined;
  /** The version of the journal that was named in replies to learners, if any. */
  private announced: Version | undefined = undefined;

  constructor(
    runner: RoundRunner,
    work: readonly RoundWork[],
    changes: readonly JournaledChange[],
    overlapping: Writes | undefined,
  ) {
    this.runner = runner;
    this.work = work;
    this.changes = changes;
    this.overlapping = overlapping;
    for (const { deadlineMs, learner } of work) {
      this.deadlineMs = Math.min(this.deadlineMs, deadlineMs);
      this.addLearner(learner);
    }
    for (const { deadlineMs, task } of changes) {
      this.deadlineMs = Math.min(this.deadlineMs, deadlineMs);
      for (const learner of learnersOf(task)) this.addLearner(learner);
    }
  }

  get isImpatient(): boolean {
    return this.isInDoubt;
  }

  nextState(state: Uint8Array | undefined, ballot: Version): Uint8Array | undefined {
    this.retractAnnouncement();
    return this.runner.run(this, state, ballot);
  }

  done(outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind !== 'done') this.retractAnnouncement();
    this.runner.done(this, outcome);
  }

  /** Runs the commands and then the register writes, and returns the new states of their rows. Throws `Miss`. */
  collect(version: Version): Writes {
    const rows = (this.rows = new RoundRows(this.runner.deps, version, this.overlapping));
    this.waits = this.work.map((each, i) => (i > 0 && rows.isFull ? 'next' : each.run(rows)));
    if (this.changes.length === 0) return rows.writes;
    const byRow = new Map<RowName, JournaledChange[]>();
    for (const change of this.changes) {
      const changes = byRow.get(change.row);
      if (changes === undefined) byRow.set(change.row, [change]);
      else changes.push(change);
    }
    for (const [row, changes] of byRow) {
      const tasks = changes.map(({ task }) => task);
      const after = rows.change(row, tasks);
      for (const change of changes) change.version = after;
    }
    return rows.writes;
  }

  /** The receipts go into the journal's lineage, where a node that got no answer looks for its commands. */
  receipts(): readonly RunReceipt[] {
    const { proposed, work, waits } = this;
    const receipts: RunReceipt[] = [];
    if (proposed === undefined) return receipts;
    for (let i = 0; i < work.length; i++) {
      const receipt = waits[i] === undefined ? work[i]?.proposed(proposed) : undefined;
      if (receipt !== undefined) receipts.push(receipt);
    }
    return receipts;
  }

  includedRuns(): readonly ProposedRun[] {
    return this.proposed?.edges() ?? [];
  }

  tellLearner(version: Version, learner: MemberId): void {
    if (this.proposed === undefined) return;
    const { home } = this.runner.deps;
    this.announced = version;
    this.work.forEach((each, i) => {
      if (each.learner === learner && this.waits[i] === undefined) each.tellLearner(version, home);
    });
    for (const { task } of this.changes) {
      if (learnersOf(task).includes(learner)) task.tellLearner?.(version, learner, home);
    }
  }

  /** The rows of the last run, if the journal's proposed state includes it. */
  private get proposed(): RoundRows | undefined {
    return this.standing === 'ours' && !this.isTooLarge && !this.isUntraceable ? this.rows : undefined;
  }

  private addLearner(learner: MemberId): void {
    if (learner !== 0 && !this.learners.includes(learner)) this.learners.push(learner);
  }

  private retractAnnouncement(): void {
    if (this.announced !== undefined) this.runner.deps.notChosen.add(this.announced.stamp);
    this.announced = undefined;
  }
}
