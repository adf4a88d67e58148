/**
 * Transactions over several rows (DESIGN.md, section 8).
 *
 * ```
 * SCOUT    a script that computes its keys    on guesses (row-guesses.ts), to learn which rows to lock
 * LOCK     the rows (row-locking.ts)          a mark of WATCH does not hold: nothing happens
 * RUN      the handlers on the locked rows    not if they have run on guesses which are now seen to be right
 *                                             they need more rows: go on with guesses, lock all these rows, check the guesses
 *                                             a large collection: on this node's copy, while that has the lock
 * DECIDE   write COMMITTED and the new states into the transaction's lane: the only commit point
 *                                             a large collection: a delta against the copy that was used (row-rebase.ts)
 * REPLY
 * APPLY    each row gets its new state while it is locked; any node may do it, since the decision has the states
 * ```
 *
 * Whoever meets a lock reads its lane (row-lock.ts). Committed: it applies the writes. Aborted, or the lane is used
 * by a later transaction: it removes the lock. Undecided: it waits, and after the lock's deadline, or once the
 * transaction's node is out of reach, writes ABORTED if there is still no decision. So a node that dies holds its rows for
 * half a second at most. Clocks and health decide when to give up, never what happens.
 *
 * A decision is not deleted but overwritten by the lane's next one, so it leaves no tombstone. A
 * lane is free only when its transaction is over (row-lock.ts).
 *
 * So the number of rounds does not depend on the number of rows: two if the names of keys depend on rows that have copies
 * here, else as many as such names depend on one another.
 *
 * Invariants:
 * - What is decided was computed on states that all rows had while all were locked. Rows that were only found absent are
 *   locked too: one that appeared before the decision would have been overlooked, though its writer already had its reply.
 * - COMMITTED is proposed once for a transaction, when all its rows are locked. (A read-only one is decided too: only
 *   that proves that all were locked at one moment.) If its outcome is uncertain, the lane is read. If that takes too
 *   long the client is told so, and the lane stays taken until its content is known.
 * - Transactions of one node on the same rows run one after another (`row-queue.ts`). The locks of one follow the writes of
 *   the last to the rows' coordinators, so they hardly ever meet. Those that have to wait run together, as one
 *   (transaction-batch.ts); those of several nodes come to one of them (row-affinity.ts).
 * - While a row is locked, its state stays as it was when it was locked; its version may change (settling, moves).
 * - A reader shows the old value under a lock only if lock and version still stood after the lane did not say
 *   COMMITTED.
 */

import { EngineError } from '../../engine/engine-error.ts';
import type { ReadOutcome } from '../coordinator/coordinator.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../register/register-deps.ts';
import { decisionRow, isSameLock, type RowLock } from '../../keyspace/state/row-lock.ts';
import { RowGuesses } from './row-guesses.ts';
import { type LockingDeps, onAll, type Resolution, RowLocking, type States, type Wanted } from './row-locking.ts';
import type { Ticket } from './row-queue.ts';
import { ABORTED, decisionAt, type Decision, type RowOpResult, type Writes } from './row-op.ts';
import { isLockedState, lockOfState, unlockedState } from '../../keyspace/state/row-state.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import { TransactionBatcher } from './transaction-batcher.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import type { Lacking, TransactionOutcome, TransactionRun } from './transaction-run.ts';

/** How long others leave an undecided lock alone, in ms; doubled with each attempt of a transaction. */
export const LOCK_MS = 500;

/** The longest such time: a node may die after many attempts. */
const MAX_LOCK_MS = 32 * LOCK_MS;

/** Transactions of this node that may be under way; more wait for a lane. */
const MAX_LANES = 1024;

/** Wait before something that must become known is tried again, in ms: doubled up to the longest. */
const FIRST_RETRY_MS = 10;
const MAX_RETRY_MS = 1_000;

/** Time limit of one change of a row in the background, in ms. */
const BACKGROUND_MS = 2_000;

