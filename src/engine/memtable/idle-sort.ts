/**
 * Sorts the keys of the memtable while little is written. Otherwise the first scan after a bulk load would have to wait
 * until hundreds of thousands of keys are sorted. A store under heavy writes still sorts only on demand.
 */

import { Lifetime } from '../../background/lifetime.ts';
import type { Timer, Timers } from '../../env/env.ts';
import { type Memtable, PREFIXES } from './memtable.ts';

/** A scan sorts fewer keys than this in a few milliseconds. */
const MANY_KEYS = 4096;

/** The sort begins when at most `FEW_WRITES` were made in this time. At that rate it takes about 1 % of the time. */
const IDLE_MS = 100;
const FEW_WRITES = 1_000;

/** Keys sorted in one tick, at about 1 µs each. */
const SLICE_KEYS = 512;

/** The pause after a slice if anything has been written, since clients are then being served. */
const PAUSE_MS = 3;

export interface IdleSortOptions {
  readonly timers: Timers;
  memtable(): Memtable;
  /** Grows with every write. */
  writeCount(): number;
  /** Returns the sequences of all open snapshots and cursors, ascending. */
  readonly pinned: () => readonly number[];
}

export class IdleSort {
  readonly #options: IdleSortOptions;
  #timer: Timer | undefined;
  readonly #life = new Lifetime();

  constructor(options: IdleSortOptions) {
    this.#options = options;
  }

  /** To be called after writes. */
  watch(): void {
    const options = this.#options;
    if (this.#timer !== undefined || this.#life.isOver || options.memtable().pendingCount < MANY_KEYS) return;
    const writeCount = options.writeCount();
    this.#timer = this.#life.after(options.timers, IDLE_MS, () => this.#sortSlice(writeCount));
  }

  close(): void {
    this.#life.end();
  }

  #sortSlice(writeCount: number): void {
    const options = this.#options;
    const writes = options.writeCount() - writeCount;
    const isIdle = !this.#life.isOver && writes <= FEW_WRITES;
    if (isIdle && !options.memtable().sortPending(0, PREFIXES - 1, SLICE_KEYS, options.pinned)) {
      if (writes === 0) options.timers.atTickEnd(() => this.#sortSlice(writeCount));
      else this.#timer = this.#life.after(options.timers, PAUSE_MS, () => this.#sortSlice(writeCount));
      return;
    }
    this.#timer = undefined;
    this.watch();
  }
}
