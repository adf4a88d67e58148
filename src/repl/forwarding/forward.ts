/**
 * Forwards a write to the node that should run it, and handles the answer (docs/design/forwarding.md).
 *
 * ```
 * not sent, busy, or declined      the write had no effect: try the next healthy replica, and at last this node
 * answered                         pass the answer to the task
 * unknown command                  the write had no effect: the node runs an earlier release
 * learner reply                    pass it on once this node's copy has that version, durably (learner-reply.ts)
 * postponed                        the write had no effect: send it again (tracked-request.ts)
 * no answer, failed, uncertain     resend a read; find the outcome of a tracked write (outcomes.ts); else uncertain
 * the node is late                 hedge: the same, but the answer to a tracked write still counts if it comes first
 * ```
 *
 * The caller encodes the request and decodes the answer. This file reads only the first byte of an answer.
 *
 * Invariants:
 * - A write is sent to a second node only when it is certain that the first one has not made it, and never will.
 * - A forwarded write ends once, at the latest about `PHASE_TIMEOUT_MS` after its deadline. The forwarder stops waiting
 *   soon after the target becomes unhealthy, so that a hanging node does not hold up clients.
 * - The number of forwarded writes in flight is bounded.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { retryMs } from '../../background/retry.ts';
import { pooledCopy, textOf } from '../../util/bytes.ts';
import { monotonicMs, type Env, type Timer } from '../../env/env.ts';
import type { Asker } from '../../cluster/bus-batch.ts';
import { busMethod, METHOD_ANSWERED, METHOD_BUSY } from '../../cluster/bus-method.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { CoordinatorBus, RowLeases } from '../coordinator/coordinator-deps.ts';
import {
  decodeLearnerReply,
  encodeQuestion,
  isLearnerReply,
  LEARNER,
  UNCERTAIN,
} from '../coordinator/learner-reply.ts';
import type { Outcomes, Tracking } from './outcomes.ts';
import type { PassedReplies } from './passed-replies.ts';
import { decodePostponed, encodeTracked } from './tracked-request.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import { method } from '../../cluster/rpc.ts';
import { wire } from '../../util/wire.ts';
import { hook, type Hooked, type Hooks } from '../../util/hooks.ts';
import { assert } from '../../util/assert.ts';
import { lateOf, tallyOf } from '../register/quorum.ts';
import { type ForwardTask, type Learned, Underway } from './underway.ts';
import { coordinatorOrder } from '../../cluster/staying-replicas.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';

export type { ForwardFailure, ForwardTask } from './underway.ts';

/** The first byte of an answer that declines a request. The answering node has not started the request. */
export const NOT_NOW = 0;

/** The most requests in flight. Further requests are refused before anything is sent. */
const MAX_FORWARDED = 100_000;

/** How often the forwarder checks whether a request in flight was sent to a node that has failed since. */
const CHECK_INTERVAL_MS = 25;

/** The same while a request to a late node may yet be hedged. */
const HEDGE_CHECK_MS = 4;

/** No write is hedged while the outcomes of this many are being looked up. */
const MAX_HEDGES = 2_048;

/**
 * A coordinator may reply before a write is chosen (learner-reply.ts). Such a reply is valid once this node has durably
 * accepted the write's version. This node waits this long for that, and then asks the coordinator whether the version
 * was chosen.
 */
const OWN_COPY_MS = 50;

/**
 * How long this node stops asking for early replies (learner-reply.ts) after it could not confirm one by itself. That
 * happens if its own copy of the key does not get the reply's version in time.
 */
const LEARNER_COOLDOWN_MS = 1_000;

/** With this many requests in flight, the processor limits the rate, and the notices of passed-replies.ts would lower it. */
const MAX_PASSED = 16;

/**
 * The error text with which a node of any release refuses a forwarded command that it does not know. The node has run
 * no part of the request.
 */
export const UNKNOWN_COMMAND = 'a command that this node does not know';

/** What the forwarder needs from this node's replica. `Replica` implements it. */
export interface ForwarderReplica {
  acceptedAt(row: RowName, version: Version): number | undefined;
  whenDurable(sequence: number, run: () => void): void;
}

