/** Keeps this node's key order in step with the policies. It sets no timer while there is nothing to do. */

import { retryMs } from '../../background/retry.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { type Env, monotonicMs } from '../../env/env.ts';
import { backfillStep } from './order-backfill.ts';
import { sweepStaleSlots } from './order-sweep.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { Job, JobContext } from '../../util/jobs.ts';

/** A flush or a move makes many slots stale, one after another. A sweep waits this long, to take them together. */
const SWEEP_DELAY_MS = 1_000;

/** A backfill that is ahead of its rate looks this often whether the rate has changed. */
const MAX_PAUSE_MS = 100;

export class Upkeep {
  private readonly env: Pick<Env, 'clock' | 'jobs' | 'log'>;
  private readonly keyspace: Keyspace;
  private readonly keysPerSecond: () => number;
  private following: Job | undefined = undefined;
  private working: Job | undefined = undefined;

  constructor(env: Upkeep['env'], keyspace: Keyspace, keysPerSecond: () => number) {
    this.env = env;
    this.keyspace = keyspace;
    this.keysPerSecond = keysPerSecond;
  }

  /** The prefixes that the policies order, in ascending order. */
  get prefixes(): string[] {
    return this.keyspace.linkedKeys.policies
      .flatMap(({ prefix, ordered }) => (ordered === true ? [prefix] : []))
      .sort();
  }

  start(): void {
    const { order, linkedKeys, features } = this.keyspace;
    order.onWork.listen(() => this.wake());
    linkedKeys.onPolicies.listen(() => this.follow());
    features.onStored.listen(() => this.follow());
    this.follow();
    this.wake();
  }

  private follow(): void {
    if (this.tryToFollow()) return;
    this.following ??= this.env.jobs.job({ name: 'order-policies' }, async ({ sleep }) => {
      do await sleep(retryMs.OUTAGE);
      while (!this.tryToFollow());
      this.following = undefined;
    });
  }

  private tryToFollow(): boolean {
    const { prefixes, keyspace } = this;
    if (prefixes.length > 0 && !keyspace.features.isOn('ordered-prefixes')) return false;
    try {
      keyspace.order.follow(prefixes);
      return true;
    } catch (error) {
      if (isStorageError(error)) return false;
      throw error;
    }
  }

  private get hasWork(): boolean {
    const { order } = this.keyspace;
    return order.stale.count > 0 || order.nextUnbuilt() !== undefined;
  }

  private wake(): void {
    if (this.working !== undefined || !this.hasWork) return;
    const { order } = this.keyspace;
    // One job does both, because a step of a backfill that began before a sweep could add a stale entry behind it.
    this.working = this.env.jobs.job({ name: 'order-backfill' }, async (job) => {
      // The caller may be in the middle of a write.
      await job.sleep(1);
      while (this.hasWork) {
        while (await this.buildSome(job));
        if (order.stale.count === 0) continue;
        await job.sleep(SWEEP_DELAY_MS);
        await sweepStaleSlots(order, async () => {
          await this.rest(job);
          await this.buildSome(job);
        });
      }
      this.working = undefined;
    });
  }

  /** Returns false if all prefixes are built. */
  private async buildSome(job: JobContext): Promise<boolean> {
    const { order } = this.keyspace;
    const { clock, log } = this.env;
    const unbuilt = order.nextUnbuilt();
    if (unbuilt === undefined) return false;
    const { prefix, position } = unbuilt;
    const beganMs = monotonicMs(clock);
    const keys = await backfillStep(order, prefix, position);
    if (order.progressOf(prefix) === 1) log.info('finished ordering the keys of a prefix', { prefix });
    await this.rest(job);
    for (;;) {
      const aheadMs = beganMs + (1000 * keys) / this.keysPerSecond() - monotonicMs(clock);
      if (aheadMs < 1) return true;
      await job.sleep(Math.min(aheadMs, MAX_PAUSE_MS));
    }
  }

  private async rest(job: JobContext): Promise<void> {
    await job.rest();
    const { writeDelayMs } = this.keyspace.store;
    if (writeDelayMs > 0) await job.sleep(writeDelayMs);
  }
}
