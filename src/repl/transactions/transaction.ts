/**
 * Two-phase commit over registers, in the style of Percolator (Peng and Dabek 2010): see docs/design/transactions.md.
 *
 * ```
 * SCOUT    run a script that computes its keys speculatively (row-guesses.ts), to learn which rows to lock
 * LOCK     lock the rows (row-locking.ts); stop if a watched row has changed
 * RUN      run the handlers on the locked states, unless the speculative run proves valid;
 *          if they need more rows, continue on guesses, then lock those rows and check the guesses
 * UPLOAD   only if it runs in parts: send new values that are too large for a message to their replicas (uploader.ts)
 * DECIDE   write COMMITTED and the new states to the transaction record: this is the commit point
 * APPLY    write each row's new state and remove its lock; any node can do this from the record
 * REPLY    after APPLY, or after a short wait if a row is unreachable
 * ```
 *
 * A node that finds a row locked reads the transaction record that the lock names (keyspace/state/row-lock.ts). If the
 * transaction committed, the node applies its write. If the transaction aborted, or a later transaction has reused the
 * record, the node removes the lock. If the transaction is undecided, the node waits until the lock expires or the
 * transaction's node is late or gone, and then proposes ABORTED. Clocks and failure detection only decide when to give
 * up; the record alone decides the outcome.
 *
 * A node reuses its transaction records, so that they leave no tombstones. It reuses a record only after the previous
 * transaction has ended.
 *
 * The number of locking rounds does not depend on the number of rows. It is at most two if key names depend only on
 * rows that have a local copy. Otherwise it grows with the longest chain of rows in which each row's value determines
 * the next row's name.
 *
 * Invariants:
 * - The committed writes were computed from states that all rows had while all were locked. Absent rows are locked too,
 *   or the transaction could miss a row that was created, and acknowledged, before its commit.
 * - COMMITTED is proposed once per transaction, when all its rows are locked. One that has written nothing commits too,
 *   since only that proves that it held all locks at the same time. If the proposal's outcome is uncertain, the node
 *   reads the record. If that takes too long, the client gets UNCERTAIN and the record stays in use until the node has
 *   read it.
 * - A node's transactions on the same rows run one after another (row-queue.ts), or as a batch (transaction-batch.ts).
 *   A transaction's lock requests reach the rows' coordinators after the previous transaction's writes, so they rarely
 *   find a row locked.
 * - A batch may take over locks that were taken before its members arrived (transaction-batcher.ts). It commits only if
 *   a later quorum read finds them. A flush or an eventual write replaces a row together with its lock, and a transaction
 *   that began after such a write must not run on the state before it.
 * - A locked row keeps its content until the commit, although no-op writes and slot moves may change its version.
 * - A read returns the value under a lock only if the record did not say COMMITTED and the row still had the lock
 *   afterwards, or if the lock was set during the read.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { Backoff, retryMs } from '../../background/retry.ts';
import { assert } from '../../util/assert.ts';
import { SLICE_ITEMS } from '../../util/in-slices.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { ReadOutcome } from '../coordinator/coordinator.ts';
import { type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { transactionRecordRow, isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import { RecentStates } from './recent-states.ts';
import { RowGuesses } from './row-guesses.ts';
import {
  type LockedRows,
  type LockingDeps,
  onAll,
  type Resolution,
  RowLocking,
  ROWS_IN_FLIGHT,
  type States,
} from './row-locking.ts';
import { RecordPool, type RecordPoolDeps, type TransactionRecord } from './record-pool.ts';
import type { Ticket } from './row-queue.ts';
import { ABORTED, decisionAt, type Decision, type RowOpResult, type Writes } from './row-op.ts';
import { isDeletedState, isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { isUploaded } from '../../keyspace/state/row-upload.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { TransactionBatcher } from './transaction-batcher.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { InParts, Lacking, TransactionOutcome, TransactionRun } from './transaction-run.ts';
import type { GivenCells } from '../../keyspace/rows/row-source.ts';
import { runReading, type StillRows } from './reading-transaction.ts';
import { copiedRows, deadlineOf, sortedNames, WantedLocks } from './wanted-locks.ts';
import { firstLifetimeMs, MAX_LOCK_MS, nextLifetimeMs, STEP_ROUND_TRIPS } from './lock-lifetime.ts';

/** The timeout of one write that finishes a transaction in the background, such as the removal of a lock. */
const BACKGROUND_MS = 2_000;

