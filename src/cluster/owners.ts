/** The replica set of a slot. In code, a replica is called an owner. */

import type { MemberId } from './member.ts';

/**
 * The replicas of a slot, or the voters of the topology. While the set changes, a quorum is a majority of `current`
 * together with a majority of `incoming`. The object is immutable, and is replaced exactly when the set changes.
 */
export interface Owners {
  /** The preferred coordinator comes first. */
  readonly current: readonly MemberId[];
  /** The complete replica set after the move. Empty if the slot is not moving. */
  readonly incoming: readonly MemberId[];
}

/** Returns the current replicas, followed by the incoming ones that are new. */
export function distinctOwners(owners: Owners): MemberId[] {
  if (owners.incoming.length === 0) return [...owners.current];
  return [...new Set([...owners.current, ...owners.incoming])];
}

export function sameOwners(a: Owners, b: Owners): boolean {
  return sameList(a.current, b.current) && sameList(a.incoming, b.incoming);
}

export function sameList(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

/** Whether both have the same members, in any order. */
export function sameMembers(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

/** Whether a majority of `members` survives. */
export function hasQuorumWithout(members: readonly MemberId[], isLost: (id: MemberId) => boolean): boolean {
  return 2 * members.filter(isLost).length < members.length;
}

/**
 * Whether every majority of the survivors intersects every majority of all `members`. If so, the survivors can replace
 * the set at once without missing a chosen write. That holds for two survivors of three or of four, but not for three
 * of five or of six.
 */
export function isSafeToShrink(members: readonly MemberId[], isLost: (id: MemberId) => boolean): boolean {
  const majorityOf = (count: number): number => Math.floor(count / 2) + 1;
  const survivors = members.filter((id) => !isLost(id)).length;
  return survivors > 0 && majorityOf(members.length) + majorityOf(survivors) > members.length;
}

/** A compact index from slot to replicas. Going through the document's entries would cost two CPU cache misses. */
export class OwnersBySlot {
  private readonly distinct: readonly Owners[];
  private readonly places: Uint16Array;

  /** The runs are consecutive, and begin with slot 0. */
  constructor(
    runs: readonly { readonly from: number; readonly end: number; readonly entry: { readonly owners: Owners } }[],
  ) {
    const known = new Map<Owners, number>();
    this.places = new Uint16Array(runs.at(-1)?.end ?? 0);
    for (const { from, end, entry } of runs) {
      if (!known.has(entry.owners)) known.set(entry.owners, known.size);
      this.places.fill(known.get(entry.owners) as number, from, end);
    }
    this.distinct = [...known.keys()];
  }

  of(slot: number): Owners {
    return this.distinct[this.places[slot] as number] as Owners;
  }
}
