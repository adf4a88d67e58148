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
import type { Row } from '../../keyspace/rows/row.ts';
import { latin1 } from '../../util/bytes.ts';

/** A script may ask for other work in each run. After this many results, it does the rest in one tick. */
const MAX_NESTED_RESULTS = 16;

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

type Ended = PromiseSettledResult<unknown>;

/** The long work of a transaction in parts. */
export class LockedWork implements LongWork {
  readonly inside: LongWork = insideOf(this);
  spentMs = 0;
  private readonly timers: Timers;
  private readonly nowMs: () => number;
  private ended: { readonly versions: string; readonly outcome: Ended } | undefined = undefined;
  /** A speculative run does not wait for its work, so the next run may find that unfinished. */
  private readonly nested = new Map<string, Ended | Miss>();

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
    throw this.finish(overTicks(slices, first.value, this.timers), (outcome, tookMs) => {
      if (this.ended === undefined) this.spentMs += tookMs;
      this.ended = { versions, outcome };
    });
  }

  resultFrom<T>(sources: readonly Row[], task: string, slices: Sliced<T>): T | undefined {
    if (sources.some(isChanged)) return undefined;
    const name = JSON.stringify([task, sources.map((row) => [latin1(row.head, 0, row.headLength), versionOf(row)])]);
    const known = this.nested.get(name);
    if (known instanceof Miss) throw known;
    if (known !== undefined) return valueOf(known) as T;
    if (this.nested.size >= MAX_NESTED_RESULTS) return undefined;
    const first = slices.next();
    if (first.done === true) return first.value;
    const miss = this.finish(overTicks(slices, first.value, this.timers), (outcome, tookMs) => {
      this.spentMs += tookMs;
      this.nested.set(name, outcome);
    });
    this.nested.set(name, miss);
    throw miss;
  }

  /** Returns the `Miss` that makes the handler run again when the slices have ended. */
  private finish(running: Promise<unknown>, ended: (outcome: Ended, tookMs: number) => void): Miss {
    const startMs = this.nowMs();
    const finished = Promise.allSettled([running]).then(([outcome]) => ended(outcome, this.nowMs() - startMs));
    return new Miss(() => finished);
  }
}

/** Returns the work for the commands inside a script or an EXEC. The view's versions do not identify their inputs. */
function insideOf(work: LongWork): LongWork {
  return { resultOf: () => undefined, resultFrom: (sources, task, slices) => work.resultFrom(sources, task, slices) };
}

function valueOf(outcome: Ended): unknown {
  if (outcome.status === 'rejected') throw outcome.reason;
  return outcome.value;
}

/** Whether an earlier command of this run has changed the row, so that its version no longer says what it holds. */
function isChanged({ isSeen, replaced, dirty }: Row): boolean {
  return isSeen || replaced || dirty;
}

function versionOf({ live, before }: Row): string {
  return live ? `${before.modifiedStamp} ${before.modifiedActor}` : '';
}
