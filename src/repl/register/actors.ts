/** Finds the member that has issued a version. */

import type { MemberId } from '../../cluster/member.ts';
import type { Topology } from '../../cluster/topology.ts';
import { actorOf } from '../../keyspace/versions/version.ts';

/** An index for each list of members, because every write looks up its proposer. */
const membersByActor = new WeakMap<Topology['members'], ReadonlyMap<number, MemberId>>();

/** Returns the member whose versions have this actor, or undefined if there is none. */
export function memberWithActor(topology: Pick<Topology, 'members'> | undefined, actor: number): MemberId | undefined {
  if (topology === undefined) return undefined;
  const { members } = topology;
  let byActor = membersByActor.get(members);
  if (byActor === undefined) {
    byActor = new Map(members.map(({ id, identity }) => [actorOf(identity), id]));
    membersByActor.set(members, byActor);
  }
  return byActor.get(actor);
}
