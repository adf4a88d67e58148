/**
 * Connects two-phase commit (repl/transactions/transaction.ts) to the cluster. Each step on a key is routed like any
 * other write (transaction-steps.ts). This class also deals with the locks that other commands run into.
 */

import { keyText } from '../keyspace/rows/row-key.ts';
import { bytesOf } from '../util/bytes.ts';
import type { RequestWaits } from '../dispatch/observe/request-waits.ts';
import { type ClusterView, worthWaitingMs } from '../cluster/cluster-view.ts';
import type { MemberId } from '../cluster/member.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import { sleep, type Env, stampMs } from '../env/env.ts';
import { type Coordinator, type ReadOutcome, ROW_LOCKS } from '../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { ElementsSent } from '../repl/coordinator/row-tasks.ts';
import type { ListedLocks } from '../repl/reads/slot-quorums.ts';
import type { Resolution } from '../repl/transactions/row-locking.ts';
import type { LookElsewhere } from '../repl/coordinator/row-reads.ts';
import { modifiedOf } from '../keyspace/state/given-rows.ts';
import type { Fence } from '../repl/forwarding/outcome-finder.ts';
import { type OutcomeRegisters, OUTCOME_REGISTERS } from '../repl/forwarding/outcomes.ts';
import { slotOfRow, type RowName } from '../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../repl/register/register-deps.ts';
import { FENCE, LOOK, LOOK_BY_REFERENCE, type RowOp, type RowOpResult } from '../repl/transactions/row-op.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import { type LocksElsewhere, LockWaiters } from '../repl/transactions/lock-waiters.ts';
import { isLockedState, lockOfState } from '../keyspace/state/row-state.ts';
import { type RowAffinity, AFFINITY, type RowFacts } from '../repl/transactions/row-affinity.ts';
import { Transactions, type TransactionDeps } from '../repl/transactions/transaction.ts';
import type { Version } from '../keyspace/versions/version.ts';
import { LockHolders } from './lock-holders.ts';
import type { RouteView } from './route.ts';
import { TransactionSteps } from './transaction-steps.ts';
import type { Peers } from '../cluster/peers.ts';
import type { Hooks } from '../util/hooks.ts';
import type { Store } from '../engine/store.ts';
import { RemoteCollections, type RemoteDeps } from '../repl/transactions/remote-collections.ts';
import type { BatchProposer } from '../repl/batch/batch-proposer.ts';
import { HeldKeys } from '../repl/reads/held-keys.ts';
import { LockedValues } from '../repl/reads/locked-values.ts';
import type { RunningWrites } from './running-writes.ts';
import { MetLocks } from './met-locks.ts';

/**
 * How many slots `homeSlot` tries when it looks for a slot that this node coordinates, to hold a transaction record.
 */
const HOME_TRIES = 512;

const YIELD_PATIENCES = 3;

export interface ClusterTransactionsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly view: ClusterView;
  readonly hooks: Hooks;
  readonly waits: RequestWaits;
  readonly peers: Pick<Peers, 'tell' | 'ask'>;
  readonly store: Store;
  readonly affinity: RowAffinity;
  readonly routeView: RouteView;
  readonly batches: BatchProposer | undefined;
  readonly running: Pick<RunningWrites, 'isRunning'>;
}

export class ClusterTransactions implements TransactionDeps, OutcomeRegisters, ListedLocks {
  readonly protocol: Transactions;
  readonly remote: RemoteDeps;
  readonly holders: LockHolders;
  readonly steps: TransactionSteps;
  private readonly peers: Pick<Peers, 'tell'>;
  private readonly waiters: LockWaiters;
  private readonly affinity: RowAffinity;
  private readonly routeView: RouteView;
  private readonly env: ClusterTransactionsOptions['env'];
  private readonly coordinator: Coordinator;
  private readonly forwarder: Forwarder;
  private readonly view: ClusterView;
  private readonly batches: BatchProposer | undefined;
  private readonly running: ClusterTransactionsOptions['running'];

  constructor(options: ClusterTransactionsOptions) {
    this.env = options.env;
    this.coordinator = options.coordinator;
    this.forwarder = options.forwarder;
    this.view = options.view;
    this.batches = options.batches;
    this.running = options.running;
    this.peers = options.peers;
    this.affinity = options.affinity;
    this.routeView = options.routeView;
    this.holders = new LockHolders(options.view, options.coordinator, options.env.clock);
    this.waiters = new LockWaiters(
      options.env.timers,
      options.view,
      this.holders,
      (row, ended) => options.waits.during('lock', keyText(bytesOf(row), row.length), ended),
      this.locksElsewhere(),
    );
    this.steps = new TransactionSteps({ ...options, waiters: this.waiters });
    const { store, peers } = options;
    this.remote = { store, peers, random: () => this.random(), sourcesOf: (row) => this.sourcesOf(row) };
    this.protocol = new Transactions(this);
    const met = new MetLocks(this.protocol, this.waiters, () => this.nowMs());
    options.hooks.provide(OUTCOME_REGISTERS, this);
    options.hooks.provide(ROW_LOCKS, {
      lookElsewhere: this.look,
      endLock: (row, lock) => void met.end(row, lock),
      watchLock: (row, lock) => void met.watch(row, lock),
    });
  }

