/**
 * Admission control: decides when a connection may start commands (docs/design/overload.md). It does no I/O.
 *
 * Work that waits inside the node runs into timeouts, while work that has not been started costs nothing. So the node limits
 * two things, and a connection that meets a limit waits in a queue:
 *
 * - **Time.** Commands start for a few milliseconds of each tick. The rest of the tick is left for replies, other nodes
 *   and timers, so admitted work comes before new work.
 * - **Commands in flight**, which wait for other nodes or for the disk. The *window* is the number of commands that the
 *   node has lately completed within its target latency. By Little's law, that many in flight take about the target
 *   latency. The connections with commands in flight share the window equally.
 *
 * Invariants:
 * - A flow is in the queue at most once, and leaves it by `onTurn`, `onTimeout` or `close`.
 * - While the queue is not empty, a tick or a timer is scheduled that will look at it.
 * - A command that has started is never affected.
 */

import type { Clock, Timer, Timers } from '../env/env.ts';
import { assert } from '../util/assert.ts';
import { ExemptTurns } from './exempt-turns.ts';
import { WindowFloor } from './window-floor.ts';

/** How long a tick starts commands as they are read, and then again how long it serves the queue. */
export const TICK_BUDGET_US = 4_000;

/** A turn lasts at most this long while others wait. It is shorter if a round of the queue would exceed `ROUND_US`. */
export const SLICE_US = 1_000;
const ROUND_US = 100_000;

/** While nobody waits, the clock is read only once for this many commands. */
const COMMANDS_PER_CLOCK_READING = 8;

/** The latency at which the window aims. It is far below the timeouts between nodes, of which the shortest is 400 ms. */
export const TARGET_LATENCY_MS = 100;

/** A write that is forwarded to another data centre can take this many round trips without any overload. */
const REMOTE_ROUND_TRIPS = 4;

/** It limits memory. The lower bound is in window-floor.ts. */
export const MAX_WINDOW = 8_192;

/** Pipelines share at least this many times the least window, since commands that travel together are cheap. */
const PIPELINED_FLOORS = 4;

/** Requests in flight may have this many bytes, which is well below what the bus queues for one peer. */
export const MAX_BYTES_IN_FLIGHT = 8 * 1024 * 1024;
/** A larger request counts as this size, so that a few large values do not shut out all other clients. */
const MAX_COUNTED_BYTES = MAX_BYTES_IN_FLIGHT / 16;

/**
 * A connection whose commands make no progress for this many times the target latency stops counting. They probably wait
 * for a lock or for a failed node, and must not keep out the commands that could succeed. While a node is known to have
 * failed, that is assumed much sooner.
 */
export const STUCK_AFTER_TARGETS = 20;
const STUCK_AFTER_TARGETS_DEGRADED = 1;

/** A connection that gets no turn for this long has its commands refused. */
export const TURN_TIMEOUT_MS = 5_000;

/** Waiting time is counted in these checks, so a pause of the whole process does not make the node refuse commands. */
export const CHECK_INTERVAL_MS = 100;

export interface FlowEvents {
  /** The connection has left the queue, and may start commands until this call returns. */
  onTurn(): void;
  /** The connection has left the queue because it has waited too long. */
  onTimeout(): void;
}

/** One connection, as admission control sees it. Only `Admission` changes the fields. */
export class Flow {
  readonly events: FlowEvents;
  inFlight = 0;
  bytesInFlight = 0;
  /** Whether the flow takes a share of the window: it has commands in flight and is not stuck. */
  isCounted = false;
  isQueued = false;
  isClosed = false;
  /** The numbers of the checks at which the flow last made progress, and at which it was queued. */
  progressAtCheck = 0;
  queuedAtCheck = 0;

  constructor(events: FlowEvents) {
    this.events = events;
  }
}

export interface AdmissionDeps {
  readonly clock: Pick<Clock, 'monotonicUs'>;
  readonly timers: Pick<Timers, 'after' | 'atTickEnd'>;
  readonly peers: Peers;
  /** Called at the end of a tick in which queued connections have had their turns. */
  onQueueServed(): void;
}

/** What admission control needs to know about the other nodes. */
export interface Peers {
  /** The round-trip time to the other data centres, or 0 if there are none. */
  remoteRttMs(): number;
  /** The longest round-trip time to a prompt member in this data centre, or 0 if there is none. */
  nearRttMs(): number;
  areAllHealthy(): boolean;
}

export const NO_PEERS: Peers = { remoteRttMs: () => 0, nearRttMs: () => 0, areAllHealthy: () => true };

/** A first-in, first-out queue. A flow that was closed while it waited is skipped when it reaches the front. */
class FlowQueue {
  private flows: Flow[] = [];
  private start = 0;

  push(flow: Flow): void {
    this.flows.push(flow);
  }

