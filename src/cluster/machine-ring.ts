/**
 * Lays the machines round a circle of length 1, so that N of them cover each point. Each machine covers as much of the circle
 * as its share of the slots, in one arc where the spread allows it. Equal machines A to E with three replicas give:
 *
 * ```
 * A D D D B
 * B B E E E        each column is a *group*: the machines that cover one part of the circle
 * C C C A A
 * ```
 *
 * A sweep goes round the circle. When an arc ends, the next machine in the given order that fits begins. A machine, rack or
 * data centre that needs all the rest of the circle for its share is served first, as in least-laxity scheduling, so every
 * share is met exactly. The sweep looks no further ahead, so a machine that is added at the end changes only the last groups.
 */

import { groupBy, minOf, sum } from '../util/arrays.ts';
import { assert, must } from '../util/assert.ts';
import type { Machine } from './machines.ts';
import { rackName, type Shares } from './share.ts';
import type { Steps } from './slot-table.ts';

/** Lengths below this are rounding errors. It is far less than a slot. */
const EPSILON = 1e-9;

export interface Group {
  /** The first one coordinates. */
  readonly machines: readonly Machine[];
  /** The fraction of the circle that the group covers. */
  readonly length: number;
}

/** A machine, rack or data centre. */
interface Domain {
  /** The most replicas of a slot that it may have. */
  readonly cap: number;
  /** The length that it has yet to cover. */
  left: number;
  /** How many of its machines are in the current group. */
  used: number;
}

interface Arc {
  readonly machine: Machine;
  /** The machine, its rack and its data centre. */
  readonly domains: readonly [Domain, Domain, Domain];
  left: number;
}

/** `order` has all machines of `shares`. */
export function* groupsOf(order: readonly Machine[], shares: Shares): Steps<Group[]> {
  let arcs = arcsOf(order, shares);
  const domains = [...new Set(arcs.flatMap((arc) => arc.domains))];
  const groups: Group[] = [];
  let current: Arc[] = [];
  for (let rest = 1; rest > 100 * EPSILON; yield) {
    const going = current.filter(({ left }) => left > EPSILON);
    arcs = arcs.filter(({ left }) => left > EPSILON);
    for (const domain of domains) domain.used = 0;
    current = choose([...going, ...arcs], shares.n, rest);
    const laxities = domains.map(({ cap, left, used }) => (used < cap ? (cap * rest - left) / (cap - used) : rest));
    const length = Math.min(minOf(laxities), minOf(current.map(({ left }) => left)));
    assert(current.length === shares.n && length > 0, 'the shares can be met');
    groups.push({ machines: current.map(({ machine }) => machine), length });
    for (const arc of current) for (const part of [arc, ...arc.domains]) part.left -= length;
    rest -= length;
  }
  return withCoordinators(groups, shares.n);
}

/**
 * Lets each machine coordinate 1/N of each of its arcs. The machine whose arc ends first has its turn first, which is
 * earliest-deadline scheduling and so always succeeds. Most groups get a single coordinator, whose writes then go to
 * only N − 1 peers.
 */
function withCoordinators(groups: readonly Group[], n: number): Group[] {
  type Turn = { readonly machine: Machine; end: number; left: number };
  let open: Turn[] = [];
  const turns = groups.map(({ machines, length }, at) => {
    open = machines.map((machine) => open.find((turn) => turn.machine === machine) ?? { machine, end: at, left: 0 });
    for (const turn of open) [turn.end, turn.left] = [at, turn.left + length / n];
    return open;
  });
  return groups.flatMap(({ length }, at) => {
    const byEnd = (turns[at] as Turn[]).toSorted((a, b) => a.end - b.end);
    let rest = length;
    return byEnd.flatMap((turn) => {
      const taken = Math.min(rest, turn.left);
      turn.left -= taken;
      rest -= taken;
      const machines = [turn, ...byEnd.filter((other) => other !== turn)].map(({ machine }) => machine);
      return taken > EPSILON ? [{ machines, length: taken }] : [];
    });
  });
}

/**
 * The arcs of the first machines begin before the start of the circle, by different amounts. Arcs then end one at a time, so
 * that neighbouring groups differ by one machine, and a change of the members replaces few copies of each slot.
 */
function arcsOf(order: readonly Machine[], { n, perSlot, caps }: Shares): Arc[] {
  const shareOf = ({ shards }: Machine): number => sum(shards.map(({ id }) => perSlot.get(id) ?? 0));
  const domainsBy = (nameOf: (machine: Machine) => string, most: ReadonlyMap<string, number>): Map<Machine, Domain> =>
    new Map(
      [...groupBy(order, nameOf)].flatMap(([name, inside]) => {
        const domain = { cap: must(most.get(name), 'a domain has a cap'), left: sum(inside.map(shareOf)), used: 0 };
        return inside.map((machine) => [machine, domain] as const);
      }),
    );
  const racks = domainsBy(rackName, caps.rack);
  const centres = domainsBy(({ dataCentre }) => dataCentre, caps.dataCentre);
  const arcs = order.map((machine): Arc => {
    const left = shareOf(machine);
    const own = { cap: 1, left, used: 0 };
    return { machine, left, domains: [own, racks.get(machine) as Domain, centres.get(machine) as Domain] };
  });
  for (const [i, arc] of choose(arcs, n, 1).entries()) {
    const before = (arc.left * (n - 1 - i)) / n;
    arc.left -= before;
    arcs.push({ ...arc, left: before });
  }
  return arcs;
}

/** Returns `count` arcs, the earliest of `arcs` that the domains allow, and counts them there as used. */
function choose(arcs: readonly Arc[], count: number, rest: number): Arc[] {
  const chosen: Arc[] = [];
  const isDue = (domain?: Domain): boolean => domain === undefined || domain.cap * rest - domain.left < 10 * EPSILON;
  // The machines that are due come first, then those of racks and of centres that are due, and then any.
  for (let level = 0; level <= 3; level++) {
    for (const arc of arcs) {
      if (chosen.length === count) return chosen;
      if (!isDue(arc.domains[level]) || arc.domains.some(({ used, cap }) => used === cap)) continue;
      chosen.push(arc);
      for (const domain of arc.domains) domain.used++;
    }
  }
  return chosen;
}
