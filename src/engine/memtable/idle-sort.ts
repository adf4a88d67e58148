/**
 * Sorts the keys of the memtable while nothing is written. Otherwise the first scan after a bulk load would have to wait
 * until hundreds of thousands of keys are sorted. A store that is written all the time still sorts only on demand.
 */

import type { Timer, Timers } from '../../env/env.ts';
import { type Memtable, PREFIXES } from './memtable.ts';

/** A scan sorts fewer keys than this in a few milliseconds. */
const MANY_KEYS = 8192;

/** The sort begins when nothing was written for this long. */
const IDLE_MS = 100;

/** Keys sorted in one tick, at about 1 µs each. */
const SLICE_KEYS = 512;

export interface IdleSortOptions {
  readonly timers: Timers;
  memtable(): Memtable;
  /** Changes with every write. */
  writeCount(): number;
  /** Returns the sequences of all open snapshots and cursors, ascending. */
  readonly pinned: () => readonly number[];
}

export class IdleSort {
  readonly #options: IdleSortOptions;
  #timer: Timer | undefined;
  #isClosed = false;

  constructor(options: IdleSortOptions) {
    this.#options = options;
  }

  /** To be called after writes. */
  watch(): void {
    const options = this.#options;
    if (this.#timer !== undefined || this.#isClosed || options.memtable().pendingCount < MANY_KEYS) return;
    const writeCount = options.writeCount();
    this.#timer = options.timers.after(IDLE_MS, () => this.#sortSlice(writeCount));
  }

  close(): void {
    this.#isClosed = true;
    this.#timer?.cancel();
  }

  #sortSlice(writeCount: number): void {
    const options = this.#options;
    const isIdle = !this.#isClosed && options.writeCount() === writeCount;
    if (isIdle && !options.memtable().sortPending(0, PREFIXES - 1, SLICE_KEYS, options.pinned)) {
      options.timers.atTickEnd(() => this.#sortSlice(writeCount));
      return;
    }
    this.#timer = undefined;
    this.watch();
  }
}
