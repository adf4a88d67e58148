/**
 * Runs the background jobs of a node (jobs.ts). Jobs belong to groups, which stop as a whole, and share one budget.
 *
 * Invariants: a job never overlaps itself, and a cancelled job never begins another run.
 */

import { activity, Cause } from '../util/activity.ts';
import { type Env, messageOf, monotonicMs, tickEnd, type Timer } from '../env/env.ts';
import { AssertionError } from '../util/assert.ts';
import { type Account, BackgroundBudget, type Load, NO_LOAD } from './background-budget.ts';
import type { Job, JobContext, Jobs, JobSpec, PeriodicSpec } from '../util/jobs.ts';
import { Lifetime } from './lifetime.ts';
import { Backoff } from './retry.ts';

/** They are known by name, because this layer lies below the engine. */
const TRANSIENT_ERRORS: ReadonlySet<string> = new Set(['EngineError', 'DiskError']);

const CANCELLED = new Error('the job was cancelled');

type SchedulerEnv = Pick<Env, 'clock' | 'timers' | 'log' | 'loop'>;

export interface JobStats extends Account {
  readonly cause: Cause;
  running: number;
  runs: number;
  failures: number;
  /** The work that was reported to `pace` and does not fill a slice yet. */
  unpaidMs: number;
}

export class Scheduler {
  readonly env: SchedulerEnv;
  readonly budget: BackgroundBudget;
  readonly stats = new Map<string, JobStats>();

  constructor(env: SchedulerEnv, load: Load = NO_LOAD) {
    this.env = env;
    this.budget = new BackgroundBudget(env, load);
  }

  statsOf(name: string): JobStats {
    const stats = this.stats.get(name) ?? {
      cause: new Cause('job', name),
      running: 0,
      runs: 0,
      failures: 0,
      unpaidMs: 0,
      workedMs: 0,
      waitedMs: 0,
      virtualMs: 0,
    };
    this.stats.set(name, stats);
    return stats;
  }
}

/** Completes an environment with a scheduler that knows of no clients. A node replaces it with its own. */
export function withJobs<E extends SchedulerEnv>(env: E): NoInfer<E> & { readonly jobs: JobGroup } {
  return { ...env, jobs: new JobGroup(new Scheduler(env)) };
}

export class JobGroup implements Jobs {
  private readonly scheduler: Scheduler;
  private readonly live = new Set<ScheduledJob>();
  private readonly held: (() => void)[] = [];
  private isHolding = false;
  private readonly life = new Lifetime();

  constructor(scheduler: Scheduler) {
    this.scheduler = scheduler;
  }

  get sliceMs(): number {
    return this.scheduler.budget.level().sliceMs;
  }

  get isServing(): boolean {
    return this.scheduler.budget.level().name !== 'idle';
  }

  job(spec: JobSpec, work: (context: JobContext) => Promise<void>): Job {
    return this.add(spec, work, undefined);
  }

  every(spec: PeriodicSpec, work: (context: JobContext) => unknown): Job {
    return this.add(spec, work, spec.intervalMs);
  }

  pace({ name, priority = 'normal' }: JobSpec, workedMs: number): Promise<void> {
    const { budget, env } = this.scheduler;
    const stats = this.scheduler.statsOf(name);
    const unpaidMs = (stats.unpaidMs += workedMs);
    if (unpaidMs < budget.level(priority).sliceMs) return tickEnd(env.timers, stats.cause);
    stats.unpaidMs = 0;
    return new Promise((resolve) =>
      budget.wait(stats, priority, unpaidMs, () => {
        activity.begin(stats.cause);
        resolve();
      }),
    );
  }

  /** The jobs that `declare` adds do not begin until `release` is called. */
  hold<T>(declare: () => T): T {
    this.isHolding = true;
    try {
      return declare();
    } finally {
      this.isHolding = false;
    }
  }

  release(): void {
    for (const begin of this.held.splice(0)) begin();
  }

  /** Cancels all jobs, also future ones. Returns undefined if there is no run to wait for. */
  stop(): Promise<unknown> | undefined {
    this.life.end();
    for (const job of this.live) job.cancel();
    const runs = [...this.live].flatMap((job) => job.awaited ?? []);
    return runs.length === 0 ? undefined : Promise.all(runs);
  }

  private add(spec: JobSpec, work: Work, interval: Interval): Job {
    const job: ScheduledJob = new ScheduledJob(this.scheduler, {
      spec,
      work,
      interval,
      onEnd: () => this.live.delete(job),
    });
    this.live.add(job);
    if (this.life.isOver) job.cancel();
    else if (this.isHolding) this.held.push(() => job.begin());
    else job.begin();
    return job;
  }
}

