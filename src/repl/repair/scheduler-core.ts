/**
 * The anti-entropy scheduler: decides which comparison runs next, with which peer, and how fast.
 *
 * ```
 * priority   work comes from                                                 job
 * event      slots in which a replica may have missed writes (open-slots.ts)  list-job.ts
 * manual     ranges named by KV.REPAIR START (range-table.ts)                 tree-job.ts
 * periodic   ranges that were last compared a minute ago (range-table.ts)     tree-job.ts
 *
 * each priority:   idle ── start ──▶ running ── yielded ──▶ suspended
 *                    ▲                │   ▲                     │
 *                    └─── finished ───┘   └────── resume ───────┘
 * ```
 *
 * A job runs in steps, and yields after each page of rows. A long job or a silent peer therefore never delays work of a
 * higher priority. A pause follows every step, which leaves time for clients.
 *
 * This is a pure state machine: `step` returns effects, and anti-entropy.ts carries them out.
 *
 * Invariants:
 * - Each priority has at most one job.
 * - While a higher priority is busy, a lower priority takes a step only after waiting for `maxWaitMs`. It always gets a
 *   step after that wait, so no priority starves.
 * - No step begins while more than `maxLackingRows` rows wait for repair. This bounds the memory that they take.
 * - If an event job fails, its slots are marked for comparison again.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Topology } from '../../cluster/topology.ts';
import { assert, must } from '../../util/assert.ts';
import type { OpenSlots, Pair } from './open-slots.ts';
import type { RangeOutcome, RangeTable, SharedRange } from './range-table.ts';
import { slotRanges } from '../replica/slot-list.ts';

/** The priorities, from the highest to the lowest. */
export const PRIORITIES = ['event', 'manual', 'periodic'] as const;
export type Priority = (typeof PRIORITIES)[number];
type RangePriority = Exclude<Priority, 'event'>;

export interface SchedulerLimits {
  /**
   * The most slots that one event job compares. An event job is a comparison of a replica that may have missed writes.
   */
  readonly batchSlots: number;
  /**
   * The delay between an event in which a replica may have missed writes and the first comparison. Such events come in
   * bursts, and recent writes may still be in flight.
   */
  readonly eventDelayMs: number;
  /**
   * The wait before a replica that may have missed writes is tried again, after its comparison failed or could not
   * start.
   */
  readonly eventRetryMs: number;
  /** The time between two periodic comparisons of the same range of slots with the same replica. */
  readonly periodMs: number;
  /**
   * The most periodic comparisons within `periodMs`. A node that shares more ranges with other replicas, as in a large
   * cluster, compares them at this rate, and so takes longer to get through them.
   */
  readonly rangesPerPeriod: number;
  /** The shortest time between two attempts to compare the same range of slots with the same replica. */
  readonly rangeRetryMs: number;
  /** For each priority, how long a comparison job pauses after a step, besides its wait for the background budget. */
  readonly pauseMs: Readonly<Record<Priority, number>>;
  /** How long a job waits for jobs of higher priority before it takes one step anyway, so that it does not starve. */
  readonly maxWaitMs: number;
  readonly maxLackingRows: number;
  /**
   * How often the scheduler checks its `SchedulerView` for changes. `backlogPollMs` applies instead while too many rows
   * wait for repair.
   */
  readonly pollMs: number;
  readonly backlogPollMs: number;
}

export const SCHEDULER_LIMITS: SchedulerLimits = {
  batchSlots: 1_024,
  eventDelayMs: 500,
  eventRetryMs: 500,
  periodMs: 60_000,
  rangesPerPeriod: 96,
  rangeRetryMs: 2_000,
  pauseMs: { event: 2, manual: 5, periodic: 5 },
  maxWaitMs: 250,
  maxLackingRows: 10_000,
  pollMs: 250,
  backlogPollMs: 10,
};

/** What the scheduler knows about the cluster and this node at the moment when it handles an event. */
export interface SchedulerView {
  readonly topology: Topology | undefined;
  readonly self: MemberId;
  isHealthy(member: MemberId): boolean;
  /** Whether it is worth comparing `member` now: it accepts writes, and only few hints are waiting to be delivered. */
  isRepairable(member: MemberId): boolean;
  /** The number of rows that were found to be missing and are not repaired yet. */
  readonly lackingRows: number;
  /** How long the storage engine asks writers to wait. */
  readonly writeDelayMs: number;
}

export type Job =
  | { readonly priority: 'event'; readonly pair: Pair }
  | { readonly priority: RangePriority; readonly range: SharedRange; readonly startedMs: number };

