/**
 * Group commit for transactions that queued for the same rows (row-queue.ts). The batch locks all their rows once, runs
 * their bodies (their commands) in order in memory, and commits all writes in one transaction record. Each transaction,
 * called a member, sees the writes of the earlier members. To other nodes the batch is a single transaction.
 *
 * ```
 * a member's watched row has changed      it writes nothing, and its outcome is `stale` if the batch commits
 * a body throws, or lacks rows or data    it writes nothing, and runs alone afterwards
 * the batch is too slow or too large      the remaining members queue for the next batch
 * the batch does not commit               see `fateOf`
 * ```
 *
 * Invariants:
 * - No member is answered before the batch's decision is chosen.
 * - A member commits with the batch only if the batch's last run called its body, on the state left by the earlier
 *   members.
 */

import { assert } from '../../util/assert.ts';
import { markOfState, modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { isRowChanged, type RowMark } from '../../keyspace/rows/row.ts';
import type { Guess } from './row-guesses.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { States } from './row-locking.ts';
import type { Writes } from './row-op.ts';
import type { TransactionOutcome, TransactionRun } from './transaction-run.ts';
import type { GivenCells } from '../../keyspace/rows/row-source.ts';

/** A batch starts no further transaction after running for this long, because the batch blocks the event loop. */
const MAX_MS = 10;

/** The size limit of a batch's writes, which all go into the transaction record. A single transaction may exceed it. */
const MAX_BYTES = 1 << 20;

const NO_MARKS: readonly RowMark[] = [];

/**
 * What became of a transaction in a batch. `next` and `alone` both mean that it had no effect and must run again. After
 * `next` it may join another batch; after `alone` it must run by itself.
 */
export type Fate = TransactionOutcome | 'next' | 'alone';

/** A transaction's result in the last run of its batch: its writes, or the reason why it was left out. */
type Part = Writes | 'stale' | 'next' | 'alone';

export class TransactionBatch {
  readonly run: TransactionRun;
  /** The rows that more than one member has declared. */
  readonly sharedRows: readonly RowName[];
  isCommitted = false;
  private readonly members: readonly TransactionRun[];
  private readonly deps: { nowMs(): number; wallMs(): number };
  private parts: Part[] = [];
  private readonly versions = new Map<RowName, Version>();

  /** The batch's transactions (`members`) run in order of deadline, so that none is postponed again and again. */
  constructor(members: readonly TransactionRun[], deps: TransactionBatch['deps']) {
    this.members = members.toSorted((a, b) => a.deadlineMs - b.deadlineMs);
    this.deps = deps;
    const rows = new Map<RowName, readonly RowMark[]>();
    const shared = new Set<RowName>();
    for (const member of members) {
      for (const row of member.rows.keys()) {
        if (rows.has(row)) shared.add(row);
        else rows.set(row, NO_MARKS);
      }
    }
    this.sharedRows = [...shared];
    this.run = {
      rows,
      deadlineMs: (this.members[0] as TransactionRun).deadlineMs,
      body: (states, guess, cells) => this.runAll(states, guess, cells),
      // The batch may run speculatively before it locks its rows (`scouts`), but only if none of its transactions uses
      // WATCH. A speculative read counts as correct if the row was absent both then and under the lock. So it would
      // miss that a watched key was created and deleted in between.
      scouts: members.some((member) => member.scouts === true) && !members.some(hasMarks),
      locked: (row, version) => this.versions.set(row, version),
      isLeased: () => members.some((member) => member.isLeased?.() === true),
      committed: () => (this.isCommitted = true),
      // A transaction that sets `lacked` does not want large collections to be fetched, so its batch must not fetch
      // them either. If this node lacks one, the batch fails. Each transaction then runs alone, with its own callback.
      lacked: members.some((member) => member.lacked !== undefined) ? () => undefined : undefined,
      mayCommit: members.some(({ mayCommit }) => mayCommit !== undefined)
        ? (lock) => this.mayAllCommit(lock)
        : undefined,
    };
  }

  private async mayAllCommit(lock: RowLock): Promise<boolean> {
    const answers: Promise<boolean>[] = [];
    for (const [i, member] of this.members.entries()) {
      const part = this.parts[i] ?? 'next';
      if (typeof part === 'string' || member.mayCommit === undefined) continue;
      this.tellVersions(member, part);
      answers.push(member.mayCommit(lock));
    }
    return (await Promise.all(answers)).every(Boolean);
  }

  private tellVersions(member: TransactionRun, writes: Writes): void {
    for (const row of writes.keys()) member.locked?.(row, this.versions.get(row) ?? ZERO_VERSION);
  }

  private runAll(states: States, guess: Guess, cells?: GivenCells): Writes {
    const { members, deps } = this;
    const written = new Map<RowName, Uint8Array | undefined>();
    const now: Guess = (row) => {
      if (written.has(row)) return { value: written.get(row) };
      return states.has(row) ? { value: states.get(row) } : guess(row);
    };
    const untilMs = deps.nowMs() + MAX_MS;
    let bytes = 0;
    this.parts = members.map((member, i) => {
      if (i > 0 && deps.nowMs() >= untilMs) return 'next';
      if (hasMarks(member) && !this.areMarksHeld(member, states, written)) return 'stale';
      const part = partOf(member, states, now, cells);
      if (typeof part === 'string') return part;
      let more = 0;
      for (const state of part.values()) more += state?.length ?? 0;
      if (bytes > 0 && bytes + more > MAX_BYTES) return 'next';
      bytes += more;
      for (const [row, state] of part) written.set(row, state);
      return part;
    });
    return written;
  }

  /**
   * Whether the rows that the transaction watches are unchanged. Requires: those rows are all locked, and in `states`.
   */
  private areMarksHeld({ rows }: TransactionRun, states: States, written: Writes): boolean {
    const nowMs = this.deps.wallMs();
    for (const [row, marks] of rows) {
      if (marks.length === 0) continue;
      assert(states.has(row), 'a watched row must be locked');
      const state = written.has(row) ? written.get(row) : states.get(row);
      // A modification version of zero means that an earlier transaction of this batch has modified the row. The real
      // version is assigned only when the write is applied.
      if (written.has(row) && equalVersions(modifiedOf(state), ZERO_VERSION)) return false;
      const now = markOfState(state, nowMs);
      if (marks.some((then) => isRowChanged(then, now))) return false;
    }
    return true;
  }

  private partFor(member: TransactionRun): Part {
    return this.parts[this.members.indexOf(member)] ?? 'next';
  }

  /** Derives the outcome of the transaction `member` from the outcome of its batch. */
  fateOf(member: TransactionRun, outcome: TransactionOutcome): Fate {
    const part = this.partFor(member);
    const hasRun = typeof part !== 'string';
    switch (outcome) {
      case 'committed':
        if (!hasRun) return part;
        this.tellVersions(member, part);
        return outcome;
      case 'uncertain':
        // A transaction that was left out of the batch had no effect, so it can safely run again. It will wait for any
        // locks that the batch still holds.
        return hasRun ? outcome : 'alone';
      case 'overloaded':
        return outcome;
      case 'leased':
        return member.isLeased?.() === true ? outcome : 'next';
      case 'no-quorum':
        // The batch's deadline is the earliest of its transactions. If that deadline has passed, this transaction may
        // still have time to join the next batch.
        return this.deps.nowMs() < this.run.deadlineMs ? outcome : 'next';
      default:
        return 'alone';
    }
  }
}

function hasMarks({ rows }: TransactionRun): boolean {
  for (const marks of rows.values()) if (marks.length > 0) return true;
  return false;
}

/**
 * Runs the commands of one transaction of a batch, and returns their writes, or `alone` if the transaction must run by
 * itself. The commands are given only the rows that this transaction declared. They read any other row through `now`,
 * which takes the place of speculative reads.
 */
function partOf(member: TransactionRun, states: States, now: Guess, cells?: GivenCells): Part {
  const own = new Map<RowName, Uint8Array | undefined>();
  for (const row of member.rows.keys()) if (states.has(row)) own.set(row, now(row)?.value);
  try {
    const ran = member.body(own, now, cells);
    if ('load' in ran) void ran.load();
    return 'missed' in ran || 'load' in ran ? 'alone' : ran;
  } catch {
    // The transaction will throw again when it runs alone, and its client then gets the error.
    return 'alone';
  }
}
