/**
 * Lets a command inside a script or an EXEC compute its result over several ticks.
 *
 * ```
 * the handler asks for time ─▶ Miss, while the slices run ─▶ the script or EXEC runs again, and the handler gets their result
 * ```
 *
 * Invariant: a result is used only if the handler has found the same versions of its sources again. In a cluster, locks
 * keep the sources unchanged meanwhile. On a standalone node nothing does, so a task whose sources keep changing runs in
 * one tick after all.
 */

import { overTicks, type Sliced } from '../commands/sliced.ts';
import type { Timers } from '../env/env.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { latin1 } from '../util/bytes.ts';

/** A script may ask for other work in each run. After this many results, it does the rest in one tick. */
const MAX_RESULTS = 16;

export type Ended = PromiseSettledResult<unknown>;

export interface NestedWorkOptions {
  readonly timers: Timers;
  /** How often one task may run in slices, each time on other versions of its sources. */
  readonly maxTries?: number;
  /** Is called when slices begin. The function that it returns is called when they have ended. */
  readonly onBegin?: () => () => void;
}

/** The results of one request. */
export class NestedWork {
  private readonly options: NestedWorkOptions;
  /** A speculative run does not wait for its work, so the next run may find that unfinished. */
  private readonly results = new Map<string, Ended | Miss>();
  private readonly tries = new Map<string, number>();

  constructor(options: NestedWorkOptions) {
    this.options = options;
  }

  /** See `LongWork.resultFrom`. */
  resultFrom<T>(sources: readonly Row[], task: string, slices: Sliced<T>): T | undefined {
    if (sources.some(isChanged)) return undefined;
    const { timers, maxTries = MAX_RESULTS, onBegin } = this.options;
    const work = JSON.stringify([task, sources.map((row) => latin1(row.head, 0, row.headLength))]);
    const name = `${work} ${sources.map(versionOf).join()}`;
    const known = this.results.get(name);
    if (known instanceof Miss) throw known;
    if (known !== undefined) return valueOf(known) as T;
    const tries = this.tries.get(work) ?? 0;
    if (this.results.size >= MAX_RESULTS || tries >= maxTries) return undefined;
    const first = slices.next();
    if (first.done === true) return first.value;
    const onEnd = onBegin?.();
    const miss = missUntil(overTicks(slices, first.value, timers), (outcome) => {
      onEnd?.();
      this.results.set(name, outcome);
    });
    this.tries.set(work, tries + 1);
    this.results.set(name, miss);
    throw miss;
  }
}

/** Returns the `Miss` that makes the handler run again when the slices have ended. */
export function missUntil(running: Promise<unknown>, ended: (outcome: Ended) => void): Miss {
  const finished = Promise.allSettled([running]).then(([outcome]) => ended(outcome));
  return new Miss(() => finished, 'work');
}

export function valueOf(outcome: Ended): unknown {
  if (outcome.status === 'rejected') throw outcome.reason;
  return outcome.value;
}

/** Whether an earlier command of this run has changed the row, so that its version no longer says what it holds. */
export function isChanged({ isSeen, replaced, dirty }: Row): boolean {
  return isSeen || replaced || dirty;
}

export function versionOf({ live, before }: Row): string {
  return live ? `${before.modifiedStamp} ${before.modifiedActor}` : '';
}
