/**
 * How many replicas each member is entitled to, and how many replicas of a slot may be in one rack or data centre.
 *
 * Replicas of a slot are spread over data centres first, then racks, then machines: with N replicas and D data centres
 * none has more than ⌈N/D⌉ of a slot, and with k replicas and R racks none more than ⌈k/R⌉. Within these caps the
 * replicas are distributed by weight: a machine above its cap of one gets one, and the others share the rest. If no cap
 * applies, a member's share is N × slots × weight / sum of weights.
 *
 * So the spread takes precedence over the weights: with three racks and three replicas every rack holds all the data,
 * however few members it has. For an even load the racks should have equal weight.
 */

import { groupBy } from '../util/arrays.ts';
import { type Machine, storingMachines } from './machines.ts';
import type { Member, MemberId } from './member.ts';

/** The maximum number of replicas of one slot in each data centre and in each rack. */
export interface SpreadCaps {
  /** By data centre. */
  readonly dataCentre: ReadonlyMap<string, number>;
  /** By `rackName`. */
  readonly rack: ReadonlyMap<string, number>;
}

export interface Shares {
  /** The effective replication factor, which is at most the number of machines with a weight. */
  readonly n: number;
  /** The fraction of all slots that each member should store. */
  readonly perSlot: ReadonlyMap<MemberId, number>;
  readonly caps: SpreadCaps;
  readonly machines: readonly Machine[];
}

/** The name of a member's rack, unique in the cluster. */
export function rackName(member: Pick<Member, 'rack' | 'dataCentre'>): string {
  return `${member.dataCentre}\u0000${member.rack}`;
}

/** Returns the shares of the members that have a weight. They add up to `n`. */
export function fairShares(members: readonly Member[], replicas: number): Shares {
  const machines = storingMachines(members);
  const n = Math.min(replicas, machines.length);
  const perSlot = new Map<MemberId, number>();
  const dataCentreCaps = new Map<string, number>();
  const rackCaps = new Map<string, number>();
  const dataCentres = groupBy(machines, (machine) => machine.dataCentre);
  const levels = spread(n, dataCentres);
  for (const [name, inside] of dataCentres) {
    const { level, cap } = levels.get(name) as Level;
    dataCentreCaps.set(name, cap);
    const racks = groupBy(inside, rackName);
    const rackLevels = spread(level, racks, cap);
    for (const [rack, mates] of racks) {
      const of = rackLevels.get(rack) as Level;
      rackCaps.set(rack, of.cap);
      const own = fill(
        of.level,
        mates.map((machine) => ({ key: machine, weight: machine.weight, cap: 1 })),
      );
      for (const [machine, share] of own) {
        for (const { id, weight } of machine.shards) perSlot.set(id, share * (weight / machine.weight));
      }
    }
  }
  return { n, perSlot, caps: { dataCentre: dataCentreCaps, rack: rackCaps }, machines };
}

interface Level {
  readonly level: number;
  readonly cap: number;
}

/**
 * Distributes `amount` replicas of a slot over groups. A group gets at most what an even spread needs, or more if the
 * other groups have too few machines. `most` is the cap for all these groups together.
 */
function spread(
  amount: number,
  groups: ReadonlyMap<string, readonly Machine[]>,
  most = Math.ceil(amount),
): Map<string, Level> {
  let even = Math.ceil(most / groups.size);
  const room = (cap: number): number => {
    let sum = 0;
    for (const group of groups.values()) sum += Math.min(cap, group.length);
    return sum;
  };
  while (room(even) < most) even++;
  const parts = [...groups].map(([key, group]) => ({
    key,
    weight: group.reduce((sum, machine) => sum + machine.weight, 0),
    cap: Math.min(even, group.length),
  }));
  const filled = fill(amount, parts);
  return new Map(parts.map(({ key, cap }) => [key, { level: filled.get(key) as number, cap }]));
}

/** Distributes `amount` by weight, without exceeding any cap. Requires: the caps add up to at least `amount`. */
function fill<K>(amount: number, parts: readonly { key: K; weight: number; cap: number }[]): Map<K, number> {
  const filled = new Map<K, number>();
  let open = [...parts];
  let left = amount;
  for (;;) {
    const weight = open.reduce((sum, part) => sum + part.weight, 0);
    const full = open.filter((part) => (left * part.weight) / weight >= part.cap);
    if (full.length === 0) {
      for (const part of open) filled.set(part.key, (left * part.weight) / weight);
      return filled;
    }
    for (const part of full) {
      filled.set(part.key, Math.min(part.cap, left));
      left = Math.max(0, left - part.cap);
    }
    open = open.filter((part) => !full.includes(part));
    if (open.length === 0) return filled;
  }
}
