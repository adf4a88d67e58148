/**
 * A node's entry point for Paxos writes and quorum reads. It is the I/O shell that connects the pure proposer
 * (register/register-core.ts) to the bus and to the local replica.
 *
 * ```
 * changeDirectly ─▶ fast-path ─────▶ the bus, then the local replica
 * change, submit ─▶ fast-path, if the write is small and its ballot is cached
 *                └▶ register-core ─▶ replica-asks ─▶ the local replica and the bus
 * read ─▶ row-reads ─▶ read-groups, or read-core ─▶ a no-op write if the replicas keep disagreeing
 * ```
 *
 * Invariants:
 * - After a restart, the node proposes nothing until its hybrid logical clock is close to the wall clock (`isReady`),
 *   because other nodes would refuse its ballots. Requests that arrive before then wait, up to their deadlines.
 * - A single timer serves all timeouts. `RegisterCore` and `ReadCore` limit the number of writes and reads in progress.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { assert } from '../../util/assert.ts';
import { priority, type Priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { NodeName } from '../../cluster/swim-message.ts';
import { monotonicMs, type Timer } from '../../env/env.ts';
import type { CoordinatorOptions, CoordinatorReplica, CoordinatorView, RowLeases } from './coordinator-deps.ts';
import type { Hlc } from '../../keyspace/versions/hlc.ts';
import { type AskedChange, ReplicaAsks, REFUSED, UNSENT } from './replica-asks.ts';
import { isJournalRow, isSystemRow, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import type { AcceptRequest, ReplicaAnswer, ReplicaRequest } from '../register/replica-message.ts';
import { NotChosen } from './learner-reply.ts';
import { MissedWrites } from './missed-writes.ts';
import { RowBallots } from './row-ballots.ts';
import { type LookElsewhere, RowReads } from './row-reads.ts';
import { RegisterCore } from '../register/register-core.ts';
import { MAX_CHANGES, PHASE_TIMEOUT_MS, transferMs } from '../register/register-limits.ts';
import { HandlerRunner, maxBatchOn } from './handler-runner.ts';
import type { ChangeOutcome, Held, RegisterEffect } from '../register/register-deps.ts';
import { RowCatchUp } from './row-catch-up.ts';
import { isDelta } from '../../keyspace/state/row-state.ts';
import {
  ChangeOf,
  type NoOpDone,
  NoOpWrite,
  type DirectTask,
  type ElementsSent,
  learnersOf,
  type ReadDone,
  type RowChange,
  type RowTask,
} from './row-tasks.ts';
import { compareVersions, type Version } from '../../keyspace/versions/version.ts';
import type { RowLock } from '../../keyspace/state/row-lock.ts';
import { FastPath } from './fast-path.ts';
import { hook, type Hooked, Hooks } from '../../util/hooks.ts';
import { Emitter } from '../../util/emitter.ts';
import { lateOf, downOf } from '../register/quorum.ts';

export type { ReadFailure, ReadOutcome, RowChange, RowTask, Whole } from './row-tasks.ts';

/**
 * How often to check, after a restart, whether the hybrid logical clock is close enough to the wall clock for this node
 * to propose.
 */
const READY_POLL_MS = 10;

/**
 * This node detects its own stalls: a timer fires every PULSE_MS, and a gap of more than STALL_MS between two firings
 * counts as a stall. After a stall of roughly that length, other nodes may have switched to another coordinator for
 * this node's rows, since they consider a peer unhealthy after 400 ms of silence.
 */
const PULSE_MS = 50;
const STALL_MS = 250;

/**
 * When this node resumes coordinating its rows after a restart or a stall, it delays its writes by this long. The delay
 * lets the replicas that coordinated in its place finish their writes. Two coordinators of one row would outbid each
 * other's ballots and make the outcome of writes uncertain.
 */
const TAKE_OVER_MS = 100;

/**
 * The delay before a write is passed to another replica, because that one coordinates the row or has the elements of its
 * large collection. That replica may send the write straight back, so the delay prevents a
 * tight loop.
 */
const PASS_ON_MS = 10;

/** A request that waits because this node has just restarted or stalled, and may not propose writes yet. */
interface Early {
  readonly deadlineMs: number;
  start(): void;
  overdue(): void;
}

/** Writes to leased slots go through their lease. */
export const ROW_LEASES = hook<RowLeases>('row leases', 'cluster');