/**
 * How long the client's reply, and the next transaction on the same rows, wait for a transaction's writes to be applied
 * to its rows. The wait is limited so that an unreachable row blocks neither.
 */
const APPLY_WAIT_MS = 100;

/**
 * The maximum number of rounds in which a transaction's commands may ask for further rows. More than two are needed
 * only if key names depend on rows without a local copy.
 */
const MAX_ROUNDS = 256;

/** A late node leaves its rows to others for at most this share of the time that its transaction has left. */
const MAX_YIELDED_SHARE = 1 / 8;

/** How often a reader looks whether a committed transaction has written its row, before it writes the row itself. */
const READS_BEFORE_APPLY = 4;

/** The maximum number of rows in a transaction. More would block the event loop and the bus for too long. */
export const MAX_ROWS = 100_000;

/** Larger writes are not left in a transaction record. Its next user would have to read them, and they would keep their space until then. */
const MAX_KEPT_BYTES = 4_096;

const NO_MARKS: readonly RowMark[] = [];
const NO_STATES: States = new Map();

const IGNORE = (): void => undefined;

/**
 * What two-phase commit needs from its node. `change` sends an operation to the row's coordinator at most once, so its
 * outcome may be `uncertain`.
 */
export interface TransactionDeps extends LockingDeps, Omit<RecordPoolDeps, 'read'> {
  /**
   * Resolves when all operations that were passed to `change` so far have been sent to the replicas. An implementation
   * that sends them immediately may omit this method.
   */
  sent?(): Promise<void>;
  /** Without it, a transaction that only reads takes locks too. */
  newStillRows?(deadlineMs: number): StillRows | undefined;
  /** Resolves when no other node needs the lock's record to learn an outcome. Returns undefined if none does now. */
  acknowledged?(lock: RowLock): Promise<unknown> | undefined;
  /**
   * Returns a version above all that this node has issued. Throws an `EngineError` with the code `refused` if the clock
   * cannot issue a timestamp at the moment.
   */
  newId(): Version;
  /** Returns how long an aborted transaction leaves its rows to other nodes. It is 0 unless this node is late. */
  yieldMs?(): number;
}

/** A transaction with the rows that it is known to need. */
interface KnownRows extends TransactionRun {
  readonly rows: Map<RowName, readonly RowMark[]>;
  readonly declared: TransactionRun['rows'];
  readonly ticket: Ticket;
}

/** The result of one run of a transaction's commands, and the rows that the run needed besides the locked ones. */
interface Ran {
  readonly result: Writes | Lacking;
  readonly guesses: RowGuesses;
  readonly needed: ReadonlySet<RowName>;
}

/** The lock of one attempt to commit, and the transaction record that the lock names. */
interface Claim {
  readonly lock: RowLock;
  readonly record: TransactionRecord;
}

/** Rows that were locked before it was known which transactions will use them. */
interface LockedAhead extends Claim {
  readonly held: LockedRows;
}

/** A transaction whose rows are all locked. */
interface Locked extends Claim {
  readonly names: readonly RowName[];
  readonly leave: () => void;
  readonly known: KnownRows;
}

export class Transactions {
  private readonly deps: TransactionDeps;
  private readonly batcher: TransactionBatcher<LockedAhead>;
  private readonly locking: RowLocking;
  private readonly records: RecordPool;
  private readonly recent = new RecentStates();
  private readonly life = new Lifetime();
  /** The transactions that have no outcome yet. */
  readonly running = new Set<TransactionRun>();
  /** Counters for INFO. */
  readonly counts = { transactions: 0, transactionsAborted: 0, locksMet: 0, locksEnded: 0 };

  constructor(deps: TransactionDeps) {
    this.deps = deps;
    this.records = new RecordPool(deps);
    this.batcher = new TransactionBatcher(deps, {
      runOne: (transaction, ticket, ahead) => this.runOne(transaction, ticket, ahead),
      lockAhead: (rows) => this.lockAhead(rows),
      unlockAhead: ({ held, lock, record }, ticket) =>
        this.inBackground(this.unlock([...held.states.keys()], lock, record), () => ticket.leave()),
    });
    this.locking = new RowLocking(deps, (row, lock, deadlineMs) => this.resolveLock(row, lock, deadlineMs));
  }

