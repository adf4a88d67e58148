/**
 * The slots of a topology as stretches of neighbours with the same replicas. A small cluster has some hundred
 * stretches. Many parts of a node look at each new document while clients wait, so they go through its stretches, and
 * not through 16,384 slots.
 */

import type { MemberId } from './member.ts';
import { distinctReplicas, type Replicas } from './replicas.ts';

export interface SlotEntry {
  readonly replicas: Replicas;
  /** Epoch in which `replicas` last changed. */
  readonly since: number;
}

/** The slots from `from` up to `end`, which is not included. */
export interface SlotStretch {
  readonly from: number;
  readonly end: number;
  readonly entry: SlotEntry;
}

export interface ChangedStretch extends SlotStretch {
  readonly before: SlotEntry;
}

const knownStretches = new WeakMap<readonly SlotEntry[], readonly SlotStretch[]>();

/** The result is cached. Neighbouring stretches may have equal replicas, if these are different objects. */
export function stretchesOf(slots: readonly SlotEntry[]): readonly SlotStretch[] {
  const known = knownStretches.get(slots);
  if (known !== undefined) return known;
  const stretches: SlotStretch[] = [];
  for (let from = 0; from < slots.length;) {
    const entry = slots[from] as SlotEntry;
    let end = from + 1;
    while (end < slots.length && (slots[end] === entry || isSame(slots[end] as SlotEntry, entry))) end++;
    stretches.push({ from, end, entry });
    from = end;
  }
  knownStretches.set(slots, stretches);
  return stretches;
}

/** Returns the entry of each slot. Requires: the stretches follow one another from slot 0, and neighbours differ. */
export function slotsOf(stretches: readonly SlotStretch[]): readonly SlotEntry[] {
  const slots = Array<SlotEntry>(stretches.at(-1)?.end ?? 0);
  for (const { from, end, entry } of stretches) slots.fill(entry, from, end);
  knownStretches.set(slots, stretches);
  return slots;
}

/** Returns the slots with these stretches replaced. Requires: they ascend and do not overlap. */
export function withStretches(slots: readonly SlotEntry[], changed: readonly SlotStretch[]): readonly SlotEntry[] {
  const gaps = [0, ...changed.map(({ end }) => end)].map((from, i) => ({
    from,
    end: changed[i]?.from ?? slots.length,
  }));
  const joined: SlotStretch[] = [];
  for (const { from, end, entry } of [...stretchesIn(slots, gaps), ...changed].sort((a, b) => a.from - b.from)) {
    const last = joined.at(-1);
    if (last !== undefined && isSame(last.entry, entry)) joined[joined.length - 1] = { from: last.from, end, entry };
    else joined.push({ from, end, entry });
  }
  return slotsOf(joined);
}

export function countSlots(slots: readonly SlotEntry[], isCounted: (replicas: Replicas) => boolean): number {
  return stretchesOf(slots).reduce(
    (count, { from, end, entry }) => (isCounted(entry.replicas) ? count + end - from : count),
    0,
  );
}

/** Returns the parts of the stretches that lie in the ranges. Requires: the ranges ascend and do not overlap. */
export function stretchesIn(slots: readonly SlotEntry[], ranges: readonly Omit<SlotStretch, 'entry'>[]): SlotStretch[] {
  const stretches = stretchesOf(slots);
  const parts: SlotStretch[] = [];
  let at = indexOfStretch(stretches, ranges[0]?.from ?? 0);
  for (const range of ranges) {
    for (let { from } = range; from < range.end;) {
      while ((stretches[at] as SlotStretch).end <= from) at++;
      const stretch = stretches[at] as SlotStretch;
      const end = Math.min(stretch.end, range.end);
      parts.push({ from, end, entry: stretch.entry });
      from = end;
    }
  }
  return parts;
}

function indexOfStretch(stretches: readonly SlotStretch[], slot: number): number {
  let low = 0;
  for (let high = stretches.length - 1; low < high;) {
    const middle = (low + high) >>> 1;
    if ((stretches[middle] as SlotStretch).end <= slot) low = middle + 1;
    else high = middle;
  }
  return low;
}

/** Returns the stretches in which two documents of a cluster differ. Each has a single entry in both documents. */
export function changedStretches(next: readonly SlotEntry[], previous: readonly SlotEntry[]): ChangedStretch[] {
  const changed: ChangedStretch[] = [];
  if (next === previous) return changed;
  const [stretches, earlier] = [stretchesOf(next), stretchesOf(previous)];
  for (let from = 0, i = 0, j = 0; from < next.length;) {
    const stretch = stretches[i] as SlotStretch;
    const old = earlier[j] as SlotStretch;
    const end = Math.min(stretch.end, old.end);
    if (!isSame(stretch.entry, old.entry)) changed.push({ from, end, entry: stretch.entry, before: old.entry });
    if (stretch.end === end) i++;
    if (old.end === end) j++;
    from = end;
  }
  return changed;
}

export function countMoving(slots: readonly SlotEntry[]): number {
  return countSlots(slots, ({ incoming }) => incoming.length > 0);
}

export function isAnyMoving(slots: readonly SlotEntry[]): boolean {
  return stretchesOf(slots).some(({ entry }) => entry.replicas.incoming.length > 0);
}

function isSame(a: SlotEntry, b: SlotEntry): boolean {
  return a.replicas === b.replicas && a.since === b.since;
}

/** Returns the members that are a current or an incoming replica of some slot. */
export function ownersOf(slots: readonly SlotEntry[]): Set<MemberId> {
  return new Set(stretchesOf(slots).flatMap(({ entry }) => distinctReplicas(entry.replicas)));
}