/**
 * How long a client, and the next transaction on the rows, waits for the writes to be applied, in ms: unreachable
 * rows must not hold them up.
 */
const WRITTEN_PATIENCE_MS = 100;

/**
 * Rounds in which a body may ask for more rows, any number in each. It takes more than two only if names of keys depend on
 * rows that this node has no copy of.
 */
const MAX_ROUNDS = 256;

/** Rows of one transaction: more would block the event loop and the bus for too long. */
export const MAX_ROWS = 100_000;

const NO_MARKS: readonly RowMark[] = [];
const NO_STATES: States = new Map();

/** For callers that do not wait for locks. */
const NOBODY = (): void => undefined;

/**
 * What the protocol needs of its node. `change` goes to the row's coordinator, and sends `op` at most once: see
 * `uncertain`.
 */
export interface TransactionDeps extends LockingDeps {
  /** Resolves when all changes asked for until now have been sent to the rows' owners; may be left out if they are at once. */
  sent?(): Promise<void>;
  /** Runs it in the journal of its slot (journal/); undefined: it has none. `elsewhere`: nothing happened. */
  inJournal?(transaction: TransactionRun): Promise<TransactionOutcome | 'elsewhere'> | undefined;
  /** A quorum read. */
  read(row: RowName, deadlineMs: number): Promise<ReadOutcome>;
  /** Whether the node that runs the lock's transaction is out of reach, or has been: nobody waits for its decision. */
  isGone?(lock: RowLock): boolean;
  /** A version above all that this node has given. Throws an `EngineError` `refused` if there is none. */
  newId(): Version;
  /** A slot that this node coordinates, if there is one: its lanes are put there. */
  homeSlot(): number;
}

interface Lane {
  readonly number: number;
  slot: number;
  /** It has no decision from before this node's start. */
  isClear: boolean;
}

/** A transaction with the rows that it is known to need. */
interface KnownRows extends TransactionRun {
  readonly rows: Map<RowName, readonly RowMark[]>;
  readonly ticket: Ticket;
}

/** What a run of the body came to, and the rows that it needs besides the locked ones. */
interface Ran {
  readonly result: Writes | Lacking;
  readonly guesses: RowGuesses;
  readonly needed: ReadonlySet<RowName>;
}

/** A transaction whose rows are all locked. */
interface Locked {
  readonly names: readonly RowName[];
  readonly lock: RowLock;
  readonly lane: Lane;
  readonly leave: () => void;
}

export class Transactions {
  private readonly deps: TransactionDeps;
  private readonly batcher: TransactionBatcher;
  private readonly locking: RowLocking;
  private readonly free: Lane[] = [];
  private lanes = 0;
  private waiting: (() => void)[] = [];
  private isClosed = false;
  /** For INFO, since the start. */
  readonly counts = { transactions: 0, transactionsAborted: 0, locksMet: 0, locksEnded: 0 };

  constructor(deps: TransactionDeps) {
    this.deps = deps;
    this.batcher = new TransactionBatcher(deps, (transaction, ticket) => this.runOne(transaction, ticket));
    this.locking = new RowLocking(deps, (row, lock, deadlineMs) => this.resolveLock(row, lock, deadlineMs));
  }

  /** Number of lanes in use. */
  get pending(): number {
    return this.lanes - this.free.length;
  }

  close(): void {
    this.isClosed = true;
  }

  /** Runs a transaction. Settles once, at the latest a few seconds after the deadline. */
  async run(transaction: TransactionRun): Promise<TransactionOutcome> {
    this.counts.transactions++;
    const journaled = this.deps.inJournal?.(transaction);
    const outcome = journaled === undefined ? 'elsewhere' : await journaled;
    if (outcome !== 'elsewhere') return outcome;
    transaction.takesLocks?.();
    return await this.batcher.run(transaction);
  }

