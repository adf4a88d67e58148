/**
 * Machines: the failure domain below the rack. The members that one `kvorum --shards N` runs are the *shards* of one
 * machine. Any other member is a machine of its own.
 *
 * Invariant: a member's machine never changes, and no machine has two replicas of a slot or, once the voters have
 * settled, two voters.
 */

import { groupBy } from '../util/arrays.ts';
import type { Member } from './member.ts';

/** The members of one machine that have a weight. It has the rack and data centre of the first of them. */
export interface Machine extends Pick<Member, 'id' | 'rack' | 'dataCentre'> {
  /** The sum of the weights of its shards. */
  readonly weight: number;
  readonly shards: readonly Member[];
}

/** Returns the name of the member's machine, which is the identity of the machine's first shard. */
export function machineOf(member: Pick<Member, 'identity' | 'machine'>): string {
  return member.machine ?? member.identity;
}

/** Groups the members by the name of their machine, and keeps their order. */
export function byMachine(members: readonly Member[]): Map<string, Member[]> {
  return groupBy(members, machineOf);
}

/** Whether more than half of the machines have a member that `counts`. Copies are placed by machine, whatever its shards. */
export function isMajorityOfMachines<M extends Pick<Member, 'identity' | 'machine'>>(
  members: readonly M[],
  counts: (member: M) => boolean,
): boolean {
  const counted = members.filter(counts);
  if (counted.length === members.length) return members.length > 0;
  return 2 * new Set(counted.map(machineOf)).size > new Set(members.map(machineOf)).size;
}

/** Returns the machines that have a weight. */
export function storingMachines(members: readonly Member[]): Machine[] {
  return [...byMachine(members.filter(({ weight }) => weight > 0)).values()].map((shards) => {
    const { id, rack, dataCentre } = shards[0] as Member;
    return { id, rack, dataCentre, weight: shards.reduce((sum, { weight }) => sum + weight, 0), shards };
  });
}

/** Returns how many replicas each slot has in a balanced cluster. */
export function copiesOf({ replicas, members }: { replicas: number; members: readonly Member[] }): number {
  return Math.min(replicas, storingMachines(members).length);
}
