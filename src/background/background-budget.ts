/**
 * The time that all paced jobs of a node may take together (docs/design/background.md). Each step of work is paid for
 * with a pause of all jobs. After the pause, the job that has had the least time for its weight goes next.
 *
 * Invariants: a timer or the end of a tick is awaited whenever a job waits. At most one job resumes in a tick.
 */

import { type Env, monotonicMs } from '../env/env.ts';
import type { JobPriority } from '../util/jobs.ts';
import { MAX_SHARE, MIN_SHARE, ShareControl } from './share-control.ts';

/** The budget polls these, so that it costs a command nothing. */
export interface Load {
  /** A counter of the requests that the node has served for clients. */
  requests(): number;
  /** The number of replies to the node's own clients, and the sum of the squares of their times in microseconds. */
  waits(): WaitSums;
  /** Whether admission control makes clients wait. */
  isOverloaded(): boolean;
  /** How long the storage engine asks writers to wait. */
  writeDelayMs(): number;
}

export interface WaitSums {
  readonly count: number;
  readonly squares: number;
}

export const NO_LOAD: Load = {
  requests: () => 0,
  waits: () => ({ count: 0, squares: 0 }),
  isOverloaded: () => false,
  writeDelayMs: () => 0,
};

/** The jobs' share of the time, and how long one works without a pause. */
export interface Level {
  readonly name: 'idle' | 'serving' | 'overloaded';
  readonly share: number;
  readonly sliceMs: number;
}

const IDLE: Level = { name: 'idle', share: MAX_SHARE, sliceMs: 3 };
/** Beside clients, a slice grows with the share. */
const MIN_SLICE_MS = 0.5;
const SLICE_MS_PER_SHARE = 2;
/** An overloaded node has few, long ticks. */
const OVERLOADED: Level = { name: 'overloaded', share: MIN_SHARE, sliceMs: 3 };

const WEIGHTS: Readonly<Record<JobPriority, number>> = { urgent: 8, high: 8, normal: 4, low: 1 };

/** Work of high priority grows with the clients' writes, so its share never falls below this. Redis gives expiry the same. */
const HIGH_MIN_SHARE = 0.25;

/** Nobody waits for work of low priority, so it does not keep an idle node busy. */
const LOW_MAX_SHARE = 0.2;

/** The load is judged over this long. Fewer requests a second than the limit, such as a monitor's, count as none. */
const SAMPLE_MS = 100;
const IDLE_REQUESTS_PER_SECOND = 50;

/** A longer step has mostly waited for a disk or a peer, and must not hold up the other jobs for that. */
const MAX_CHARGED_MS = 10;

/** Timers have this resolution, so shorter pauses are saved up. */
const MIN_PAUSE_MS = 1;

/** What the jobs of one name have used. */
export interface Account {
  workedMs: number;
  waitedMs: number;
  /** The time worked, divided by the weight: the virtual time of fair queueing. */
  virtualMs: number;
}

type BudgetEnv = Pick<Env, 'clock' | 'timers' | 'loop'>;

/** The counters at the start of a period. */
interface Sample extends WaitSums {
  readonly atMs: number;
  readonly requests: number;
  readonly idleMs: number;
  readonly processorWaitMs: number;
}

interface Waiter {
  readonly virtualMs: number;
  resume(): void;
}

export class BackgroundBudget {
  private readonly env: BudgetEnv;
  private readonly load: Load;
  /** Sorted by virtual time. */
  private readonly waiters: Waiter[] = [];
  private virtualMs = 0;
  private readyMs = 0;
  /** The pause that the steps so far have earned, and that is too short for a timer. */
  private owedMs = 0;
  private readonly control = new ShareControl();
  private sampled: Sample;
  private haveJobsWorked = false;
  /** Undefined if no clients are served. */
  private serving: Level | undefined = undefined;

  constructor(env: BudgetEnv, load: Load) {
    this.env = env;
    this.load = load;
    this.sampled = { atMs: monotonicMs(env.clock), requests: 0, count: 0, squares: 0, idleMs: 0, processorWaitMs: 0 };
  }

  get waiting(): number {
    return this.waiters.length;
  }

