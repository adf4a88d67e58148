/**
 * Walks over elements of collections in slices that let others run; for one tick see `eachStep` of
 * keyspace/cells/elements.ts.
 */

import type { ElementSteps, TagRange } from '../../keyspace/cells/element-steps.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Sliced } from '../sliced.ts';
import { Pacer } from '../../util/budget.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';

/** Elements of one tag that can be counted and walked over. */
export interface Walkable {
  /** The collection that is walked, if the keys of the walk are its own. */
  readonly elements?: Elements;
  /** At least as many as a walk shows. */
  readonly count: number;
  /** Must be closed. */
  walk(range: TagRange): ElementSteps;
}

/** Thrown by steps that have skipped many elements and shown none: let others run, then step again. */
export class Rest extends Error {
  override readonly name = 'Rest';
}

/** Elements in one slice of a long walk: less than a millisecond. */
const SLICE_ELEMENTS = 500;

/** The same for a walk that writes a cell or two per element (keyspace/cells/cells-ahead.ts). */
export const WRITTEN_ELEMENTS = 250;

/** Like `eachStep`, in slices. If one element takes long, `visit` returns its remaining work. */
export function* eachStepSliced(
  steps: ElementSteps,
  visit: (key: Uint8Array, value: Uint8Array) => boolean | void | Sliced<void>,
  sliceElements = SLICE_ELEMENTS,
): Sliced<void> {
  let seen = 0;
  const pacer = new Pacer();
  try {
    for (;;) {
      try {
        if (!steps.next()) return;
      } catch (thrown) {
        if (thrown instanceof Miss) yield thrown.load();
        else if (thrown instanceof Rest) yield undefined;
        else throw thrown;
        continue;
      }
      const outcome = visit(steps.key, steps.value);
      if (outcome === false) return;
      if (typeof outcome === 'object') yield* outcome;
      if (++seen % sliceElements === 0 || pacer.isDue) yield* pacer.rest(undefined);
    }
  } finally {
    steps.close();
  }
}
