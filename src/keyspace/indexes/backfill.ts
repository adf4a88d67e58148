/** Runs the steps of all backfills in the background, one at a time and at a limited rate. It sets no timer while idle. */

import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { type Env, messageOf, monotonicMs, type Timer, tickEnd } from '../../env/env.ts';
import type { KeyspaceState } from '../rows/keyspace-state.ts';
import { BackfillStep } from './backfill-step.ts';
import { total } from './slot-totals.ts';
import type { StoredIndex } from './stored-index.ts';
import { isExceeded } from './document-job.ts';

/** The delay after the store has refused a write or failed a read. */
const RETRY_MS = 1_000;

export interface BackfillOptions {
  readonly env: Pick<Env, 'clock' | 'timers' | 'log'>;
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
}

export class Backfill {
  private readonly indexes: BackfilledIndexes;
  private readonly options: BackfillOptions;
  private timer: Timer | undefined = undefined;
  private timerMs = 0;
  private running: Promise<void> | undefined = undefined;
  private isStopped = false;
  /** The rate allows the next step that builds slots at this time. */
  private nextBuildMs = 0;
  private turn = 0;
  private lastFailure = '';

  constructor(indexes: BackfilledIndexes, options: BackfillOptions) {
    this.indexes = indexes;
    this.options = options;
  }

  /** Makes sure that a round runs within `delayMs`. */
  wake(delayMs = 1): void {
    if (this.running !== undefined || this.isStopped) return;
    const { clock, timers } = this.options.env;
    const atMs = monotonicMs(clock) + delayMs;
    if (this.timer !== undefined && this.timerMs <= atMs) return;
    this.timer?.cancel();
    this.timerMs = atMs;
    this.timer = timers.after(delayMs, () => {
      this.timer = undefined;
      this.running = this.round().then((nextMs) => {
        this.running = undefined;
        if (nextMs !== undefined) this.wake(nextMs);
        else if (this.indexes.hasWork) this.wake();
      });
    });
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    this.timer?.cancel();
    await this.running;
  }

  /** Returns the delay before the next round, or undefined if there was nothing left to do. */
  private async round(): Promise<number | undefined> {
    const { indexes } = this;
    const { clock, timers } = this.options.env;
    try {
      if (indexes.store.refusal !== undefined) return RETRY_MS;
      const isCaughtUp = indexes.catchUp();
      let isSound = true;
      for (const index of indexes.stored) {
        // Keys that become pending meanwhile wait for the next round, so that constant writes do not starve the rest.
        for (let left = index.pending.size; left > 0 && index.pending.size > 0 && this.mayRun(index);) {
          const { keys, damage } = await this.step(index, false);
          if (damage !== undefined) isSound = this.noteFailure(damage);
          left -= damage === undefined ? Math.max(keys, 1) : left;
          await tickEnd(timers);
        }
      }
      const unbuilt = indexes.stored.filter((index) => !index.isComplete);
      if (unbuilt.length === 0) return isCaughtUp && isSound ? undefined : RETRY_MS;
      if (monotonicMs(clock) >= this.nextBuildMs)
        await this.build(unbuilt[this.turn++ % unbuilt.length] as StoredIndex);
      return Math.max(1, this.nextBuildMs - monotonicMs(clock), indexes.store.writeDelayMs);
    } catch (error) {
      if (!(error instanceof EngineError) && !isExceeded(error)) throw error;
      this.noteFailure(error);
      return RETRY_MS;
    }
  }

  private mayRun(index: StoredIndex): boolean {
    return !this.isStopped && !index.isGone;
  }

  private async build(index: StoredIndex): Promise<void> {
    const { clock, log } = this.options.env;
    if (!this.mayRun(index)) return;
    const beganMs = monotonicMs(clock);
    const { frontier } = index;
    const { keys } = await this.step(index, true);
    this.nextBuildMs = beganMs + (1000 * keys) / this.options.keysPerSecond();
    if (index.isComplete && index.frontier !== frontier) {
      log.info('finished building an index', {
        index: index.rows.definition.name,
        documents: index.totals.sum(total.DOCUMENTS),
      });
    }
  }

  private async step(index: StoredIndex, builds: boolean): Promise<{ keys: number; damage: unknown }> {
    const { store, state, database } = this.indexes;
    const step = new BackfillStep(store, state, index, database);
    const slices = step.run(builds);
    try {
      for (let next = slices.next(); ; next = slices.next()) {
        if (next.done === true) return { keys: next.value, damage: step.damage };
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
