/** Finds the groups of slots that transactions use together, in the footprints of some windows. It is pure. */

import { must } from '../../util/assert.ts';
import { gatherLimits } from './limits.ts';
import { type Footprint, merged } from './sampler.ts';

/**
 * A footprint ties a slot to others only if it has this share of the slot's transactions. Otherwise one rare transaction, as
 * for statistics, would join independent queues.
 */
const MIN_TIE_SHARE = 0.02;

export interface Group {
  readonly slots: readonly number[];
  /** Those that lie wholly in the group. */
  readonly footprints: readonly Footprint[];
  /** The number of their transactions. */
  readonly count: number;
  /** The number of the transactions that use the group together with other slots. */
  readonly strays: number;
}

export function steadySlots(windows: readonly (readonly Footprint[])[]): Set<number> {
  const occurrences = new Map<number, number>();
  for (const window of windows) {
    for (const slot of new Set(window.flatMap(({ slots }) => slots))) add(occurrences, slot, 1);
  }
  return new Set([...occurrences].flatMap(([slot, times]) => (times >= gatherLimits.steadyWindows ? [slot] : [])));
}

/** Returns the groups of steady slots, the busiest first. No slot is in two. */
export function groupsOf(windows: readonly (readonly Footprint[])[], steady: ReadonlySet<number>): Group[] {
  const footprints = merged(windows.flat());
  const rootOf = tie(footprints.filter(({ slots }) => slots.every((slot) => steady.has(slot))));
  const groups = new Map<number, { slots: number[]; footprints: Footprint[]; count: number; strays: number }>();
  for (const slot of steady) {
    const group = groups.get(rootOf(slot)) ?? { slots: [], footprints: [], count: 0, strays: 0 };
    groups.set(rootOf(slot), group);
    group.slots.push(slot);
  }
  for (const footprint of footprints) {
    const roots = new Set(footprint.slots.map(rootOf));
    for (const root of roots) {
      const group = groups.get(root);
      if (group === undefined) continue;
      if (roots.size > 1) group.strays += footprint.count;
      else {
        group.count += footprint.count;
        group.footprints.push(footprint);
      }
    }
  }
  return [...groups.values()].filter(({ count }) => count > 0).sort((a, b) => b.count - a.count);
}

/** Ties the slots of each footprint to its busiest one (union-find). The result names one slot for all that are connected. */
function tie(footprints: readonly Footprint[]): (slot: number) => number {
  const counts = new Map<number, number>();
  for (const { slots, count } of footprints) for (const slot of slots) add(counts, slot, count);
  const countOf = (slot: number): number => must(counts.get(slot), 'each slot of a footprint is counted');
  const parents = new Map<number, number>();
  const rootOf = (slot: number): number => {
    let root = slot;
    for (let parent = parents.get(root); parent !== undefined; parent = parents.get(root)) root = parent;
    if (root !== slot) parents.set(slot, root);
    return root;
  };
  for (const { slots, count } of footprints) {
    const busiest = slots.reduce((best, slot) => (countOf(slot) > countOf(best) ? slot : best));
    for (const slot of slots) {
      const [own, other] = [rootOf(slot), rootOf(busiest)];
      if (own !== other && count >= MIN_TIE_SHARE * countOf(slot)) parents.set(own, other);
    }
  }
  return rootOf;
}

function add(counts: Map<number, number>, slot: number, count: number): void {
  counts.set(slot, (counts.get(slot) ?? 0) + count);
}