  /** The number of transaction records in use. */
  get pending(): number {
    return this.records.inUse;
  }

  close(): void {
    this.life.end();
    this.records.close();
  }

  /** Runs a transaction. Resolves at the latest a few seconds after its deadline. */
  async run(transaction: TransactionRun): Promise<TransactionOutcome> {
    this.counts.transactions++;
    this.running.add(transaction);
    try {
      return await this.runOnSomePath(transaction);
    } finally {
      this.running.delete(transaction);
    }
  }

  private async runOnSomePath(transaction: TransactionRun): Promise<TransactionOutcome> {
    if (transaction.inParts !== undefined) {
      transaction.takesLocks?.();
      return await this.runOne(transaction);
    }
    const read = transaction.mayEndAsRead === undefined ? 'elsewhere' : await this.read(transaction);
    if (read !== 'elsewhere') return read;
    if (transaction.isLeased?.() === true) return 'leased';
    transaction.takesLocks?.();
    return transaction.hasExpired?.() === true ? 'no-quorum' : await this.batcher.run(transaction);
  }

  private read(transaction: TransactionRun): Promise<TransactionOutcome | 'elsewhere'> {
    const { deps, recent } = this;
    const newStillRows = (): StillRows | undefined =>
      deps.nowMs() < transaction.deadlineMs ? deps.newStillRows?.(transaction.deadlineMs) : undefined;
    const newGuesses = (round: number): RowGuesses => new RowGuesses(deps, recent, round);
    return runReading({ newStillRows, newGuesses, wallMs: () => deps.wallMs() }, transaction);
  }

  /**
   * Runs one transaction, or one batch, by two-phase commit, and retries it if it is aborted. `entered` is the
   * transaction's place in this node's row queue (row-queue.ts), if it has already waited there. The first attempt takes
   * over the locks in `ahead`.
   */
  private async runOne(
    transaction: TransactionRun,
    entered?: Ticket,
    ahead?: LockedAhead,
  ): Promise<TransactionOutcome> {
    const { deps } = this;
    const declared = transaction.rows;
    const rows = declared.size > SLICE_ITEMS ? await copiedRows(deps, declared) : new Map(declared);
    let lockMs = transaction.inParts === undefined ? this.firstLockMs() : MAX_LOCK_MS;
    const beganMs = deps.nowMs();
    let ticket = entered;
    let inherited = ahead;
    let mayScout = ahead === undefined && (transaction.scouts === true || rows.size === 0);
    for (let round = 0; round < MAX_ROUNDS;) {
      ticket ??= await this.batcher.enter([...rows.keys()], deadlineOf(transaction));
      if (ticket === undefined) return 'no-quorum';
      if (inherited === undefined && transaction.isLeased?.() === true) {
        ticket.leave();
        return 'leased';
      }
      const known = { ...transaction, rows, declared, ticket };
      const scouted = mayScout ? await this.scout(known) : undefined;
      // An attempt without rows does not run the commands, so it would report a commit that has no replies.
      if (mayScout && scouted === undefined && rows.size === 0) {
        ticket.leave();
        return 'no-quorum';
      }
      mayScout = false;
      const outcome = await this.attempt(known, lockMs, scouted, inherited);
      inherited = undefined;
      if (typeof outcome === 'object') {
        for (const row of outcome.missed) rows.set(row, NO_MARKS);
        round++;
        ticket.leave();
        ticket = undefined;
      } else if (outcome !== 'aborted') return outcome;
      else if (deps.nowMs() >= deadlineOf(transaction) || transaction.hasExpired?.() === true) {
        ticket.leave();
        return 'no-quorum';
      } else if (transaction.isLeased?.() !== true) {
        const leftMs = (): number => deadlineOf(transaction) - deps.nowMs();
        await deps.sleep(this.waitMs() + Math.min(deps.yieldMs?.() ?? 0, MAX_YIELDED_SHARE * leftMs()));
        lockMs = nextLifetimeMs(lockMs, deps.nowMs() - beganMs, leftMs());
      }
    }
    return 'rows';
  }

