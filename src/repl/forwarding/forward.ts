/**
 * Routing of changes: a change of a row is run by the first healthy owner of its slot, so that all changes of a row
 * meet at one coordinator, which keeps the row's ballot and batches them (DESIGN.md, section 8).
 *
 * ```
 * the first healthy owner is this node, or no owner is healthy   run it here
 * otherwise                                                      FORWARD to it; its answer is the outcome
 *   unsent, busy, or "not now"    certainly nothing happened: the next healthy owner
 *   answered                      as it says
 *   unknown command               nothing happened: the node runs an earlier release
 *   learner reply                 as it says once this node's own copy is durable with that version (learner-reply.ts)
 *   postponed                     nothing happened: sent again (forwarding/tracked-request.ts)
 *   no answer, failed, uncertain  a read is sent again; of a tracked write the outcome is found out (outcome/); else uncertain
 * ```
 *
 * The payload is the caller's business; this file knows only the first byte of an answer: `NOT_NOW` says that the
 * change was not begun.
 *
 * Invariants:
 * - A change is sent to a second node only when it is certain that the first one has not made it, and never will.
 * - A forwarded change ends once, at the latest a phase and a bit after its deadline; and soon after its node was
 *   found unhealthy, so that a hanging node does not hold up clients.
 * - Forwarded changes under way are bounded.
 */

import { pooledCopy, textOf } from '../../util/bytes.ts';
import { monotonicMs, type Env, type Timer } from '../../env/env.ts';
import type { Asker } from '../../cluster/bus-batch.ts';
import { busMethod, METHOD_ANSWERED, METHOD_BUSY } from '../../cluster/bus-method.ts';
import type { BusOutcome, Outgoing } from '../../cluster/bus-core.ts';
import { priority } from '../../cluster/frame.ts';
import type { MemberId } from '../../cluster/member.ts';
import type { CoordinatorBus, CoordinatorView, RowLeases } from '../coordinator/coordinator-deps.ts';
import {
  decodeLearnerReply,
  encodeQuestion,
  type LearnerNotice,
  isLearnerReply,
  LEARNER,
  UNCERTAIN,
} from '../coordinator/learner-reply.ts';
import type { LeasedTransactions } from '../transactions/transaction-run.ts';
import type { Outcomes, Tracking, WriteKind } from './outcomes.ts';
import { decodePostponed, encodeTracked } from './tracked-request.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { PHASE_TIMEOUT_MS } from '../register/register-limits.ts';
import type { Version } from '../../keyspace/versions/version.ts';

/** First byte of an answer: the node cannot coordinate now; nothing was begun. */
export const NOT_NOW = 0;

/** Forwarded changes that are not answered yet; more are refused before anything is sent. */
const MAX_FORWARDED = 100_000;

/**
 * How long an unhealthy node may still answer what it was sent. Longer than LATE_MS of cluster/bus-silence.ts, so that
 * such a node, when it goes on, does not begin what was given up.
 */
export const FORWARD_PATIENCE_MS = 600;

/** How often to look for changes whose node has become unhealthy. */
const CHECK_INTERVAL_MS = 100;

/** How long this node's copy may take to become what a learner reply says, before the coordinator is asked. */
const OWN_COPY_MS = 50;

/** After a learner reply whose version this node's copy has not taken, none is wanted for this long: the reason may last. */
const LEARNER_COOLDOWN_MS = 1_000;

/** Added to the deadline for the round trip. */
const ROUND_TRIP_MS = 100;

/** The pause before a read without an answer is sent again. */
const READ_AGAIN_MS = 10;

/** Nothing has happened, unless it is `uncertain`. */
/** The text with which every release refuses a forwarded command that it does not have, before it runs anything. */
export const UNKNOWN_COMMAND = 'a command that this node does not know';

export type ForwardFailure = 'uncertain' | 'overloaded' | 'no-quorum' | 'unknown-command';

/** A change on its way to the coordinator of its row. Exactly one of the methods is called, once. */
export interface ForwardTask {
  /** What the request is, if the forwarder is to deal with a lost answer. Without it the task fails as `uncertain` then. */
  readonly recovery?: WriteKind | 'read' | undefined;
  /** Of a transaction: the first row in the request. */
  readonly firstRow?: RowName;
  /** The node's answer is payload[start, end), valid only during the call. Its first byte is not `NOT_NOW`. */
  answered(payload: Uint8Array, start: number, end: number): void;
  /** This node is the one to run it. */
  runHere(): void;
  failed(reason: ForwardFailure): void;
}

/** What it needs of this node's owner; `Owner` has it. */
export interface ForwarderOwner {
  acceptedAt(row: RowName, version: Version): number | undefined;
  whenDurable(sequence: number, run: () => void): void;
}

/** What holds once this node's own copy has a version (learner-reply.ts). */
interface Learned extends LearnerNotice {
  /** The learner reply, with what holds then in the coordinator's format. */
  readonly reply: Uint8Array;
  readonly sinceMs: number;
  /** This node's copy has the version and only waits for the disk. */
  isHere: boolean;
  isAsked: boolean;
}

