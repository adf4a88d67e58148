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

import { IN_PARTS } from '../commands/errors-cluster.ts';
import { CommandError } from '../commands/errors.ts';
import { overTicks, type Sliced } from '../commands/sliced.ts';
import type { Timers } from '../env/env.ts';
import type { HeldView, LongWork } from '../keyspace/cells/long-change.ts';
import type { Features } from '../keyspace/rows/features.ts';
import type { Row } from '../keyspace/rows/row.ts';
import { type Ended, isChanged, missUntil, NestedWork, valueOf, versionOf } from '../dispatch/nested-work.ts';

/** The long work of a write on its usual path. */
export class AskingForParts implements LongWork {
  readonly inside: LongWork = insideOf(this);
  /** Set if a command inside a script or an EXEC has asked. They can go on after its error, so the caller must check. */
  hasAsked = false;
  private readonly features: Features;

  constructor(features: Features) {
    this.features = features;
  }

  resultOf(): undefined {
    if (this.features.refusal('string-pieces') === undefined) throw new CommandError(IN_PARTS);
    return undefined;
  }

  resultFrom(sources: readonly Row[]): undefined {
    if (sources.some(isChanged) || this.features.refusal('string-pieces') !== undefined) return undefined;
    this.hasAsked = true;
    throw new CommandError(IN_PARTS);
  }
}

/** The long work of a transaction in parts. */
export class LockedWork implements LongWork {
  readonly inside: LongWork = insideOf(this);
  spentMs = 0;
  private readonly timers: Timers;
  private readonly nowMs: () => number;
  private ended: { readonly versions: string; readonly outcome: Ended } | undefined = undefined;
  private nested: NestedWork | undefined = undefined;

  constructor(timers: Timers, nowMs: () => number) {
    this.timers = timers;
    this.nowMs = nowMs;
  }

  /** Only the first attempt extends the request's deadline, so a transaction that keeps losing its locks ends. */
  resultOf<T>(view: HeldView, slices: Sliced<T>): T {
    const versions = view.rows.slice(0, view.rowCount).map(versionOf).join();
    if (this.ended?.versions === versions) return valueOf(this.ended.outcome) as T;
    const first = slices.next();
    if (first.done === true) return first.value;
    const charge = this.startWatch();
    throw missUntil(overTicks(slices, first.value, this.timers), (outcome) => {
      if (this.ended === undefined) charge();
      this.ended = { versions, outcome };
    });
  }

  resultFrom<T>(sources: readonly Row[], task: string, slices: Sliced<T>): T | undefined {
    this.nested ??= new NestedWork({ timers: this.timers, onBegin: () => this.startWatch() });
    return this.nested.resultFrom(sources, task, slices);
  }

  /** Returns a function that adds the time since this call to `spentMs`. */
  private startWatch(): () => void {
    const startMs = this.nowMs();
    return () => void (this.spentMs += this.nowMs() - startMs);
  }
}

/** Returns the work for the commands inside a script or an EXEC. The view's versions do not identify their inputs. */
function insideOf(work: LongWork): LongWork {
  return { resultOf: () => undefined, resultFrom: (sources, task, slices) => work.resultFrom(sources, task, slices) };
}