  /**
   * Runs the transaction's commands on speculative reads, without locks, to discover which rows they use. All those
   * rows can then be locked in one round. Declared rows that are neither used nor watched need no lock. Returns
   * undefined if there is no good guess for a declared row, or if the commands needed data from disk. Commands that
   * use no row get no other run, so it waits for their data until the deadline.
   */
  private async scout(known: KnownRows): Promise<Ran | undefined> {
    const { rows, ticket } = known;
    for (const row of rows.keys()) if (!this.deps.hasCopy(row) && !this.recent.has(row)) return undefined;
    // Wait until the previous transaction's writes have been sent, because only then do the local copies include them.
    await this.deps.sent?.();
    try {
      let ran = this.runOn(NO_STATES, known, 0);
      while ('load' in ran.result && rows.size + ran.needed.size === 0 && this.deps.nowMs() < known.deadlineMs) {
        await ran.result.load();
        ran = this.runOn(NO_STATES, known, 0);
      }
      for (const row of ran.needed) if (!rows.has(row)) rows.set(row, NO_MARKS);
      ticket.add(ran.needed);
      if ('load' in ran.result) {
        void ran.result.load();
        return undefined;
      }
      for (const [row, marks] of rows) if (marks.length === 0 && !ran.needed.has(row)) rows.delete(row);
      return ran;
    } catch (thrown) {
      ticket.leave();
      throw thrown;
    }
  }

  /**
   * Runs the transaction's commands on the locked rows in `states`, and on speculative reads of all other rows. `round`
   * is the number of earlier runs.
   */
  private runOn(states: States, { body }: Pick<KnownRows, 'body'>, round: number, cells?: GivenCells): Ran {
    const guesses = new RowGuesses(this.deps, this.recent, round);
    const result = body(states, guesses.at, cells);
    const needed = new Set(guesses.rows);
    if ('missed' in result) for (const row of result.missed) needed.add(row);
    return { result, guesses, needed };
  }

  /**
   * Makes one attempt to lock, run and commit. `scouted` is the result of the speculative run, if there was one. Unless
   * another attempt will follow, this also releases the transaction's place in the row queue (`ticket`), as soon as the
   * rows are free for this node's next transaction.
   */
  private async attempt(
    known: KnownRows,
    lockMs: number,
    scouted: Ran | undefined,
    ahead: LockedAhead | undefined,
  ): Promise<TransactionOutcome | 'aborted' | { readonly missed: ReadonlySet<RowName> }> {
    const { deps } = this;
    const { rows, inParts } = known;
    const leave = (): void => known.ticket.leave();
    const names = rows.size > SLICE_ITEMS ? await sortedNames(deps, rows.keys()) : [...rows.keys()].sort();
    if (names.length === 0) {
      leave();
      return 'committed';
    }
    if (names.length > (known.maxRows ?? MAX_ROWS)) {
      leave();
      return 'too-many';
    }
    const claim = ahead ?? (await this.claim(lockMs, deadlineOf(known)));
    if (typeof claim === 'string') {
      leave();
      return claim;
    }
    const { lock, record } = claim;
    inParts?.begin(lock);
    const inherited = [...(ahead?.held.states.keys() ?? [])];
    const locked = [...names, ...inherited.filter((row) => !rows.has(row))];
    const giveUp = <T>(outcome: T): T => {
      this.counts.transactionsAborted++;
      this.inBackground(this.unlock(locked, lock, record), leave);
      return outcome;
    };
    const again = async <T>(outcome: T): Promise<T> => {
      this.counts.transactionsAborted++;
      await this.waitBriefly(this.unlock(locked, lock, record));
      return outcome;
    };
    const wanted = new WantedLocks(lock, known);
    // These reads share a round trip with `mayCommit`.
    const isConfirmed = ahead && this.locking.areStillLocked(inherited, wanted);
    const held = await (ahead ? this.locking.lockRest(names, wanted, ahead.held) : this.locking.lockAll(names, wanted));
    if (held === 'aborted') return again(held);
    if (typeof held === 'string') return giveUp(held);
    let ran = scouted;
    for (let rounds = 0; ;) {
      const given = held.given(deps, lock, inParts && ((row) => inParts.fetched(row)));
      if (typeof given === 'string') {
        const failure = await this.locking.refetch(given, wanted, held);
        if (failure === 'aborted') return again(failure);
        if (failure !== undefined) return giveUp(failure);
        continue;
      }
      // A transaction that uploads large values cannot reuse an earlier run of its commands. The values of that run
      // point into memory that was valid only during that tick.
      if (inParts !== undefined) ran = undefined;
      // The result of a speculative run can be kept if every row that it read, now that the row is locked, has the
      // state that was guessed. Otherwise the commands run on the locked states.
      if (ran?.guesses.hold(held.states) !== true) {
        try {
          ran = this.runOn(given, known, rounds, held.remote);
        } catch (thrown) {
          giveUp(undefined);
          throw thrown;
        }
      }
      assert(held.states.size >= rows.size, 'a run counts only while all known rows are locked');
      const { result, needed } = ran;
      if ('load' in result || held.remote?.isIncomplete === true) {
        ran = undefined;
        if ('load' in result) await result.load();
        if (held.remote !== undefined) await held.remote.fetch();
        if (deps.nowMs() >= wanted.deadlineMs) return giveUp('no-quorum');
        continue;
      }
      const missed = [...needed].filter((row) => !rows.has(row));
      const isWhole = !('missed' in result);
      if (isWhole && missed.length === 0 && inParts !== undefined) {
        const writes = await inParts.upload(result, lock);
        if (writes === undefined) {
          await again(undefined);
          // The pause is long, because the next attempt reads and sends the whole value again.
          await deps.sleep(retryMs.DELIVERY);
          return 'aborted';
        }
        return this.decide({ names: locked, lock, record, leave, known }, writes, wanted.deadlineMs);
      }
      if (isWhole && missed.length === 0) {
        if (known.mayCommit !== undefined && !(await known.mayCommit(lock))) return again('aborted');
        if (isConfirmed !== undefined && !(await isConfirmed)) return again('aborted');
        if (known.scouts === true) this.remember(held.states, result, known.declared);
        return this.decide({ names: locked, lock, record, leave, known }, result, wanted.deadlineMs);
      }
      if (!isWhole) ran = undefined;
      if (++rounds > MAX_ROUNDS) return giveUp('rows');
      if (rows.size + missed.length > MAX_ROWS) return giveUp('too-many');
      // Lock the newly discovered rows without waiting, since waiting out of row order could deadlock. If another
      // transaction holds one of them, this transaction starts over with all its rows.
      for (const row of missed) locked.push(row);
      if (!(await this.locking.lockMore(missed, wanted, held))) return again({ missed: new Set(missed) });
      for (const row of missed) rows.set(row, NO_MARKS);
      known.ticket.add(missed);
    }
  }

