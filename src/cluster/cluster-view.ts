/**
 * A node's current view of its cluster: the topology document in force, which members are reachable, and what they
 * support. repl/topology/topology-keeper.ts implements it with plain lookups that are fast enough for hot paths.
 */

import type { Capability } from '../schema/capabilities.ts';
import type { MemberId } from './member.ts';
import type { Replicas } from './replicas.ts';
import type { NodeName } from './swim-message.ts';
import type { Topology } from './topology.ts';

/** What the protocols know about delays (peer-delays.ts). */
export interface DelayView {
  /**
   * Whether a healthy member answers far more slowly than usual, or has lately done so. Nothing should wait for it, and
   * it should neither coordinate nor hold a lease. It is still sent all writes. This node is late if its peers say so.
   */
  isLate(id: MemberId): boolean;
  /** Whether the member counts as late only because it is catching up, and so answers as promptly as usual. */
  isOnlyBehind(id: MemberId): boolean;
  /** Whether the member is late, and says that its disk lags. */
  hasLaggingDisk(id: MemberId): boolean;
  /**
   * Whether another member counts itself as late, and so declines forwarded writes. That is no reason to do without it in
   * other ways, since it may only have the word of a single peer.
   */
  standsBack(id: MemberId): boolean;
  /** Returns a few usual round trips to the member: how long one answer may take. It is 0 for this node. */
  patienceMs(id: MemberId): number;
  /** Returns how long the member has owed the answer to a PING, or 0 if it owes none. */
  silentMs(id: MemberId): number;
  /**
   * Finds out, within one patience, whether the member is late. Requests do that by themselves. So this is for those
   * who wait for a member without having asked it anything, as for its lock.
   */
  probe(id: MemberId): void;
  /** Calls the listener whenever a member has become late, or has ceased to be. */
  onLateness(listener: () => void): void;
}

export interface ClusterView extends DelayView {
  /** The document in force, or undefined before this node belongs to a cluster. */
  readonly topology: Topology | undefined;
  /** This node's member number, or 0 if it is not a member. */
  readonly self: MemberId;
  /** Whether commands run through the replication protocols: see `isReplicated` in topology.ts. */
  readonly isShared: boolean;
  /**
   * Returns the replicas of a slot, or the voters for the pseudo slot of the topology's own row. It returns the same
   * object as long as they do not change, which ballot-cache.ts relies on. Requires: there is a document.
   */
  replicas(slot: number): Replicas;
  /**
   * Returns a member's identity. For a member that has been forgotten it returns a name that no node has, so requests
   * to it end as `unsent`.
   */
  nameOf(id: MemberId): NodeName;
  /** False if the bus finds the member unhealthy, or SWIM reports it dead or left. Always true for this node. */
  isHealthy(id: MemberId): boolean;
  /**
   * Whether a message that needs this capability may be sent to the member now. False while the member is not
   * connected, because it may come back with an earlier release.
   */
  supports(id: MemberId, capability: Capability): boolean;
  /** Smoothed round trip in milliseconds; 0 to this node itself. */
  rttMs(id: MemberId): number;
  /**
   * The round trip to the farthest healthy member in another data centre, or 0 if there is none. A timeout that spans
   * round trips adds this once for each.
   */
  remoteRttMs(): number;
  /** Notes that `from` has the document of this epoch, and fetches it if it is newer than this node's. */
  learn(from: MemberId, epoch: number): void;
  /** Calls the listener whenever a new document comes into force. Returns a function that unsubscribes. */
  onTopology(listener: (next: Topology, previous: Topology | undefined) => void): () => void;
}

/**
 * Whether all of `members` support a capability; by default, all members of the cluster. A member that is down or
 * unreachable counts as not supporting it, whatever it announced earlier, because it may have been downgraded since.
 */
export function allSupport(view: ClusterView, capability: Capability, members?: readonly MemberId[]): boolean {
  const asked = members ?? view.topology?.members.map(({ id }) => id);
  return asked !== undefined && asked.every((id) => view.isHealthy(id) && view.supports(id, capability));
}

/** Like `allSupport` for the whole cluster, but ignores the members that are down or unreachable. */
export function allReachableSupport(view: ClusterView, capability: Capability): boolean {
  return view.topology?.members.every(({ id }) => !view.isHealthy(id) || view.supports(id, capability)) === true;
}

/** Whether the member is healthy and not late. */
export function isPrompt(view: Pick<ClusterView, 'isHealthy' | 'isLate'>, id: MemberId): boolean {
  return view.isHealthy(id) && !view.isLate(id);
}

/** Returns how long it is worth waiting for the answers of these members, if one can do without them. */
export function worthWaitingMs(
  view: Pick<ClusterView, 'isHealthy' | 'isLate' | 'patienceMs'>,
  members: readonly MemberId[],
): number {
  let longestMs = 0;
  for (const id of members) if (isPrompt(view, id)) longestMs = Math.max(longestMs, view.patienceMs(id));
  return longestMs;
}
