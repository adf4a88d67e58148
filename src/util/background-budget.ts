/**
 * The time that all paced jobs of a node may take together (docs/design/background.md). Each step of work is paid for
 * with a pause of all jobs. After the pause, the job that has had the least time for its weight goes next.
 *
 * Invariants: a timer is set whenever a job waits. At most one job resumes in a tick.
 */

import { type Env, monotonicMs } from '../env/env.ts';
import type { JobPriority } from './jobs.ts';

/** The budget polls these, so that it costs a command nothing. */
export interface Load {
  /** A counter of the requests that the node has served for clients. */
  requests(): number;
  /** Whether admission control makes clients wait. */
  isOverloaded(): boolean;
  /** How long the storage engine asks writers to wait. */
  writeDelayMs(): number;
}

export const NO_LOAD: Load = { requests: () => 0, isOverloaded: () => false, writeDelayMs: () => 0 };

/** The jobs' share of the time, and how long one works without a pause. An overloaded node has few, long ticks. */
const LEVELS = {
  idle: { name: 'idle', share: 0.75, sliceMs: 3 },
  serving: { name: 'serving', share: 0.2, sliceMs: 0.5 },
  overloaded: { name: 'overloaded', share: 0.1, sliceMs: 3 },
} as const;

export type Level = (typeof LEVELS)[keyof typeof LEVELS];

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

/** Timers have this resolution. */
const MIN_PAUSE_MS = 1;

/** What the jobs of one name have used. */
export interface Account {
  workedMs: number;
  waitedMs: number;
  /** The time worked, divided by the weight: the virtual time of fair queueing. */
  virtualMs: number;
}

interface Waiter {
  readonly virtualMs: number;
  resume(): void;
}

export class BackgroundBudget {
  private readonly env: Pick<Env, 'clock' | 'timers'>;
  private readonly load: Load;
  /** Sorted by virtual time. */
  private readonly waiters: Waiter[] = [];
  private virtualMs = 0;
  private readyMs = 0;
  private sampledMs: number;
  private sampledRequests = 0;
  private isServing = false;

  constructor(env: Pick<Env, 'clock' | 'timers'>, load: Load) {
    this.env = env;
    this.load = load;
    this.sampledMs = monotonicMs(env.clock);
  }

  get waiting(): number {
    return this.waiters.length;
  }

  /** Urgent work gives way to clients only when they overload the node. */
  level(priority: JobPriority = 'normal'): Level {
    const { load } = this;
    const nowMs = monotonicMs(this.env.clock);
    if (nowMs - this.sampledMs >= SAMPLE_MS) {
      const requests = load.requests();
      this.isServing =
        (1000 * (requests - this.sampledRequests)) / (nowMs - this.sampledMs) >= IDLE_REQUESTS_PER_SECOND;
      this.sampledMs = nowMs;
      this.sampledRequests = requests;
    }
    if (load.isOverloaded() || load.writeDelayMs() > 0) return LEVELS.overloaded;
    return this.isServing && priority !== 'urgent' ? LEVELS.serving : LEVELS.idle;
  }

  /** Charges a step, and calls `resume` when the job may take its next one. */
  wait(account: Account, priority: JobPriority, workedMs: number, resume: () => void): void {
    const { clock, timers } = this.env;
    const { share } = this.level(priority);
    const nowMs = monotonicMs(clock);
    const chargedMs = Math.min(workedMs, MAX_CHARGED_MS);
    const pauseMs = chargedMs * (1 / (priority === 'high' ? Math.max(share, HIGH_MIN_SHARE) : share) - 1);
    this.readyMs = Math.max(Math.max(this.readyMs, nowMs) + pauseMs, nowMs + this.load.writeDelayMs());
    account.workedMs += chargedMs;
    // A job saves nothing up while it sleeps, and even an empty step counts, so that no job can shut out the others.
    account.virtualMs =
      Math.max(account.virtualMs, this.virtualMs) + Math.max(chargedMs, LEVELS.serving.sliceMs) / WEIGHTS[priority];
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
    timers.after(Math.max(MIN_PAUSE_MS, Math.round(this.readyMs - monotonicMs(clock))), () => {
      const next = this.readyMs - monotonicMs(clock) < MIN_PAUSE_MS ? this.waiters.shift() : undefined;
      if (this.waiters.length > 0) this.plan();
      if (next === undefined) return;
      this.virtualMs = Math.max(this.virtualMs, next.virtualMs);
      next.resume();
    });
  }
}