  /** Keeps the states in which a script leaves rows without a local copy, as guesses for the next one. */
  private remember(states: States, writes: Writes, declared: KnownRows['declared']): void {
    for (const [row, before] of states) {
      if (this.deps.hasCopy(row)) continue;
      const state = writes.has(row) ? writes.get(row) : before;
      // An unknown row is guessed to be absent anyway, but `scout` must know every declared row.
      if (declared.has(row) || (state !== undefined && !isDeletedState(state))) this.recent.set(row, state);
      else this.recent.delete(row);
    }
  }

  /** Takes a transaction record, and makes a new lock that names it. */
  private async claim(lockMs: number, deadlineMs: number): Promise<Claim | 'overloaded' | 'no-quorum'> {
    const record = await this.records.take(deadlineMs);
    if (record === undefined) return 'overloaded';
    const id = this.newId();
    if (id === undefined || !(await this.records.checkUnused(record, id, deadlineMs))) {
      this.records.release(record);
      return 'no-quorum';
    }
    const expiresMs = Math.ceil(this.deps.stampMs() + lockMs);
    return { record, lock: { id, slot: record.slot, lane: record.number, deadlineMs: expiresMs } };
  }

  /** Locks rows for a batch whose members are not all known yet. Returns undefined, holding no lock, if that fails. */
  private async lockAhead(rows: readonly RowName[]): Promise<LockedAhead | undefined> {
    const names = rows.toSorted();
    const lockMs = this.firstLockMs();
    const deadlineMs = this.deps.nowMs() + lockMs;
    const claim = await this.claim(lockMs, deadlineMs);
    if (typeof claim === 'string') return undefined;
    const { lock, record } = claim;
    const held = await this.locking.lockAll(names, { lock, marks: new Map(), deadlineMs, locked: IGNORE });
    if (typeof held !== 'string') return { lock, record, held };
    await this.waitBriefly(this.unlock(names, lock, record));
    return undefined;
  }

