/**
 * The shell of `repl/transactions/transaction.ts`: its operations travel as forwarded changes to the row's coordinator, and
 * handlers run on the locked states. Also handles the locks that other commands meet.
 */

import { utf8 } from '../../util/bytes.ts';
import type { Answer } from '../../cluster/bus.ts';
import { METHOD_FAILED } from '../../cluster/bus-method.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';
import { sleep, turnEnd, type Env } from '../../env/env.ts';
import type { Coordinator, ReadOutcome, RowTask, Whole } from '../../repl/coordinator/coordinator.ts';
import { LearnerReply } from '../../repl/coordinator/learner-reply.ts';
import type { Forwarder, ForwardFailure, ForwardTask } from '../../repl/forwarding/forward.ts';
import { type ElementsNeeded, onlyLearner } from '../../repl/coordinator/row-tasks.ts';
import type { ListedLocks } from '../../repl/reads/row-lists.ts';
import type { Resolution } from '../../repl/transactions/row-locking.ts';
import type { LookElsewhere } from '../../repl/coordinator/row-reads.ts';
import { modifiedOf } from '../../keyspace/state/given-rows.ts';
import type { Fence } from '../../repl/forwarding/outcome-finder.ts';
import type { OutcomeRegisters } from '../../repl/forwarding/outcomes.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { ChangeOutcome } from '../../repl/register/register-deps.ts';
import {
  applyRowOp,
  decodeRowOp,
  decodeRowOpResult,
  encodeRowOp,
  encodeRowOpResult,
  LOOK,
  LOOK_BY_REFERENCE,
  type RowOp,
  type RowOpResult,
} from '../../repl/transactions/row-op.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { LockWaiters } from '../../repl/transactions/lock-waiters.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { isDelta, isLockedState, lockOfState, MAX_STATE_BYTES } from '../../keyspace/state/row-state.ts';
import { RowAffinity } from '../../repl/transactions/row-affinity.ts';
import { Transactions, type TransactionDeps } from '../../repl/transactions/transaction.ts';
import type { TransactionRun } from '../../repl/transactions/transaction-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { encodeForwardAnswer, NOT_BEGUN, outcomeOf } from './codecs/forward-codec.ts';
import { LockHolders } from './lock-holders.ts';

/** How long, in ms, a busy row's coordinator waits for its lock before the lock's transaction is looked up. */
const LOCK_WAIT_MS = 30;

/** How long the end of a lock may take that nobody waits for. */
const END_LOCK_MS = 2_000;

/** Slots tried to find one that this node coordinates. */
const HOME_TRIES = 512;

export interface ClusterTransactionsOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'random'>;
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly view: ClusterView;
}