  /** `entered`: its turn at its rows, if it has waited for that. */
  private async runOne(transaction: TransactionRun, entered?: Ticket): Promise<TransactionOutcome> {
    const { deps } = this;
    const rows = new Map(transaction.rows);
    let lockMs = LOCK_MS;
    let ticket = entered;
    let mayScout = transaction.scouts === true || rows.size === 0;
    for (let round = 0; round < MAX_ROUNDS;) {
      ticket ??= await this.batcher.enter([...rows.keys()], transaction.deadlineMs);
      if (ticket === undefined) return 'no-quorum';
      const known = { ...transaction, rows, ticket };
      const scouted = mayScout ? await this.scout(known) : undefined;
      mayScout = false;
      const outcome = await this.attempt(known, lockMs, scouted);
      if (typeof outcome === 'object') {
        for (const row of outcome.missed) rows.set(row, NO_MARKS);
        round++;
        ticket.leave();
        ticket = undefined;
      } else if (outcome !== 'aborted') return outcome;
      else if (deps.nowMs() >= transaction.deadlineMs) {
        ticket.leave();
        return 'no-quorum';
      } else {
        lockMs = Math.min(2 * lockMs, MAX_LOCK_MS);
        await deps.sleep(this.waitMs());
      }
    }
    return 'rows';
  }

  /**
   * Runs the body on guesses alone, to learn which rows it needs: they can then be locked all at once, and in order, and
   * others that were named need no lock. undefined: nothing came of it.
   */
  private async scout(known: KnownRows): Promise<Ran | undefined> {
    const { rows, ticket } = known;
    for (const row of rows.keys()) if (!this.deps.hasCopy(row)) return undefined;
    // This node's copies have the writes of the last transaction on the rows once these have been sent.
    await this.deps.sent?.();
    try {
      const ran = this.runOn(NO_STATES, known, 0);
      for (const row of ran.needed) if (!rows.has(row)) rows.set(row, NO_MARKS);
      ticket.add(ran.needed);
      if ('load' in ran.result) return undefined;
      for (const [row, marks] of rows) if (marks.length === 0 && !ran.needed.has(row)) rows.delete(row);
      return ran;
    } catch (thrown) {
      ticket.leave();
      throw thrown;
    }
  }

  /** Runs the body on locked rows, and on guesses at all others. `round`: the number of runs before. */
  private runOn(states: States, { body }: Pick<KnownRows, 'body'>, round: number): Ran {
    const guesses = new RowGuesses(this.deps, round);
    const result = body(states, guesses.at);
    const needed = new Set(guesses.rows);
    if ('missed' in result) for (const row of result.missed) needed.add(row);
    return { result, guesses, needed };
  }

