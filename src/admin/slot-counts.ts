/**
 * What a topology comes to in numbers of slots. Monitors ask for them every second, and each takes a walk over all slots:
 * so they are kept until the topology or the reach of a member changes.
 */

import { countMoving } from '../cluster/slot-stretches.ts';
import type { MemberId } from '../cluster/member.ts';
import type { Topology } from '../cluster/topology.ts';
import type { ClusterFacade } from '../dispatch/cluster/cluster-facade.ts';
import { slotsByReplica, slotsInReach, slotsShortOfReplicas } from '../dispatch/cluster/cluster-layout.ts';

export interface SlotCounts {
  /** Slots of which each member is a replica. */
  readonly byReplica: ReadonlyMap<MemberId, number>;
  /** Slots with a majority of their replicas reachable and not recovering. */
  readonly served: number;
  /** Slots that are to get other replicas. */
  readonly moving: number;
  /** Slots with fewer copies in reach than there should be. */
  readonly shortOfReplicas: number;
}

const kept = new WeakMap<Topology, { readonly reach: string; readonly counts: SlotCounts }>();

export function slotCountsOf(cluster: Pick<ClusterFacade, 'isShown' | 'isRecovering'>, topology: Topology): SlotCounts {
  const shown = new Set(topology.members.filter(({ id }) => cluster.isShown(id)).map(({ id }) => id));
  const voting = new Set([...shown].filter((id) => !cluster.isRecovering(id)));
  const reach = `${[...shown].join()} ${[...voting].join()}`;
  const before = kept.get(topology);
  if (before?.reach === reach) return before.counts;
  const isShown = (id: MemberId): boolean => shown.has(id);
  const counts = {
    byReplica: slotsByReplica(topology),
    served: slotsInReach(topology, (id) => voting.has(id)),
    moving: countMoving(topology.slots),
    shortOfReplicas: slotsShortOfReplicas(topology, isShown),
  };
  kept.set(topology, { reach, counts });
  return counts;
}