/** Its payloads are specified in routing/codecs/, and are written and read in place. */
export const FORWARD = method({
  name: 'FORWARD',
  number: busMethod.FORWARD,
  since: '967697f',
  route: "client's node → coordinator or leaseholder",
  purpose: 'run a command, a transaction or a step of one',
  request: wire.rest,
  answer: wire.rest,
});

type ForwarderLeases = Pick<RowLeases, 'leaseholderOf' | 'declined'>;

/** Writes to leased slots are forwarded to the leaseholder. */
export const LEASEHOLDERS = hook<ForwarderLeases>('leaseholders', 'cluster');

export class Forwarder implements Asker<Underway> {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly view: ClusterView;
  private readonly bus: CoordinatorBus;
  private readonly replica: ForwarderReplica;
  private readonly mayCoordinate: (slot: number) => boolean;
  private readonly leasesHook: Hooked<ForwarderLeases>;
  /** Until this time, this node does not ask coordinators for early replies (learner-reply.ts). */
  private noLearnerUntilMs = 0;
  private readonly underway: Underway[] = [];
  private timer: Timer | undefined = undefined;
  private timerAtMs = Number.POSITIVE_INFINITY;
  /** The number of writes whose answer was lost, and whose outcome is being looked up. */
  private inDoubt = 0;
  private readonly life = new Lifetime();
  readonly outcomes: Outcomes | undefined;
  readonly passed: PassedReplies | undefined;
  /** Counters for INFO, since the node started. */
  readonly counts = {
    forwarded: 0,
    forwardedAgain: 0,
    forwardsForetold: 0,
    forwardsAsked: 0,
    forwardsUncertain: 0,
    forwardsHedged: 0,
  };

  /** `mayCoordinate` returns whether this node is ready to coordinate writes in a slot. */
  constructor(options: {
    env: Pick<Env, 'clock' | 'timers'>;
    view: ClusterView;
    bus: CoordinatorBus;
    replica: ForwarderReplica;
    mayCoordinate(slot: number): boolean;
    outcomes?: Outcomes;
    passed?: PassedReplies;
    hooks: Hooks;
  }) {
    this.leasesHook = options.hooks.use(LEASEHOLDERS);
    this.outcomes = options.outcomes;
    this.passed = options.passed;
    this.passed?.listen((id, answer) => this.passedOn(id, answer));
    this.env = options.env;
    this.view = options.view;
    this.bus = options.bus;
    this.replica = options.replica;
    this.mayCoordinate = (slot) => options.mayCoordinate(slot);
    this.view.onLateness(() => this.checkIn(0));
  }

  get leases(): ForwarderLeases | undefined {
    return this.leasesHook.provider;
  }

  get pending(): number {
    return this.underway.length + this.inDoubt;
  }

  /**
   * Returns the node that should coordinate writes in `slot`: the leaseholder, else the first prompt replica, else
   * a late one, else this node. Members in `declined` are skipped.
   */
  coordinatorOf(slot: number, declined?: readonly MemberId[]): MemberId {
    const { view } = this;
    const writer = this.leases?.leaseholderOf(slot);
    if (writer !== undefined && declined?.includes(writer) !== true) return writer;
    const order = coordinatorOrder(view, view.replicas(slot));
    let late: MemberId | undefined;
    for (let i = 0; i < order.length; i++) {
      const replica = order[i] as MemberId;
      if (declined?.includes(replica) === true) continue;
      if (!(replica === view.self ? this.mayCoordinate(slot) : view.isHealthy(replica))) continue;
      if (!view.isLate(replica) && !view.standsBack(replica)) return replica;
      late ??= replica;
    }
    return late ?? view.self;
  }

  /**
   * Whether this node should run a write in `slot` that another has forwarded in `epoch`. A late node leaves it to its stand-in.
   * A sender that has not heard of the slot's move may have chosen the former coordinator, which would outbid the present one.
   */
  takesForwarded(slot: number, epoch: number): boolean {
    const { view } = this;
    if (!this.mayCoordinate(slot)) return false;
    const isUninformed = epoch < (view.topology?.epoch ?? 0) && view.replicas(slot).incoming.length > 0;
    return (!isUninformed && !view.isLate(view.self)) || this.coordinatorOf(slot) === view.self;
  }

