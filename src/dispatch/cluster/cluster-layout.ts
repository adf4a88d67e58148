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

import { copiesOf } from '../../cluster/machines.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { countSlots, stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';

export interface SlotRange {
  readonly from: number;
  /** The last slot of the range, inclusive. */
  readonly to: number;
  readonly master: MemberId;
}

type Reach = (id: MemberId) => boolean;

/** Ranges of slots with the same master, in order. */
export function rangesOf(topology: Topology, isHealthy: Reach): SlotRange[] {
  const ranges: { from: number; to: number; master: MemberId }[] = [];
  for (const { from, end, entry } of stretchesOf(topology.slots)) {
    const { current } = entry.replicas;
    // If no replica is reachable, show the first one.
    const master = (current.find(isHealthy) ?? current[0]) as MemberId;
    const last = ranges.at(-1);
    if (last?.master === master) last.to = end - 1;
    else ranges.push({ from, to: end - 1, master });
  }
  return ranges;
}

/** Returns the parts of the earlier ranges that now have another master. Requires: both cover all slots. */
export function lostRanges(earlier: readonly SlotRange[], now: readonly SlotRange[]): SlotRange[] {
  const lost: SlotRange[] = [];
  for (let i = 0, j = 0; i < earlier.length;) {
    const was = earlier[i] as SlotRange;
    const is = now[j] as SlotRange;
    const to = Math.min(was.to, is.to);
    if (was.master !== is.master) lost.push({ from: Math.max(was.from, is.from), to, master: was.master });
    if (was.to === to) i++;
    if (is.to === to) j++;
  }
  return lost;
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
  return countSlots(
    topology.slots,
    ({ current, incoming }) => isMajority(current, isHealthy) && isMajority(incoming, isHealthy),
  );
}

/** Counts the under-replicated slots: those with fewer reachable replicas than the cluster could give them. */
export function slotsShortOfReplicas(topology: Topology, isHealthy: Reach): number {
  const copies = copiesOf(topology);
  return countSlots(topology.slots, ({ current }) => current.filter((id) => isHealthy(id)).length < copies);
}

/** Counts the slots of which each member is a replica. */
export function slotsByReplica(topology: Topology): Map<MemberId, number> {
  const counts = new Map<MemberId, number>(topology.members.map((member) => [member.id, 0]));
  for (const { from, end, entry } of stretchesOf(topology.slots)) {
    for (const id of entry.replicas.current) counts.set(id, (counts.get(id) ?? 0) + end - from);
  }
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
