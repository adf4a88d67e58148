/**
 * The locking phase of a transaction (transaction.ts). It requests locks in parallel, but waits for them in row order.
 *
 * ```
 * request all locks at once (ROWS_IN_FLIGHT at most), up to the first row that was recently found locked
 *   all locked     request all remaining locks at once; their holder has probably just released them too
 *   one is busy    release the locks after it; wait for it, resolving its lock if allowed; continue after it
 * ```
 *
 * Invariants:
 * - A transaction that waits for a row holds locks only on rows that sort before it, so there is no deadlock.
 * - A transaction requests a lock again only after its release has certainly completed. A release that is still in
 *   flight could remove the second lock, and another write could then change the row before the commit.
 */

import { pushAll } from '../../util/arrays.ts';
import { assert } from '../../util/assert.ts';
import { pooledCopy } from '../../util/bytes.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import type { ElementsSent, ReadOutcome } from '../coordinator/row-tasks.ts';
import type { ChangeOutcome, Held } from '../register/register-deps.ts';
import { isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import type { RowOp, RowOpResult } from './row-op.ts';
import { isDelta, isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { withoutCells } from '../../keyspace/state/row-upload.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { RemoteCollections, type RemoteDeps } from './remote-collections.ts';

/** The bounds of the random backoff before a locked row is tried again. */
const MIN_WAIT_MS = 1;
const MAX_WAIT_MS = 8;

/**
 * `CONTENDED_MS` is how long a row counts as contended after it was found locked. `MAX_CONTENDED` is how many such rows
 * are remembered.
 */
const CONTENDED_MS = 500;
const MAX_CONTENDED = 10_000;

/**
 * How many transactions wait for a contended row at its coordinator before one tries it without waiting again. Only such
 * an attempt learns which node holds the lock, and this node needs that to send its transactions there (row-affinity.ts).
 */
const WAITS_PER_PROBE = 3;

/**
 * A replica normally reads a locked large collection from its own copy, which must carry the lock first. This is how
 * many times a transaction retries while its lock has not reached that copy. After that, it fetches the collection from
 * the row's coordinator.
 */
const MAX_WAITED = 3;

const NO_MARKS: readonly RowMark[] = [];

/**
 * `onAll` starts work on at most this many rows per tick. More could block the event loop for so long that peers
 * suspect this node of having failed.
 */
const ROWS_PER_TICK = 128;
const TICKS_IN_FLIGHT = 4;

/**
 * The most rows with a step of one transaction in flight. The requests of other clients queue behind these steps, at this
 * node and at the replicas.
 */
export const ROWS_IN_FLIGHT = TICKS_IN_FLIGHT * ROWS_PER_TICK;

/**
 * A transaction with more rows keeps those queues full for seconds. So it has only as many in flight as keep the nodes busy:
 * `ROWS_PER_TICK`, and so many more for each ms of the round trip between data centres.
 */
const ROWS_PER_MS = 16;

/** After this long, `onAll` goes on beside steps that have not ended, since their rows may be unreachable. */
const WINDOW_WAIT_MS = 1_000;

const MAX_PACKED_BYTES = 1_024;

/** Returns how many of a transaction's rows may have a step in flight. */
function windowFor(deps: Pick<LockingDeps, 'remoteRttMs'>, rows: number): number {
  if (rows <= ROWS_IN_FLIGHT) return ROWS_IN_FLIGHT;
  return Math.min(ROWS_IN_FLIGHT, ROWS_PER_TICK + Math.floor(ROWS_PER_MS * (deps.remoteRttMs?.() ?? 0)));
}

/** Starts `work` on every row in order, over several ticks if there are many, and waits for all results. */
export async function onAll<T>(
  deps: Pick<LockingDeps, 'sleep' | 'remoteRttMs'>,
  rows: readonly RowName[],
  work: (row: RowName, i: number) => Promise<T>,
): Promise<T[]> {
  if (rows.length <= ROWS_PER_TICK) return Promise.all(rows.map((row, i) => work(row, i)));
  const perTick = Math.floor(windowFor(deps, rows.length) / TICKS_IN_FLIGHT);
  // A promise for each tick, instead of for each row, is all that stays in memory until the end.
  const begun: Promise<T[]>[] = [];
  for (let first = 0; first < rows.length; first += perTick) {
    const oldest = begun[begun.length - TICKS_IN_FLIGHT];
    if (oldest !== undefined) await Promise.race([oldest, deps.sleep(WINDOW_WAIT_MS)]);
    if (first > 0) await deps.sleep(0);
    begun.push(Promise.all(rows.slice(first, first + perTick).map((row, i) => work(row, first + i))));
  }
  const results: T[] = [];
  for (const each of await Promise.all(begun)) pushAll(results, each);
  return results;
}

/**
 * Copies a small state next to the others of its batch. It would otherwise keep a whole pool of spent messages in memory,
 * for as long as a transaction on very many rows lasts.
 */
function packed(state: Uint8Array | undefined): Uint8Array | undefined {
  return state === undefined || state.length > MAX_PACKED_BYTES ? state : pooledCopy(state);
}

export interface LockingDeps {
  /** Sends one step of two-phase commit, such as a lock request, to the row's coordinator, at most once. */
  change(row: RowName, op: RowOp, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>>;
  /** Makes a quorum read. By default it returns all elements of a large collection. */
  read(row: RowName, deadlineMs: number, elements?: ElementsSent): Promise<ReadOutcome>;
  /** Whether this node is a replica of the row. A replica can lock a large collection without fetching the elements. */
  hasCopy(row: RowName): boolean;
  /**
   * Returns this node's copy of the row, or undefined if the copy is unavailable. The state of a large collection only
   * refers to the stored elements and does not contain them (row-delta.ts).
   */
  copyOf(row: RowName): Held<Uint8Array> | undefined;
  /** Without this, a transaction needs all of a large collection that this node lacks. */
  readonly remote?: RemoteDeps | undefined;
  /** Whether the state is a collection above `RowCopies.resendLimit`. By default every large collection is. */
  isCopied?(state: Uint8Array | undefined): boolean;
  /**
   * Whether the node that runs the lock's transaction is late, or has been unreachable since the transaction
   * began. If so, the transaction may be aborted before its lock expires.
   */
  isGone?(lock: RowLock): boolean;
  /** Whether the lock's transaction is a long one that is making progress, so that the lock's deadline does not apply. */
  isRunning?(lock: RowLock): boolean;
  /** Called when a row is found locked by another transaction. */
  met?(row: RowName, lock: RowLock): void;
  /** Returns the round-trip time to the farthest data centre. If this method is omitted, the time is taken as 0. */
  remoteRttMs?(): number;
  nowMs(): number;
  wallMs(): number;
  /** The time that timestamps follow, and with them the deadlines of locks. */
  stampMs(): number;
  random(): number;
  sleep(ms: number): Promise<void>;
}

/** A transaction's request for locks. */
export interface Wanted {
  readonly lock: RowLock;
  /** The versions that WATCH recorded, by row. */
  readonly marks: ReadonlyMap<RowName, readonly RowMark[]>;
  /** It moves on while a transaction in parts makes progress. */
  readonly deadlineMs: number;
  /** Called with the version under which each row was locked. */
  locked(row: RowName, version: Version): void;
  /**
   * If this callback is set, the transaction does not fetch all of a collection above `RowCopies.resendLimit`.
   * It calls the callback with the collection's row instead, and locking fails with `too-large`.
   */
  readonly lacked?: ((row: RowName) => void) | undefined;
  /** Once this returns true, the transaction asks for no further lock, and locking fails with `aborted`. */
  readonly isLeased?: (() => boolean) | undefined;
}

/**
 * Why a transaction could not lock its rows. `stale` means that a watched row has changed. `too-large` means that a
 * collection is too large to be sent to this node. After any failure nothing is committed, but some locks may remain.
 */
export type LockFailure = 'stale' | 'aborted' | 'no-quorum' | 'overloaded' | 'too-large';

/**
 * The result of resolving another transaction's lock. `gone`: the lock was removed. `standing`: the lock's transaction
 * is undecided, so the caller must wait. `failed`: no quorum answered.
 */
export type Resolution = 'gone' | 'standing' | 'failed';

export type States = ReadonlyMap<RowName, Uint8Array | undefined>;

/** Locked rows with their states. */
export class LockedRows {
  /** The states that the lock operations returned. */
  readonly states = new Map<RowName, Uint8Array | undefined>();
  /** The collections whose elements are fetched as the commands read them, if there are any. */
  remote: RemoteCollections | undefined = undefined;
  private readonly versions = new Map<RowName, Version>();
  /** Counts, by row, how often this transaction has found that its lock had not yet reached this node's copy. */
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

  /** Takes over rows that were locked in advance, under the same lock. */
  adopt({ states, versions }: LockedRows): void {
    for (const [row, version] of versions) this.set(row, states.get(row), version);
  }

  /**
   * Whether to keep waiting for this transaction's lock to reach this node's copy of the row. The lock usually arrives
   * just after a majority has accepted it. Each call counts as one wait.
   */
  mayComeYet(row: RowName): boolean {
    const times = (this.waited.get(row) ?? 0) + 1;
    this.waited.set(row, times);
    return times <= MAX_WAITED;
  }

  /**
   * Returns the states of the locked rows for the command handlers, which must run in this tick. If a lock request
   * returned a large collection without its elements, this node's copy is used in its place. If that copy is unusable,
   * the elements come from `remote`. If that has failed too, the result is the row's name instead of the states.
   *
   * A copy is usable if it carries `lock` and is at least as new as the version under which the row was locked. An
   * older copy may carry an earlier, released lock of the same transaction.
   *
   * `fetched` returns copies that this node has fetched for the transaction, which are usable too. If `fetched` is set,
   * a row without a usable copy is returned without its cells, because the handlers may not need them.
   */
  given(deps: LockingDeps, lock: RowLock, fetched?: LockingDeps['copyOf']): States | RowName {
    const { states } = this;
    let given: Map<RowName, Uint8Array | undefined> | undefined;
    this.remote?.beginRun();
    for (const [row, state] of states) {
      if (!isDelta(state)) continue;
      const usable = this.usable(row, deps.copyOf(row), lock) ?? this.usable(row, fetched?.(row), lock);
      const shown = usable ?? (fetched === undefined ? this.remotely(deps, row, state, lock) : withoutCells(state));
      if (shown === undefined) return row;
      given ??= new Map(states);
      given.set(row, shown);
    }
    return given ?? states;
  }

  private remotely({ remote }: LockingDeps, row: RowName, state: Uint8Array, { id }: RowLock): Uint8Array | undefined {
    this.remote ??= remote && new RemoteCollections(remote);
    return this.remote?.give({ row, id, lockedAt: this.versions.get(row) as Version }, state);
  }

  /**
   * Returns the state of a local copy of the row, with the lock removed. Returns undefined unless the copy carries
   * `lock` and is at least as new as the version under which the row was locked.
   */
  private usable(row: RowName, copy: Held<Uint8Array> | undefined, lock: RowLock): Uint8Array | undefined {
    if (copy === undefined || compareVersions(copy.version, this.versions.get(row) as Version) < 0) return undefined;
    if (!isLockedState(copy.value) || !isSameLock(lockOfState(copy.value), lock)) return undefined;
    return unlockedState(copy.value);
  }
}

export class RowLocking {
  /** The locks that a request with an unknown outcome may still set, even after their removal. */
  readonly strays = new WeakSet<RowLock>();
  private readonly deps: LockingDeps;
  private readonly resolveLock: (row: RowName, lock: RowLock, deadlineMs: number) => Promise<Resolution>;
  /** When each row was last found locked, and how many transactions have waited for it since. */
  private readonly contended = new Map<RowName, { readonly sinceMs: number; waits: number }>();

  /** `resolveLock` removes another transaction's lock from a row, if that is allowed. */
  constructor(deps: LockingDeps, resolveLock: RowLocking['resolveLock']) {
    this.deps = deps;
    this.resolveLock = resolveLock;
  }

  /**
   * Locks all these rows, waiting for other transactions where necessary. Requires: `names` is sorted, because all
   * transactions must lock rows in the same order.
   */
  async lockAll(names: readonly RowName[], wanted: Wanted): Promise<LockedRows | LockFailure> {
    const locked = new LockedRows(wanted);
    const window = windowFor(this.deps, names.length);
    let done = 0;
    while (done < names.length) {
      if (done > 0 && wanted.isLeased?.() === true) return 'aborted';
      const waitsAt = done === 0 ? this.rowToWaitFor(names.slice(0, window)) : -1;
      const batch = waitsAt < 0 ? names.slice(done, done + window) : names.slice(0, waitsAt + 1);
      const count = await this.lockBatch(batch, waitsAt >= 0, wanted, locked);
      if (typeof count !== 'number') return count;
      done += count;
    }
    return locked;
  }

  /** Like `lockAll`, for a transaction that takes over the locks in `ahead`. It cannot wait for its other rows. */
  async lockRest(names: readonly RowName[], wanted: Wanted, ahead: LockedRows): Promise<LockedRows | LockFailure> {
    const locked = new LockedRows(wanted);
    locked.adopt(ahead);
    const rest = names.filter((row) => !ahead.states.has(row));
    return (await this.lockMore(rest, wanted, locked)) ? locked : 'aborted';
  }

  /** Whether quorum reads, which start now, find the lock on all these rows. */
  async areStillLocked(rows: readonly RowName[], { lock, deadlineMs }: Wanted): Promise<boolean> {
    const outcomes = await onAll(this.deps, rows, (row) => this.deps.read(row, deadlineMs, 'none'));
    return outcomes.every(
      (found) => found.kind === 'done' && isLockedState(found.state) && isSameLock(lockOfState(found.state), lock),
    );
  }

  /**
   * Locks further rows without waiting. Returns false if another transaction has locked one of them, or if a request
   * failed or has an unknown outcome.
   */
  async lockMore(rows: readonly RowName[], wanted: Wanted, locked: LockedRows): Promise<boolean> {
    const outcomes = await onAll(this.deps, rows, (row) =>
      this.request(row, this.lockOp(row, wanted.lock, NO_MARKS, false), wanted),
    );
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.kind !== 'done' || outcome.reply.kind !== 'locked') return false;
      locked.set(rows[i] as RowName, outcome.reply.state, outcome.version);
    }
    return true;
  }

  /**
   * Asks the row's coordinator again for a large collection that this transaction has locked, because this node's own
   * copy is missing or outdated. Resolves to undefined on success.
   */
  async refetch(row: RowName, wanted: Wanted, locked: LockedRows): Promise<LockFailure | undefined> {
    const { lock, deadlineMs, lacked } = wanted;
    const mayComeYet = this.deps.hasCopy(row) && locked.mayComeYet(row);
    if (!mayComeYet && lacked !== undefined && this.deps.isCopied?.(locked.states.get(row)) !== false) {
      lacked(row);
      return 'too-large';
    }
    const op = { kind: 'lock', lock, marks: NO_MARKS, waits: false, whole: !mayComeYet } as const;
    const outcome = await this.request(row, op, wanted);
    if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
    if (outcome.reply.kind !== 'locked') return 'aborted';
    // The elements were requested, but the collection is too large to be sent. If this node is a replica, `aborted`
    // makes the transaction retry, because the node may soon have copied the collection (replica/row-copies.ts).
    if (isDelta(outcome.reply.state) && !mayComeYet) return this.deps.hasCopy(row) ? 'aborted' : 'too-large';
    locked.set(row, outcome.reply.state, outcome.version);
    return undefined;
  }

  /** Returns a random backoff before a locked row is tried again. */
  waitMs(): number {
    return MIN_WAIT_MS + this.deps.random() * (MAX_WAIT_MS - MIN_WAIT_MS);
  }

  /**
   * Locks a batch of rows. Returns how many rows at the start of the batch are now locked, which is at least 1. If
   * `waits` is set and another transaction holds the last row, that row's coordinator waits briefly for its release.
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
      this.request(row, this.lockOp(row, lock, marks.get(row) ?? NO_MARKS, waits && i === last), wanted),
    );
    let busyAt = -1;
    let busyWith: RowLock | undefined;
    const behind: RowName[] = [];
    const met = new Map<RowName, RowLock>();
    for (const [i, outcome] of outcomes.entries()) {
      if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
      const row = batch[i] as RowName;
      const { reply } = outcome;
      if (reply.kind === 'busy') {
        this.noteContended(row);
        this.deps.met?.(row, reply.lock);
        met.set(row, reply.lock);
        if (busyAt < 0) {
          busyAt = i;
          busyWith = reply.lock;
        }
      } else if (reply.kind !== 'locked') return 'stale';
      else if (busyAt >= 0) behind.push(row);
      else locked.set(row, batch.length >= ROWS_PER_TICK ? packed(reply.state) : reply.state, outcome.version);
    }
    if (busyAt < 0) return batch.length;
    if (behind.length > 0 && !(await this.release(behind, wanted))) return 'aborted';
    const removal = this.removeAbandoned(met, deadlineMs);
    if (removal !== undefined) await removal;
    const busyRow = batch[busyAt] as RowName;
    const hasWaited = waits && busyAt === last && met.has(busyRow);
    met.delete(busyRow);
    const failure = await this.lockBusy(busyRow, hasWaited ? busyWith : undefined, met, wanted, locked);
    return failure ?? busyAt + 1;
  }

  /**
   * Resolves those of these locks whose node has failed, and takes them out of the map. They are removed together, since
   * each takes several round trips. Returns undefined if there are none.
   */
  private removeAbandoned(met: Map<RowName, RowLock>, deadlineMs: number): Promise<unknown> | undefined {
    const abandoned = new Map([...met].filter(([, lock]) => this.deps.isGone?.(lock) === true));
    if (abandoned.size === 0) return undefined;
    for (const row of abandoned.keys()) met.delete(row);
    return onAll(this.deps, [...abandoned.keys()], (row) =>
      this.resolveLock(row, abandoned.get(row) as RowLock, deadlineMs),
    );
  }

  /** Releases this transaction's locks on the rows. Returns true if the locks are certainly gone. */
  private async release(rows: readonly RowName[], { lock, deadlineMs }: Wanted): Promise<boolean> {
    const op = { kind: 'apply', lock, write: undefined } as const;
    const outcomes = await onAll(this.deps, rows, (row) => this.deps.change(row, op, deadlineMs));
    return this.hasGone(outcomes);
  }

  private hasGone(outcomes: readonly ChangeOutcome<RowOpResult>[]): boolean {
    return outcomes.every((outcome) => outcome.kind === 'done');
  }

  /**
   * Locks a row that another transaction holds, and resolves to undefined on success. If the row's coordinator has
   * already waited in vain for the release, `waited` is the other transaction's lock. This node then tries to remove
   * that lock (`resolveLock`) before it requests the row again. `later` has the locks that were met on the rows after it,
   * whose node may turn out to have failed only during the wait.
   */
  private async lockBusy(
    row: RowName,
    waited: RowLock | undefined,
    later: Map<RowName, RowLock>,
    wanted: Wanted,
    locked: LockedRows,
  ): Promise<LockFailure | undefined> {
    const { deps } = this;
    const { lock, marks, deadlineMs } = wanted;
    let holder = waited;
    for (;;) {
      if (wanted.isLeased?.() === true) return 'aborted';
      if (holder !== undefined) {
        const [resolution] = await Promise.all([
          this.resolveLock(row, holder, deadlineMs),
          this.removeAbandoned(later, deadlineMs),
        ]);
        if (deps.nowMs() >= deadlineMs) return 'no-quorum';
        if (resolution !== 'gone') await deps.sleep(this.waitMs());
        // Past the lock's deadline, other nodes may have aborted this transaction.
        if (deps.stampMs() >= lock.deadlineMs && deps.isRunning?.(lock) !== true) return 'aborted';
      }
      const outcome = await this.request(row, this.lockOp(row, lock, marks.get(row) ?? NO_MARKS, true), wanted);
      if (outcome.kind !== 'done') return this.failureOf(outcome.kind, deadlineMs);
      const { reply } = outcome;
      if (reply.kind === 'stale') return 'stale';
      if (reply.kind === 'locked') {
        locked.set(row, reply.state, outcome.version);
        return undefined;
      }
      assert(reply.kind === 'busy', 'unexpected answer to a lock request');
      holder = reply.lock;
    }
  }

  private async request(row: RowName, op: RowOp, { lock, deadlineMs }: Wanted): Promise<ChangeOutcome<RowOpResult>> {
    const outcome = await this.deps.change(row, op, deadlineMs);
    if (outcome.kind === 'uncertain') this.strays.add(lock);
    return outcome;
  }

  private lockOp(row: RowName, lock: RowLock, marks: readonly RowMark[], waits: boolean): RowOp {
    return { kind: 'lock', lock, marks, waits, byReference: this.deps.hasCopy(row) };
  }

  private failureOf(kind: 'no-quorum' | 'uncertain' | 'overloaded', deadlineMs: number): LockFailure {
    if (kind === 'uncertain' && this.deps.nowMs() < deadlineMs) return 'aborted';
    return kind === 'overloaded' ? kind : 'no-quorum';
  }

  /** Returns the index of the first contended row if the transaction should wait for it, and -1 otherwise. */
  private rowToWaitFor(names: readonly RowName[]): number {
    if (this.contended.size === 0) return -1;
    const recentMs = this.deps.nowMs() - CONTENDED_MS;
    for (const [i, row] of names.entries()) {
      const contention = this.contended.get(row);
      if (contention !== undefined && contention.sinceMs > recentMs)
        return contention.waits++ < WAITS_PER_PROBE ? i : -1;
    }
    return -1;
  }

  private noteContended(row: RowName): void {
    if (this.contended.size >= MAX_CONTENDED) this.contended.clear();
    this.contended.set(row, { sinceMs: this.deps.nowMs(), waits: 0 });
  }
}