  /**
   * Returns the value for the `learner` field of a forwarded request. This node's member id asks the coordinator for an
   * early reply, which this node confirms with its own copy of the key (learner-reply.ts). Zero asks for an ordinary
   * reply. If the write has an id and a `target`, another shard of this machine may stand in (passed-replies.ts).
   */
  learnerFor(slot: number, target?: MemberId): MemberId {
    const { view } = this;
    const { current } = view.replicas(slot);
    if (!current.includes(view.self)) {
      const isWorthIt = target !== undefined && this.underway.length < MAX_PASSED;
      return isWorthIt ? (this.passed?.learnerAmong(current, target) ?? 0) : 0;
    }
    if (this.noLearnerUntilMs !== 0 && this.nowMs() >= this.noLearnerUntilMs) this.noLearnerUntilMs = 0;
    return this.noLearnerUntilMs === 0 ? view.self : 0;
  }

  /** Sends a request to `target`, which is another node. The deadline is on the monotonic clock. */
  forward(target: MemberId, row: RowName, payload: Uint8Array, task: ForwardTask, deadlineMs: number): void {
    if (this.pending >= MAX_FORWARDED) {
      task.failed('overloaded');
      return;
    }
    this.counts.forwarded++;
    this.send(new Underway(row, payload, task, deadlineMs, target));
  }

