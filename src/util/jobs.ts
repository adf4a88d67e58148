/** How a part of a node runs work in the background (docs/design/background.md). scheduler.ts implements it. */

/**
 * `urgent` is for work that restores lost redundancy, `high` for work that must keep up with clients, `normal` for work
 * that someone awaits, and `low` for the rest.
 */
export type JobPriority = 'urgent' | 'high' | 'normal' | 'low';

export interface JobSpec {
  /** In lower case, with hyphens. Jobs with the same name share their statistics and their part of the budget. */
  readonly name: string;
  /** The default is `normal`. It matters only to a job that rests. */
  readonly priority?: JobPriority;
  /** A shutdown does not wait for a detached job, so it may wait for other nodes, but must not use the engine. */
  readonly isDetached?: boolean;
  /** Names further errors that deserve a retry, besides those of the engine and the disk. Any other error is a bug. */
  readonly isTransient?: (error: unknown) => boolean;
}

export interface PeriodicSpec extends JobSpec {
  /** A function is asked again after each interval. */
  readonly intervalMs: number | (() => number);
}

/** Once the job is cancelled, `rest` and `sleep` reject with an error that ends it quietly. */
export interface JobContext {
  /**
   * To be called between small steps. It waits for the budget if the job has used up its slice of time. Steps that only
   * start their work are charged `factor` times their own time.
   */
  rest(factor?: number): Promise<void>;
  sleep(ms: number): Promise<void>;
  readonly signal: { readonly aborted: boolean };
}

export interface Job {
  readonly signal: JobContext['signal'];
  cancel(): void;
}

export interface Jobs {
  /** How long a step may take now. Work that cannot `rest` in the middle of a step sizes its steps by this. */
  readonly sliceMs: number;
  /** Whether the node serves clients now, beyond a few requests a second. */
  readonly isServing: boolean;
  /** Runs `work` now, and again after each transient failure. */
  job(spec: JobSpec, work: (context: JobContext) => Promise<void>): Job;
  /** Runs `work` after each interval, unless its last promise is still pending. The budget never delays the call. */
  every(spec: PeriodicSpec, work: (context: JobContext) => unknown): Job;
  /** For work that a state machine drives: charges a step to the budget, and resolves when the next one may begin. */
  pace(spec: JobSpec, workedMs: number): Promise<void>;
}
