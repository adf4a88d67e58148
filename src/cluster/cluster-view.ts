/**
 * What a node knows of its cluster at this moment: the document that it serves with, and who is reachable.
 * Implemented by repl/topology/topology-keeper.ts; plain look-ups, fast enough for hot paths.
 */

import type { Capability } from './capabilities.ts';
import type { MemberId } from './member.ts';
import type { Owners } from './owners.ts';
import type { NodeName } from './swim-message.ts';
import type { Topology } from './topology.ts';

export interface ClusterView {
  /** The document this node serves with; undefined before it belongs to a cluster. */
  readonly topology: Topology | undefined;
  /** This node's number; 0: it is no member. */
  readonly self: MemberId;
  /**
   * Whether rows are registers: there are several members, or a slot moves. With exactly one member everything is
   * local.
   */
  readonly isShared: boolean;
  /**
   * The owners of a slot; always the same object as long as they do not change (ballot-cache.ts relies on it). For
   * the pseudo slot of the topology's own row: the voters. Requires: there is a document.
   */
  owners(slot: number): Owners;
  /**
   * The identity of a member. If it was forgotten while work of an earlier document goes on, a name that nobody has:
   * what is sent to it is `unsent`.
   */
  nameOf(id: MemberId): NodeName;
  /** False as soon as the bus says so, or SWIM says dead or left. This node itself is always healthy. */
  isHealthy(id: MemberId): boolean;
  /**
   * Whether a message that needs this capability may be sent to the member now. False while the member is not
   * connected, because it may come back with an earlier release.
   */
  supports(id: MemberId, capability: Capability): boolean;
  /** Smoothed round trip in milliseconds; 0 to this node itself. */
  rttMs(id: MemberId): number;
  /** `from` knows the document of this epoch: fetches it if it is newer than this node's. */
  learn(from: MemberId, epoch: number): void;
  /** Calls the listener after a new document is durable here and in force; returns a function that stops it. */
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