  first(): Flow | undefined {
    while (this.flows[this.start]?.isQueued === false) this.shift();
    return this.flows[this.start];
  }

  shift(): void {
    if (2 * ++this.start < this.flows.length) return;
    this.flows = this.flows.slice(this.start);
    this.start = 0;
  }
}

export class Admission {
  /** The number of connections in the queue. */
  waiting = 0;
  /** The number of commands that have started and not ended. */
  inFlight = 0;
  readonly exempt: ExemptTurns;
  private readonly deps: AdmissionDeps;
  /** The flows that are open or still have commands in flight. */
  private readonly flows = new Set<Flow>();
  /**
   * Connections with little input wait apart from those with a backlog, and each queue gets half of the time. So a light
   * client does not wait for a whole round of greedy ones. `lightLeadUs` is how much more time the light queue has had.
   */
  private readonly light = new FlowQueue();
  private readonly heavy = new FlowQueue();
  private lightLeadUs = 0;
  private readonly floor: WindowFloor;
  private countedFlows = 0;
  private countedBytes = 0;
  /** Completions are counted in periods as long as the target latency. */
  private periodEndUs = 0;
  private completed = 0;
  private completedBefore = 0;
  /** The flow whose `onTurn` is running. */
  private called: Flow | undefined = undefined;
  private budgetEndUs = 0;
  private sliceEndUs = 0;
  private isTickOpen = false;
  private checks = 0;
  private timer: Timer | undefined = undefined;
  private readonly onTickEnd = (): void => this.serveQueue();
  private readonly onCheck = (): void => this.check();

  constructor(deps: AdmissionDeps) {
    this.deps = deps;
    this.floor = new WindowFloor(() => deps.peers.nearRttMs());
    this.exempt = new ExemptTurns(deps.clock, deps.timers, TICK_BUDGET_US);
  }

  /** The current period counts too, so the window doubles with each round trip when load arrives. */
  get window(): number {
    return Math.min(MAX_WINDOW, Math.max(this.floor.size, this.completed, this.completedBefore));
  }

  open(events: FlowEvents): Flow {
    const flow = new Flow(events);
    this.flows.add(flow);
    return flow;
  }

  /** Whether the flow may start a command now. `started` is the number that it has started without interruption. */
  admits(flow: Flow, started: number): boolean {
    if (started > 0) {
      // The commands so far may all have been exempt, as MULTI is.
      if (this.countedFlows > 0 && flow !== this.called && !flow.isCounted && !this.hasRoomFor(flow)) return false;
      if (this.waiting > 0) return this.deps.clock.monotonicUs() < this.sliceEndUs;
      return started % COMMANDS_PER_CLOCK_READING !== 0 || this.deps.clock.monotonicUs() < this.budgetEndUs;
    }
    if (flow === this.called) return true;
    if (this.waiting > 0) return false;
    const nowUs = this.deps.clock.monotonicUs();
    this.openTick(nowUs);
    return nowUs < this.budgetEndUs && this.hasRoomFor(flow);
  }

  /** Whether the flow has its share of the window in flight, and must wait for one of its own commands to end. */
  isFull(flow: Flow): boolean {
    if (flow.inFlight === 0) return false;
    const shared = Math.max(PIPELINED_FLOORS * this.floor.size, this.window);
    const fairCount = shared / Math.max(1, this.countedFlows + this.waiting);
    return flow.inFlight >= fairCount || this.countedBytes >= MAX_BYTES_IN_FLIGHT;
  }

  /** Queues a flow that was not admitted. */
  enqueue(flow: Flow, hasBacklog: boolean): void {
    assert(!flow.isQueued, 'a flow must not be queued twice');
    flow.isQueued = true;
    flow.queuedAtCheck = this.checks;
    (hasBacklog ? this.heavy : this.light).push(flow);
    this.waiting++;
    this.timer ??= this.deps.timers.after(CHECK_INTERVAL_MS, this.onCheck);
    if (!this.isTickOpen) this.openTick(this.deps.clock.monotonicUs());
  }

  /** A command of this size has started, and will be answered later. */
  started(flow: Flow, bytes: number): void {
    this.uncount(flow);
    flow.inFlight++;
    flow.bytesInFlight += Math.min(bytes, MAX_COUNTED_BYTES);
    this.inFlight++;
    this.count(flow);
  }

  /** A command has been answered, or now waits for other clients. It is taken to be of the flow's average size. */
  ended(flow: Flow): void {
    assert(flow.inFlight > 0, 'only a command that has started can end');
    this.uncount(flow);
    flow.bytesInFlight -= Math.ceil(flow.bytesInFlight / flow.inFlight);
    flow.inFlight--;
    this.inFlight--;
    this.completed++;
    this.floor.completed++;
    this.count(flow);
    if (flow.isClosed && flow.inFlight === 0) this.flows.delete(flow);
    if (this.waiting > 0 && !this.isTickOpen) this.openTick(this.deps.clock.monotonicUs());
  }

