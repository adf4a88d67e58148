/**
 * Chooses the few replica sets of a cluster, and how many slots each gets, as in Copysets (Cidon et al. 2013). The result
 * depends only on the members and the settings, so a plan that is interrupted goes on towards the same sets.
 *
 * One ring of the machines (machine-ring.ts) gives each about 2 × (N − 1) peers. A greater scatter width adds rings in other
 * orders, which share the slots equally. Each group of machines is then cut across their shards, so that shards of the same
 * number form a replica set.
 */

import { SLOT_COUNT } from '../schema/slot.ts';
import { groupBy, pushAll, sum } from '../util/arrays.ts';
import { type Group, groupsOf } from './machine-ring.ts';
import type { Machine } from './machines.ts';
import type { MemberId } from './member.ts';
import { mix } from './ring.ts';
import { rackName, type Shares } from './share.ts';
import type { Steps } from './slot-table.ts';
import { placeOf, type Scatter } from './scatter.ts';

/** A ring has at least this many slots for each member. Rounding would unbalance the loads of smaller ones. */
const MIN_SLOTS_PER_MEMBER = 16;

/** Fractions are compared at this resolution, so that rounding errors make no sets. */
const RESOLUTION = 2 ** 30;

export interface ReplicaSet {
  /** The preferred coordinator comes first. */
  readonly members: readonly MemberId[];
  readonly slots: number;
}

interface Part {
  readonly members: readonly MemberId[];
  readonly length: number;
  /** The fraction of each machine's weight that lies in shards before those of this part. */
  readonly from: number;
}

/** A set with several coordinators is listed once for each. Requires: two replicas or more, and a width. */
export function* chooseSets(shares: Shares, scatter: Scatter): Steps<ReplicaSet[]> {
  const wanted = Math.floor(scatter.width / (2 * (shares.n - 1)));
  const rings = Math.max(1, Math.min(wanted, Math.floor(SLOT_COUNT / MIN_SLOTS_PER_MEMBER / shares.perSlot.size)));
  const parts: Part[] = [];
  for (let ring = 0; ring < rings; ring++) {
    const keyOf = orderOf(ring, shares);
    const key = (machine: Machine): number => keyOf(placeOf(scatter, machine));
    const groups = yield* groupsOf(
      shares.machines.toSorted((a, b) => key(a) - key(b)),
      shares,
    );
    // The parts of one member then follow each other, so their rounding errors cancel out.
    pushAll(
      parts,
      groups.flatMap(partsOf).sort((a, b) => a.from - b.from),
    );
  }
  const sets: ReplicaSet[] = [];
  let covered = 0;
  let dealt = 0;
  for (const { members, length } of parts) {
    covered += length / rings;
    const slots = Math.round(covered * SLOT_COUNT) - dealt;
    dealt += slots;
    if (slots > 0) sets.push({ members, slots });
  }
  return sets;
}

/**
 * Returns the sort key of a place. In the first ring a new machine comes last, where it disturbs least. But if a rack or centre
 * has all the replicas that it may have, only its own machines make room, and those between them and the new one shift.
 * That is least if the new machine comes in the middle, so the ring then grows from both ends.
 */
function orderOf(ring: number, shares: Shares): (place: number) => number {
  if (ring > 0) return (place) => mix(mix(place) + ring);
  return hasFullDomain(shares) ? (place) => (isOdd(place) ? place : 2 ** 33 - place) : (place) => place;
}

/** Alternates also among the places of one rack, which often differ by a constant step. */
function isOdd(place: number): boolean {
  return (place * Math.SQRT2) % 1 < 0.5;
}

function hasFullDomain({ machines, perSlot, caps }: Shares): boolean {
  const isFull = (nameOf: (machine: Machine) => string, most: ReadonlyMap<string, number>): boolean =>
    [...groupBy(machines, nameOf)].some(([name, inside]) => {
      const share = sum(inside.flatMap(({ shards }) => shards.map(({ id }) => perSlot.get(id) ?? 0)));
      return inside.length < machines.length && share > (most.get(name) ?? 0) - 1 / RESOLUTION;
    });
  return isFull(rackName, caps.rack) || isFull(({ dataCentre }) => dataCentre, caps.dataCentre);
}

/** Cuts a group wherever the weight of a shard of one of its machines ends. */
function partsOf({ machines, length }: Group): Part[] {
  const ends = machines.map(({ shards, weight }) => {
    let below = 0;
    return shards.map((shard) => Math.round(((below += shard.weight) / weight) * RESOLUTION) / RESOLUTION);
  });
  const cuts = [...new Set(ends.flat())].sort((a, b) => a - b);
  return cuts.map((end, at) => {
    const from = cuts[at - 1] ?? 0;
    const members = machines.map(({ shards }, i) => shards[ends[i]?.findIndex((each) => each >= end) ?? 0]?.id ?? 0);
    return { members, length: length * (end - from), from };
  });
}
