/** Work in slices, so that long work does not block the event loop: see `runSliced` of command.ts. */

import { tickEnd, type Timers } from '../env/env.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import { budget } from '../util/budget.ts';

/** Work in slices: yields a promise to wait for the disk, and `undefined` to let others run. */
export type Sliced<T> = Generator<Promise<void> | undefined, T>;

/** Slices between two measurements of the heap. */
const CHECK_SLICES = 16;

/** Runs all slices within this tick, as EXEC and scripts must. Throws `Miss` where one would wait. */
export function inOneGo<T>(slices: Sliced<T>): T {
  for (;;) {
    const step = nextAtOnce(slices);
    if (step.done === true) return step.value;
  }
}

/** Runs one slice. Throws `Miss` if it would wait. */
export function nextAtOnce<T>(slices: Sliced<T>): IteratorResult<unknown, T> {
  const step = slices.next();
  if (step.done === true || step.value === undefined) return step;
  const wait = step.value;
  // `load` may never be called: if rows were given to the handler, it gets more of them instead.
  wait.catch(() => undefined);
  // The handler starts over: what this run has opened is closed once the data is loaded.
  throw new Miss(() => wait.finally(() => slices.return(undefined as T)));
}

/**
 * Runs the slices that follow one which has yielded `wait`, letting other commands run in between. May reject with
 * `OutOfMemory`.
 */
export async function overTicks<T>(
  slices: Sliced<T>,
  wait: Promise<void> | undefined,
  timers: Pick<Timers, 'atTickEnd'>,
): Promise<T> {
  try {
    for (let awaited = wait, count = 1; ; count++) {
      await (awaited ?? tickEnd(timers));
      budget.begin();
      if (count % CHECK_SLICES === 0) budget.check();
      const step = slices.next();
      if (step.done === true) return step.value;
      awaited = step.value;
    }
  } finally {
    // If the disk has failed, this closes what they have opened.
    slices.return(undefined as T);
  }
}