/** What the coordinator needs from the layer of transactions. */
export interface RowLocks {
  endLock(row: RowName, lock: RowLock): void;
  /** Has the lock resolved unless its transaction removes it soon. */
  watchLock(row: RowName, lock: RowLock): void;
  readonly lookElsewhere: LookElsewhere;
}

export const ROW_LOCKS = hook<RowLocks>('row locks', 'cluster');

/** With so many replicas, the others are a majority without this node. */
const MIN_REPLICAS_WITH_SPARE = 3;

export class Coordinator {
  private readonly env: CoordinatorOptions['env'];
  private readonly view: CoordinatorView;
  private readonly asks: ReplicaAsks;
  private readonly replica: CoordinatorReplica;
  readonly copies: CoordinatorOptions['copies'];
  private readonly hlc: Hlc;
  /** Identifies this node in its ballots. */
  readonly actor: number;
  /** The newest stamp that an earlier process of this node may have issued. */
  readonly earlierStamp: number;
  /**
   * The versions that this node proposed and announced in an early reply to a forwarded write, but that were then not
   * chosen. The forwarding node may ask about them (learner-reply.ts).
   */
  readonly notChosen: NotChosen;
  private readonly ballots: RowBallots;
  private readonly register: RegisterCore<Uint8Array, RowTask, undefined>;
  private readonly fastPath: FastPath;
  private readonly runner: HandlerRunner;
  private readonly reads: RowReads;
  private readonly leasesHook: Hooked<RowLeases>;
  /** Emitted whenever a write may have ended. */
  readonly onChangeEnded = new Emitter();
  private readonly locks: Hooked<RowLocks>;
  private readonly missed: MissedWrites;
  private early: Early[] = [];
  private readyBefore = false;
  /**
   * No write starts before this time. After a restart or a stall, this lets the replicas that coordinated in this
   * node's place finish their writes.
   */
  private beginsAtMs = 0;
  private hasBegun = false;
  private readonly met = new Set<NodeName>();
  private readonly catchUp: RowCatchUp;
  private lastPulseMs: number;
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;
  private readonly life = new Lifetime();
  private readonly interest: CoordinatorOptions['interest'];
  /** Counters for INFO. */
  readonly counts = {
    changes: 0,
    directChanges: 0,
    collisions: 0,
    reads: 0,
    repairs: 0,
    settles: 0,
    uncertain: 0,
    noQuorum: 0,
    overloaded: 0,
  };