  /** Takes the flow out of the queue. Its commands in flight still count until they end. */
  close(flow: Flow): void {
    flow.isClosed = true;
    if (flow.inFlight === 0) this.flows.delete(flow);
    if (!flow.isQueued) return;
    flow.isQueued = false;
    if (--this.waiting > 0) return;
    this.timer?.cancel();
    this.timer = undefined;
  }

  private count(flow: Flow): void {
    if (flow.inFlight === 0) return;
    flow.isCounted = true;
    flow.progressAtCheck = this.checks;
    this.countedFlows++;
    this.countedBytes += flow.bytesInFlight;
  }

  private uncount(flow: Flow): void {
    if (!flow.isCounted) return;
    flow.isCounted = false;
    this.countedFlows--;
    this.countedBytes -= flow.bytesInFlight;
  }

  private hasRoomFor(flow: Flow): boolean {
    return (flow.isCounted || this.countedFlows < this.window) && this.countedBytes < MAX_BYTES_IN_FLIGHT;
  }

  private get targetMs(): number {
    return TARGET_LATENCY_MS + REMOTE_ROUND_TRIPS * this.deps.peers.remoteRttMs();
  }

  private openTick(nowUs: number): void {
    if (this.isTickOpen) return;
    this.isTickOpen = true;
    this.budgetEndUs = nowUs + TICK_BUDGET_US;
    this.deps.timers.atTickEnd(this.onTickEnd);
    if (nowUs < this.periodEndUs) return;
    // The period may have lasted longer than planned, for example while the node was idle.
    const { targetMs } = this;
    const targetUs = 1000 * targetMs;
    this.floor.review(nowUs, targetMs, this.countedFlows + this.waiting);
    this.completedBefore = Math.floor((this.completed * targetUs) / (targetUs + nowUs - this.periodEndUs));
    this.completed = 0;
    this.periodEndUs = nowUs + targetUs;
  }

  /** The queue whose first flow is next, or undefined if no flow can have a turn now. */
  private nextQueue(): FlowQueue | undefined {
    const isLightNext = this.light.first() !== undefined && (this.lightLeadUs <= 0 || this.heavy.first() === undefined);
    const queue = isLightNext ? this.light : this.heavy;
    const flow = queue.first();
    return flow !== undefined && this.hasRoomFor(flow) ? queue : undefined;
  }

  private serveQueue(): void {
    this.isTickOpen = false;
    if (this.waiting === 0 || this.nextQueue() === undefined) return;
    const { clock } = this.deps;
    let nowUs = clock.monotonicUs();
    // Commands that the next tick reads share this budget, so a node that is behind serves its queue first.
    this.openTick(nowUs);
    for (let queue = this.nextQueue(); queue !== undefined && nowUs < this.budgetEndUs; queue = this.nextQueue()) {
      const startUs = nowUs;
      this.sliceEndUs = startUs + Math.min(SLICE_US, ROUND_US / this.waiting);
      const flow = (this.called = this.dequeue(queue));
      flow.events.onTurn();
      this.called = undefined;
      nowUs = clock.monotonicUs();
      const tookUs = Math.max(1, nowUs - startUs);
      const leadUs = this.lightLeadUs + (queue === this.light ? tookUs : -tookUs);
      this.lightLeadUs = Math.max(-SLICE_US, Math.min(SLICE_US, leadUs));
    }
    this.deps.onQueueServed();
  }

  private dequeue(queue: FlowQueue): Flow {
    const flow = queue.first() as Flow;
    queue.shift();
    flow.isQueued = false;
    this.waiting--;
    return flow;
  }

  private check(): void {
    this.timer = undefined;
    if (this.waiting === 0) return;
    const checks = ++this.checks;
    // Starved members miss heartbeats, and letting more commands in would only starve them further.
    const isDegraded = !this.floor.isLowered && !this.deps.peers.areAllHealthy();
    const stuckTargets = isDegraded ? STUCK_AFTER_TARGETS_DEGRADED : STUCK_AFTER_TARGETS;
    const stuckChecks = (stuckTargets * this.targetMs) / CHECK_INTERVAL_MS;
    for (const flow of this.flows) if (checks - flow.progressAtCheck > stuckChecks) this.uncount(flow);
    for (const queue of [this.light, this.heavy]) {
      while (checks - (queue.first()?.queuedAtCheck ?? checks) >= TURN_TIMEOUT_MS / CHECK_INTERVAL_MS) {
        this.dequeue(queue).events.onTimeout();
      }
    }
    this.timer ??= this.deps.timers.after(CHECK_INTERVAL_MS, this.onCheck);
    this.openTick(this.deps.clock.monotonicUs());
  }
}
