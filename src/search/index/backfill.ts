/** Runs the steps of all backfills in the background, one at a time and at a limited rate. It sets no timer while idle. */

import { retryMs } from '../../background/retry.ts';
import type { Store } from '../../engine/store.ts';
import { type Env, messageOf, monotonicMs, tickEnd } from '../../env/env.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import { BackfillStep } from './backfill-step.ts';
import { total } from './slot-totals.ts';
import type { StoredIndex } from './stored-index.ts';
import { isExceeded } from './document-job.ts';
import type { Job } from '../../util/jobs.ts';

/** While a backfill waits for its rate limit, it looks for pending keys this often. */
const PENDING_POLL_MS = 10;

/** Timers have this resolution, so a backfill may be this much ahead of its rate. */
const MIN_SLEEP_MS = 1;

const BUILD_JOB = { name: 'backfill', isTransient: isExceeded } as const;
const PENDING_JOB = { name: 'index-update', priority: 'high' } as const;

export interface BackfillOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'jobs' | 'log'>;
  /** The most keys per second that all backfills together may check. Pending keys are not limited. */
  keysPerSecond(): number;
}

/** The indexes of a node. */
export interface BackfilledIndexes {
  readonly store: Store;
  readonly state: KeyspaceState;
  readonly database: number;
  readonly stored: readonly StoredIndex[];
  readonly hasWork: boolean;
  /** Creates and drops the indexes that could not be created or dropped earlier. Returns false if some remain. */
  catchUp(): boolean;
  /** Drops the indexes whose successors are filled. */
  review(): void;
}

export class Backfill {
  private readonly indexes: BackfilledIndexes;
  private readonly options: BackfillOptions;
  private job: Job | undefined = undefined;
  private isWoken = false;
  /** The rate allows the next step that builds slots at this time. */
  private nextBuildMs = 0;
  private turn = 0;
  private lastFailure = '';

  constructor(indexes: BackfilledIndexes, options: BackfillOptions) {
    this.indexes = indexes;
    this.options = options;
  }

  /** Makes sure that another round runs. */
  wake(): void {
    this.isWoken = true;
    this.job ??= this.options.env.jobs.job(BUILD_JOB, async ({ sleep }) => {
      // The caller may be in the middle of a write, so even the first round waits.
      for (let delayMs: number | undefined = 1; delayMs !== undefined;) {
        if (delayMs > 0) await sleep(delayMs);
        // Timers fire before sockets are read. Clients that have waited for a large write go first.
        await tickEnd(this.options.env.timers);
        this.isWoken = false;
        delayMs = (await this.round()) ?? (this.isWoken || this.indexes.hasWork ? 1 : undefined);
      }
      this.job = undefined;
    });
  }

  /** Returns the delay before the next round, or undefined if there was nothing left to do. */
  private async round(): Promise<number | undefined> {
    const { indexes } = this;
    const { clock } = this.options.env;
    if (indexes.store.isFull || indexes.store.refusal !== undefined) return retryMs.OUTAGE;
    const isCaughtUp = indexes.catchUp();
    let isSound = true;
    for (const index of indexes.stored) {
      // Keys that become pending meanwhile wait for the next round, so that constant writes do not starve the rest.
      for (let left = index.pending.size; left > 0 && index.pending.size > 0 && this.mayRun(index);) {
        const { keys, damage } = await this.step(index, false);
        if (damage !== undefined) isSound = this.noteFailure(damage);
        left -= damage === undefined ? Math.max(keys, 1) : left;
      }
    }
    const unbuilt = indexes.stored.filter((index) => !index.isComplete);
    if (unbuilt.length === 0) return isCaughtUp && isSound ? undefined : retryMs.OUTAGE;
    const isDue = (): boolean => this.nextBuildMs - monotonicMs(clock) < MIN_SLEEP_MS;
    const isBuilt = isDue() && (await this.build(unbuilt[this.turn++ % unbuilt.length] as StoredIndex));
    // The step has waited for the budget already.
    if (isBuilt && isDue()) return 0;
    return Math.max(1, Math.min(PENDING_POLL_MS, this.nextBuildMs - monotonicMs(clock)));
  }

  private mayRun(index: StoredIndex): boolean {
    return this.job?.signal.aborted !== true && !index.isGone && index.segments?.isBehind !== true;
  }

  /** Returns whether it has indexed any key. */
  private async build(index: StoredIndex): Promise<boolean> {
    const { clock, log } = this.options.env;
    if (!this.mayRun(index)) return false;
    const beganMs = monotonicMs(clock);
    const { frontier } = index;
    const { keys } = await this.step(index, true);
    this.nextBuildMs = Math.max(this.nextBuildMs, beganMs) + (1000 * keys) / this.options.keysPerSecond();
    if (index.isFilled && index.frontier !== frontier) {
      this.indexes.review();
      log.info('finished building an index', {
        index: index.rows.definition.name,
        documents: index.totals.sum(total.DOCUMENTS),
      });
    }
    return keys > 0;
  }

  private async step(index: StoredIndex, builds: boolean): Promise<{ keys: number; damage: unknown }> {
    const { store, state, database } = this.indexes;
    const { clock, jobs } = this.options.env;
    const beganMs = monotonicMs(clock);
    const step = new BackfillStep(store, state, index, database);
    const slices = step.run(builds, jobs.sliceMs);
    try {
      for (let next = slices.next(); ; next = slices.next()) {
        if (next.done === true) {
          await jobs.pace(builds ? BUILD_JOB : PENDING_JOB, monotonicMs(clock) - beganMs);
          return { keys: next.value, damage: step.damage };
        }
        await (next.value ?? tickEnd(this.options.env.timers));
        if (!this.mayRun(index)) return { keys: 0, damage: undefined };
      }
    } finally {
      slices.return(0);
    }
  }

  /** Logs each reason once. Searches stay correct meanwhile, since they read the keys that are not indexed yet. */
  private noteFailure(error: unknown): false {
    const reason = messageOf(error);
    if (reason !== this.lastFailure) this.options.env.log.warn('failed to build an index; retrying', { reason });
    this.lastFailure = reason;
    return false;
  }
}