  private locksElsewhere(): LocksElsewhere {
    const { coordinator, forwarder, view } = this;
    // Under a lease, the locks that woken transactions take would only hold up its rounds.
    const isElsewhere = (row: RowName): boolean =>
      forwarder.leases?.leaseholderOf(slotOfRow(row)) === undefined &&
      forwarder.coordinatorOf(slotOfRow(row)) !== view.self;
    const lockOn = (state: Uint8Array | undefined): RowLock | undefined =>
      isLockedState(state) ? lockOfState(state) : undefined;
    return {
      look(row, seen) {
        const held = isElsewhere(row) ? coordinator.held(row) : undefined;
        if (held !== undefined) seen(lockOn(held.value));
      },
      follow: (row, seen) =>
        coordinator.history?.follow(row, ({ value }) => {
          if (isElsewhere(row)) seen(lockOn(value));
        }),
    };
  }

  // --- TransactionDeps ---------------------------------------------------------------------------------------------

  change(row: RowName, op: RowOp, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>> {
    return new Promise((resolve) => {
      this.steps.run(row, op, deadlineMs, (outcome) => {
        if (op.kind === 'lock' && outcome.kind === 'done' && outcome.reply.kind === 'locked') {
          this.affinity.locked(row, outcome.reply.state, this.nowMs());
        }
        resolve(outcome);
      });
    });
  }

  newStillRows(deadlineMs: number): HeldKeys | undefined {
    return (
      this.batches && new HeldKeys(this.batches, this.newLockedValues(deadlineMs), new RemoteCollections(this.remote))
    );
  }

  newLockedValues(deadlineMs: number): LockedValues {
    return new LockedValues((lock) => this.protocol.decisionOf(lock, deadlineMs));
  }

  hasCopy(row: RowName): boolean {
    return this.view.replicas(slotOfRow(row)).current.includes(this.view.self);
  }

  copyOf(row: RowName): ReturnType<Coordinator['held']> {
    return this.coordinator.held(row);
  }

  isCopied(state: Uint8Array | undefined): boolean {
    return this.coordinator.isCopied(state);
  }

  private sourcesOf(row: RowName): MemberId[] {
    const { view } = this;
    const slot = slotOfRow(row);
    const replicas = new Set([this.forwarder.coordinatorOf(slot), ...view.replicas(slot).current]);
    return [...replicas].filter((id) => id !== view.self && view.isHealthy(id) && view.supports(id, 'fetched-cells'));
  }

  sent(): Promise<void> {
    return this.steps.started();
  }

  read(row: RowName, deadlineMs: number, elements: ElementsSent = 'whole'): Promise<ReadOutcome> {
    return new Promise((resolve) => this.coordinator.read(row, elements, deadlineMs, resolve));
  }

  nowMs(): number {
    return this.coordinator.nowMs();
  }

  remoteRttMs(): number {
    return this.view.remoteRttMs();
  }

  /**
   * Others abort the transactions of a late node, and need several round trips to remove its locks and take their own.
   * An attempt within that time would get the rows first, and be aborted again.
   */
  yieldMs(): number {
    const { view } = this;
    if (!view.isLate(view.self) || view.isOnlyBehind(view.self)) return 0;
    return YIELD_PATIENCES * worthWaitingMs(view, view.topology?.members.map(({ id }) => id) ?? []);
  }

  wallMs(): number {
    return this.env.clock.wallMs();
  }

  stampMs(): number {
    return stampMs(this.env.clock);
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

  isRunning({ id }: RowLock): boolean {
    return this.running.isRunning(id);
  }

  acknowledged(lock: RowLock): Promise<unknown> | undefined {
    return this.outcomes?.commits.acknowledged(lock);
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
    const outcome = await this.change(row, this.outcomes?.mayHedge === true ? FENCE : LOOK_BY_REFERENCE, deadlineMs);
    if (outcome.kind !== 'done' || outcome.reply.kind !== 'locked') return undefined;
    return { version: outcome.version, modified: modifiedOf(outcome.reply.state) };
  }

  async decisionOf(lock: RowLock, deadlineMs: number): Promise<'committed' | 'aborted' | 'unknown'> {
    const outcome = await this.protocol.decidedBy(lock, deadlineMs);
    // The outcome is lost if a later transaction has reused the record. Only an earlier release does so before this node
    // has acknowledged the request (repl/forwarding/announced-commits.ts).
    return outcome.kind === 'done' && outcome.reply.kind === 'decided' ? outcome.reply.decision.kind : 'unknown';
  }

  // --- ListedLocks -------------------------------------------------------------------------------------------------

  resolveLocks(rows: readonly RowName[], lock: RowLock, deadlineMs: number): Promise<Resolution> {
    return this.protocol.resolveLocks(rows, lock, deadlineMs);
  }

  // --- for the bus -------------------------------------------------------------------------------------------------

  /**
   * Tells the node that has forwarded a transaction where it should send further ones on these rows, if this node is the
   * wrong place. The sender cannot find that out itself, because it no longer locks the rows.
   */
  redirect(sender: MemberId, rows: readonly RowName[]): void {
    const preferred = this.routeView.affinityOf(rows);
    if (preferred === undefined || preferred === this.view.self) return;
    this.peers.tell(sender, AFFINITY, this.affinity.known(rows, this.nowMs()));
  }

  /** Handles a notice that `redirect` has sent at another node. */
  redirected(notice: readonly RowFacts[]): void {
    this.affinity.hear(notice, this.nowMs());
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
      const isWoken = await this.waiters.wait(row, 'transaction', deadlineMs - this.nowMs(), lock);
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
