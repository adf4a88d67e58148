/**
 * Brings the resident memory of the process back when it exceeds the budget. The limits of the caches cannot ensure that
 * alone: garbage, the free lists of malloc, and the memory of requests all come on top.
 *
 * The remedies are tried in the order of their cost to clients: malloc returns its free memory, the garbage is collected,
 * and the caches of the engine shrink by what is still too much. They grow again when there is room.
 */

import { type Clock, monotonicMs } from '../../env/env.ts';
import type { Machine } from '../../dispatch/machine.ts';

export const GOVERNOR_INTERVAL_MS = 100;

/** A full garbage collection takes processor time from the clients, so it is begun only above this multiple of the budget. */
const COLLECT_ABOVE = 1.1;

/** A collection has usually ended after so many checks. */
const COLLECTION_CHECKS = 5;

/** At most one collection begins in so many checks. */
const COLLECTION_PERIOD = 50;

/** Within the budget, the caches grow by this part of their planned size in each check. */
const GROWTH = 0.01;

/** Smaller caches would save little and slow down every read. */
const MIN_CACHE_PART = 0.25;

/** A trim waits this many times as long as it took, so that it delays too few requests to show in their p99. */
const PAUSE_FACTOR = 200;

/**
 * malloc keeps the peak of each thread's arena, so a node would grow with every rare burst until it met its budget. Within the
 * budget, it returns its free memory this often.
 */
const ROUTINE_TRIM_MS = 60_000;

export interface GovernorOptions {
  readonly machine: Pick<Machine, 'memory' | 'beginCollection' | 'trim'>;
  readonly clock: Pick<Clock, 'monotonicUs'>;
  readonly budgetBytes: number;
  /** The planned size of the caches that `scaleCaches` limits to a part of it. */
  readonly cacheBytes: number;
  scaleCaches(part: number): void;
}

export class MemoryGovernor {
  readonly #options: GovernorOptions;
  #cachePart = 1;
  #checks = 0;
  #checksSinceCollection = COLLECTION_PERIOD;
  #nextTrimMs = 0;

  constructor(options: GovernorOptions) {
    this.#options = options;
  }

  check(): void {
    const sinceCollection = ++this.#checksSinceCollection;
    if (this.#usage() <= 1) {
      this.#scale(this.#cachePart + GROWTH);
      if (++this.#checks % (ROUTINE_TRIM_MS / GOVERNOR_INTERVAL_MS) === 0) this.#trimIfRested();
    } else if (sinceCollection === COLLECTION_CHECKS) this.#shrinkCaches();
    else {
      this.#trimIfRested();
      if (sinceCollection < COLLECTION_PERIOD || this.#usage() <= COLLECT_ABOVE) return;
      this.#checksSinceCollection = 0;
      this.#options.machine.beginCollection();
    }
  }

  #shrinkCaches(): void {
    const { machine, budgetBytes, cacheBytes } = this.#options;
    machine.trim();
    const excessBytes = (this.#usage() - 1) * budgetBytes;
    if (excessBytes > 0) this.#scale(this.#cachePart - excessBytes / cacheBytes);
  }

  /** The resident memory as a multiple of the budget. */
  #usage(): number {
    return this.#options.machine.memory().residentBytes / this.#options.budgetBytes;
  }

  #trimIfRested(): void {
    const { machine, clock } = this.#options;
    const startMs = monotonicMs(clock);
    if (startMs < this.#nextTrimMs) return;
    machine.trim();
    this.#nextTrimMs = startMs + PAUSE_FACTOR * (monotonicMs(clock) - startMs);
  }

  #scale(wanted: number): void {
    const part = Math.min(1, Math.max(MIN_CACHE_PART, wanted));
    if (part === this.#cachePart) return;
    this.#cachePart = part;
    this.#options.scaleCaches(part);
  }
}
