/**
 * Starts small tasks in order and within the background budget (docs/design/background.md). It is for work that a state
 * machine begins in bursts, and whose end arrives as a message.
 */

import { type Clock, monotonicMs } from '../env/env.ts';
import type { Jobs, JobSpec } from '../util/jobs.ts';

/** Only the start of a task is timed. Its answers, and the work of the node that it asks, take about three times as much. */
export const WHOLE_COST = 4;

export interface PacedEnv {
  readonly clock: Pick<Clock, 'monotonicUs'>;
  readonly jobs: Pick<Jobs, 'pace' | 'sliceMs'>;
}

export class PacedQueue {
  private readonly env: PacedEnv;
  private readonly spec: JobSpec;
  private readonly tasks: (() => void)[] = [];
  private unpaidMs = 0;
  private isBusy = false;

  constructor(env: PacedEnv, spec: JobSpec) {
    this.env = env;
    this.spec = spec;
  }

  /** The task starts at once, unless earlier ones have used up a slice of time. The caller bounds how many wait. */
  add(task: () => void): void {
    this.tasks.push(task);
    if (!this.isBusy) this.run();
  }

  clear(): void {
    this.tasks.length = 0;
  }

  private run(): void {
    const { clock, jobs } = this.env;
    this.isBusy = true;
    for (let task = this.tasks.shift(); task !== undefined; task = this.tasks.shift()) {
      const beganMs = monotonicMs(clock);
      task();
      this.unpaidMs += WHOLE_COST * (monotonicMs(clock) - beganMs);
      if (this.unpaidMs < jobs.sliceMs) continue;
      void jobs.pace(this.spec, this.unpaidMs).then(() => this.run());
      this.unpaidMs = 0;
      return;
    }
    this.isBusy = false;
  }
}