export class ClusterTransactions implements TransactionDeps, OutcomeRegisters, ListedLocks {
  readonly protocol: Transactions;
  readonly holders: LockHolders;
  private readonly waiters: LockWaiters;
  private readonly places = new RowAffinity();
  /** Operations that begin at the end of this turn. */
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
    this.waiters = new LockWaiters(options.env.timers);
    this.holders = new LockHolders(options.view, options.coordinator);
    this.protocol = new Transactions(this);
    options.coordinator.lookElsewhere = this.look;
    if (options.forwarder.outcomes !== undefined) options.forwarder.outcomes.registers = this;
    options.coordinator.endLock = (row, lock) => void this.protocol.resolveLock(row, lock, this.nowMs() + END_LOCK_MS);
  }

  // --- TransactionWorld --------------------------------------------------------------------------------------------

  change(row: RowName, op: RowOp, deadlineMs: number): Promise<ChangeOutcome<RowOpResult>> {
    return new Promise((resolve) => {
      const { coordinator, forwarder } = this;
      const { waiters } = this;
      const passOn = (): void => void this.change(row, op, deadlineMs).then(resolve);
      const { clock } = this.env;
      const task = new OpTask({ op, row, deadlineMs, coordinator, waiters, clock, ended: resolve, passOn });
      const target = forwarder.coordinatorOf(slotOfRow(row));
      if (target === this.view.self) this.runSoon(task);
      else {
        const payload = encodeRowOp(row, op, deadlineMs - this.nowMs(), forwarder.learnerFor(slotOfRow(row)));
        forwarder.forward(target, row, payload, task, deadlineMs);
      }
    });
  }

  /**
   * Operations of a turn begin together, in order: so a row whose transaction has ended is unlocked, and locked for the next
   * one, in a single ACCEPT.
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
    this.places.met(row, this.view.self, holder, this.nowMs());
  }

  isGone(lock: RowLock): boolean {
    return this.holders.isGone(lock);
  }

  /** The node where transactions on some of these rows meet, if it can run one on all of them; undefined: any may. */
  placeFor(rows: Iterable<RowName>): MemberId | undefined {
    const { view, coordinator } = this;
    const names = [...rows];
    const writer = coordinator.leases?.leaseholderFor(names);
    if (writer !== undefined) return writer;
    const place = this.places.of(names, this.nowMs());
    if (place === undefined || !view.isHealthy(place)) return undefined;
    return names.every((row) => view.owners(slotOfRow(row)).current.includes(place)) ? place : undefined;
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
    // A later transaction in the lane shows that this one is over, but not how it ended.
    return outcome.kind === 'done' && outcome.reply.kind === 'decided' ? outcome.reply.decision.kind : 'unknown';
  }

  // --- ListedLocks -------------------------------------------------------------------------------------------------

  resolveLock(row: RowName, lock: RowLock, deadlineMs: number): Promise<Resolution> {
    return this.protocol.resolveLock(row, lock, deadlineMs);
  }

  // --- for the bus -------------------------------------------------------------------------------------------------

  /** Serves an operation that another node has forwarded. */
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

  // --- for those who meet a lock -----------------------------------------------------------------------------------

  /** Calls `again` when a lock on the row has gone or some time has passed, `failed` when it is too late. */
  whenUnlocked(
    row: RowName,
    state: Uint8Array,
    deadlineMs: number,
    again: () => void,
    failed: (reason: 'no-quorum') => void,
  ): void {
    const { protocol } = this;
    const lock = lockOfState(state);
    const waited = async (): Promise<boolean> => {
      if (await this.waiters.wait(row, LOCK_WAIT_MS)) return this.nowMs() < deadlineMs;
      const resolution = await protocol.resolveLock(row, lock, deadlineMs);
      if (this.nowMs() >= deadlineMs) return false;
      if (resolution !== 'gone') await this.sleep(protocol.waitMs());
      return true;
    };
    void waited().then((inTime) => {
      if (inTime) again();
      else failed('no-quorum');
    });
  }

  /**
   * Asks the row's coordinator for its state, for a read that has met a change half way; false: this node is the
   * coordinator. If another node settled the change, its outcome would be uncertain.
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
   * A version of the row that includes all committed transactions; undefined: not known in time. Their writes may be
   * applied after their clients were answered.
   */
  async appliedVersion(row: RowName, deadlineMs: number): Promise<Version | undefined> {
    while (this.nowMs() < deadlineMs) {
      const outcome = await this.change(row, LOOK_BY_REFERENCE, deadlineMs);
      if (outcome.kind === 'done' && outcome.reply.kind === 'locked') {
        const { state } = outcome.reply;
        if (!isLockedState(state)) return outcome.version;
        // It is undecided, so it came after all committed ones and has read their writes.
        const resolution = await this.protocol.resolveLock(row, lockOfState(state), deadlineMs);
        if (resolution === 'standing') return outcome.version;
        if (resolution === 'gone') continue;
      }
      await this.sleep(this.protocol.waitMs());
    }
    return undefined;
  }
}

function answerTo(op: RowOp, outcome: ChangeOutcome<RowOpResult>): Uint8Array {
  if (outcome.kind !== 'done') return encodeForwardAnswer(outcome);
  const reply = encodeRowOpResult(outcome.reply, op.lock.id);
  return encodeForwardAnswer({ kind: 'done', version: outcome.version, reply });
}

/** One operation under way. `ended` is called once. */
class OpTask implements RowTask, ForwardTask {
  readonly elements: ElementsNeeded;
  readonly looks: boolean;
  private readonly op: RowOp;
  private readonly row: RowName;
  private readonly deadlineMs: number;
  private readonly coordinator: Coordinator;
  private readonly clock: Env['clock'];
  private readonly waiters: LockWaiters;
  private hasWaited = false;
  /** The node that forwarded it, if it may be told as a learner, and the reply to it. */
  learners: readonly MemberId[] = [];
  asked: LearnerReply | undefined = undefined;
  private readonly ended: (outcome: ChangeOutcome<RowOpResult>) => void;
  readonly passOn: () => void;
  private result: RowOpResult | undefined = undefined;

