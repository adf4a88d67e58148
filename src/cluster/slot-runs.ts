/**
 * The slots of a topology as runs of neighbours with the same replicas. A small cluster has some hundred runs. Many parts
 * of a node look at each new document while clients wait, so they go through its runs, and not through 16,384 slots.
 */

import type { Owners } from './owners.ts';

export interface SlotEntry {
  readonly owners: Owners;
  /** Epoch in which `owners` last changed. */
  readonly since: number;
}

/** The slots from `from` up to `end`, which is not included. */
export interface SlotRun {
  readonly from: number;
  readonly end: number;
  readonly entry: SlotEntry;
}

export interface ChangedRun extends SlotRun {
  readonly before: SlotEntry;
}

const knownRuns = new WeakMap<readonly SlotEntry[], readonly SlotRun[]>();

/** The result is cached. Neighbouring runs may have equal replicas, if these are different objects. */
export function runsOf(slots: readonly SlotEntry[]): readonly SlotRun[] {
  const known = knownRuns.get(slots);
  if (known !== undefined) return known;
  const runs: SlotRun[] = [];
  for (let from = 0; from < slots.length;) {
    const entry = slots[from] as SlotEntry;
    let end = from + 1;
    while (end < slots.length && (slots[end] === entry || isSame(slots[end] as SlotEntry, entry))) end++;
    runs.push({ from, end, entry });
    from = end;
  }
  knownRuns.set(slots, runs);
  return runs;
}

/** Returns the runs in which two documents of a cluster differ. Each has a single entry in both documents. */
export function changedRuns(next: readonly SlotEntry[], previous: readonly SlotEntry[]): ChangedRun[] {
  const changed: ChangedRun[] = [];
  if (next === previous) return changed;
  const [runs, earlier] = [runsOf(next), runsOf(previous)];
  for (let from = 0, i = 0, j = 0; from < next.length;) {
    const run = runs[i] as SlotRun;
    const old = earlier[j] as SlotRun;
    const end = Math.min(run.end, old.end);
    if (!isSame(run.entry, old.entry)) changed.push({ from, end, entry: run.entry, before: old.entry });
    if (run.end === end) i++;
    if (old.end === end) j++;
    from = end;
  }
  return changed;
}

export function isAnyMoving(slots: readonly SlotEntry[]): boolean {
  return runsOf(slots).some(({ entry }) => entry.owners.incoming.length > 0);
}

function isSame(a: SlotEntry, b: SlotEntry): boolean {
  return a.owners === b.owners && a.since === b.since;
}
