/**
 * The replicated state of one element of a linked key: a string, a field, a member or the deadline. It is a state-based
 * CRDT with at most one entry for each centre, which combines an observed-remove register with a counter.
 *
 * ```
 * write    cuts all entries that it sees, and begins a new run of its own centre
 * remove   cuts all entries that it sees
 * add      adds to the centre's own run, or begins one if there is none or it is wholly cut
 * join     keeps for each centre the later run, and within one run the later sum and the further cut
 * ```
 *
 * The functions are pure, and `joinEntries` is commutative, associative and idempotent. So states may arrive late, twice
 * and in any order. kinds.ts says which value commands see. Requires: a stamp is above all stamps in the entries.
 */

import type { CentreId } from '../../keyspace/rows/centre.ts';
import { addDecimals, type Decimal, subtractDecimals, ZERO } from './decimal.ts';

/** What a write or removal has seen of an entry, and so has cancelled: its value, and its additions up to a stamp. */
export interface Cut {
  readonly upTo: number;
  /** The entry's sum at `upTo`. */
  readonly sum: Decimal;
  /** The stamp of the write or removal. A wholly cut entry is kept until the floor has passed it. */
  readonly at: number;
}

/** A run: one optional write of a centre, and the additions that the centre has made after it. */
export interface Entry {
  readonly centre: CentreId;
  /** The stamp at which the run began. */
  readonly run: number;
  /** Undefined if the run began with an addition, or has been cut. */
  readonly value: Uint8Array | undefined;
  /** The stamp of the run's last change. */
  readonly last: number;
  readonly sum: Decimal;
  readonly cut: Cut | undefined;
  /** Whether the value was converted from an ordinary key, and so may contain additions that it has not cut. */
  readonly isAdopted?: boolean;
}

/** In ascending order of centres. */
export type Entries = readonly Entry[];

export const NO_ENTRIES: Entries = [];

/** Whether the entry is not wholly cut. */
export function isLive({ cut, last }: Entry): boolean {
  return cut === undefined || cut.upTo < last;
}

export function removeEntries(entries: Entries, stamp: number): Entries {
  return entries.map((entry) => {
    const { centre, run, last, sum } = entry;
    return isLive(entry) ? { centre, run, value: undefined, last, sum, cut: { upTo: last, sum, at: stamp } } : entry;
  });
}

export function writeEntry(entries: Entries, centre: CentreId, stamp: number, value: Uint8Array): Entries {
  return withEntry(removeEntries(entries, stamp), {
    centre,
    run: stamp,
    value,
    last: stamp,
    sum: ZERO,
    cut: undefined,
  });
}

/** Returns the entries of a value that was last written at this stamp, in the ordinary format. */
export function adoptedEntries(centre: CentreId, stamp: number, value: Uint8Array): Entries {
  return [{ centre, run: stamp, value, last: stamp, sum: ZERO, cut: undefined, isAdopted: true }];
}

export function addToEntries(entries: Entries, centre: CentreId, stamp: number, amount: Decimal): Entries {
  const own = entries.find((entry) => entry.centre === centre);
  if (own === undefined || !isLive(own))
    return withEntry(entries, { centre, run: stamp, value: undefined, last: stamp, sum: amount, cut: undefined });
  return withEntry(entries, { ...own, last: stamp, sum: addDecimals(own.sum, amount) });
}

/** Returns `own` itself if `other` has nothing new. */
export function joinEntries(own: Entries, other: Entries): Entries {
  let joined = own;
  for (const theirs of other) {
    const ours = joined.find((entry) => entry.centre === theirs.centre);
    const entry = ours === undefined ? theirs : joinEntry(ours, theirs);
    if (entry !== ours) joined = withEntry(joined, entry);
  }
  return joined;
}

function joinEntry(a: Entry, b: Entry): Entry {
  // A centre begins a new run only after all of its old one is cut.
  if (a.run !== b.run) return a.run > b.run ? a : b;
  const cut = furtherCut(a.cut, b.cut);
  if (cut === a.cut && a.last >= b.last) return a;
  const { last, sum } = a.last >= b.last ? a : b;
  return { ...a, value: cut === undefined ? a.value : undefined, last, sum, cut };
}

function furtherCut(a: Cut | undefined, b: Cut | undefined): Cut | undefined {
  if (a === undefined || b === undefined) return a ?? b;
  if (a.upTo !== b.upTo) return a.upTo > b.upTo ? a : b;
  return a.at <= b.at ? a : b;
}

/** Removes the entries that were wholly cut at or before the floor. */
export function collectEntries(entries: Entries, floor: number): Entries {
  return entries.filter((entry) => isLive(entry) || (entry.cut as Cut).at > floor);
}

/** Returns the lowest floor at which `collectEntries` removes something, or 0 if no entry is wholly cut. */
export function garbageAt(entries: Entries): number {
  let first = 0;
  for (const entry of entries) {
    if (isLive(entry)) continue;
    const { at } = entry.cut as Cut;
    if (first === 0 || at < first) first = at;
  }
  return first;
}

/** Returns the entry with the newest value. Between equal stamps, the higher centre wins. */
export function newestWrite(entries: Entries): Entry | undefined {
  let newest: Entry | undefined;
  for (const entry of entries) if (entry.value !== undefined && entry.run >= (newest?.run ?? 0)) newest = entry;
  return newest;
}

/** The sum of the entry's additions that are not cut. */
export function addedBy({ sum, cut }: Entry): Decimal {
  return cut === undefined ? sum : subtractDecimals(sum, cut.sum);
}

function withEntry(entries: Entries, entry: Entry): Entries {
  const others = entries.filter(({ centre }) => centre !== entry.centre);
  others.push(entry);
  return others.length === 1 ? others : others.sort((a, b) => a.centre - b.centre);
}
