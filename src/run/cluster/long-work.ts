/**
 * Lets a write in a cluster compute its result over several ticks. The write runs as a transaction in parts
 * (large-values.ts), whose locks keep its keys unchanged meanwhile.
 *
 * ```
 * on its usual path   the handler asks for time ─▶ IN_PARTS
 * in parts            the handler asks for time ─▶ Miss, while the slices run ─▶ the handler runs again, and gets their result
 * ```
 *
 * Invariant: a result is used only if the handler has found the same versions of its keys again.
 */

import { IN_PARTS } from '../../commands/errors-cluster.ts';
import { CommandError } from '../../commands/errors.ts';
import { overTicks, type Sliced } from '../../commands/sliced.ts';
import type { Timers } from '../../env/env.ts';
import type { HeldView, LongWork } from '../../keyspace/cells/long-change.ts';
import type { Features } from '../../keyspace/rows/features.ts';
import { Miss } from '../../keyspace/rows/miss.ts';

/** The long work of a write on its usual path. */
export function askingForParts(features: Features): LongWork {
  return {
    resultOf() {
      if (features.refusal('string-pieces') === undefined) throw new CommandError(IN_PARTS);
      return undefined;
    },
  };
}

/** The long work of a transaction with a single command. */
export class LockedWork implements LongWork {
  spentMs = 0;
  private readonly timers: Timers;
  private readonly nowMs: () => number;
  private ended: { readonly versions: string; readonly outcome: PromiseSettledResult<unknown> } | undefined = undefined;

  constructor(timers: Timers, nowMs: () => number) {
    this.timers = timers;
    this.nowMs = nowMs;
  }

  resultOf<T>(view: HeldView, slices: Sliced<T>): T {
    const versions = versionsIn(view);
    if (this.ended?.versions === versions) {
      const { outcome } = this.ended;
      if (outcome.status === 'rejected') throw outcome.reason;
      return outcome.value as T;
    }
    const first = slices.next();
    if (first.done === true) return first.value;
    const finished = this.finish(versions, overTicks(slices, first.value, this.timers));
    throw new Miss(() => finished);
  }

  /** Only the first attempt extends the request's deadline, so a transaction that keeps losing its locks ends. */
  private async finish(versions: string, running: Promise<unknown>): Promise<void> {
    const startMs = this.nowMs();
    const [outcome] = await Promise.allSettled([running]);
    if (this.ended === undefined) this.spentMs = this.nowMs() - startMs;
    this.ended = { versions, outcome };
  }
}

function versionsIn({ rows, rowCount }: HeldView): string {
  return rows
    .slice(0, rowCount)
    .map(({ live, before }) => (live ? `${before.modifiedStamp} ${before.modifiedActor}` : ''))
    .join();
}