export type SchedulerEvent =
  /**
   * Time has passed, or one of the scheduler's inputs may have changed: the `SchedulerView`, the slots that await a
   * comparison, `isPaused`, or the operator's request.
   */
  | { readonly kind: 'tick' }
  /** A comparison job has completed a step, and wants to pause for at least `waitMs`. */
  | { readonly kind: 'yielded'; readonly priority: Priority; readonly waitMs: number }
  | { readonly kind: 'pair-finished'; readonly isCompared: boolean }
  | { readonly kind: 'range-finished'; readonly priority: RangePriority; readonly outcome: RangeOutcome };

export type SchedulerEffect =
  /** Run the job until it yields or finishes. Then report `yielded`, `pair-finished` or `range-finished`. */
  | { readonly kind: 'start'; readonly job: Job }
  | { readonly kind: 'resume'; readonly priority: Priority }
  /** The member has been compared in every slot in which it may have missed writes. */
  | { readonly kind: 'caught-up'; readonly member: MemberId };

interface PriorityState {
  job: Job | undefined;
  isRunning: boolean;
  /** When the pause after the last step of this priority ends, so that the next step may begin. */
  readyAtMs: number;
}

export class SchedulerCore {
  private readonly open: OpenSlots;
  private readonly ranges: RangeTable;
  private readonly limits: SchedulerLimits;
  private readonly states: Record<Priority, PriorityState> = { event: idle(), manual: idle(), periodic: idle() };
  /**
   * The earliest time for the next comparison of a replica that may have missed writes; undefined while none is needed.
   */
  private eventsAtMs: number | undefined = undefined;
  private eventDelayMs: number;
  /**
   * The member that was last compared because it may have missed writes. Such members take turns in the order of their
   * ids.
   */
  private lastMember = 0;
  /** The earliest time for the next periodic comparison. */
  private periodicAtMs = 0;
  /**
   * Set by KV.REPAIR PAUSE. It stops manual and periodic comparisons after their current step. Comparisons of replicas
   * that may have missed writes continue.
   */
  isPaused = false;
  /** The number of slots that have been compared because a replica may have missed writes. */
  slotsCompared = 0;
  /** When the caller must next pass a `tick` event to `step`. */
  wakeAtMs = 0;

  /**
   * `firstEventDelayMs` replaces `limits.eventDelayMs` once, for the first comparison after missed writes. The caller
   * makes it longer after a crash.
   */
  constructor(options: { open: OpenSlots; ranges: RangeTable; limits: SchedulerLimits; firstEventDelayMs: number }) {
    this.open = options.open;
    this.ranges = options.ranges;
    this.limits = options.limits;
    this.eventDelayMs = options.firstEventDelayMs;
  }

  /**
   * The two replicas that are being compared because one may have missed writes, and the slots concerned. These slots
   * were removed from the pending set `open` when the job began. So a slot that is added again during the job is
   * compared once more.
   */
  get pair(): Pair | undefined {
    const { job } = this.states.event;
    return job?.priority === 'event' ? job.pair : undefined;
  }

  step(event: SchedulerEvent, view: SchedulerView, nowMs: number): SchedulerEffect[] {
    const effects: SchedulerEffect[] = [];
    this.ranges.follow(view.topology, view.self);
    switch (event.kind) {
      case 'tick':
        break;
      case 'yielded':
        this.endStep(event.priority, event.waitMs, view, nowMs);
        break;
      case 'pair-finished': {
        const { member, slots } = must(this.pair, 'an event job finished that was not started');
        this.endJob('event', view, nowMs);
        if (event.isCompared) {
          this.slotsCompared += slots.length;
          if (!this.open.has(member)) effects.push({ kind: 'caught-up', member });
        } else {
          this.open.openOwned(member, slotRanges(slots), view.topology);
          this.eventsAtMs = nowMs + this.limits.eventRetryMs;
        }
        break;
      }
      case 'range-finished': {
        const job = this.endJob(event.priority, view, nowMs);
        assert(job.priority !== 'event', 'an event job reported the outcome of a range');
        this.ranges.record(job.range, job.startedMs, event.outcome);
        break;
      }
    }
    this.schedule(view, nowMs, effects);
    assert(this.wakeAtMs > nowMs, 'the anti-entropy scheduler must not wake in the past');
    return effects;
  }

  private endStep(priority: Priority, pauseMs: number, view: SchedulerView, nowMs: number): void {
    const state = this.states[priority];
    assert(state.isRunning, 'a comparison reported a step that the scheduler had not granted');
    state.isRunning = false;
    state.readyAtMs = nowMs + Math.max(this.limits.pauseMs[priority], pauseMs, view.writeDelayMs);
  }