  /**
   * `scouted`: what the body did on guesses. The turn at the rows ends here, when they are free for this node's next
   * transaction, unless there will be another attempt.
   */
  private async attempt(
    known: KnownRows,
    lockMs: number,
    scouted: Ran | undefined,
  ): Promise<TransactionOutcome | 'aborted' | { readonly missed: ReadonlySet<RowName> }> {
    const { deps } = this;
    const { rows, deadlineMs } = known;
    const leave = (): void => known.ticket.leave();
    const names = [...rows.keys()].sort(compareNames);
    if (names.length === 0) {
      leave();
      return 'committed';
    }
    if (names.length > MAX_ROWS) {
      leave();
      return 'too-many';
    }
    const lane = await this.takeLane(deadlineMs);
    if (lane === undefined) {
      leave();
      return 'overloaded';
    }
    const id = this.newId();
    if (id === undefined || !(await this.clear(lane, id, deadlineMs))) {
      this.giveLane(lane);
      leave();
      return 'no-quorum';
    }
    const lock: RowLock = { id, slot: lane.slot, lane: lane.number, deadlineMs: Math.ceil(deps.wallMs() + lockMs) };
    const locked = [...names];
    const giveUp = <T>(outcome: T): T => {
      this.counts.transactionsAborted++;
      this.inBackground(this.unlock(locked, lock, lane), leave);
      return outcome;
    };
    const again = async <T>(outcome: T): Promise<T> => {
      this.counts.transactionsAborted++;
      await this.awhile(this.unlock(locked, lock, lane));
      return outcome;
    };
    const wanted: Wanted = { lock, marks: rows, deadlineMs, locked: known.locked ?? NOBODY, lacked: known.lacked };
    const held = await this.locking.lockAll(names, wanted);
    if (held === 'aborted') return again(held);
    if (typeof held === 'string') return giveUp(held);
    let ran = scouted;
    for (let rounds = 0; ;) {
      const given = held.given(deps, lock);
      if (typeof given === 'string') {
        const failure = await this.locking.tellWhole(given, wanted, held);
        if (failure === 'aborted') return again(failure);
        if (failure !== undefined) return giveUp(failure);
        continue;
      }
      // A run on guesses counts if every row, now that it is locked, is what was guessed.
      if (ran?.guesses.hold(held.states) !== true) {
        try {
          ran = this.runOn(given, known, rounds);
        } catch (thrown) {
          giveUp(undefined);
          throw thrown;
        }
      }
      const { result, needed } = ran;
      if ('load' in result) {
        ran = undefined;
        await result.load();
        if (deps.nowMs() >= deadlineMs) return giveUp('no-quorum');
        continue;
      }
      const missed = [...needed].filter((row) => !rows.has(row));
      const isWhole = !('missed' in result);
      if (isWhole && missed.length === 0) {
        if (known.mayCommit !== undefined && !(await known.mayCommit(lock))) return again('aborted');
        return this.decide({ names: locked, lock, lane, leave }, result, deadlineMs);
      }
      if (!isWhole) ran = undefined;
      if (++rounds > MAX_ROUNDS) return giveUp('rows');
      if (rows.size + missed.length > MAX_ROWS) return giveUp('too-many');
      // The rows are locked too if nobody holds them; otherwise everything starts over with them.
      for (const row of missed) locked.push(row);
      if (!(await this.locking.lockMore(missed, wanted, held))) return again({ missed: new Set(missed) });
      for (const row of missed) rows.set(row, NO_MARKS);
      known.ticket.add(missed);
    }
  }

  /** undefined: there is none, since the disk takes nothing. */
  private newId(): Version | undefined {
    try {
      return this.deps.newId();
    } catch (thrown) {
      if (thrown instanceof EngineError && thrown.code === 'refused') return undefined;
      throw thrown;
    }
  }

  private async decide(
    { names, lock, lane, leave }: Locked,
    writes: Writes,
    deadlineMs: number,
  ): Promise<TransactionOutcome | 'aborted'> {
    const proposed = await this.deps.change(
      decisionRow(lock),
      { kind: 'decide', lock, decision: { kind: 'committed', writes } },
      deadlineMs,
    );
    const outcome = proposed.kind === 'uncertain' ? await this.decidedBy(lock, deadlineMs) : proposed;
    if (outcome.kind === 'done') {
      const result = outcome.reply;
      if (result.kind === 'decided' && result.decision.kind === 'committed') {
        const written = this.finish(names, lock, lane, result.decision);
        // The locks of the next transaction follow the writes to the rows' coordinators, and may go into the same ACCEPT.
        leave();
        // It is committed; but reads at level `one` do not look behind locks.
        await this.awhile(written);
        return 'committed';
      }
      this.counts.transactionsAborted++;
      await this.awhile(this.unlock(names, lock, lane));
      return 'aborted';
    }
    if (outcome.kind !== 'uncertain') {
      this.inBackground(this.unlock(names, lock, lane), leave);
      return outcome.kind;
    }
    this.inBackground(this.learn(names, lock, lane), leave);
    return 'uncertain';
  }

