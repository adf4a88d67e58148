/**
 * Decides whether a missing block is read at once, blocking the event loop, or in the background.
 *
 * Data in the operating system's cache takes 5 to 15 µs; through the thread pool it would take 40 to 100 µs, and the
 * caller would have to start over. Data on the disk may take milliseconds. There is no way to know in advance, but the
 * last reads are a hint: after a slow one, reads go to the background for a proportional time, so that slow reads take
 * at most one part in `PATIENCE` of the event loop's time. And a tick never spends more than `TURN_BUDGET_US` on reads.
 *
 * If a read was slow although nothing was fetched from a device, something else delayed it: on a busy machine a
 * thread loses the processor for milliseconds now and then. That says nothing about the next read, so it is ignored.
 * Otherwise nearly all reads went to the background there, at four times the cost.
 */

import { must } from '../../util/assert.ts';
import type { Clock, Disk, Timers } from '../../env/env.ts';

/** A read that took longer came from the disk, or the thread was held up; one of a large tail takes 100. */
const SLOW_US = 250;

/** What a read counts for if something else has delayed it. */
const USUAL_US = 10;

/**
 * Microseconds of background reads for each microsecond of a slow read. With 200 nearly all reads stayed in the
 * background on a busy machine, where reads are delayed by milliseconds now and then: 300,000 gets over a cold cache
 * took 4.6 µs each, with 20 they take 3.6.
 */
const PATIENCE = 20;

/**
 * Above this the time in the background grows with the square: after a block of 10 ms it is a second, so that ticks
 * that long stay rare. Shorter ones may be more frequent: with 500 here, a disk that took a millisecond now and then
 * had half of all reads made in the background, and a get cost 29 µs instead of 9.
 */
const VERY_SLOW_US = 2000;
const MAX_BACKGROUND_US = 60_000_000;

/** Larger pieces (filters and indexes of large tables) are always read in the background. */
export const MAX_BYTES_NOW = 64 * 1024;

const TURN_BUDGET_US = 2000;

export class ReadPace {
  /** Number of reads made at once. */
  count = 0;
  readonly #clock: Clock | undefined;
  readonly #timers: Pick<Timers, 'atTurnEnd'>;
  readonly #disk: Pick<Disk, 'fetchedBytes'>;
  #backgroundUntilUs = 0;
  #spentUs = 0;
  /** As of the last slow read. */
  #fetchedBytes: number;
  readonly #newTurn = (): void => {
    this.#spentUs = 0;
  };

  constructor(clock: Clock | undefined, timers: Pick<Timers, 'atTurnEnd'>, disk: Pick<Disk, 'fetchedBytes'> = {}) {
    this.#clock = clock;
    this.#timers = timers;
    this.#disk = disk;
    this.#fetchedBytes = disk.fetchedBytes?.() ?? Number.NaN;
  }

  /** The start time of a read that may be made now; -1: it should be made in the background. */
  begin(): number {
    if (this.#clock === undefined || this.#spentUs >= TURN_BUDGET_US) return -1;
    const nowUs = this.#clock.monotonicUs();
    return nowUs < this.#backgroundUntilUs ? -1 : nowUs;
  }

  end(startUs: number): void {
    this.count++;
    const nowUs = must(this.#clock, 'timing a read requires a clock').monotonicUs();
    let tookUs = nowUs - startUs;
    if (tookUs > SLOW_US && !this.#hasFetched()) tookUs = USUAL_US;
    if (this.#spentUs === 0) this.#timers.atTurnEnd(this.#newTurn);
    // At least 1, so that the tick's end is asked for once.
    this.#spentUs += Math.max(1, tookUs);
    if (tookUs <= SLOW_US) return;
    const background = tookUs * PATIENCE * Math.max(1, tookUs / VERY_SLOW_US);
    this.#backgroundUntilUs = nowUs + Math.min(MAX_BACKGROUND_US, background);
  }

  /** Whether a read since the last slow one may have had to wait for a device. */
  #hasFetched(): boolean {
    const before = this.#fetchedBytes;
    this.#fetchedBytes = this.#disk.fetchedBytes?.() ?? Number.NaN;
    // Written so that NaN, which is not equal to itself, counts as yes.
    return this.#fetchedBytes !== before;
  }
}
