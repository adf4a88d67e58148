/**
 * Connects the bus, gossip and the topology, so that a node needs permanent connections only to its neighbours
 * (docs/design/membership.md). The topology determines the neighbours. The bus watches them, and reports a failure to
 * gossip. Gossip tells the bus about all other members.
 */

import type { Bus } from '../cluster/bus.ts';
import type { Member } from '../cluster/member.ts';
import { aboutOf, type Membership } from '../cluster/membership.ts';
import { neighboursOf } from '../cluster/neighbours.ts';
import type { Known, NodeName } from '../cluster/swim-message.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';

export interface MeshParts {
  readonly identity: NodeName;
  readonly bus: Bus;
  readonly membership: Membership;
  readonly keeper: Pick<TopologyKeeper, 'onTopology' | 'heard'>;
}

/** Requires: the keeper has not loaded its topology yet, because the bus would dial every member. */
export function connectMesh({ identity, bus, membership, keeper }: MeshParts): void {
  const passOn = ({ name, status, about }: Readonly<Known>): void =>
    bus.setRumour(name, { isGone: status === 'dead' || status === 'left', digest: aboutOf(about).digest ?? '' });
  bus.setNeighbours(new Set());
  keeper.onTopology((next, previous) => {
    const names = next.members.map((member) => member.identity);
    if (previous !== undefined && haveNames(previous.members, names)) return;
    const neighbours = neighboursOf(identity, names);
    bus.setNeighbours(neighbours);
    membership.setNeighbours(neighbours);
    for (const member of membership.all()) passOn(member);
  });
  membership.onChange(passOn);
  bus.onHealth((name, isHealthy) => {
    // A member that is back can refute its death at once. While only some nodes consider it dead, its rows have two
    // coordinators and writes can become uncertain.
    if (isHealthy) membership.reached(name);
    else membership.missed(name);
  });
  // Heartbeats and gossip carry their sender's epoch, so a new topology spreads from neighbour to neighbour.
  bus.onEpoch.listen((from, epoch) => keeper.heard(from, epoch));
}

function haveNames(members: readonly Member[], names: readonly NodeName[]): boolean {
  return members.length === names.length && members.every((member, i) => member.identity === names[i]);
}