/** One forwarded change under way: as the bus takes it, and the task that waits for it. */
class Underway implements Outgoing {
  readonly method = busMethod.FORWARD;
  readonly priority = priority.CLIENT;
  /** For the bus: includes the round trip and one phase. */
  readonly deadlineMs: number;
  epoch = 0;
  /** As it is sent: the request, in an envelope if it is tracked. */
  payload: Uint8Array;
  readonly request: Uint8Array;
  readonly clientDeadlineMs: number;
  tracking: Tracking | undefined = undefined;
  /** How often the request has been postponed. */
  postponed = 0;
  readonly row: RowName;
  readonly task: ForwardTask;
  target: MemberId;
  sentMs = 0;
  /** Its index among those under way; -1: it is not. */
  place = -1;
  /** Owners that said they did not begin it. */
  declined: MemberId[] | undefined = undefined;
  isOver = false;
  learned: Learned | undefined = undefined;

  constructor(row: RowName, payload: Uint8Array, task: ForwardTask, deadlineMs: number, target: MemberId) {
    this.row = row;
    this.payload = this.request = payload;
    this.clientDeadlineMs = deadlineMs;
    this.task = task;
    this.deadlineMs = deadlineMs + PHASE_TIMEOUT_MS + ROUND_TRIP_MS;
    this.target = target;
  }
}

export class Forwarder implements Asker<Underway> {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly view: CoordinatorView;
  private readonly bus: CoordinatorBus;
  private readonly owner: ForwarderOwner;
  private readonly mayCoordinate: (slot: number) => boolean;
  /** Set by the node. */
  leases: (Pick<RowLeases, 'leaseholderOf' | 'declined'> & LeasedTransactions) | undefined = undefined;
  /** No learner reply is wanted before this time. */
  private noLearnerUntilMs = 0;
  private readonly underway: Underway[] = [];
  private timer: Timer | undefined = undefined;
  /** Changes that are not under way, and whose outcome is being found out. */
  private inDoubt = 0;
  private isClosed = false;
  readonly outcomes: Outcomes | undefined;
  /** For INFO, since the start. */
  readonly counts = { forwarded: 0, forwardedAgain: 0, forwardsForetold: 0, forwardsAsked: 0, forwardsUncertain: 0 };

  /** `mayCoordinate`: as `Coordinator.mayCoordinate`. */
  constructor(options: {
    env: Pick<Env, 'clock' | 'timers'>;
    view: CoordinatorView;
    bus: CoordinatorBus;
    owner: ForwarderOwner;
    mayCoordinate(slot: number): boolean;
    outcomes?: Outcomes;
  }) {
    this.outcomes = options.outcomes;
    this.env = options.env;
    this.view = options.view;
    this.bus = options.bus;
    this.owner = options.owner;
    this.mayCoordinate = (slot) => options.mayCoordinate(slot);
  }

  get pending(): number {
    return this.underway.length + this.inDoubt;
  }

  /**
   * Who should coordinate changes in `slot`: whoever writes the journal that covers it, or the first healthy owner that has not
   * declined, else this node.
   */
  coordinatorOf(slot: number, declined?: readonly MemberId[]): MemberId {
    const { view } = this;
    const writer = this.leases?.leaseholderOf(slot);
    if (writer !== undefined && declined?.includes(writer) !== true) return writer;
    const { current } = view.owners(slot);
    for (let i = 0; i < current.length; i++) {
      const owner = current[i] as MemberId;
      if (declined?.includes(owner) === true) continue;
      if (owner === view.self ? this.mayCoordinate(slot) : view.isHealthy(owner)) return owner;
    }
    return view.self;
  }

  /** This node's number if it may learn of changes of the slot's rows from its own copy, else 0; sent with the request. */
  learnerFor(slot: number): MemberId {
    const { view } = this;
    if (this.noLearnerUntilMs !== 0 && this.nowMs() >= this.noLearnerUntilMs) this.noLearnerUntilMs = 0;
    return this.noLearnerUntilMs === 0 && view.owners(slot).current.includes(view.self) ? view.self : 0;
  }

  /** Sends a change to `target`, another node. The deadline is on the monotonic clock. */
  forward(target: MemberId, row: RowName, payload: Uint8Array, task: ForwardTask, deadlineMs: number): void {
    if (this.pending >= MAX_FORWARDED) {
      task.failed('overloaded');
      return;
    }
    this.counts.forwarded++;
    this.send(new Underway(row, payload, task, deadlineMs, target));
  }

  close(): void {
    this.isClosed = true;
    this.outcomes?.close();
    this.timer?.cancel();
    this.timer = undefined;
    for (const each of this.underway) each.isOver = true;
    this.underway.length = 0;
  }

  private nowMs(): number {
    return monotonicMs(this.env.clock);
  }