  constructor(options: CoordinatorOptions) {
    const { env, view, replica, hlc, edges, hooks = new Hooks() } = options;
    this.leasesHook = hooks.use(ROW_LEASES);
    this.locks = hooks.use(ROW_LOCKS);
    this.interest = options.interest;
    this.env = env;
    this.view = view;
    this.asks = new ReplicaAsks(options, (from, asked, answer) => this.answeredChange(from, asked, answer));
    this.replica = replica;
    this.ballots = new RowBallots(replica);
    this.copies = options.copies;
    this.hlc = hlc;
    this.actor = options.actor;
    this.earlierStamp = hlc.newest;
    this.notChosen = new NotChosen(hlc.newest);
    const giveUp = options.giveUp ?? ignored;
    this.missed = new MissedWrites({
      keepHint: options.keepHint ?? (() => false),
      read: (row, found, over) =>
        this.read(row, 'none', this.nowMs() + PHASE_TIMEOUT_MS, (outcome) => {
          if (outcome.kind === 'done') found(outcome.version, outcome.state);
          over();
        }),
      versionAt: (target, row, told) =>
        this.deliver(target, { kind: 'read', row, digest: true }, priority.REPAIR, (answer) => {
          told(answer.kind === 'held' ? answer.version : undefined);
        }),
      giveUp,
      isLeaving: (target, slot) => {
        const { incoming } = view.replicas(slot);
        return incoming.length > 0 && !incoming.includes(target) && !view.isHealthy(target);
      },
    });
    this.catchUp = new RowCatchUp({
      timers: env.timers,
      nowMs: () => this.nowMs(),
      patienceMs: (member) => view.patienceMs(member),
      isAtWork: (row) => this.fastPath.isAtWork(row) || this.register.isAtWork(row),
      isCopied: (state) => this.isCopied(state),
      read: (row, elements, done) => this.read(row, elements, this.nowMs() + PHASE_TIMEOUT_MS, done),
      deliver: (to, request, answered) => this.deliver(to, request, priority.REPAIR, answered),
    });
    this.register = new RegisterCore<Uint8Array, RowTask, undefined>({
      deps: {
        actor: options.actor,
        clock: hlc,
        random: () => env.random.next(),
        replicas: (slot) => view.replicas(slot),
        // An ACCEPT carries the epoch that is current when it is sent, not that of its PREPARE. So it may be sent only
        // if the slot's replica set has not changed since the PREPARE.
        mayAccept: (slot, replicas) => view.replicas(slot) === replicas,
        held: (row) => replica.held(row),
        learnersOf,
        looks: (task) => task.looks === true,
        isFence: (task) => task.isFence === true,
        isImpatient: (task) => task.isImpatient === true,
        needsNewStamp: (row, ballot, value) => edges?.needsNewStamp(row, ballot, value) === true,
        lateOf: (tally) => lateOf(view, tally),
        silentMs: (member) => view.silentMs(member),
        downOf: (tally) => downOf(view, tally),
        remoteRttMs: () => view.remoteRttMs(),
        transferMs: (value) => transferMs(value?.length ?? 0),
        maxBatchOn,
        mayPassOn: (row, tasks) => this.runner.mayPassOn(row, tasks),
        run: (row, changes, value, ballot, version) =>
          this.runner.run(row, changes, this.runner.ownCopyOf(row, value, version), ballot),
      },
      ballots: this.ballots,
      ...(options.limits === undefined ? {} : { limits: options.limits }),
    });
    this.runner = new HandlerRunner({
      self: () => view.self,
      timers: env.timers,
      replica,
      copies: this.copies,
      asks: this.asks,
      missed: this.missed,
      edges,
      core: () => this.register,
      isNewReplica: (member, slot) => !this.view.replicas(slot).current.includes(member),
      hasStandIn: options.hasStandIn ?? (() => false),
      loaded: (row) => this.carryOut(this.register.step({ kind: 'loaded', row }, this.nowMs())),
      ask: (attempt, to, request) => this.askForChange({ attempt, request }, [to]),
      answered: (attempt, to, request, answer) => this.answeredChange(to, { attempt, request }, answer),
    });
    this.fastPath = new FastPath({
      timers: env.timers,
      view,
      bus: options.bus,
      replica,
      ballots: this.ballots,
      register: this.register,
      missed: this.missed,
      edges,
      giveUp,
      interest: this.interest,
      counts: this.counts,
      takesDirect: options.takesDirect ?? (() => false),
      answerOf: (from, outcome) => this.asks.answerOf(from, outcome),
      ask: (asked, to) => this.askForChange(asked, to),
      answered: (from, asked, answer) => this.answeredChange(from, asked, answer),
      tellCore: (attempt, from, answer) => this.tellCore(attempt, from, answer),
      wholeOf: (row) => this.runner.wholeOf(row),
      onChangeEnded: () => this.onChangeEnded.emit(),
      nowMs: () => this.nowMs(),
    });
    this.lastPulseMs = this.nowMs();
    this.life.own(env.jobs.every({ name: 'stall-watch', intervalMs: PULSE_MS }, () => this.noteStall()));
    this.reads = new RowReads({
      ...options,
      history: replica.history,
      asks: this.asks,
      counts: this.counts,
      nowMs: () => this.nowMs(),
      repair: (to, request) => {
        const { row, ballot, value } = request;
        // The replica is probably about to receive the delta, and a hint would bring it the whole collection.
        if (isDelta(value)) this.missed.refused({ target: to, row, ballot, sinceMs: this.nowMs() });
        else this.deliver(to, request, priority.REPAIR, ignored);
      },
      // A no-op write that a read needs must bypass `submit`. `submit` delays a row's writes while a hint for the row
      // is being delivered, and that delivery may itself be waiting for this read (row-catch-up.ts).
      change: (row, task, deadlineMs) => this.coordinate(row, task, deadlineMs),
      waits: () => this.wakeInTime(),
      lookElsewhere: (...read) => this.locks.provider?.lookElsewhere(...read) === true,
    });
  }

  get leases(): RowLeases | undefined {
    return this.leasesHook.provider;
  }

  get history(): CoordinatorReplica['history'] {
    return this.replica.history;
  }

