/**
 * Chooses the few members with which a node keeps a connection and exchanges heartbeats. The members are placed on
 * three rings, each ordered by another hash of their identities, and a node's *neighbours* are the members next to it
 * on each ring. This is the monitoring topology of Rapid (Suresh et al. 2018). It is an expander graph, so news that is
 * passed from neighbour to neighbour reaches a thousand members in about six hops.
 *
 * Invariants:
 * - A node has at most MAX_NEIGHBOURS neighbours. If there are no more other members than that, all are neighbours.
 * - Two nodes that know the same members agree on whether they are neighbours.
 * - In a larger cluster, a member that joins or leaves changes the neighbours of at most MAX_NEIGHBOURS others.
 */

import { maxOf, minOf } from '../util/arrays.ts';
import { hashText, mix } from './ring.ts';
import type { NodeName } from './swim-message.ts';

const RINGS = 3;

export const MAX_NEIGHBOURS = 2 * RINGS;

/** Whether every pair in a cluster of this many members are neighbours. */
export function isFullMesh(members: number): boolean {
  return members <= MAX_NEIGHBOURS + 1;
}

export function neighboursOf(self: NodeName, members: readonly NodeName[]): Set<NodeName> {
  const others = members.filter((name) => name !== self);
  if (isFullMesh(others.length + 1)) return new Set(others);
  const hashes = others.map(hashText);
  const neighbours = new Set<NodeName>();
  for (let ring = 0; ring < RINGS; ring++) {
    const own = mix(hashText(self) + ring);
    const distances = hashes.map((hash) => (mix(hash + ring) - own) >>> 0);
    for (const distance of [minOf(distances), maxOf(distances)]) {
      neighbours.add(others[distances.indexOf(distance)] as NodeName);
    }
  }
  return neighbours;
}