  /**
   * Returns a new transaction id. Returns undefined if the clock cannot issue a timestamp, which happens when it has
   * reached the upper bound that it stored on disk and cannot store a higher one.
   */
  private newId(): Version | undefined {
    try {
      return this.deps.newId();
    } catch (thrown) {
      if (thrown instanceof EngineError && thrown.code === 'refused') return undefined;
      throw thrown;
    }
  }

  private async decide(
    { names, lock, record, leave, known }: Locked,
    writes: Writes,
    deadlineMs: number,
  ): Promise<TransactionOutcome | 'aborted'> {
    assert(record.isInUse, 'a transaction keeps its record until it has ended');
    assert(record.slot === lock.slot && record.number === lock.lane, 'the locks name the record that decides');
    const proposed = await this.deps.change(
      transactionRecordRow(lock),
      { kind: 'decide', lock, decision: { kind: 'committed', writes }, isBrief: true },
      deadlineMs,
    );
    const outcome = proposed.kind === 'uncertain' ? await this.decidedBy(lock, deadlineMs) : proposed;
    if (outcome.kind === 'done') {
      const result = outcome.reply;
      if (result.kind === 'decided' && result.decision.kind === 'committed') {
        known.committed?.();
        const written = this.finish(names, lock, record, { kind: 'committed', writes }, known.inParts?.noteProgress);
        // The client's next command would have to read the whole record for each key that is still locked.
        if (known.inParts !== undefined && names.length > ROWS_IN_FLIGHT)
          await this.waitWhileBusy(written, known.inParts);
        // Let this node's next transaction on these rows start now. Its lock requests reach the rows' coordinators
        // after the writes that were just sent, and may share an ACCEPT with them.
        leave();
        // The transaction is committed, but the reply waits for its writes to be applied. A read at level `one` ignores
        // locks, so it would otherwise return the old values after the client has had its reply.
        await this.waitBriefly(written);
        return 'committed';
      }
      this.counts.transactionsAborted++;
      await this.waitBriefly(this.unlock(names, lock, record));
      return 'aborted';
    }
    if (outcome.kind !== 'uncertain') {
      this.inBackground(this.unlock(names, lock, record), leave);
      return outcome.kind;
    }
    this.inBackground(this.finishUncertain(names, lock, record, writes), leave);
    return 'uncertain';
  }