  /** Returns the node's monotonic time, to which all deadlines here refer. */
  nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  /** The number of unanswered writes and reads. */
  get pending(): number {
    return (
      this.register.pending + this.reads.pending + this.missed.pending + this.early.length + (this.leases?.pending ?? 0)
    );
  }

  /**
   * Returns a version above all that this node has issued. Throws an `EngineError` with the code `refused` if the clock
   * cannot issue a timestamp at the moment.
   */
  newVersion(): Version {
    return { stamp: this.hlc.next(), actor: this.actor };
  }

  /** Returns the local copy of the row, or undefined if this node is not a replica or the row is not in memory. */
  held(row: RowName): Held<Uint8Array> | undefined {
    return this.replica.held(row);
  }

  /** Whether the state is a collection so large that replicas copy it in parts (replica/row-copies.ts). */
  isCopied(state: Uint8Array | undefined): boolean {
    return this.copies?.isCopied(state) === true;
  }

  /** Returns the replicas in the order in which a read should ask them. */
  rank(members: readonly MemberId[], changingMask = 0): readonly MemberId[] {
    return this.reads.ranking.rank(members, changingMask);
  }

  /** Returns how long a read waits for these replicas before it asks others too. */
  hedgeAfterMs(members: readonly MemberId[]): number {
    return this.reads.ranking.hedgeAfterMs(members);
  }

  /**
   * Whether this node is fit to coordinate writes to the slot: its clock is ready, and it is not far behind in copying the
   * slot's large collections. With a full disk it cannot copy them at all, and their commands would wait for that in vain.
   */
  mayCoordinate(slot: number): boolean {
    const { copies } = this;
    if (copies?.lacksSpace === true && this.view.replicas(slot).current.length >= MIN_REPLICAS_WITH_SPARE) return false;
    return this.isReady && copies?.isFarBehind(slot) !== true;
  }

  /** Whether this node knows the time, and other nodes accept its ballots. */
  get isReady(): boolean {
    const { isReady } = this.hlc;
    if (isReady) this.readyBefore = true;
    // Until this node's clock is ready, its peers use another replica as the coordinator of its rows. Delay this
    // node's first writes, so that the writes in flight at that replica can finish.
    else this.beginsAtMs = this.nowMs() + TAKE_OVER_MS;
    return isReady;
  }

  /**
   * Proposes `change` from this node, which need not be a replica of the row. Calls `done` once, at the latest one
   * phase timeout after the deadline.
   */
  change<R>(row: RowName, change: RowChange<R>, deadlineMs: number, done: (outcome: ChangeOutcome<R>) => void): void {
    this.submit(row, new ChangeOf(change, done, 'whole'), deadlineMs);
  }

  /**
   * Proposes a write that needs only the row's head. `change` may therefore be given a large collection without its
   * elements.
   */
  changeHead<R>(
    row: RowName,
    change: RowChange<R>,
    deadlineMs: number,
    done: (outcome: ChangeOutcome<R>) => void,
  ): void {
    this.submit(row, new ChangeOf(change, done, 'none'), deadlineMs);
  }

  /** Proposes a write from this node. `change` and `changeHead` are convenience wrappers around this method. */
  submit(row: RowName, task: RowTask, deadlineMs: number): void {
    if (this.catchUp.isBusy && this.catchUp.holdsBack(row, task, () => this.submit(row, task, deadlineMs))) return;
    this.coordinate(row, task, deadlineMs);
  }

  /**
   * Proposes a direct write on the fast path, even if another node coordinates the row. Returns false, with no effect,
   * if the write must go to the coordinator. If this node already has a direct write of the row in progress, one
   * further write may wait for it to end, which is much cheaper than forwarding.
   */
  changeDirectly(row: RowName, task: DirectTask, deadlineMs: number, nowMs = this.nowMs(), mayWait = true): boolean {
    if (this.life.isOver || !this.mayBegin(nowMs) || this.leases?.keeps(slotOfRow(row)) === true) return false;
    if (!this.fastPath.proposeDirect(row, task, this.interest?.watched(row, task) ?? task, deadlineMs, nowMs)) {
      return mayWait && this.changeNext(row, task, deadlineMs);
    }
    this.hasBegun = true;
    this.counts.changes++;
    this.counts.directChanges++;
    this.wakeInTime();
    return true;
  }

