/**
 * The replicas that have a slot both before and after its move. Only they can hold its lease meanwhile: a new replica may lack
 * rows, and one that leaves would lose them in the middle of a round.
 */

import type { ClusterView } from './cluster-view.ts';
import type { MemberId } from './member.ts';
import type { Replicas } from './replicas.ts';

type View = Pick<ClusterView, 'topology' | 'isHealthy' | 'supports'>;

/** Returns all replicas if the slot is not moving. */
export function stayingReplicas({ current, incoming }: Replicas): readonly MemberId[] {
  return incoming.length === 0 ? current : current.filter((id) => incoming.includes(id));
}

/** A member of an earlier release would choose another coordinator, and would end the lease with each key that it moves. */
export function hasMovingLeases(view: View): boolean {
  return view.topology?.members.every(({ id }) => !view.isHealthy(id) || view.supports(id, 'moving-leases')) === true;
}

/** Returns the current replicas in the order in which they are preferred as the slot's coordinator. */
export function coordinatorOrder(view: View, replicas: Replicas): readonly MemberId[] {
  if (replicas.incoming.length === 0 || !hasMovingLeases(view)) return replicas.current;
  return [...new Set([...stayingReplicas(replicas), ...replicas.current])];
}
