/**
 * Transactions that have gathered at the same rows (row-queue.ts) run as one: all their rows are locked once, their bodies
 * run one after another in memory, each over what those before it have written, and one decision has all writes. To other
 * nodes it is one transaction.
 *
 * ```
 * a mark of WATCH no longer holds where      nothing of it is written; it is stale if the batch is committed
 *   it stands in the batch
 * a body throws, or lacks rows or data       nothing of it is written; it runs by itself afterwards
 * the batch has taken too long or is large   those that are left gather for the next one
 * not committed                              nothing happened; see `fateOf`
 * ```
 *
 * Invariants:
 * - Nobody is answered before the decision is chosen.
 * - A transaction is committed with its batch only if the batch's last run has called its body, over the state that the
 *   transactions before it leave.
 */

import { assert } from '../../util/assert.ts';
import { markOfState, modifiedOf } from '../../keyspace/state/given-rows.ts';
import { isLockedState } from '../../keyspace/state/row-state.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../../keyspace/versions/version.ts';
import { isRowChanged, type RowMark } from '../../keyspace/rows/row.ts';
import type { Guess } from './row-guesses.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import type { States } from './row-locking.ts';
import type { Writes } from './row-op.ts';
import type { TransactionOutcome, TransactionRun } from './transaction-run.ts';

/** Time, in ms, in which bodies begin in one turn of the event loop: other clients wait meanwhile. */
const MAX_MS = 10;

/** Bytes of all writes, unless one transaction alone has more: every owner of the decision's row gets them. */
const MAX_BYTES = 1 << 20;

const NO_MARKS: readonly RowMark[] = [];

/** `next`: nothing happened, and it may run in another batch. `alone`: as that, but it must run by itself. */
export type Fate = TransactionOutcome | 'next' | 'alone';

/** What the last run of the bodies came to for one: what it writes, or why it takes no part. */
type Part = Writes | 'stale' | 'next' | 'alone';

export class TransactionBatch {
  readonly run: TransactionRun;
  private readonly members: readonly TransactionRun[];
  private readonly deps: { nowMs(): number; wallMs(): number };
  private parts: Part[] = [];
  private readonly versions = new Map<RowName, Version>();

  /** Whose deadline is next runs first, so nobody is left over again and again. */
  constructor(members: readonly TransactionRun[], deps: TransactionBatch['deps']) {
    this.members = members.toSorted((a, b) => a.deadlineMs - b.deadlineMs);
    this.deps = deps;
    const rows = new Map<RowName, readonly RowMark[]>();
    for (const member of members) for (const row of member.rows.keys()) rows.set(row, NO_MARKS);
    this.run = {
      rows,
      deadlineMs: (this.members[0] as TransactionRun).deadlineMs,
      body: (states, guess) => this.runAll(states, guess),
      // Marks are compared with locked rows only: a guess does not tell one deletion from another.
      scouts: members.some((member) => member.scouts === true) && !members.some(hasMarks),
      locked: (row, version) => this.versions.set(row, version),
      // Each of them can ask for it by itself.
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

  private runAll(states: States, guess: Guess): Writes {
    const { members, deps } = this;
    const written = new Map<RowName, Uint8Array | undefined>();
    const now: Guess = (row) => {
      if (written.has(row)) return { value: written.get(row) };
      // In a journal, a watched row may be locked by another transaction. A body that overwrote it would remove that lock.
      return states.has(row) && !isLockedState(states.get(row)) ? { value: states.get(row) } : guess(row);
    };
    const untilMs = deps.nowMs() + MAX_MS;
    let bytes = 0;
    this.parts = members.map((member, i) => {
      if (i > 0 && deps.nowMs() >= untilMs) return 'next';
      if (hasMarks(member) && !this.areMarksHeld(member, states, written)) return 'stale';
      const part = partOf(member, states, now);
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

  /** Requires: all rows with marks are locked, and in `states`. */
  private areMarksHeld({ rows }: TransactionRun, states: States, written: Writes): boolean {
    const nowMs = this.deps.wallMs();
    for (const [row, marks] of rows) {
      if (marks.length === 0) continue;
      assert(states.has(row), 'a row with marks is locked');
      const state = written.has(row) ? written.get(row) : states.get(row);
      // What was changed in this batch has no version yet.
      if (written.has(row) && equalVersions(modifiedOf(state), ZERO_VERSION)) return false;
      const now = markOfState(state, nowMs);
      if (marks.some((then) => isRowChanged(then, now))) return false;
    }
    return true;
  }

  private partFor(member: TransactionRun): Part {
    return this.parts[this.members.indexOf(member)] ?? 'next';
  }

  /** Whether the member takes part in what the last run has written. */
  isMade(member: TransactionRun): boolean {
    return typeof this.partFor(member) !== 'string';
  }

  /** What becomes of a member, now that the batch has ended so. */
  fateOf(member: TransactionRun, outcome: TransactionOutcome): Fate {
    const part = this.partFor(member);
    const hasRun = typeof part !== 'string';
    switch (outcome) {
      case 'committed':
        if (!hasRun) return part;
        this.tellVersions(member, part);
        return outcome;
      case 'uncertain':
        // What has written nothing may run again: it will wait for the rows.
        return hasRun ? outcome : 'alone';
      case 'overloaded':
        return outcome;
      case 'no-quorum':
        // Perhaps there was only no time left for the first of them.
        return this.deps.nowMs() < this.run.deadlineMs ? outcome : 'next';
      default:
        return 'alone';
    }
  }
}

export function hasMarks({ rows }: TransactionRun): boolean {
  for (const marks of rows.values()) if (marks.length > 0) return true;
  return false;
}

/** Runs a member on the rows that it names; it gets others as guesses, as it would by itself. */
function partOf(member: TransactionRun, states: States, now: Guess): Part {
  const own = new Map<RowName, Uint8Array | undefined>();
  for (const row of member.rows.keys()) {
    if (!states.has(row)) continue;
    // Another transaction has locked the row. That happens only in a journal (lease/leaseholder.ts).
    if (isLockedState(states.get(row))) return 'alone';
    own.set(row, now(row)?.value);
  }
  try {
    const ran = member.body(own, now);
    return 'missed' in ran || 'load' in ran ? 'alone' : ran;
  } catch {
    // By itself it will throw again, and then it is told.
    return 'alone';
  }
}
