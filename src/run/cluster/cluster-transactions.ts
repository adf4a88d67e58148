/**
 * Connects two-phase commit (repl/transactions/transaction.ts) to the cluster. Each step on a key is routed to the
 * key's coordinator like any other write. This class also deals with the locks that other commands run into.
 */

import { utf8 } from '../../util/bytes.ts';
import type { Answer } from '../../cluster/bus.ts';
import { METHOD_FAILED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { sleep, turnEnd, type Env } from '../../env/env.ts';
import type { Coordinator, ReadOutcome } from '../../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../../repl/coordinator/learner-reply.ts';
import type { Forwarder } from '../../repl/forwarding/forward.ts';
import { onlyLearner } from '../../repl/coordinator/row-tasks.ts';
import type { ListedLocks } from '../../repl/reads/row-lists.ts';
import type { Resolution } from '../../repl/transactions/row-locking.ts';
import type { LookElsewhere } from '../../repl/coordinator/row-reads.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { Fence } from '../../repl/forwarding/outcome-finder.ts';
import type { OutcomeRegisters } from '../../repl/forwarding/outcomes.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../../repl/register/register-deps.ts';
import { LOOK, LOOK_BY_REFERENCE, type RowOp, type RowOpResult } from '../../repl/transactions/row-op.ts';
import { decodeRowOp, encodeRowOp } from '../../repl/transactions/row-op-codec.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { LockWaiters } from '../../repl/transactions/lock-waiters.ts';
import { isLockedState, lockOfState } from '../../keyspace/state/row-state.ts';
import type { RowAffinity } from '../../repl/transactions/row-affinity.ts';
import { Transactions, type TransactionDeps } from '../../repl/transactions/transaction.ts';
import type { TransactionRun } from '../../repl/transactions/transaction-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { NOT_BEGUN } from './codecs/forward-codec.ts';
import { LockHolders } from './lock-holders.ts';
import { route, type RouteView } from './route.ts';
import { answerTo, OpTask } from './row-op-task.ts';

/** The timeout for removing a lock in the background. */
const END_LOCK_MS = 2_000;

/**
 * How many slots `homeSlot` tries when it looks for a slot that this node coordinates, to hold a transaction record.
 */
const HOME_TRIES = 512;

export interface ClusterTransactionsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly view: ClusterView;
  readonly affinity: RowAffinity;
  readonly routeView: RouteView;
}

export class ClusterTransactions implements TransactionDeps, OutcomeRegisters, ListedLocks {
  readonly protocol: Transactions;
  readonly holders: LockHolders;
  /** Sends the notice AFFINITY. It is set when the node connects its parts to the bus. */
  tellAffinity: (to: MemberId, notice: Uint8Array) => void = () => undefined;
  private readonly waiters: LockWaiters;
  private readonly affinity: RowAffinity;
  private readonly routeView: RouteView;
  /** The steps of two-phase commits, such as locking a key, that will start at the end of this tick. */
  private soon: OpTask[] = [];
  private readonly env: ClusterTransactionsOptions['env'];
  private readonly coordinator: Coordinator;
  private readonly forwarder: Forwarder;
  private readonly view: ClusterView;

  constructor(options: ClusterTransactionsOptions) {
    this.env = options.env;
    this.coordinator = options.coordinator;
    this.forwarder = options.forwarder;
    this.view = options.view;
    this.affinity = options.affinity;
    this.routeView = options.routeView;
    this.waiters = new LockWaiters(options.env.timers, options.view);
    this.holders = new LockHolders(options.view, options.coordinator);
    this.protocol = new Transactions(this);
    options.coordinator.lookElsewhere = this.look;
    if (options.forwarder.outcomes !== undefined) options.forwarder.outcomes.registers = this;
    options.coordinator.endLock = (row, lock) => void this.protocol.resolveLock(row, lock, this.nowMs() + END_LOCK_MS);
  }

  // --- TransactionDeps ---------------------------------------------------------------------------------------------

