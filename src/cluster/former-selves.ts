/**
 * A node that has lost its disk joins under a new identity, while the member that it was is still listed at its address.
 * That member is its *former self* (docs/design/healing.md).
 */

import { machineOf } from './machines.ts';
import type { Member } from './member.ts';
import { ownersOf, type SlotEntry } from './slot-stretches.ts';

type Name = Pick<Member, 'host' | 'busPort' | 'dataCentre'>;

/** Whether the other nodes would look for both members in the same place. */
export function hasSameName(a: Name, b: Name): boolean {
  return a.busPort === b.busPort && a.host === b.host && a.dataCentre === b.dataCentre;
}

/**
 * Returns the members that can be former selves of this one. The first shard of a machine stands for all its shards. Any
 * other shard has former selves only on its own machine.
 */
export function namesakesOf(members: readonly Member[], member: Member): Member[] {
  const namesakes = members.filter(
    (other) => other.id !== member.id && other.machine === member.machine && hasSameName(other, member),
  );
  if (member.machine !== undefined) return namesakes;
  return members.filter((other) => namesakes.some(({ identity }) => identity === machineOf(other)));
}

/**
 * Returns the members with the weights by which slots are placed. A member without slots counts with weight 0 until its
 * namesakes are drained. It can then get exactly their slots, and no slot has two replicas of which only one can run.
 */
export function membersToPlace(topology: {
  readonly members: readonly Member[];
  readonly slots: readonly SlotEntry[];
}): readonly Member[] {
  const { members } = topology;
  if (new Set(members.map(({ host, busPort }) => `${host} ${busPort}`)).size === members.length) return members;
  const owners = ownersOf(topology.slots);
  const waiting = new Set(
    members
      .filter(({ id }) => !owners.has(id))
      .filter((member) => namesakesOf(members, member).some(({ id, weight }) => weight > 0 && owners.has(id)))
      .map(({ identity }) => identity),
  );
  const waits = (member: Member): boolean =>
    !owners.has(member.id) && (waiting.has(member.identity) || waiting.has(machineOf(member)));
  return members.map((member) => (waits(member) ? { ...member, weight: 0 } : member));
}
