/** Intersects and subtracts sets that are combined often, in their cached hash tables (element-bag.ts) instead of the store. */

import { ElementBag } from '../../keyspace/cells/element-bag.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import { budget } from '../../util/budget.ts';
import { compareBytes, EMPTY } from '../../util/bytes.ts';
import { SLICED_FROM } from './collection-row.ts';
import { scatterOf } from './member-key.ts';

/** A set is cached once operations have taken this many steps for each of its members. Caching takes about two. */
const STEPS_PER_MEMBER = 8;

/**
 * Returns the members of `set` that are in all of the others, or in none, in the order of a walk. Returns undefined
 * unless all sets are cached.
 */
export function selectInBags(set: Elements, others: readonly Elements[], wanted: boolean): ElementSteps | undefined {
  const sets = [set, ...others];
  if (set.count > SLICED_FROM || others.length === 0 || !sets.every(isAsStored)) return undefined;
  const [own, ...bags] = sets.map(({ base, count }) => {
    base.sawAll();
    return base.bag(count, STEPS_PER_MEMBER * Math.max(1, count / set.count));
  });
  // The bag of a set at another node serves only draws.
  if (!(own instanceof ElementBag) || !bags.every((bag) => bag instanceof ElementBag)) return undefined;
  budget.step(own.count);
  return new ListedSteps(sorted(own.select(bags, wanted)));
}

function isAsStored(set: Elements): set is Elements & { readonly base: CellElements } {
  return set.base instanceof CellElements && set.staged.length + set.dropped.length === 0;
}

/** A native sort of the keys' first bytes leaves almost nothing to the slow one that calls a function. */
function sorted(keys: readonly Uint8Array[]): Uint8Array[] {
  const { length } = keys;
  const order = new Float64Array(keys.map((key, i) => scatterOf(key) * length + i)).sort();
  return keys.map((_, i) => keys[(order[i] as number) % length] as Uint8Array).sort(compareBytes);
}

class ListedSteps implements ElementSteps {
  key: Uint8Array = EMPTY;
  readonly value = EMPTY;
  private readonly keys: readonly Uint8Array[];
  private shown = 0;

  constructor(keys: readonly Uint8Array[]) {
    this.keys = keys;
  }

  next(): boolean {
    if (this.shown === this.keys.length) return false;
    this.key = this.keys[this.shown++] as Uint8Array;
    return true;
  }

  close(): void {}
}