  private send(change: Underway): void {
    change.place = this.underway.push(change) - 1;
    const { task, request } = change;
    if (task.recovery === 'row' || task.recovery === 'transaction') {
      change.tracking = this.outcomes?.track(
        change.target,
        task.firstRow ?? change.row,
        task.recovery,
        change.postponed,
      );
      change.payload = change.tracking === undefined ? request : encodeTracked(change.tracking, request);
    }
    change.sentMs = this.nowMs();
    change.epoch = this.view.topology?.epoch ?? 0;
    this.timer ??= this.env.timers.after(CHECK_INTERVAL_MS, this.onTimer);
    this.bus.ask(this.view.nameOf(change.target), change, this, change);
  }

  private remove(change: Underway): void {
    const { underway } = this;
    const last = underway.pop();
    if (last !== undefined && last !== change) {
      underway[change.place] = last;
      last.place = change.place;
    }
    change.place = -1;
    if (change.tracking !== undefined) this.outcomes?.release(change.tracking);
  }

  /** For the bus. */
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
        change.isOver = true;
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
      this.sendAgain(change, change.target);
    } else if (payload[0] === UNCERTAIN[0] && change.task.recovery !== undefined) this.giveUp(change);
    else this.handAnswer(change, payload);
  }

  private handAnswer(change: Underway, payload: Uint8Array, start = 0): void {
    this.remove(change);
    change.isOver = true;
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
    const sequence = this.owner.acceptedAt(row, version);
    const isHere = sequence !== undefined;
    const reply = pooledCopy(payload);
    change.learned = { row, version, start, reply, sinceMs: this.nowMs(), isHere, isAsked: false };
    if (sequence === undefined) this.askIfChosen(change, change.learned);
    else {
      this.owner.whenDurable(sequence, () => {
        if (!change.isOver) this.handAnswer(change, reply, start);
      });
    }
  }

  /** This node's copy does not tell: it has not accepted the version, or its disk is slow. */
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
      // A copy on its way to the disk will tell.
      else if (!learned.isHere) this.giveUp(change);
    });
  }

  // --- changes without an answer -----------------------------------------------------------------------------------

  /** The node has certainly not begun the change: tries the next one. */
  private declined(change: Underway): void {
    (change.declined ??= []).push(change.target);
    const slot = slotOfRow(change.row);
    this.leases?.declined(slot, change.target);
    const next = this.coordinatorOf(slot, change.declined);
    if (next === this.view.self) {
      change.isOver = true;
      change.task.runHere();
      return;
    }
    this.counts.forwardedAgain++;
    change.target = next;
    this.send(change);
  }

  private giveUp(change: Underway): void {
    change.isOver = true;
    if (change.place >= 0) this.remove(change);
    const { task, tracking } = change;
    if (task.recovery === 'read') {
      this.env.timers.after(READ_AGAIN_MS, () => {
        if (!this.isClosed) this.sendAgain(change);
      });
    } else if (tracking !== undefined && this.outcomes !== undefined)
      void this.findOutcome(change, tracking, this.outcomes);
    else this.failAsUncertain(task);
  }

  private async findOutcome(change: Underway, tracking: Tracking, outcomes: Outcomes): Promise<void> {
    this.inDoubt++;
    const outcome = await outcomes.ofForwarded(tracking, change.clientDeadlineMs);
    this.inDoubt--;
    if (this.isClosed) return;
    if (outcome === 'unknown') this.failAsUncertain(change.task);
    else if (outcome === 'not-applied') this.sendAgain(change);
    else change.task.answered(outcome.result, 0, outcome.result.length);
  }

  private failAsUncertain(task: ForwardTask): void {
    this.counts.forwardsUncertain++;
    task.failed('uncertain');
  }

  /** Sends a request that has had no effect once more. It becomes a new change, so a late answer to the old one is ignored. */
  private sendAgain(old: Underway, target = this.coordinatorOf(slotOfRow(old.row))): void {
    const { row, request, task, clientDeadlineMs } = old;
    old.isOver = true;
    if (this.nowMs() >= clientDeadlineMs) task.failed('no-quorum');
    else if (target === this.view.self) task.runHere();
    else {
      const change = new Underway(row, request, task, clientDeadlineMs, target);
      change.postponed = old.postponed;
      this.counts.forwardedAgain++;
      this.send(change);
    }
  }

  private readonly onTimer = (): void => {
    this.timer = undefined;
    const nowMs = this.nowMs();
    const before = nowMs - FORWARD_PATIENCE_MS;
    for (const change of this.underway.slice()) {
      // A task may end others.
      if (change.isOver) continue;
      const { learned } = change;
      if (learned?.isAsked === false && learned.sinceMs < nowMs - OWN_COPY_MS) this.askIfChosen(change, learned);
      if (learned?.isHere === true) {
        if (nowMs > change.deadlineMs) this.giveUp(change);
        continue;
      }
      if (change.sentMs > before) continue;
      if (!this.view.isHealthy(change.target)) this.giveUp(change);
    }
    if (this.underway.length > 0) this.timer = this.env.timers.after(CHECK_INTERVAL_MS, this.onTimer);
  };
}
