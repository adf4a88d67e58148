/**
 * Runs compactions at the pace and priority that pacing.ts asks for. An unprivileged thread cannot take back a low
 * priority, so there are two threads, and urgent compactions go to the one that has kept the usual priority.
 *
 * Requires: one compaction at a time.
 */

import type { Thread, Threads } from '../../env/env.ts';
import type { EngineJob, EngineResult, ResultOf } from '../engine-thread.ts';
import { EngineError } from '../engine-error.ts';
import { control, newControl, type Pacing } from './pacing.ts';

export type JobThread = Thread<EngineJob, EngineResult>;

/**
 * On busy processors the urgent thread is two to three times as fast. So a compaction that delays writers starts over
 * there, unless it has read this part of its input.
 */
const RESTART_BELOW_PART = 1 / 2;

export class CompactionThreads {
  readonly control = newControl();
  urgentCount = 0;
  readonly #threads: Threads;
  readonly #moduleUrl: string;
  #yielding: JobThread | undefined;
  #urgent: JobThread | undefined;
  #isUrgent = false;
  /** The input records of the compaction that runs at a low priority, or 0. */
  #yieldingRecords = 0;
  #isCancelled = false;

  constructor(threads: Threads, moduleUrl: string) {
    this.#threads = threads;
    this.#moduleUrl = moduleUrl;
  }

  /** The thread with the low priority, which also takes other jobs for which no client waits. */
  yielding(): JobThread {
    return (this.#yielding ??= this.#threads.start(this.#moduleUrl, 'compaction', { yields: true }));
  }

  /** Applies to the running compaction too. */
  pace({ bytesPerSecond, isUrgent, delaysWriters }: Pacing): void {
    this.#isUrgent = isUrgent;
    Atomics.store(this.control, control.PACE, Math.ceil(bytesPerSecond / 1024));
    const isEarly = Atomics.load(this.control, control.RECORDS) < RESTART_BELOW_PART * this.#yieldingRecords;
    if (delaysWriters && isEarly) Atomics.store(this.control, control.CANCEL, 1);
  }

  /** `attempt` runs a job that has `control` and reads so many records. It is called again if the job must move. */
  async run<Result extends { readonly outcome: string }>(
    records: number,
    attempt: (thread: JobThread) => Promise<Result>,
  ): Promise<Result> {
    if (!this.#isUrgent) {
      Atomics.store(this.control, control.RECORDS, 0);
      this.#yieldingRecords = records;
      try {
        const result = await attempt(this.yielding());
        if (result.outcome !== 'stopped' || this.#isCancelled) return result;
      } finally {
        this.#yieldingRecords = 0;
        Atomics.store(this.control, control.CANCEL, Number(this.#isCancelled));
      }
    }
    this.urgentCount++;
    return attempt((this.#urgent ??= this.#threads.start(this.#moduleUrl, 'urgent-compaction')));
  }

  /** Stops the running compaction and all later ones. */
  cancel(): void {
    this.#isCancelled = true;
    Atomics.store(this.control, control.CANCEL, 1);
  }

  async close(): Promise<void> {
    await Promise.all([this.#yielding?.close(), this.#urgent?.close()]);
  }
}

/** Runs a job. Errors cross threads as plain errors; an `EngineError` is restored. */
export async function runJob<Job extends EngineJob>(thread: JobThread, job: Job): Promise<ResultOf<Job>> {
  try {
    return (await thread.run(job)) as ResultOf<Job>;
  } catch (error) {
    if (error instanceof Error && error.name === 'EngineError')
      throw new EngineError('corruption', error.message, error);
    throw error;
  }
}