  constructor(options: {
    op: RowOp;
    row: RowName;
    deadlineMs: number;
    coordinator: Coordinator;
    clock: Env['clock'];
    waiters: LockWaiters;
    passOn(): void;
    ended(outcome: ChangeOutcome<RowOpResult>): void;
  }) {
    this.op = options.op;
    this.looks = options.op.kind === 'look';
    const tellsElements = (options.op.kind === 'look' || options.op.kind === 'lock') && options.op.byReference !== true;
    this.elements = tellsElements ? 'here' : 'none';
    this.row = options.row;
    this.deadlineMs = options.deadlineMs;
    this.coordinator = options.coordinator;
    this.clock = options.clock;
    this.waiters = options.waiters;
    this.ended = (outcome) => options.ended(outcome);
    this.passOn = () => options.passOn();
  }

  nextState(state: Uint8Array | undefined, ballot: Version, whole: Whole): Uint8Array | undefined {
    const { op } = this;
    this.asked?.noteRun();
    const after = applyRowOp(op, state, ballot, this.clock.wallMs(), whole);
    const { result } = after;
    // A lock changes only the head of a large collection; the elements are needed only if they were asked for.
    const isTold = result.kind === 'locked' && isDelta(result.state) && this.elements !== 'none';
    const mayBeLarge = op.kind !== 'lock' || op.whole === true;
    // What would not fit into a message stays as it is: whoever asked cannot have it.
    const isWhole =
      isTold &&
      wholeLength(result.state) <= MAX_STATE_BYTES &&
      (mayBeLarge || !this.coordinator.isCopied(result.state));
    this.result = isWhole ? { kind: 'locked', state: whole(result.state) } : result;
    return after.state;
  }

  tellLearner(version: Version, _learner: MemberId, home?: number): void {
    const { op, result } = this;
    // The answer has the row's version, which the journal's does not tell.
    if (home !== undefined) return;
    if (result === undefined || (op.kind === 'lock' && op.waits && this.mayWait())) return;
    this.asked?.tellLearner(version, () => answerTo(op, { kind: 'done', version, reply: result }));
  }

  done(outcome: ChangeOutcome<undefined>): void {
    const { op, row, waiters } = this;
    if (op.kind === 'apply') waiters.wake(row);
    if (outcome.kind !== 'done') this.ended(outcome);
    else if (op.kind === 'lock' && op.waits && this.mayWait()) void this.wait();
    else this.ended({ kind: 'done', version: outcome.version, reply: this.result as RowOpResult });
  }

  private mayWait(): boolean {
    return this.result?.kind === 'busy' && !this.hasWaited && this.coordinator.nowMs() < this.deadlineMs;
  }

  /** Another transaction has the row: tries again when its lock is gone, as long as waits are short. */
  private async wait(): Promise<void> {
    this.hasWaited = !(await this.waiters.wait(this.row, LOCK_WAIT_MS));
    this.runHere();
  }

  /** As `runHere`, but a lock does not overtake those who wait for the last one to go: they might wait for ever. */
  runInLine(): void {
    if (this.op.kind === 'lock' && this.waiters.has(this.row)) void this.wait();
    else this.runHere();
  }

  runHere(): void {
    this.coordinator.submit(this.row, this, this.deadlineMs);
  }

  answered(payload: Uint8Array, start: number, end: number): void {
    const outcome = outcomeOf(payload, start, end);
    if (outcome.kind !== 'done') {
      this.ended(outcome);
      return;
    }
    try {
      const reply = decodeRowOpResult(outcome.reply as Uint8Array);
      this.ended({ kind: 'done', version: outcome.version, reply });
    } catch (thrown) {
      if (!(thrown instanceof DamagedError)) throw thrown;
      this.ended({ kind: 'uncertain' });
    }
  }

  failed(reason: ForwardFailure): void {
    // An operation on a row names no command.
    this.ended({ kind: reason === 'unknown-command' ? 'uncertain' : reason });
  }
}
