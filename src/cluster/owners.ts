/** Who owns a slot. */

import type { MemberId } from './member.ts';

/**
 * The owners of a slot, or the voters of the topology. While they change, every quorum is a majority of both
 * `current` and `incoming`. The object is immutable and replaced exactly when the owners change.
 */
export interface Owners {
  /** The preferred coordinator first. */
  readonly current: readonly MemberId[];
  /** The owners that it is being moved to; empty: it does not move. */
  readonly incoming: readonly MemberId[];
}

/** All distinct owners, the current ones first. */
export function distinctOwners(owners: Owners): MemberId[] {
  if (owners.incoming.length === 0) return [...owners.current];
  return [...new Set([...owners.current, ...owners.incoming])];
}

export function sameOwners(a: Owners, b: Owners): boolean {
  return sameList(a.current, b.current) && sameList(a.incoming, b.incoming);
}

function sameList(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((id, i) => id === b[i]);
}

/** Whether both have the same members, in any order. */
export function sameMembers(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((id) => b.includes(id));
}

/** The owners of all slots in few lines of the processor's cache: by the document's entries a look-up waits for memory twice. */
export class OwnersBySlot {
  private readonly distinct: readonly Owners[];
  private readonly places: Uint16Array;

  constructor(slots: readonly { readonly owners: Owners }[]) {
    const known = new Map<Owners, number>();
    this.places = new Uint16Array(slots.length);
    slots.forEach(({ owners }, slot) => {
      if (!known.has(owners)) known.set(owners, known.size);
      this.places[slot] = known.get(owners) as number;
    });
    this.distinct = [...known.keys()];
  }

  of(slot: number): Owners {
    return this.distinct[this.places[slot] as number] as Owners;
  }
}
