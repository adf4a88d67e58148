/**
 * How a transaction locks its rows (transaction.ts): many at once, and yet in order.
 *
 * ```
 * ask for all locks at once, in order, up to the first row that was busy a moment ago
 *   all locked     go on with the remaining rows
 *   one is busy    give up the locks after it; wait for it, ending its lock if allowed; go on with the rows after it
 * ```
 *
 * Invariants:
 * - A transaction that waits for a lock holds only locks on rows before it in order, so there is no deadlock.
 * - A lock that was given up is asked for again only when it has certainly gone: a release still under way might
 *   remove the second lock, and somebody else could change the row before the transaction commits.
 */

import { assert } from '../../util/assert.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome, Held } from '../register/register-deps.ts';
import { isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import type { RowOp, RowOpResult } from './row-op.ts';
import { isDelta, isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';

/** Random wait for another transaction's lock, in ms: at least, and at most. */
const LEAST_WAIT_MS = 1;
const MAX_WAIT_MS = 8;

/** How long, in ms, a row that was found busy is assumed to be; and how many such rows are remembered. */
const CONTENDED_MS = 500;
const MAX_CONTENDED = 10_000;

/** How often a transaction asks for a row again before it does without this node's copy. */
const MAX_WAITED = 3;

const NO_MARKS: readonly RowMark[] = [];

/** Rows for which work begins in one turn: a node that is busy for longer than others wait is taken for dead. */
const ROWS_PER_TICK = 128;

/** Begins work on all rows, in order and over several turns if they are many, and waits for it. */
export async function onAll<T>(
  deps: Pick<LockingDeps, 'sleep'>,
  rows: readonly RowName[],
  work: (row: RowName, i: number) => Promise<T>,
): Promise<T[]> {
  const begun: Promise<T>[] = [];
  for (const [i, row] of rows.entries()) {
    if (i > 0 && i % ROWS_PER_TICK === 0) await deps.sleep(0);
    begun.push(work(row, i));
  }
  return Promise.all(begun);
}

export interface LockingDeps {
  /** As in `TransactionDeps`. */
  change(row: RowName, op: RowOp, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>>;
  /** Whether this node should have a copy of the row: then a large collection is asked for without its elements. */
  hasCopy(row: RowName): boolean;
  /** This node's present copy, a large collection as an empty delta (row-delta.ts); undefined: it cannot be told. */
  copyOf(row: RowName): Held<Uint8Array> | undefined;
  /** A row was found locked by another transaction. */
  met?(row: RowName, lock: RowLock): void;
  nowMs(): number;
  wallMs(): number;
  random(): number;
  sleep(ms: number): Promise<void>;
}

/** The locks that a transaction wants. */
export interface Wanted {
  readonly lock: RowLock;
  /** The marks of WATCH, by row. */
  readonly marks: ReadonlyMap<RowName, readonly RowMark[]>;
  readonly deadlineMs: number;
  /** The row was locked under this version. */
  locked(row: RowName, version: Version): void;
  /** As in `TransactionRun`. */
  readonly lacked?: ((row: RowName) => void) | undefined;
}

/**
 * `stale`: a mark does not hold. `too-large`: a collection is too large to be sent here. Some locks may still stand;
 * nothing was committed.
 */
export type LockFailure = 'stale' | 'aborted' | 'no-quorum' | 'overloaded' | 'too-large';

/**
 * What became of another transaction's lock: it is gone; it still stands and others must wait; it cannot be told now.
 */
export type Resolution = 'gone' | 'standing' | 'failed';

export type States = ReadonlyMap<RowName, Uint8Array | undefined>;

/** Locked rows with their states. */
class LockedRows {
  /** As they were told with the locks. */
  readonly states = new Map<RowName, Uint8Array | undefined>();
  private readonly versions = new Map<RowName, Version>();
  /** How often this node's copy could not stand in, by row. */
  private readonly waited = new Map<RowName, number>();
  private readonly wanted: Pick<Wanted, 'locked'>;

  constructor(wanted: Pick<Wanted, 'locked'>) {
    this.wanted = wanted;
  }

  set(row: RowName, state: Uint8Array | undefined, version: Version): void {
    this.states.set(row, state);
    this.versions.set(row, version);
    this.wanted.locked(row, version);
  }

  /** Whether this node's copy of the row may still get the lock: it usually does so a moment after the majority. */
  mayComeYet(row: RowName): boolean {
    const times = (this.waited.get(row) ?? 0) + 1;
    this.waited.set(row, times);
    return times <= MAX_WAITED;
  }

  /**
   * The states for handlers to run on in this turn: for large collections that came without their elements, this
   * node's copies; or the first such row whose copy cannot stand in. A copy can if it has the lock and is at least as
   * new: a lock that was given up earlier may have stood on another state.
   */
  given(deps: LockingDeps, lock: RowLock): States | RowName {
    const { states, versions } = this;
    let given: Map<RowName, Uint8Array | undefined> | undefined;
    for (const [row, state] of states) {
      if (!isDelta(state)) continue;
      const copy = deps.copyOf(row);
      if (copy === undefined || compareVersions(copy.version, versions.get(row) as Version) < 0) return row;
      if (!isLockedState(copy.value) || !isSameLock(lockOfState(copy.value), lock)) return row;
      given ??= new Map(states);
      given.set(row, unlockedState(copy.value));
    }
    return given ?? states;
  }
}

export class RowLocking {
  private readonly deps: LockingDeps;
  private readonly resolveLock: (row: RowName, lock: RowLock, deadlineMs: number) => Promise<Resolution>;
  /** When a row was last found busy. */
  private readonly contended = new Map<RowName, number>();

  /** `resolveLock`: ends another transaction's lock on a row, if allowed. */
  constructor(deps: LockingDeps, resolveLock: RowLocking['resolveLock']) {
    this.deps = deps;
    this.resolveLock = resolveLock;
  }

  /** Locks these rows, which are in order. */
  async lockAll(names: readonly RowName[], wanted: Wanted): Promise<LockedRows | LockFailure> {
    const locked = new LockedRows(wanted);
    let done = 0;
    while (done < names.length) {
      const upTo = this.firstContended(names, done);
      const batch = names.slice(done, upTo + 1);
      const waits = this.isContended(names[upTo] as RowName);
      const count = await this.lockBatch(batch, waits, wanted, locked);
      if (typeof count !== 'number') return count;
      done += count;
    }
    return locked;
  }

  /** Locks more rows without waiting; false: one is busy, or it is unknown whether it is locked. */
  async lockMore(rows: readonly RowName[], wanted: Wanted, locked: LockedRows): Promise<boolean> {
    const outcomes = await onAll(this.deps, rows, (row) =>
      this.deps.change(row, this.lockOp(row, wanted.lock, NO_MARKS, false), wanted.deadlineMs),
    );
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.kind !== 'done' || outcome.reply.kind !== 'locked') return false;
      locked.set(rows[i] as RowName, outcome.reply.state, outcome.version);
    }
    return true;
  }

  /** Fetches the state of a collection that is locked already, and that this node's copy does not show. */
  async tellWhole(row: RowName, wanted: Wanted, locked: LockedRows): Promise<LockFailure | undefined> {
    const { lock, deadlineMs, lacked } = wanted;
    const mayComeYet = this.deps.hasCopy(row) && locked.mayComeYet(row);
    if (!mayComeYet && lacked !== undefined) {
      lacked(row);
      return 'too-large';
    }
    const op = { kind: 'lock', lock, marks: NO_MARKS, waits: false, whole: !mayComeYet } as const;
    const outcome = await this.deps.change(row, op, deadlineMs);
    if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
    if (outcome.reply.kind !== 'locked') return 'aborted';
    // This node's copy may be complete soon (row-copies.ts).
    if (isDelta(outcome.reply.state) && !mayComeYet) return this.deps.hasCopy(row) ? 'aborted' : 'too-large';
    locked.set(row, outcome.reply.state, outcome.version);
    return undefined;
  }

  /** A random wait for another transaction's lock. */
  waitMs(): number {
    return LEAST_WAIT_MS + this.deps.random() * (MAX_WAIT_MS - LEAST_WAIT_MS);
  }

  /**
   * Locks a batch of rows; returns how many are locked now, from the first on: at least one. `waits`: for the last
   * one, if it is busy.
   */
  private async lockBatch(
    batch: readonly RowName[],
    waits: boolean,
    wanted: Wanted,
    locked: LockedRows,
  ): Promise<number | LockFailure> {
    const { lock, marks, deadlineMs } = wanted;
    const last = batch.length - 1;
    const outcomes = await onAll(this.deps, batch, (row, i) =>
      this.deps.change(row, this.lockOp(row, lock, marks.get(row) ?? NO_MARKS, waits && i === last), deadlineMs),
    );
    let busyAt = -1;
    let busyWith: RowLock | undefined;
    const behind: RowName[] = [];
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
      const row = batch[i] as RowName;
      const { reply } = outcome;
      if (reply.kind === 'busy') {
        this.noteContended(row);
        this.deps.met?.(row, reply.lock);
        if (busyAt < 0) {
          busyAt = i;
          busyWith = reply.lock;
        }
      } else if (reply.kind !== 'locked') return 'stale';
      else if (busyAt >= 0) behind.push(row);
      else {
        locked.set(row, reply.state, outcome.version);
      }
    }
    if (busyAt < 0) return batch.length;
    if (behind.length > 0 && !(await this.release(behind, wanted))) return 'aborted';
    const hasWaited = waits && busyAt === last;
    const failure = await this.lockBusy(batch[busyAt] as RowName, hasWaited ? busyWith : undefined, wanted, locked);
    return failure ?? busyAt + 1;
  }

  /** Releases locks; true: they have certainly gone. */
  private async release(rows: readonly RowName[], { lock, deadlineMs }: Wanted): Promise<boolean> {
    const op = { kind: 'apply', lock, write: undefined } as const;
    const outcomes = await onAll(this.deps, rows, (row) => this.deps.change(row, op, deadlineMs));
    return this.hasGone(outcomes);
  }

  private hasGone(outcomes: readonly ChangeOutcome<RowOpResult>[]): boolean {
    return outcomes.every((outcome) => outcome.kind === 'done');
  }

  /** Locks a row that was busy. `waited`: this lock may have been put on it meanwhile. */
  private async lockBusy(
    row: RowName,
    waited: RowLock | undefined,
    wanted: Wanted,
    locked: LockedRows,
  ): Promise<LockFailure | undefined> {
    const { deps } = this;
    const { lock, marks, deadlineMs } = wanted;
    let holder = waited;
    for (;;) {
      if (holder !== undefined) {
        const resolution = await this.resolveLock(row, holder, deadlineMs);
        if (deps.nowMs() >= deadlineMs) return 'no-quorum';
        if (resolution !== 'gone') await deps.sleep(this.waitMs());
        // By now others may have aborted this transaction.
        if (deps.wallMs() >= lock.deadlineMs) return 'aborted';
      }
      const outcome = await deps.change(row, this.lockOp(row, lock, marks.get(row) ?? NO_MARKS, true), deadlineMs);
      if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
      const { reply } = outcome;
      if (reply.kind === 'stale') return 'stale';
      if (reply.kind === 'locked') {
        locked.set(row, reply.state, outcome.version);
        return undefined;
      }
      assert(reply.kind === 'busy', 'an answer to a lock');
      holder = reply.lock;
    }
  }

  private lockOp(row: RowName, lock: RowLock, marks: readonly RowMark[], waits: boolean): RowOp {
    return { kind: 'lock', lock, marks, waits, byReference: this.deps.hasCopy(row) };
  }

  private failureOf(kind: 'no-quorum' | 'uncertain' | 'overloaded', deadlineMs: number): LockFailure {
    if (kind === 'uncertain' && this.deps.nowMs() < deadlineMs) return 'aborted';
    return kind === 'overloaded' ? kind : 'no-quorum';
  }

  /** Index of the first row from `from` on that was busy recently, else of the last row. */
  private firstContended(names: readonly RowName[], from: number): number {
    if (this.contended.size > 0)
      for (let i = from; i < names.length; i++) if (this.isContended(names[i] as RowName)) return i;
    return names.length - 1;
  }

  private isContended(row: RowName): boolean {
    const sinceMs = this.contended.get(row);
    return sinceMs !== undefined && sinceMs > this.deps.nowMs() - CONTENDED_MS;
  }

  private noteContended(row: RowName): void {
    if (this.contended.size >= MAX_CONTENDED) this.contended.clear();
    this.contended.set(row, this.deps.nowMs());
  }
}