  /** Reads the row from disk if `changeDirectly` has just failed for lack of it, and otherwise returns undefined. */
  fetchForDirect(row: RowName): Promise<void> | undefined {
    return this.replica.fetchBase(row);
  }

  private changeNext(row: RowName, task: DirectTask, deadlineMs: number): boolean {
    return this.fastPath.whenRowIsFree(row, () => {
      if (!this.changeDirectly(row, task, deadlineMs, this.nowMs(), false)) task.collided();
    });
  }

  /**
   * Calls `submitAll`, and starts the writes that it submits only after it has returned, so that the writes of one row
   * share an ACCEPT.
   */
  together(submitAll: () => void): void {
    this.register.hold();
    submitAll();
    this.carryOut(this.register.step({ kind: 'begin' }, this.nowMs()));
  }

  /**
   * Whether this node has writes in progress in any slot for which `has` returns true. Writes of internal rows other than
   * journals, such as transaction records, do not count.
   */
  isAtWork(has: (slot: number) => boolean): boolean {
    const isSuch = (row: RowName): boolean => has(slotOfRow(row)) && (!isSystemRow(row) || isJournalRow(row));
    return this.fastPath.hasWork(isSuch) || this.register.hasWork(isSuch);
  }

  /** Whether this node has a write of the row in progress. */
  isWriting(row: RowName): boolean {
    return this.register.pending > 0 && (this.fastPath.isAtWork(row) || this.register.isAtWork(row));
  }

  /** An upper bound of all stamps that this node has issued or observed. */
  get newestStamp(): number {
    return this.hlc.newest;
  }

  /**
   * Advances the clock past another node's timestamp. Returns false if the timestamp is too far ahead of the wall
   * clock.
   */
  observe(stamp: number): boolean {
    return this.hlc.observe(stamp);
  }

  private coordinate(row: RowName, task: RowTask, deadlineMs: number): void {
    if (this.leases?.take(row, task, deadlineMs) === true) return;
    const nowMs = this.nowMs();
    if (this.life.isOver || !this.mayBegin(nowMs)) {
      this.whenReady(
        deadlineMs,
        () => this.coordinate(row, task, deadlineMs),
        () => task.done({ kind: 'no-quorum' }),
      );
      return;
    }
    this.hasBegun = true;
    this.counts.changes++;
    const change = this.interest?.watched(row, task) ?? task;
    if (this.fastPath.propose(row, change, deadlineMs, nowMs)) {
      this.wakeInTime();
      return;
    }
    assert(!this.fastPath.isAtWork(row), 'the fast path must hand a row over before the core writes it');
    this.carryOut(this.register.step({ kind: 'submit', row, change, deadlineMs }, nowMs));
  }

  /** Whether this node may start a write. */
  mayBegin(nowMs: number): boolean {
    return this.isReady && nowMs >= this.beginsAtMs;
  }

  /**
   * Repairs a row by a no-op write at its coordinator, after a replica has missed or refused a version. Calls `done`
   * once, whatever the outcome.
   */
  repairByNoOpWrite(row: RowName, done: () => void = ignored): void {
    this.reads.settle(row, { elements: 'none', done }, this.nowMs() + PHASE_TIMEOUT_MS);
  }

  /** Like `repairByNoOpWrite`, but the outcome is `done` only if that very write was chosen. */
  rewrite(row: RowName, deadlineMs: number, done: NoOpDone): void {
    if (this.locks.provider?.lookElsewhere(row, 'none', deadlineMs, done) === true) return;
    this.submit(row, new NoOpWrite(done, () => this.rewrite(row, deadlineMs, done)), deadlineMs);
  }

  /**
   * Reads the row at a quorum, without resolving a transaction's lock on it. Commands use reads/row-reader.ts instead,
   * which resolves locks.
   */
  read(row: RowName, elements: ElementsSent, deadlineMs: number, done: ReadDone): void {
    this.reads.start(row, elements, deadlineMs, done);
  }

  /** Resolves a transaction's lock on a row in the background. */
  endLock(row: RowName, lock: RowLock): void {
    this.locks.provider?.endLock(row, lock);
  }

  watchLock(row: RowName, lock: RowLock): void {
    this.locks.provider?.watchLock(row, lock);
  }