  change(row: RowName, op: RowOp, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>> {
    return new Promise((resolve) => {
      const { coordinator, forwarder } = this;
      const { waiters } = this;
      const passOn = (): void => void this.change(row, op, deadlineMs).then(resolve);
      const { clock } = this.env;
      const ended = (outcome: ChangeOutcome<RowOpResult>): void => {
        if (op.kind === 'lock' && outcome.kind === 'done' && outcome.reply.kind === 'locked') {
          this.affinity.locked(row, outcome.reply.state, this.nowMs());
        }
        resolve(outcome);
      };
      const task = new OpTask({ op, row, deadlineMs, coordinator, waiters, clock, ended, passOn });
      const { forwardTo } = route({ kind: 'step', row }, this.routeView);
      if (forwardTo === undefined) this.runSoon(task);
      else {
        const payload = encodeRowOp(row, op, deadlineMs - this.nowMs(), forwarder.learnerFor(slotOfRow(row)));
        forwarder.forward(forwardTo, row, payload, task, deadlineMs);
      }
    });
  }

  /**
   * Queues a step of two-phase commit. All steps that are queued in one tick start together at its end, in order. A key
   * can then be unlocked by one transaction and locked by the next in a single ACCEPT.
   */
  private runSoon(task: OpTask): void {
    if (this.soon.push(task) > 1) return;
    this.env.timers.atTurnEnd(() => {
      const tasks = this.soon;
      this.soon = [];
      this.coordinator.together(() => {
        for (const each of tasks) each.runInLine();
      });
    });
  }

  inJournal(transaction: TransactionRun): ReturnType<NonNullable<TransactionDeps['inJournal']>> {
    return this.forwarder.leases?.run(transaction);
  }

  hasCopy(row: RowName): boolean {
    return this.view.owners(slotOfRow(row)).current.includes(this.view.self);
  }

  copyOf(row: RowName): ReturnType<Coordinator['held']> {
    return this.coordinator.held(row);
  }

  async sent(): Promise<void> {
    if (this.soon.length > 0) await turnEnd(this.env.timers);
  }

  read(row: RowName, deadlineMs: number): Promise<ReadOutcome> {
    return new Promise((resolve) => this.coordinator.read(row, 'whole', deadlineMs, resolve));
  }

  nowMs(): number {
    return this.coordinator.nowMs();
  }

  remoteRttMs(): number {
    return this.view.remoteRttMs();
  }

  wallMs(): number {
    return this.env.clock.wallMs();
  }

  random(): number {
    return this.env.random.next();
  }

  sleep(ms: number): Promise<void> {
    return sleep(this.env.timers, Math.max(ms, 1));
  }

  met(row: RowName, lock: RowLock): void {
    const holder = this.holders.nodeOf(lock) ?? this.forwarder.coordinatorOf(lock.slot);
    this.affinity.met(row, this.view.self, holder, this.nowMs());
  }

  isGone(lock: RowLock): boolean {
    return this.holders.isGone(lock);
  }

  newId(): Version {
    return this.coordinator.newVersion();
  }

  homeSlot(): number {
    const first = Math.floor(this.random() * SLOT_COUNT);
    for (let i = 0; i < HOME_TRIES; i++) {
      const slot = (first + i * 31) % SLOT_COUNT;
      if (this.forwarder.coordinatorOf(slot) === this.view.self) return slot;
    }
    return first;
  }

  get outcomes(): Forwarder['outcomes'] {
    return this.forwarder.outcomes;
  }

  // --- OutcomeRegisters --------------------------------------------------------------------------------------------

  async writeNothing(row: RowName, deadlineMs: number): Promise<Fence | undefined> {
    const outcome = await this.change(row, LOOK_BY_REFERENCE, deadlineMs);
    if (outcome.kind !== 'done' || outcome.reply.kind !== 'locked') return undefined;
    return { version: outcome.version, modified: modifiedOf(outcome.reply.state) };
  }

  async decisionOf(lock: RowLock, deadlineMs: number): Promise<'committed' | 'aborted' | 'unknown'> {
    const outcome = await this.protocol.decidedBy(lock, deadlineMs);
    // If a later transaction has reused the transaction record, the lock's transaction has ended, but its outcome is no
    // longer known.
    return outcome.kind === 'done' && outcome.reply.kind === 'decided' ? outcome.reply.decision.kind : 'unknown';
  }

  // --- ListedLocks -------------------------------------------------------------------------------------------------

  resolveLock(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution> {
    return this.protocol.resolveLock(row, lock, deadlineMs);
  }

  // --- for the bus -------------------------------------------------------------------------------------------------

  /**
   * Tells the node that has forwarded a transaction where it should send further ones on these rows, if this node is the
   * wrong place. The sender cannot find that out itself, because it no longer locks the rows.
   */
  redirect(sender: MemberId, rows: readonly RowName[]): void {
    const preferred = this.routeView.affinityOf(rows);
    if (preferred === undefined || preferred === this.view.self) return;
    this.tellAffinity(sender, this.affinity.encode(rows, this.nowMs()));
  }

  /** Handles a notice that `redirect` has sent at another node. Throws `DamagedError`. */
  redirected(notice: Uint8Array): void {
    this.affinity.hear(notice, this.nowMs());
  }

  /** Serves a step of two-phase commit, such as locking a key, that another node has forwarded. */
  serve(payload: Uint8Array, answer: Answer): void {
    let request: ReturnType<typeof decodeRowOp>;
    try {
      request = decodeRowOp(Buffer.from(payload));
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      answer(utf8(thrown.message), METHOD_FAILED);
      return;
    }
    const { row, op, leftMs, asker: learner } = request;
    const { coordinator } = this;
    if (!coordinator.mayCoordinate(slotOfRow(row))) {
      answer(NOT_BEGUN);
      return;
    }
    const asked = new LearnerReply(coordinator.notChosen);
    asked.answer = answer;
    const ended = (outcome: ChangeOutcome<RowOpResult>): void => {
      if (!asked.isTold || outcome.kind !== 'done') asked.end(answerTo(op, outcome));
    };
    const deadlineMs = coordinator.nowMs() + leftMs;
    const { waiters } = this;
    const passOn = (): void => asked.end(NOT_BEGUN);
    const task = new OpTask({ op, row, deadlineMs, coordinator, waiters, clock: this.env.clock, ended, passOn });
    task.learners = onlyLearner(learner);
    task.asked = asked;
    this.runSoon(task);
  }

  // --- for commands that meet a lock -------------------------------------------------------------------------------

  /**
   * Waits for the lock on a key to be released. Calls `again` when the lock is gone or after a short wait, so the key
   * may still be locked. Calls `failed` instead if the deadline has passed.
   */
  whenUnlocked(
    row: RowName,
    state: Uint8Array,
    deadlineMs: number,
    again: () => void,
    failed: (reason: 'no-quorum') => void,
  ): void {
    const { protocol } = this;
    const lock = lockOfState(state);
    const wait = async (): Promise<void> => {
      // Nothing else may be awaited after a wake-up, or a lock request that was queued behind this write would overtake it.
      const isWoken = await this.waiters.wait(row, 'transaction', deadlineMs - this.nowMs());
      if (!isWoken) {
        const resolution = await protocol.resolveLock(row, lock, deadlineMs);
        if (resolution !== 'gone' && this.nowMs() < deadlineMs) await this.sleep(protocol.waitMs());
      }
      if (this.nowMs() < deadlineMs) again();
      else failed('no-quorum');
    };
    void wait();
  }

  /**
   * Asks the key's coordinator for the key's state, on behalf of a read that has found a write in progress. The reading
   * node does not complete that write itself with a no-op write, because the coordinator would then be uncertain of the
   * write's outcome. Returns false, without asking, if this node is the coordinator.
   */
  private readonly look: LookElsewhere = (row, elements, deadlineMs, found) => {
    if (this.forwarder.coordinatorOf(slotOfRow(row)) === this.view.self) return false;
    void this.change(row, elements === 'none' ? LOOK_BY_REFERENCE : LOOK, deadlineMs).then((outcome) => {
      if (outcome.kind === 'done' && outcome.reply.kind === 'locked') {
        found({ kind: 'done', version: outcome.version, state: outcome.reply.state });
      } else found({ kind: outcome.kind === 'overloaded' ? 'overloaded' : 'no-quorum' });
    });
    return true;
  };

  /**
   * Returns a version of the key that includes all committed transactions, or undefined on timeout. This is needed
   * because a transaction's writes may be applied after its client was answered.
   */
  async appliedVersion(row: RowName, deadlineMs: number): Promise<Version | undefined> {
    while (this.nowMs() < deadlineMs) {
      const outcome = await this.change(row, LOOK_BY_REFERENCE, deadlineMs);
      if (outcome.kind === 'done' && outcome.reply.kind === 'locked') {
        const { state } = outcome.reply;
        if (!isLockedState(state)) return outcome.version;
        // If the lock's transaction is still undecided, it locked the key after all committed transactions had written
        // it. So this version already includes their writes.
        const resolution = await this.protocol.resolveLock(row, lockOfState(state), deadlineMs);
        if (resolution === 'standing') return outcome.version;
        if (resolution === 'gone') continue;
      }
      await this.sleep(this.protocol.waitMs());
    }
    return undefined;
  }
}