type Work = (context: JobContext) => unknown;

/** Undefined for a job that runs once. */
type Interval = PeriodicSpec['intervalMs'] | undefined;

interface Definition {
  readonly spec: JobSpec;
  readonly work: Work;
  readonly interval: Interval;
  onEnd(): void;
}

class ScheduledJob implements Job, JobContext {
  readonly signal = { aborted: false };
  private readonly scheduler: Scheduler;
  private readonly definition: Definition;
  private readonly stats: JobStats;
  /** Each ends a `rest` or `sleep` that is under way. */
  private readonly interrupts = new Set<() => void>();
  private timer: Timer | undefined = undefined;
  private running: Promise<void> | undefined = undefined;
  private resumedMs = 0;
  private readonly backoff = new Backoff({ firstMs: 250, maxMs: 2_000 });
  private lastFailure: string | undefined = undefined;

  constructor(scheduler: Scheduler, definition: Definition) {
    this.scheduler = scheduler;
    this.definition = definition;
    this.stats = scheduler.statsOf(definition.spec.name);
  }

  get awaited(): Promise<void> | undefined {
    return this.definition.spec.isDetached === true ? undefined : this.running;
  }

  begin(): void {
    if (this.signal.aborted) return;
    const { interval } = this.definition;
    const { timers } = this.scheduler.env;
    if (interval === undefined) this.run();
    else if (typeof interval === 'number') this.timer = timers.every(interval, () => this.run());
    else {
      this.timer = timers.after(interval(), () => {
        this.begin();
        this.run();
      });
    }
  }

  cancel(): void {
    this.signal.aborted = true;
    this.timer?.cancel();
    for (const interrupt of this.interrupts) interrupt();
    if (this.running === undefined) this.definition.onEnd();
  }

  readonly rest = (factor = 1): Promise<void> => {
    const { budget, env } = this.scheduler;
    const workedMs = factor * (monotonicMs(env.clock) - this.resumedMs);
    const { priority = 'normal' } = this.definition.spec;
    if (!this.signal.aborted && workedMs < budget.level(priority).sliceMs) return Promise.resolve();
    return this.suspend((resume) => {
      budget.wait(this.stats, priority, workedMs, resume);
      return undefined;
    });
  };

  readonly sleep = (ms: number): Promise<void> => this.suspend((resume) => this.scheduler.env.timers.after(ms, resume));

  private suspend(wait: (resume: () => void) => Timer | undefined): Promise<void> {
    if (this.signal.aborted) return Promise.reject(CANCELLED);
    return new Promise((resolve, reject) => {
      const interrupt = (): void => {
        timer?.cancel();
        reject(CANCELLED);
      };
      this.interrupts.add(interrupt);
      const timer = wait(() => {
        this.interrupts.delete(interrupt);
        activity.begin(this.stats.cause);
        this.resumedMs = monotonicMs(this.scheduler.env.clock);
        resolve();
      });
    });
  }

  private run(): void {
    if (this.running !== undefined) return;
    activity.begin(this.stats.cause);
    this.stats.runs++;
    this.stats.running++;
    this.resumedMs = monotonicMs(this.scheduler.env.clock);
    let outcome: unknown;
    try {
      outcome = this.definition.work(this);
    } catch (error) {
      this.fail(error);
      return;
    }
    if (outcome instanceof Promise)
      this.running = outcome.then(
        () => this.succeed(),
        (error: unknown) => this.fail(error),
      );
    else this.succeed();
  }

  private endRun(): void {
    this.running = undefined;
    this.stats.running--;
    if (this.signal.aborted) this.definition.onEnd();
  }

  private succeed(): void {
    this.endRun();
    this.lastFailure = undefined;
    if (this.definition.interval === undefined) this.definition.onEnd();
  }

  /** Throws a bug again, which ends the process. A reason that repeats is logged once. */
  private fail(error: unknown): void {
    const { spec, interval } = this.definition;
    const { log, timers } = this.scheduler.env;
    this.endRun();
    if (error === CANCELLED) return;
    if (!isTransient(error, spec)) throw error;
    if (this.signal.aborted) return;
    this.stats.failures++;
    const reason = messageOf(error);
    if (reason !== this.lastFailure) log.warn('a background job failed; retrying', { job: spec.name, reason });
    this.lastFailure = reason;
    if (interval !== undefined) return;
    this.timer = timers.after(this.backoff.next(), () => this.run());
  }
}

function isTransient(error: unknown, spec: JobSpec): boolean {
  if (error instanceof AssertionError) return false;
  return (error instanceof Error && TRANSIENT_ERRORS.has(error.name)) || spec.isTransient?.(error) === true;
}