  close(): void {
    this.life.end();
    this.outcomes?.close();
    this.timer = undefined;
    for (const each of this.underway) each.isOver = true;
    this.underway.length = 0;
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  private send(change: Underway): void {
    assert(change.place < 0 && !change.isOver, 'a request is in flight to one node at a time');
    change.place = this.underway.push(change) - 1;
    const { task, request } = change;
    if (task.recovery === 'row' || task.recovery === 'transaction') {
      change.tracking = this.outcomes?.track(
        change.target,
        task.firstRow ?? change.row,
        task.recovery,
        change.postponed,
        change.runMs,
        task.anchor,
      );
      change.payload = change.tracking === undefined ? request : encodeTracked(change.tracking, request);
    }
    change.sentMs = this.nowMs();
    change.epoch = this.view.topology?.epoch ?? 0;
    change.isHedged = false;
    this.checkIn(this.view.isLate(change.target) ? HEDGE_CHECK_MS : CHECK_INTERVAL_MS, change.sentMs);
    this.bus.ask(this.view.nameOf(change.target), change, this, change);
  }

  private remove(change: Underway): void {
    const { underway } = this;
    assert(underway[change.place] === change, 'only a request in flight is removed');
    const last = underway.pop();
    if (last !== undefined && last !== change) {
      underway[change.place] = last;
      last.place = change.place;
    }
    change.place = -1;
    if (change.tracking !== undefined) this.outcomes?.release(change.tracking);
  }

  /** Called by the bus when a request has ended. */
  ended(outcome: BusOutcome, change: Underway): void {
    if (change.isOver) return;
    if (outcome.kind === 'answered') {
      const { method, payload } = outcome.message;
      if (method === METHOD_ANSWERED && isLearnerReply(payload)) {
        this.learned(change, payload);
        return;
      }
      if (method === METHOD_ANSWERED && payload.length > 0 && payload[0] !== NOT_NOW) {
        this.answered(change, payload);
        return;
      }
      this.remove(change);
      if (method === METHOD_BUSY || method === METHOD_ANSWERED) this.declined(change);
      else if (textOf(payload) === UNKNOWN_COMMAND) {
        change.end();
        change.task.failed('unknown-command');
      } else this.giveUp(change);
    } else if (outcome.kind === 'unsent') {
      this.remove(change);
      this.declined(change);
    } else this.giveUp(change);
  }

  private answered(change: Underway, payload: Uint8Array): void {
    const stamp = decodePostponed(payload);
    if (stamp !== undefined) {
      this.remove(change);
      this.outcomes?.postponed(change.target, stamp);
      change.postponed++;
      this.sendAgain(change, this.keepsTarget(change) ? change.target : undefined);
    } else if (payload[0] === UNCERTAIN[0] && change.task.recovery !== undefined) this.giveUp(change);
    else this.handAnswer(change, payload);
  }

  /**
   * Whether a postponed request goes to the same node again. A transaction may have gone there for the sake of its other
   * keys. Any other write returns to its coordinator, with which a second proposer would only duel.
   */
  private keepsTarget({ task, target, row, declined }: Underway): boolean {
    if (task.recovery !== 'transaction' || declined !== undefined || this.view.isLate(target)) return false;
    return this.leases?.leaseholderOf(slotOfRow(row)) === undefined;
  }

  private handAnswer(change: Underway, payload: Uint8Array, start = 0): void {
    this.remove(change);
    change.end();
    change.task.answered(payload, start, payload.length);
  }

  // --- learner replies ---------------------------------------------------------------------------------------------

  private learned(change: Underway, payload: Uint8Array): void {
    const notice = decodeLearnerReply(payload, change.row);
    if (notice === undefined) {
      this.giveUp(change);
      return;
    }
    this.counts.forwardsForetold++;
    const { row, version, start } = notice;
    const sequence = this.replica.acceptedAt(row, version);
    const isHere = sequence !== undefined;
    const reply = pooledCopy(payload);
    change.learned = { row, version, start, reply, sinceMs: this.nowMs(), isHere, isAsked: false };
    if (sequence === undefined) this.askIfChosen(change, change.learned);
    else {
      this.replica.whenDurable(sequence, () => {
        if (!change.isOver) this.handAnswer(change, reply, start);
      });
    }
  }

  private passedOn(id: number, answer: Uint8Array): void {
    const change = this.underway.find(({ tracking }) => tracking?.id === id);
    if (change === undefined || change.isOver) return;
    this.counts.forwardsForetold++;
    this.handAnswer(change, answer);
  }

  /**
   * Asks the coordinator whether the version in its early reply was chosen. This node cannot tell by itself, because it
   * has not accepted that version, or because its disk is slow to make the version durable.
   */
  private askIfChosen(change: Underway, learned: Learned): void {
    learned.isAsked = true;
    this.counts.forwardsAsked++;
    this.noLearnerUntilMs = this.nowMs() + LEARNER_COOLDOWN_MS;
    const { target } = change;
    const question: Outgoing = {
      method: busMethod.FORWARD,
      priority: priority.CLIENT,
      deadlineMs: this.nowMs() + 3 * PHASE_TIMEOUT_MS,
      epoch: change.epoch,
      payload: encodeQuestion(learned.row, learned.version),
    };
    this.bus.request(this.view.nameOf(target), question, (outcome) => {
      if (change.isOver) return;
      const isTold = outcome.kind === 'answered' && outcome.message.method === METHOD_ANSWERED;
      if (isTold && outcome.message.payload[0] === LEARNER) this.handAnswer(change, learned.reply, learned.start);
      // The coordinator has not confirmed the version. If this node has accepted that version, keep waiting: the
      // request ends once the version is durable here.
      else if (!learned.isHere) this.giveUp(change);
    });
  }

  // --- changes without an answer -----------------------------------------------------------------------------------

  /**
   * Sends the request to the next healthy replica, or runs it here if that is this node or none is left. Requires: the
   * previous target has certainly not started the request.
   */
  private declined(change: Underway): void {
    assert(change.learned === undefined, 'a write that a node has run is not passed to the next one');
    (change.declined ??= []).push(change.target);
    const slot = slotOfRow(change.row);
    this.leases?.declined(slot, change.target);
    const next = this.coordinatorOf(slot, change.declined);
    if (!this.mayRedirect(change.task, next)) {
      change.end();
      change.task.runHere();
      return;
    }
    this.counts.forwardedAgain++;
    change.target = next;
    this.send(change);
  }

  private mayRedirect(task: ForwardTask, target: MemberId): boolean {
    const { view } = this;
    if (target === view.self || (task.needs !== undefined && !view.supports(target, task.needs))) return false;
    return task.redirect?.(target) !== false;
  }

  private giveUp(change: Underway): void {
    change.end();
    if (change.place >= 0) this.remove(change);
    const { task, tracking } = change;
    if (task.recovery === 'read') {
      this.life.after(this.env.timers, retryMs.REQUEST, () => this.sendAgain(change));
    } else if (tracking !== undefined && this.outcomes !== undefined)
      void this.findOutcome(change, tracking, this.outcomes);
    else this.failAsUncertain(task);
  }

  private async findOutcome(change: Underway, tracking: Tracking, outcomes: Outcomes): Promise<void> {
    this.inDoubt++;
    const outcome = await outcomes.ofForwarded(tracking, change.clientDeadlineMs);
    this.inDoubt--;
    if (this.life.isOver) return;
    if (outcome === 'unknown') this.failAsUncertain(change.task);
    else if (outcome === 'not-applied') this.sendAgain(change);
    else change.task.answered(outcome.result, 0, outcome.result.length);
  }

  private failAsUncertain(task: ForwardTask): void {
    this.counts.forwardsUncertain++;
    task.failed('uncertain');
  }

  /**
   * Resends a request that has had no effect. A new `Underway` is created, so that a late answer to `old` is ignored.
   */
  private sendAgain(old: Underway, target = this.coordinatorOf(slotOfRow(old.row))): void {
    const { row, request, task, clientDeadlineMs } = old;
    assert(old.place < 0, 'a request is sent again only after its last attempt has ended');
    old.isOver = true;
    if (this.nowMs() >= clientDeadlineMs) task.failed('no-quorum');
    else if (!this.mayRedirect(task, target)) task.runHere();
    else {
      const change = new Underway(row, request, task, clientDeadlineMs, target);
      change.postponed = old.postponed;
      change.givenUp = old.givenUp;
      change.hedges = old.hedges;
      this.counts.forwardedAgain++;
      this.send(change);
    }
  }

  // --- hedging -----------------------------------------------------------------------------------------------------

  private mayHedge({ isHedged, target, row, task, tracking }: Underway): boolean {
    const { view } = this;
    if (isHedged || !view.isLate(target) || this.outcomes?.mayHedge !== true) return false;
    const tally = tallyOf(view.replicas(slotOfRow(row)));
    const isNeeded = (tally.bitOf(target) & ~lateOf(view, tally)) !== 0;
    return !isNeeded && (tracking !== undefined || task.recovery === undefined || task.recovery === 'read');
  }

  private async hedge(change: Underway, outcomes: Outcomes): Promise<void> {
    const { tracking } = change;
    this.counts.forwardsHedged++;
    change.hedges++;
    change.isHedged = true;
    if (tracking === undefined) {
      this.giveUp(change);
      return;
    }
    outcomes.release(tracking);
    const isWanted = (): boolean => !change.isOver && change.tracking === tracking;
    this.inDoubt++;
    const outcome = await outcomes.ofForwarded(tracking, change.clientDeadlineMs, isWanted);
    this.inDoubt--;
    // If the search cannot tell, the coordinator may yet answer.
    if (!isWanted() || outcome === 'unknown') return;
    if (outcome === 'not-applied') {
      this.remove(change);
      this.sendAgain(change);
    } else this.handAnswer(change, outcome.result);
  }

  // --- time --------------------------------------------------------------------------------------------------------

  private checkIn(delayMs: number, nowMs = this.nowMs()): void {
    if (nowMs + delayMs >= this.timerAtMs || this.underway.length === 0) return;
    this.timer?.cancel();
    this.timerAtMs = nowMs + delayMs;
    this.timer = this.life.after(this.env.timers, delayMs, this.onTimer);
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    this.timerAtMs = Number.POSITIVE_INFINITY;
    const nowMs = this.nowMs();
    for (const change of this.underway.slice()) {
      // The callback of a request earlier in this loop may have ended the current request.
      if (change.isOver) continue;
      const { learned } = change;
      if (learned?.isAsked === false && learned.sinceMs < nowMs - OWN_COPY_MS) this.askIfChosen(change, learned);
      if (learned?.isHere === true) {
        if (nowMs > change.deadlineMs) this.giveUp(change);
        continue;
      }
      const waitedMs = nowMs - change.sentMs;
      if (this.outcomes !== undefined && this.mayHedge(change)) {
        const isDue = waitedMs >= change.hedgeAfterMs(this.view.patienceMs(change.target));
        if (isDue && this.inDoubt < MAX_HEDGES) void this.hedge(change, this.outcomes);
        else this.checkIn(HEDGE_CHECK_MS, nowMs);
        continue;
      }
      // The bus pings once for a request. A node that answers that PING may still fail while the request waits there.
      if (waitedMs >= this.view.patienceMs(change.target) + change.runMs) this.view.probe(change.target);
      if (waitedMs < change.giveUpAfterMs) continue;
      if (this.view.isHealthy(change.target)) continue;
      change.givenUp++;
      this.giveUp(change);
    }
    this.checkIn(CHECK_INTERVAL_MS, nowMs);
  };
}