  /**
   * Drops all cached ballots, because other nodes may have coordinated this node's rows in the meantime. Writes under
   * those ballots could be refused by some replicas and become uncertain. Called when a peer becomes healthy again, and
   * after this process has stalled.
   */
  forgetBallots(): void {
    this.ballots.clear();
  }

  /**
   * Reports that a peer has become healthy. At the first time since this node's start, the peer may still be coordinating
   * this node's rows. So the first writes are delayed, until the peer's writes have finished.
   */
  meet(peer: NodeName): void {
    if (this.hasBegun || this.met.has(peer)) return;
    this.met.add(peer);
    this.beginsAtMs = this.nowMs() + TAKE_OVER_MS;
  }

  private noteStall(): void {
    const nowMs = this.nowMs();
    if (nowMs - this.lastPulseMs > STALL_MS) {
      this.forgetBallots();
      this.beginsAtMs = nowMs + TAKE_OVER_MS;
    }
    this.missed.sweep(nowMs);
    this.lastPulseMs = nowMs;
  }

  /** Stops the timers. Requests in progress are never answered. */
  close(): void {
    this.life.end();
    this.runner.close();
    this.timer = undefined;
    this.early = [];
  }

  // --- effects -----------------------------------------------------------------------------------------------------

  private carryOut(effects: RegisterEffect<Uint8Array, RowTask, undefined>[]): void {
    for (let i = 0; i < effects.length; i++) {
      const effect = effects[i] as RegisterEffect<Uint8Array, RowTask, undefined>;
      switch (effect.kind) {
        case 'ask':
          this.askForChange(effect, effect.to);
          break;
        case 'whole':
          this.runner.sendWhole(effect.attempt, effect.to, effect.request);
          break;
        case 'reply':
          this.count(effect.outcome);
          if (effect.outcome.kind === 'done') this.missed.chosen(effect.outcome.version);
          effect.change.done(effect.outcome);
          if (effect.chosen) this.interest?.noteChosen(effect.chosen.row, effect.change, effect.chosen.value);
          break;
        case 'pass-on':
          this.life.after(this.env.timers, PASS_ON_MS, () => effect.change.passOn?.());
          break;
        case 'tell-learner':
          effect.change.tellLearner?.(effect.version, effect.learner);
          break;
        case 'learn':
          this.view.learn(effect.from, effect.epoch);
          break;
      }
    }
    this.onChangeEnded.emit();
    this.wakeInTime();
  }

  private count(outcome: ChangeOutcome<undefined>): void {
    if (outcome.kind === 'uncertain') this.counts.uncertain++;
    else if (outcome.kind === 'no-quorum') this.counts.noQuorum++;
    else if (outcome.kind === 'overloaded') this.counts.overloaded++;
  }

  // --- requests and answers ------------------------------------------------------------------------------------------

  private askForChange(asked: AskedChange, replicas: readonly MemberId[]): void {
    assert(this.readyBefore, 'a node must not propose before its clock is ready');
    const { row } = asked.request;
    const isJournal = isJournalRow(row);
    for (const to of replicas) {
      // Never send a request about a lease's journal to a node that is not known to support leases. An earlier release
      // would mistake the journal for an ordinary row.
      const isForeign = isJournal && this.leases?.knows(to) !== true;
      if (isForeign || this.asks.isLeftOut(to, row)) this.answeredChange(to, asked, UNSENT);
      else this.asks.askForChange(to, asked);
    }
  }

  private answeredChange(to: MemberId, { attempt, request }: AskedChange, answer: ReplicaAnswer<Uint8Array>): void {
    const { kind } = answer;
    const isOver = !this.register.isUnderWay(attempt);
    // An acceptance after the attempt has ended needs no action. It is usually the last replica's vote, which arrives
    // after the majority.
    if (kind === 'accepted' && isOver) return;
    const nowMs = this.nowMs();
    // A replica that refused the ACCEPT because it has promised a higher ballot may need a hint too. It does not have
    // this version, and the proposer of the higher ballot may never send the write that would bring it up to date.
    // A later state of a journal does not replace this one, since it lacks this entry's rows.
    const lacks =
      kind === 'conflict' &&
      request.kind === 'accept' &&
      (compareVersions(answer.held, request.ballot) < 0 || isJournalRow(request.row));
    if (request.kind === 'accept' && (lacks || kind === 'unsent' || kind === 'unable' || kind === 'need')) {
      if (isJournalRow(request.row)) this.missed.entry(to, request, isOver ? undefined : nowMs);
      else if (isOver) this.missed.late(to, request.row);
      else if (kind !== 'need') this.missed.undecided(to, request, nowMs);
    }
    if (isOver && answer.kind === 'conflict') {
      this.fastPath.handOver(request.row, nowMs);
      this.register.outpromised(request.row, answer.max);
    }
    this.tellCore(attempt, to, answer, nowMs);
  }

