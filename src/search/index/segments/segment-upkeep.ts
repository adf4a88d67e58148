/** Flushes the tails and merges the segments of all indexes of a node, in the background. It sets no timer while idle. */

import type { Store } from '../../../engine/store.ts';
import { type Env, monotonicMs, tickEnd } from '../../../env/env.ts';
import { budget } from '../../../util/budget.ts';
import type { JobContext, JobSpec } from '../../../util/jobs.ts';
import type { Sliced } from '../../../keyspace/rows/reading.ts';
import { BlobCache } from './blob-cache.ts';
import { DEFAULT_SEGMENT_LIMITS } from './merge-policy.ts';
import type { SegmentHost, SegmentSet } from './segment-set.ts';

type UpkeepEnv = Pick<Env, 'clock' | 'timers' | 'jobs'>;

// Both must keep up with the clients' writes. They are separate jobs so that no flush waits for a long merge.
const FLUSH_JOB: JobSpec = { name: 'index-flush', priority: 'high' };
const MERGE_JOB: JobSpec = { name: 'index-merge', priority: 'high' };
const IDLE_JOB: JobSpec = { name: 'index-idle' };

/** A tail that has had no change for this long is idle. */
const IDLE_MS = 1_000;

/** While the engine refuses writes, work in progress asks again this often. */
const REFUSED_MS = 50;

/** Terms are kept on the heap, most of which must stay free for requests. */
const HEAP_SHARE = 0.125;

export class SegmentUpkeep implements SegmentHost {
  readonly store: Store;
  readonly cache = new BlobCache();
  limits = DEFAULT_SEGMENT_LIMITS;
  /** The flushes and merges that have ended since this process started. */
  readonly counts = { flushes: 0, merges: 0 };
  private env: UpkeepEnv | undefined = undefined;
  private sets: ReadonlySet<SegmentSet> = new Set();
  private readonly running = new Set<JobSpec>();
  /** At least the memory of the tails that take writes. */
  private openBytes = 0;
  /** The size of the cache without a loan. */
  private ownBytes = this.cache.maxBytes;

  constructor(store: Store) {
    this.store = store;
  }

  get isBusy(): boolean {
    return this.running.has(FLUSH_JOB) || this.running.has(MERGE_JOB);
  }

  /** Gives the cache this much memory, and a tail a quarter as much. */
  setMemory(bytes: number): void {
    this.ownBytes = Math.min(bytes, budget.heapBytes * HEAP_SHARE);
    this.cache.resize(this.ownBytes);
    this.limits = { ...this.limits, tailBytes: Math.min(DEFAULT_SEGMENT_LIMITS.tailBytes, this.ownBytes / 4) };
  }

  /** Lets the cache use this much more than its own memory, until the next call. */
  setLoan(bytes: number): void {
    this.cache.resize(Math.min(this.ownBytes + bytes, budget.heapBytes * HEAP_SHARE));
  }

  start(env: UpkeepEnv): void {
    this.env = env;
    if (this.sets.size > 0) this.flush();
  }

  /** Work on any other set ends before it writes again. */
  follow(sets: readonly SegmentSet[]): void {
    const before = this.sets;
    this.sets = new Set(sets);
    for (const set of before) if (!this.sets.has(set)) for (const segment of set.segments) segment.release();
  }

  noteChange(set: SegmentSet, bytes: number): void {
    this.openBytes += bytes;
    if (this.openBytes > 2 * this.limits.tailBytes) this.limitTails();
    if (set.tail === undefined) this.flush();
    else if (set.tailChanges >= this.limits.idleChanges && !this.running.has(IDLE_JOB)) this.watchIdle();
  }

  /** Closes the largest tails, until the others together take no more than one may. */
  private limitTails(): void {
    const bytesOf = ({ tail }: SegmentSet): number => tail?.heldBytes ?? 0;
    this.openBytes = 0;
    for (const set of [...this.sets].sort((a, b) => bytesOf(a) - bytesOf(b))) {
      if (this.openBytes + bytesOf(set) > this.limits.tailBytes) set.closeTail();
      this.openBytes += bytesOf(set);
    }
    this.flush();
  }

  private watchIdle(): void {
    this.repeat(IDLE_JOB, ({ sleep }) => {
      const watched = [...this.sets].filter((set) => set.tailChanges >= this.limits.idleChanges);
      const serials = watched.map(({ tail }) => tail?.endSerial);
      if (watched.length === 0) return undefined;
      return sleep(IDLE_MS).then(() => {
        for (const [i, set] of watched.entries()) if (set.tail?.endSerial === serials[i]) set.closeTail();
        this.flush();
      });
    });
  }

  private flush(): void {
    this.repeat(FLUSH_JOB, (context, env) => {
      this.merge();
      const [set] = [...this.sets].sort((a, b) => b.fullTails.length - a.fullTails.length);
      const work = set?.nextFlush();
      return set && work && this.drive(env, FLUSH_JOB, context, set, work);
    });
  }

  private merge(): void {
    this.repeat(MERGE_JOB, (context, env) => {
      for (const set of this.sets) {
        const work = set.nextMerge();
        if (work === undefined) continue;
        // The other indexes come first next time.
        this.sets = new Set([...[...this.sets].filter((other) => other !== set), set]);
        return this.drive(env, MERGE_JOB, context, set, work);
      }
      return undefined;
    });
  }

  /** Starts a job that calls `next` until that has nothing to do, unless the job is running. */
  private repeat(spec: JobSpec, next: (context: JobContext, env: UpkeepEnv) => Promise<void> | undefined): void {
    const { env, running } = this;
    if (env === undefined || running.has(spec)) return;
    running.add(spec);
    env.jobs.job(spec, async (context) => {
      // The caller may be in the middle of a write.
      await context.sleep(1);
      while (!context.signal.aborted) {
        const work = next(context, env);
        if (work === undefined) break;
        await work;
      }
      running.delete(spec);
    });
  }

  private async drive(
    { clock, timers, jobs }: UpkeepEnv,
    spec: JobSpec,
    context: JobContext,
    set: SegmentSet,
    work: Sliced<void>,
  ): Promise<void> {
    try {
      for (let slices = 1; this.sets.has(set) && !context.signal.aborted; slices++) {
        const beganMs = monotonicMs(clock);
        const step = work.next();
        if (step.done === true) {
          this.counts[spec === FLUSH_JOB ? 'flushes' : 'merges']++;
          return;
        }
        // Full tails hold memory. If they queue up, the flush takes ever more of each tick, which slows the writers.
        const queued = spec === FLUSH_JOB ? this.queuedTails(set) : 0;
        if (step.value !== undefined) await step.value;
        else if (queued === 0) await jobs.pace(spec, monotonicMs(clock) - beganMs);
        else if (slices % 4 ** queued === 0) await tickEnd(timers);
        while (this.store.refusal?.code === 'overloaded') await context.sleep(REFUSED_MS);
      }
    } finally {
      work.return();
    }
  }

  /** How many tails wait behind the one that is being flushed. Those of other indexes count by their memory. */
  private queuedTails(flushed: SegmentSet): number {
    let bytes = 0;
    for (const { fullTails } of this.sets) for (const tail of fullTails) bytes += tail.heldBytes;
    return Math.max(flushed.fullTails.length, Math.floor(bytes / this.limits.tailBytes)) - 1;
  }
}
