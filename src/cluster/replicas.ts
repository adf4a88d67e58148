/** The replica set of a slot. In code, a replica is called a replica. */

import type { MemberId } from './member.ts';

/**
 * The replicas of a slot, or the voters of the topology. While the set changes, a quorum is a majority of `current`
 * together with a majority of `incoming`. The object is immutable, and is replaced exactly when the set changes.
 */
export interface Replicas {
  /** The preferred coordinator comes first. */
  readonly current: readonly MemberId[];
  /** The complete replica set after the move. Empty if the slot is not moving. */
  readonly incoming: readonly MemberId[];
}

/** Returns the current replicas, followed by the incoming ones that are new. */
export function distinctReplicas(replicas: Replicas): MemberId[] {
  if (replicas.incoming.length === 0) return [...replicas.current];
  return [...new Set([...replicas.current, ...replicas.incoming])];
}

export function sameReplicas(a: Replicas, b: Replicas): boolean {
  return sameList(a.current, b.current) && sameList(a.incoming, b.incoming);
}

/** Returns a text that is equal for two lists if and only if they have the same members. */
export function setNameOf(members: readonly MemberId[]): string {
  return members.toSorted((a, b) => a - b).join();
}

export function sameList(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a === b || (a.length === b.length && a.every((id, i) => id === b[i]));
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
export class ReplicasBySlot {
  private readonly distinct: readonly Replicas[];
  private readonly places: Uint16Array;

  /** The runs are consecutive, and begin with slot 0. */
  constructor(
    stretches: readonly {
      readonly from: number;
      readonly end: number;
      readonly entry: { readonly replicas: Replicas };
    }[],
  ) {
    const known = new Map<Replicas, number>();
    this.places = new Uint16Array(stretches.at(-1)?.end ?? 0);
    for (const { from, end, entry } of stretches) {
      if (!known.has(entry.replicas)) known.set(entry.replicas, known.size);
      this.places.fill(known.get(entry.replicas) as number, from, end);
    }
    this.distinct = [...known.keys()];
  }

  of(slot: number): Replicas {
    return this.distinct[this.places[slot] as number] as Replicas;
  }
}

/** Whether a slot that moves between these replicas gains a copy, or replaces one that is unreachable. */
export function addsRedundancy({ current, incoming }: Replicas, isHealthy: (id: MemberId) => boolean): boolean {
  return incoming.filter(isHealthy).length > current.filter(isHealthy).length;
}
