/**
 * Chooses the member that should hold each wide lease, so that the leases of different replica sets lie on different machines
 * and shards. Every node computes the same choice from the topology. It is only advice: any replica may hold a lease.
 */

import { machineOf } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { setNameOf } from '../../cluster/replicas.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { must } from '../../util/assert.ts';

const knownHolders = new WeakMap<Topology, ReadonlyMap<string, MemberId>>();

/**
 * Returns the replicas that should be asked for a lease, the best first. Requires: `replicas` are those of some slot.
 * A holder in another data centre would add a long way to every command, so those are listed only if there is no other.
 */
export function candidatesFor(topology: Topology, replicas: readonly MemberId[], self: MemberId): MemberId[] {
  const holders = knownHolders.get(topology) ?? preferredHolders(topology);
  knownHolders.set(topology, holders);
  // A single lease cannot be spread, and is cheapest where its transactions arrive.
  const preferred = holders.size > 1 ? [must(holders.get(setNameOf(replicas)), 'each replica set has a holder')] : [];
  const all = [...new Set([...preferred, ...(replicas.includes(self) ? [self] : replicas)])];
  const centreOf = (id: MemberId): string | undefined => topology.members.find((each) => each.id === id)?.dataCentre;
  const near = all.filter((id) => centreOf(id) === centreOf(self));
  return near.length > 0 ? near : all;
}

/** Gives each replica set, by its name, to the member that would otherwise end up with the fewest. */
export function preferredHolders({ slots, members }: Topology): Map<string, MemberId> {
  const sets = new Map(stretchesOf(slots).map(({ entry: { replicas } }) => [setNameOf(replicas.current), replicas]));
  const machines = new Map(members.map((member) => [machineOf(member), { held: 0 }]));
  const placeFor = (member: Member): Place => ({
    id: member.id,
    held: 0,
    chances: 0,
    machine: must(machines.get(machineOf(member)), 'a member has a machine'),
  });
  const places = new Map(members.map((member) => [member.id, placeFor(member)]));
  const placesOf = (name: string): Place[] =>
    must(sets.get(name), 'a set has replicas').current.map((id) => must(places.get(id), 'a replica is a member'));
  // The order of the slots would change when some are gathered.
  const names = [...sets.keys()].sort();
  for (const name of names) for (const place of placesOf(name)) place.chances++;
  const holders = new Map<string, MemberId>();
  for (const name of names) {
    const candidates = placesOf(name);
    const expected = ({ held, chances }: Place): number => held * candidates.length + chances;
    candidates.sort((a, b) => expected(a) - expected(b) || a.machine.held - b.machine.held || a.id - b.id);
    for (const place of candidates) place.chances--;
    const holder = must(candidates[0], 'a set has a replica');
    holder.held++;
    holder.machine.held++;
    holders.set(name, holder.id);
  }
  return holders;
}

interface Place {
  readonly id: MemberId;
  readonly machine: { held: number };
  held: number;
  /** The number of its replica sets that have no holder yet. */
  chances: number;
}
