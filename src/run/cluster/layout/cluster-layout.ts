/**
 * Presents the topology as Redis Cluster clients expect it: ranges of slots, each with a master. Any node accepts any
 * command, so this layout only helps clients to avoid an extra hop. The first reachable replica of a slot is shown as
 * its master.
 *
 * The other replicas are not listed. In Redis a node is either a master or a replica, and some clients (redis-py) treat
 * a node as a replica for all slots once it is listed as a replica of any.
 *
 * All functions here are pure functions of the topology and of the set of reachable nodes.
 */

import { copiesOf } from '../../../cluster/machines.ts';
import type { Member, MemberId } from '../../../cluster/member.ts';
import type { Owners } from '../../../cluster/owners.ts';
import type { Topology } from '../../../cluster/topology.ts';

export interface SlotRange {
  readonly from: number;
  /** The last slot of the range, inclusive. */
  readonly to: number;
  readonly master: MemberId;
}

type Reach = (id: MemberId) => boolean;

/** Ranges of slots with the same master, in order. */
export function rangesOf(topology: Topology, isHealthy: Reach): SlotRange[] {
  const masters = new Map<Owners, MemberId>();
  const ranges: { from: number; to: number; master: MemberId }[] = [];
  let last: { from: number; to: number; master: MemberId } | undefined;
  for (const [slot, { owners }] of topology.slots.entries()) {
    let master = masters.get(owners);
    if (master === undefined) {
      // If no replica is reachable, show the first one.
      master = (owners.current.find(isHealthy) ?? owners.current[0]) as MemberId;
      masters.set(owners, master);
    }
    if (last?.master === master) last.to = slot;
    else {
      last = { from: slot, to: slot, master };
      ranges.push(last);
    }
  }
  return ranges;
}

/** The ranges of each master, ordered by first slot. */
export function rangesByMaster(ranges: readonly SlotRange[]): ReadonlyMap<MemberId, readonly SlotRange[]> {
  const byMaster = new Map<MemberId, SlotRange[]>();
  for (const range of ranges) {
    const own = byMaster.get(range.master);
    if (own === undefined) byMaster.set(range.master, [range]);
    else own.push(range);
  }
  return byMaster;
}

/** Counts the slots that are available at level `quorum`, because a majority of their replicas is reachable. */
export function slotsInReach(topology: Topology, isHealthy: Reach): number {
  const known = new Map<Owners, boolean>();
  let count = 0;
  for (const { owners } of topology.slots) {
    let isServed = known.get(owners);
    if (isServed === undefined) {
      isServed = isMajority(owners.current, isHealthy) && isMajority(owners.incoming, isHealthy);
      known.set(owners, isServed);
    }
    if (isServed) count++;
  }
  return count;
}

/** Counts the under-replicated slots: those with fewer reachable replicas than the cluster could give them. */
export function slotsShortOfReplicas(topology: Topology, isHealthy: Reach): number {
  const copies = copiesOf(topology);
  const known = new Map<Owners, boolean>();
  let count = 0;
  for (const { owners } of topology.slots) {
    let isShort = known.get(owners);
    if (isShort === undefined) {
      isShort = owners.current.filter((id) => isHealthy(id)).length < copies;
      known.set(owners, isShort);
    }
    if (isShort) count++;
  }
  return count;
}

/** Counts the slots of which each member is a replica. */
export function slotsByOwner(topology: Topology): Map<MemberId, number> {
  const counts = new Map<MemberId, number>(topology.members.map((member) => [member.id, 0]));
  for (const { owners } of topology.slots) for (const id of owners.current) counts.set(id, (counts.get(id) ?? 0) + 1);
  return counts;
}

/** Returns the member's fraction of the total weight, or 0 if all weights are 0. */
export function weightShare(topology: Topology, member: Member): number {
  const sum = topology.members.reduce((all, each) => all + each.weight, 0);
  return sum === 0 ? 0 : member.weight / sum;
}

function isMajority(ids: readonly MemberId[], isHealthy: Reach): boolean {
  return ids.length === 0 || 2 * ids.filter(isHealthy).length > ids.length;
}