  /** Urgent work gives way to clients only when they overload the node. */
  level(priority: JobPriority = 'normal'): Level {
    const { load } = this;
    this.review();
    if (load.isOverloaded() || load.writeDelayMs() > 0) return OVERLOADED;
    return priority === 'urgent' ? IDLE : (this.serving ?? IDLE);
  }

  /** Judges the load if a period has passed. It must also be called while no job works, to learn the usual waits. */
  review(): void {
    const { load, env, sampled: before, control, haveJobsWorked } = this;
    const atMs = monotonicMs(env.clock);
    const ms = atMs - before.atMs;
    if (ms < SAMPLE_MS) return;
    const times = env.loop?.times() ?? { idleMs: before.idleMs + ms, processorWaitMs: 0 };
    const now = (this.sampled = { atMs, requests: load.requests(), ...load.waits(), ...times });
    const replies = now.count - before.count;
    control.step({
      waitUs: replies > 0 ? Math.sqrt(Math.max(0, now.squares - before.squares) / replies) : undefined,
      idleShare: (now.idleMs - before.idleMs) / ms,
      processorWaitShare: (now.processorWaitMs - before.processorWaitMs) / ms,
      haveJobsWorked,
    });
    this.haveJobsWorked = this.waiters.length > 0;
    const isServing = (1000 * (now.requests - before.requests)) / ms >= IDLE_REQUESTS_PER_SECOND;
    const { share } = control;
    const sliceMs = Math.max(MIN_SLICE_MS, SLICE_MS_PER_SHARE * share);
    this.serving = isServing ? { name: 'serving', share, sliceMs } : undefined;
  }

  /** Charges a step, and calls `resume` when the job may take its next one. */
  wait(account: Account, priority: JobPriority, workedMs: number, resume: () => void): void {
    const { clock, timers } = this.env;
    const { share } = this.level(priority);
    const nowMs = monotonicMs(clock);
    const chargedMs = Math.min(workedMs, MAX_CHARGED_MS);
    this.haveJobsWorked = true;
    this.owedMs += chargedMs * (1 / (priority === 'high' ? Math.max(share, HIGH_MIN_SHARE) : share) - 1);
    const pauseMs = this.owedMs < MIN_PAUSE_MS ? 0 : this.owedMs;
    this.owedMs -= pauseMs;
    this.readyMs = Math.max(Math.max(this.readyMs, nowMs) + pauseMs, nowMs + this.load.writeDelayMs());
    account.workedMs += chargedMs;
    // A job saves nothing up while it sleeps, and even an empty step counts, so that no job can shut out the others.
    account.virtualMs =
      Math.max(account.virtualMs, this.virtualMs) + Math.max(chargedMs, MIN_SLICE_MS) / WEIGHTS[priority];
    const { virtualMs } = account;
    const waiter = {
      virtualMs,
      resume() {
        account.waitedMs += monotonicMs(clock) - nowMs;
        resume();
      },
    };
    // The other jobs may use the time that one of low priority leaves.
    if (priority === 'low') timers.after(Math.ceil(chargedMs * (1 / LOW_MAX_SHARE - 1)), () => this.enqueue(waiter));
    else this.enqueue(waiter);
  }

  private enqueue(waiter: Waiter): void {
    const { waiters } = this;
    waiters.splice(waiters.findLastIndex((other) => other.virtualMs <= waiter.virtualMs) + 1, 0, waiter);
    if (waiters.length === 1) this.plan();
  }

  private plan(): void {
    const { clock, timers } = this.env;
    const pauseMs = Math.round(this.readyMs - monotonicMs(clock));
    const resumeNext = (): void => {
      const next = this.readyMs - monotonicMs(clock) < MIN_PAUSE_MS ? this.waiters.shift() : undefined;
      if (this.waiters.length > 0) this.plan();
      if (next === undefined) return;
      this.virtualMs = Math.max(this.virtualMs, next.virtualMs);
      next.resume();
    };
    // The end of this tick would come before the next requests are read.
    if (pauseMs < MIN_PAUSE_MS) timers.atTickEnd(() => timers.atTickEnd(resumeNext));
    else timers.after(pauseMs, resumeNext);
  }
}
