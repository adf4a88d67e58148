/** What the loss of data centres means for a topology. All functions are pure. See docs/design/centres.md. */

import type { Member, MemberId } from './member.ts';
import { hasQuorumWithout, isSafeToShrink, type Replicas } from './replicas.ts';
import type { Topology } from './topology.ts';

/** The consequences of losing some members at once. */
export interface Loss {
  /** The number of slots that would have no quorum. */
  readonly slotsStopped: number;
  /** How many of those slots have a surviving replica, but might miss acknowledged writes with the survivors alone. */
  readonly slotsAtRisk: number;
  /** How many of those slots have no surviving replica. */
  readonly slotsWithoutReplica: number;
  /** Whether the voters would have no quorum, so that the topology could not change. */
  readonly stopsTopology: boolean;
}

export function lossOf(topology: Topology, lost: readonly Member[]): Loss {
  const ids = new Set(lost.map(({ id }) => id));
  const isLost = (id: MemberId): boolean => ids.has(id);
  const slotsByReplicas = new Map<Replicas, number>();
  for (const { replicas } of topology.slots) slotsByReplicas.set(replicas, (slotsByReplicas.get(replicas) ?? 0) + 1);
  let slotsStopped = 0;
  let slotsAtRisk = 0;
  let slotsWithoutReplica = 0;
  // Incoming replicas do not count, because a move whose incoming replicas are down is cancelled.
  for (const [{ current }, slots] of slotsByReplicas) {
    if (hasQuorumWithout(current, isLost)) continue;
    slotsStopped += slots;
    if (current.every(isLost)) slotsWithoutReplica += slots;
    else if (!isSafeToShrink(current, isLost)) slotsAtRisk += slots;
  }
  const { current, incoming } = topology.voters;
  const stopsTopology = [current, incoming].some((voters) => voters.length > 0 && !hasQuorumWithout(voters, isLost));
  return { slotsStopped, slotsAtRisk, slotsWithoutReplica, stopsTopology };
}

/** Returns the sorted names of the members' data centres. Members without one form the centre with the empty name. */
export function centreNames({ members }: Topology): string[] {
  return [...new Set(members.map(({ dataCentre }) => dataCentre))].sort();
}

export function membersIn({ members }: Topology, centres: readonly string[]): Member[] {
  return members.filter(({ dataCentre }) => centres.includes(dataCentre));
}

/** Returns a centre's name as an operator would type it. */
export function centreText(name: string): string {
  return /^[\w.:-]+$/.test(name) ? name : JSON.stringify(name);
}

/** A data centre without which some slots or the topology have no quorum. */
export interface CriticalCentre extends Loss {
  readonly name: string;
}

const knownCritical = new WeakMap<Topology, readonly CriticalCentre[]>();

/** A cluster in a single data centre has no critical one, because nobody expects it to survive that centre. */
export function criticalCentres(topology: Topology): readonly CriticalCentre[] {
  let critical = knownCritical.get(topology);
  if (critical === undefined) {
    const names = centreNames(topology);
    critical = (names.length < 2 ? [] : names)
      .map((name) => ({ name, ...lossOf(topology, membersIn(topology, [name])) }))
      .filter(({ slotsStopped, stopsTopology }) => slotsStopped > 0 || stopsTopology);
    knownCritical.set(topology, critical);
  }
  return critical;
}

/** Returns the data centres in which no member is healthy. */
export function unreachableCentres(topology: Topology, isHealthy: (id: MemberId) => boolean): string[] {
  return centreNames(topology).filter((name) => !membersIn(topology, [name]).some(({ id }) => isHealthy(id)));
}