  private endJob(priority: Priority, view: SchedulerView, nowMs: number): Job {
    this.endStep(priority, 0, view, nowMs);
    const state = this.states[priority];
    const job = must(state.job, 'a running priority must have a job');
    state.job = undefined;
    return job;
  }

  /** Starts or resumes the job of each priority whose turn has come, and sets `wakeAtMs` to the next check. */
  private schedule(view: SchedulerView, nowMs: number, effects: SchedulerEffect[]): void {
    const { limits } = this;
    const isBacklogFull = view.lackingRows > limits.maxLackingRows;
    this.wakeAtMs = nowMs + (isBacklogFull ? limits.backlogPollMs : limits.pollMs);
    if (isBacklogFull) return;
    let isHigherBusy = false;
    for (const priority of PRIORITIES) {
      if (this.isPaused && priority !== 'event') return;
      const state = this.states[priority];
      const turnAtMs = state.readyAtMs + (isHigherBusy ? limits.maxWaitMs : 0);
      if (!state.isRunning && this.hasCome(turnAtMs, nowMs)) {
        if (state.job !== undefined) effects.push({ kind: 'resume', priority });
        else {
          state.job = priority === 'event' ? this.nextPair(view, nowMs) : this.nextRange(priority, view, nowMs);
          if (state.job !== undefined) effects.push({ kind: 'start', job: state.job });
        }
        state.isRunning = state.job !== undefined;
      }
      // A priority counts as busy while it has a job, and also during the pause after each step. The pause is meant to
      // leave time for clients, so jobs of lower priority must not use it up.
      if (state.job !== undefined || !this.hasCome(state.readyAtMs, nowMs)) isHigherBusy = true;
    }
  }

  /** Returns whether the time `atMs` has come. If it has not, makes sure that the scheduler wakes by that time. */
  private hasCome(atMs: number, nowMs: number): boolean {
    if (atMs > nowMs) this.wakeAtMs = Math.min(this.wakeAtMs, atMs);
    return atMs <= nowMs;
  }

  private nextPair(view: SchedulerView, nowMs: number): Job | undefined {
    const { open, limits, lastMember } = this;
    const { topology } = view;
    if (open.isEmpty || topology === undefined) {
      this.eventsAtMs = undefined;
      return undefined;
    }
    this.eventsAtMs ??= nowMs + this.eventDelayMs;
    this.eventDelayMs = limits.eventDelayMs;
    if (!this.hasCome(this.eventsAtMs, nowMs)) return undefined;
    const inTurn = open.members.toSorted((a, b) => Number(a <= lastMember) - Number(b <= lastMember) || a - b);
    for (const member of inTurn) {
      if (!view.isRepairable(member)) continue;
      const pair = open.next(member, topology, view, limits.batchSlots);
      if (pair === undefined) continue;
      assert(pair.slots.length > 0 && pair.against !== member, 'an event job needs slots and two different replicas');
      if (!view.isHealthy(pair.against)) continue;
      open.close(member, pair.slots);
      this.lastMember = member;
      return { priority: 'event', pair };
    }
    this.eventsAtMs = nowMs + limits.eventRetryMs;
    return undefined;
  }

  /**
   * Picks the next range of slots for a manual or periodic comparison. Of the ranges that are due, it takes the one
   * that was tried longest ago, so that ranges which keep failing do not hold up the others.
   */
  private nextRange(priority: RangePriority, view: SchedulerView, nowMs: number): Job | undefined {
    const { ranges, limits } = this;
    if (priority === 'manual' && ranges.progress === undefined) return undefined;
    const isPaced = priority === 'periodic' && ranges.all.length > limits.rangesPerPeriod;
    if (isPaced && !this.hasCome(this.periodicAtMs, nowMs)) return undefined;
    let next: SharedRange | undefined;
    for (const range of ranges.all) {
      const isRequested = ranges.isRequested(range);
      const isDue = priority === 'manual' ? isRequested : !isRequested && nowMs - range.comparedMs >= limits.periodMs;
      if (!isDue || nowMs - range.triedMs < limits.rangeRetryMs || !view.isHealthy(range.member)) continue;
      if (next === undefined || range.triedMs < next.triedMs) next = range;
    }
    if (next === undefined) return undefined;
    next.triedMs = nowMs;
    if (isPaced) this.periodicAtMs = nowMs + limits.periodMs / limits.rangesPerPeriod;
    return { priority, range: next, startedMs: nowMs };
  }
}

function idle(): PriorityState {
  return { job: undefined, isRunning: false, readyAtMs: 0 };
}