  /**
   * Aborts the lock's transaction if it is undecided, and returns what its transaction record then says, perhaps without
   * the writes. Retries until the deadline, and then returns `uncertain`.
   */
  async decidedBy(lock: RowLock, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>> {
    const { deps } = this;
    while (!this.life.isOver && deps.nowMs() < deadlineMs) {
      const outcome = await deps.change(
        transactionRecordRow(lock),
        { kind: 'decide', lock, decision: ABORTED, isBrief: true },
        deadlineMs,
      );
      if (outcome.kind === 'done') return outcome;
      await deps.sleep(retryMs.REQUEST);
    }
    return { kind: 'uncertain' };
  }

  /** Retries until the outcome of an uncertain commit is known from the record, then applies or unlocks the rows. */
  private async finishUncertain(
    names: readonly RowName[],
    lock: RowLock,
    record: TransactionRecord,
    writes: Writes,
  ): Promise<void> {
    for (const backoff = new Backoff({ firstMs: retryMs.REQUEST, maxMs: retryMs.OUTAGE }); !this.life.isOver;) {
      const decision = await this.abortIfUndecided(lock, this.deps.nowMs() + BACKGROUND_MS, { isBrief: true });
      if (decision !== undefined) {
        await this.finish(
          names,
          lock,
          record,
          decision.kind === 'committed' ? { kind: 'committed', writes } : decision,
        );
        return;
      }
      await this.deps.sleep(backoff.next());
    }
  }

  /** Applies the transaction's decision to every row, and then frees the transaction record for reuse. */
  private async finish(
    names: readonly RowName[],
    lock: RowLock,
    record: TransactionRecord,
    decision: Decision,
    onRow?: () => void,
  ): Promise<void> {
    await onAll(this.deps, names, (row) => this.applyUntilDone(row, lock, decision, onRow));
    if (this.life.isOver) return;
    const acknowledged = this.deps.acknowledged?.(lock);
    this.records.release(record, isTooLargeToKeep(decision) ? this.empty(lock, acknowledged) : acknowledged);
  }

  /**
   * Replaces the writes in a finished transaction's record, as a later transaction would that aborts. The id is taken at once, so
   * that it is below that of the record's next user, whose decision this write can then never replace.
   */
  private async empty(lock: RowLock, acknowledged: Promise<unknown> | undefined): Promise<void> {
    const id = this.newId();
    await acknowledged;
    if (id !== undefined && !this.life.isOver)
      await this.abortIfUndecided({ ...lock, id }, this.deps.nowMs() + BACKGROUND_MS);
  }

  /**
   * Removes the locks of a transaction that certainly did not commit, and frees its transaction record even if some
   * removals fail. That is safe because a lock that remains, or arrives late, counts as aborted once a later
   * transaction has used the record.
   */
  private async unlock(names: readonly RowName[], lock: RowLock, record: TransactionRecord): Promise<void> {
    const { deps } = this;
    // Without a decision in the record, a lock that arrives late would hold its row until it expires.
    if (this.locking.strays.has(lock)) void this.abortIfUndecided(lock, deps.nowMs() + BACKGROUND_MS);
    await onAll(deps, names, async (row) => {
      const deadlineMs = deps.nowMs() + BACKGROUND_MS;
      // A removal that another proposer has overtaken would leave the lock, and its waiters, until it expires.
      const remove = (): Promise<ChangeOutcome<RowOpResult>> =>
        deps.change(row, { kind: 'apply', lock, write: undefined }, deadlineMs);
      while ((await remove()).kind === 'uncertain' && !this.life.isOver && deps.nowMs() < deadlineMs)
        await deps.sleep(this.waitMs());
    });
    this.records.release(record, this.deps.acknowledged?.(lock));
  }

  private async applyUntilDone(row: RowName, lock: RowLock, decision: Decision, onDone = IGNORE): Promise<void> {
    for (const backoff = new Backoff({ firstMs: retryMs.REQUEST, maxMs: retryMs.OUTAGE }); !this.life.isOver;) {
      if (await this.apply(row, lock, decision, this.deps.nowMs() + BACKGROUND_MS)) {
        onDone();
        return;
      }
      await this.deps.sleep(backoff.next());
    }
  }

  private async apply(row: RowName, lock: RowLock, decision: Decision, deadlineMs: number): Promise<boolean> {
    const write =
      decision.kind === 'committed' && decision.writes.has(row) ? { state: decision.writes.get(row) } : undefined;
    const outcome = await this.deps.change(row, { kind: 'apply', lock, write }, deadlineMs);
    if (outcome.kind === 'done' && write !== undefined) this.recent.applied(row, write.state, outcome.version);
    if (outcome.kind !== 'done' || !isUploaded(write?.state, lock)) return outcome.kind === 'done';
    // The first write has only installed the uploaded value, and has left the row locked (row-rebase.ts). A second
    // write removes the lock.
    return (await this.deps.change(row, { kind: 'apply', lock, write: undefined }, deadlineMs)).kind === 'done';
  }

  // --- lock resolution -----------------------------------------------------------------------------------------------

  /**
   * Removes another transaction's lock from a row if that transaction is decided, and applies its write if it
   * committed. An undecided transaction is aborted first if its lock has expired or its node is late or gone.
   */
  resolveLock(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution> {
    return this.resolveLocks([row], lock, deadlineMs);
  }

  /** The same for several rows that one transaction has locked. Its record is read once. */
  async resolveLocks(rows: readonly RowName[], lock: RowLock, deadlineMs: number): Promise<Resolution> {
    const { deps, counts } = this;
    counts.locksMet++;
    const decision =
      (deps.stampMs() < lock.deadlineMs || deps.isRunning?.(lock) === true) && deps.isGone?.(lock) !== true
        ? await this.decisionOf(lock, deadlineMs)
        : await this.abortIfUndecided(lock, deadlineMs);
    if (decision === undefined) return 'failed';
    if (decision === 'undecided') return 'standing';
    counts.locksEnded += rows.length;
    const applied = await Promise.all(rows.map((row) => this.apply(row, lock, decision, deadlineMs)));
    return applied.includes(false) ? 'failed' : 'gone';
  }

  /**
   * Completes a quorum read that found a lock, without waiting for the transaction. Returns the row's committed state
   * without the lock. `read` must make another quorum read of the row.
   *
   * If that read finds another transaction's lock, the lock was set after the first read. Its transaction was undecided
   * then, so the value under the lock was current at a moment between the two reads.
   */
  async readLocked(
    row: RowName,
    state: Uint8Array,
    deadlineMs: number,
    read: () => Promise<ReadOutcome>,
  ): Promise<ReadOutcome> {
    const lock = lockOfState(state);
    const decision = await this.decisionOf(lock, deadlineMs);
    if (decision === undefined) return { kind: 'no-quorum' };
    for (let reads = 1; ; reads++) {
      const again = await read();
      if (again.kind !== 'done' || !isLockedState(again.state)) return again;
      if (decision === 'undecided' || decision.kind === 'aborted' || !isSameLock(lockOfState(again.state), lock))
        return { ...again, state: unlockedState(again.state) };
      if (this.deps.nowMs() >= deadlineMs) return { kind: 'no-quorum' };
      if (reads < READS_BEFORE_APPLY && this.deps.isGone?.(lock) !== true) await this.deps.sleep(reads);
      else {
        this.counts.locksEnded++;
        if (!(await this.apply(row, lock, decision, deadlineMs))) await this.deps.sleep(this.waitMs());
      }
    }
  }

  /**
   * Reads the decision of the lock's transaction from its transaction record. Returns undefined if the read fails. If a
   * later transaction has reused the record, the result is ABORTED, because the lock is then a leftover with nothing to
   * apply.
   */
  async decisionOf(lock: RowLock, deadlineMs: number): Promise<Decision | 'undecided' | undefined> {
    const outcome = await this.deps.read(transactionRecordRow(lock), deadlineMs);
    if (outcome.kind !== 'done') return undefined;
    const standing = decisionAt(outcome.state, lock);
    return standing === 'over' ? ABORTED : standing;
  }

  /** Aborts the transaction if it is undecided, and returns its decision. Returns undefined if the write fails. */
  private async abortIfUndecided(
    lock: RowLock,
    deadlineMs: number,
    { isBrief = false } = {},
  ): Promise<Decision | undefined> {
    const outcome = await this.deps.change(
      transactionRecordRow(lock),
      { kind: 'decide', lock, decision: ABORTED, isBrief },
      deadlineMs,
    );
    if (outcome.kind !== 'done') return undefined;
    const result = outcome.reply;
    return result.kind === 'decided' ? result.decision : ABORTED;
  }

  /** Returns a random backoff before a locked row is tried again. */
  waitMs(): number {
    return this.locking.waitMs();
  }

  // --- helpers -------------------------------------------------------------------------------------------------------

  /**
   * Lets `work`, such as the removal of a transaction's locks, continue in the background. Calls `leave` when `work`
   * finishes, or after APPLY_WAIT_MS at the latest, so that this node's next transaction on the same rows can start.
   */
  private inBackground(work: Promise<void>, leave: () => void): void {
    void this.waitBriefly(work).then(leave);
  }

  /**
   * Waits for `work`, but at most APPLY_WAIT_MS; the work continues afterwards. `work` does not reject on disk or
   * network failures, so a rejection is a bug and is rethrown as an uncaught exception.
   */
  private async waitBriefly(work: Promise<void>): Promise<void> {
    work.catch((error: unknown) => {
      queueMicrotask(() => {
        throw error;
      });
    });
    await Promise.race([work.catch(() => undefined), this.deps.sleep(APPLY_WAIT_MS + this.remoteMs(STEP_ROUND_TRIPS))]);
  }

  /** Waits for `work`, for as long as the transaction makes progress. */
  private async waitWhileBusy(work: Promise<void>, inParts: InParts): Promise<void> {
    const done = work.catch(() => undefined).then(() => true);
    while (!this.life.isOver && this.deps.nowMs() < inParts.deadlineMs)
      if ((await Promise.race([done, this.deps.sleep(APPLY_WAIT_MS)])) === true) return;
  }

  private firstLockMs(): number {
    return firstLifetimeMs(this.remoteMs(1));
  }

  private remoteMs(roundTrips: number): number {
    return roundTrips * (this.deps.remoteRttMs?.() ?? 0);
  }
}

function isTooLargeToKeep(decision: Decision): boolean {
  if (decision.kind !== 'committed') return false;
  let bytes = 0;
  for (const [, state] of decision.writes) if ((bytes += state?.length ?? 0) > MAX_KEPT_BYTES) return true;
  return false;
}