  private tellCore(attempt: number, from: MemberId, answer: ReplicaAnswer<Uint8Array>, nowMs = this.nowMs()): void {
    this.carryOut(this.register.step({ kind: 'answer', attempt, from, answer }, nowMs));
  }

  /**
   * Delivers a hint at low priority. The hint for a large collection does not contain the elements, so row-catch-up.ts
   * reads the collection and delivers that.
   */
  deliverHint(
    to: MemberId,
    request: AcceptRequest<Uint8Array>,
    answered: (answer: ReplicaAnswer<Uint8Array>) => void,
  ): void {
    if (!isDelta(request.value)) this.deliver(to, request, priority.REPAIR, answered);
    else if (this.life.isOver) answered(REFUSED);
    else this.catchUp.deliver(to, request, answered);
  }

  /** Brings a chosen write to a replica that has missed it: at once if possible, and otherwise as a hint. */
  deliverChosen(target: MemberId, request: AcceptRequest<Uint8Array>): void {
    const { row, ballot } = request;
    if (!this.view.isHealthy(target)) this.missed.repair(target, request);
    else {
      this.deliver(target, request, priority.CLIENT, ({ kind }) => {
        if (kind === 'conflict') this.missed.refused({ target, row, ballot, sinceMs: this.nowMs() });
        else if (kind !== 'accepted') this.missed.repair(target, request);
      });
    }
  }

  /**
   * Sends a request outside of any Paxos attempt, for hints, repair and levels other than `quorum`. The replica may be
   * this node. Calls `answered` at most once, possibly synchronously.
   */
  deliver(
    to: MemberId,
    request: ReplicaRequest<Uint8Array>,
    level: Priority,
    answered: (answer: ReplicaAnswer<Uint8Array>) => void,
  ): void {
    this.asks.ask(to, request, level, answered);
  }

  // --- time --------------------------------------------------------------------------------------------------------

  private wakeInTime(): void {
    const wantedMs = Math.min(this.fastPath.wakeAtMs, this.register.wakeAtMs, this.reads.wakeAtMs);
    if (wantedMs >= this.timerAtMs || this.life.isOver) return;
    this.wakeAt(wantedMs);
  }

  private wakeAt(atMs: number): void {
    this.timer?.cancel();
    this.timerAtMs = atMs;
    this.timer = this.life.after(this.env.timers, Math.max(0, Math.ceil(atMs - this.nowMs())), this.onTimer);
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    this.timerAtMs = Number.POSITIVE_INFINITY;
    if (this.life.isOver) return;
    const nowMs = this.nowMs();
    this.fastPath.wake(nowMs);
    if (this.register.wakeAtMs <= nowMs) this.carryOut(this.register.step({ kind: 'wake' }, nowMs));
    this.reads.wake(nowMs);
    if (this.early.length > 0) this.startEarly(nowMs);
    this.wakeInTime();
  };

  /**
   * Calls `start` once this node may propose. Calls `overdue` instead if the deadline passes first, or if too many
   * requests are already waiting.
   */
  whenReady(deadlineMs: number, start: () => void, overdue: () => void): void {
    if (this.life.isOver) return;
    if (this.early.length >= MAX_CHANGES) {
      overdue();
      return;
    }
    this.early.push({ deadlineMs, start, overdue });
    const wantedMs = this.nowMs() + READY_POLL_MS;
    if (wantedMs < this.timerAtMs) this.wakeAt(wantedMs);
  }

  private startEarly(nowMs: number): void {
    const waiting = this.early;
    this.early = [];
    for (const each of waiting) {
      if (this.mayBegin(nowMs)) each.start();
      else if (each.deadlineMs <= nowMs) each.overdue();
      else this.early.push(each);
    }
    if (this.early.length > 0 && nowMs + READY_POLL_MS < this.timerAtMs) this.wakeAt(nowMs + READY_POLL_MS);
  }
}

function ignored(): void {
  return;
}