  /** What the lane says, after aborting the transaction if it is undecided; `uncertain` if that is not known by the deadline. */
  async decidedBy(lock: RowLock, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>> {
    const { deps } = this;
    while (!this.isClosed && deps.nowMs() < deadlineMs) {
      const outcome = await deps.change(decisionRow(lock), { kind: 'decide', lock, decision: ABORTED }, deadlineMs);
      if (outcome.kind === 'done') return outcome;
      await deps.sleep(FIRST_RETRY_MS);
    }
    return { kind: 'uncertain' };
  }

  /** Finds out the uncertain decision of a transaction from its lane, and ends the transaction accordingly. */
  private async learn(names: readonly RowName[], lock: RowLock, lane: Lane): Promise<void> {
    for (let retryMs = FIRST_RETRY_MS; !this.isClosed; retryMs = Math.min(2 * retryMs, MAX_RETRY_MS)) {
      const decision = await this.endIfUndecided(lock, this.deps.nowMs() + BACKGROUND_MS);
      if (decision !== undefined) {
        await this.finish(names, lock, lane, decision);
        return;
      }
      await this.deps.sleep(retryMs);
    }
  }

  /** Writes the decision to every row; the lane is free when all of them have it. */
  private async finish(names: readonly RowName[], lock: RowLock, lane: Lane, decision: Decision): Promise<void> {
    await onAll(this.deps, names, (row) => this.applyUntilDone(row, lock, decision));
    if (!this.isClosed) this.giveLane(lane);
  }

  /**
   * Removes the locks of a transaction that certainly did not commit. The lane may be reused at once: a lock that
   * still stands, or arrives late, is void once a later transaction uses the lane.
   */
  private async unlock(names: readonly RowName[], lock: RowLock, lane: Lane): Promise<void> {
    const deadlineMs = this.deps.nowMs() + BACKGROUND_MS;
    await onAll(this.deps, names, (row) =>
      this.deps.change(row, { kind: 'apply', lock, write: undefined }, deadlineMs),
    );
    this.giveLane(lane);
  }

  private async applyUntilDone(row: RowName, lock: RowLock, decision: Decision): Promise<void> {
    for (let retryMs = FIRST_RETRY_MS; !this.isClosed; retryMs = Math.min(2 * retryMs, MAX_RETRY_MS)) {
      if (await this.apply(row, lock, decision, this.deps.nowMs() + BACKGROUND_MS)) return;
      await this.deps.sleep(retryMs);
    }
  }

  private async apply(row: RowName, lock: RowLock, decision: Decision, deadlineMs: number): Promise<boolean> {
    const write =
      decision.kind === 'committed' && decision.writes.has(row) ? { state: decision.writes.get(row) } : undefined;
    const outcome = await this.deps.change(row, { kind: 'apply', lock, write }, deadlineMs);
    return outcome.kind === 'done';
  }

  // --- for those who meet a lock -----------------------------------------------------------------------------------

  /** Ends another transaction's lock on a row, if allowed. */
  async resolveLock(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution> {
    const { deps, counts } = this;
    counts.locksMet++;
    const decision =
      deps.wallMs() < lock.deadlineMs && deps.isGone?.(lock) !== true
        ? await this.decisionOf(lock, deadlineMs)
        : await this.endIfUndecided(lock, deadlineMs);
    if (decision === undefined) return 'failed';
    if (decision === 'undecided') return 'standing';
    counts.locksEnded++;
    return (await this.apply(row, lock, decision, deadlineMs)) ? 'gone' : 'failed';
  }

  /**
   * What a reader sees of a row that was locked when it was read: the state without the lock. `failed`: it cannot be
   * told. `read`: a quorum read of the row.
   */
  async readLocked(
    row: RowName,
    version: Version,
    state: Uint8Array,
    deadlineMs: number,
    read: () => Promise<ReadOutcome>,
  ): Promise<ReadOutcome> {
    let found: { readonly version: Version; readonly state: Uint8Array } = { version, state };
    for (;;) {
      const lock = lockOfState(found.state);
      const decision = await this.decisionOf(lock, deadlineMs);
      if (decision === undefined) return { kind: 'no-quorum' };
      if (decision !== 'undecided' && decision.kind === 'committed') {
        this.counts.locksEnded++;
        if (!(await this.apply(row, lock, decision, deadlineMs))) return { kind: 'no-quorum' };
      }
      const again = await read();
      if (again.kind !== 'done' || !isLockedState(again.state)) return again;
      const stands = isSameLock(lockOfState(again.state), lock) && compareVersions(again.version, found.version) === 0;
      if (stands && (decision === 'undecided' || decision.kind === 'aborted')) {
        return { ...again, state: unlockedState(again.state) };
      }
      if (this.deps.nowMs() >= deadlineMs) return { kind: 'no-quorum' };
      found = { version: again.version, state: again.state };
    }
  }

  /**
   * The decision in the lane; undefined: it could not be read. If a later transaction uses the lane, the lock is
   * void.
   */
  private async decisionOf(lock: RowLock, deadlineMs: number): Promise<Decision | 'undecided' | undefined> {
    const outcome = await this.deps.read(decisionRow(lock), deadlineMs);
    if (outcome.kind !== 'done') return undefined;
    const standing = decisionAt(outcome.state, lock);
    return standing === 'over' ? ABORTED : standing;
  }

  /** As `decisionOf`, but aborts an undecided transaction. */
  private async endIfUndecided(lock: RowLock, deadlineMs: number): Promise<Decision | undefined> {
    const outcome = await this.deps.change(decisionRow(lock), { kind: 'decide', lock, decision: ABORTED }, deadlineMs);
    if (outcome.kind !== 'done') return undefined;
    const result = outcome.reply;
    return result.kind === 'decided' ? result.decision : ABORTED;
  }

  /** A random wait for another transaction's lock. */
  waitMs(): number {
    return this.locking.waitMs();
  }

  // --- lanes -------------------------------------------------------------------------------------------------------

  private async takeLane(deadlineMs: number): Promise<Lane | undefined> {
    for (;;) {
      const lane = this.free.pop();
      if (lane !== undefined) return lane;
      if (this.lanes < MAX_LANES) return { number: this.lanes++, slot: this.deps.homeSlot(), isClear: false };
      if (this.deps.nowMs() >= deadlineMs || this.isClosed) return undefined;
      await Promise.race([
        new Promise<void>((resolve) => this.waiting.push(resolve)),
        this.deps.sleep(deadlineMs - this.deps.nowMs()),
      ]);
    }
  }

  /**
   * Before a lane is used for the first time: a transaction from before this node's start may have its decision there, and
   * rows that still need it. The lane then gets another slot. False: it cannot be told.
   */
  private async clear(lane: Lane, id: Version, deadlineMs: number): Promise<boolean> {
    while (!lane.isClear) {
      const row = decisionRow({ id, slot: lane.slot, lane: lane.number });
      const outcome = await this.deps.read(row, deadlineMs);
      if (outcome.kind !== 'done' || this.deps.nowMs() >= deadlineMs) return false;
      if (outcome.state === undefined) lane.isClear = true;
      else lane.slot = this.deps.homeSlot();
    }
    return true;
  }

  private giveLane(lane: Lane): void {
    this.free.push(lane);
    this.waiting.shift()?.();
  }

  /** Goes on after the reply. `leave` is called when the work is done, or has taken so long that others should try. */
  private inBackground(work: Promise<void>, leave: () => void): void {
    void this.awhile(work).then(leave);
  }

  /**
   * Waits for the work, but not for long: it goes on. Failures of the disk or the bus are outcomes; anything else is
   * a bug.
   */
  private async awhile(work: Promise<void>): Promise<void> {
    work.catch((error: unknown) => {
      queueMicrotask(() => {
        throw error;
      });
    });
    await Promise.race([work.catch(() => undefined), this.deps.sleep(WRITTEN_PATIENCE_MS)]);
  }
}

/** The order in which rows are locked. */
function compareNames(a: RowName, b: RowName): number {
  const slots = slotOfRow(a) - slotOfRow(b);
  if (slots !== 0) return slots;
  return a < b ? -1 : a > b ? 1 : 0;
}
