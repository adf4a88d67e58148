/** Decides whether a node may become a member, and how that changes the topology document. */

import { type CapabilitySet, missingFeature } from '../../schema/capabilities.ts';
import type { Member, MemberId } from '../../cluster/member.ts';
import { MAX_MEMBERS, type Topology, type TopologyChange } from '../../cluster/topology.ts';
import { slotsWithoutMajority } from './healing-plans.ts';
import { addingShard, afterRestart } from './steering-plans.ts';
import { TopologyError, type TopologyPlan } from './topology-register.ts';
import { actorsClash } from '../../keyspace/versions/version.ts';
import type { Entry } from './join-message.ts';

/** The refusal of a node that belongs to no cluster. The node that bootstraps a cluster recognises this text. */
export const NOT_A_MEMBER = 'the contacted node is not a member of a cluster';

/**
 * Returns a topology change that adds the node as a member, or updates its entry if it is a member already. For a shard,
 * `machine` is the identity of the first shard of its machine.
 */
export function entering(
  entry: Entry,
  capabilities: CapabilitySet | undefined,
  machine: string | undefined,
  isHealthy: (id: MemberId) => boolean,
): TopologyPlan {
  return (topology: Topology): TopologyChange[] => {
    const known = topology.members.find((member) => member.identity === entry.identity);
    if (known !== undefined) return updating(entry)(topology);
    if (topology.members.length >= MAX_MEMBERS) {
      throw new TopologyError('refused', `the cluster has ${MAX_MEMBERS} members already`);
    }
    // The node must support every feature that the cluster uses. The bus handshake has checked this, but a feature may
    // have been enabled since.
    const missing = missingFeature(topology.features, capabilities);
    if (missing !== undefined) {
      throw new TopologyError('refused', `the cluster uses the feature ${missing}, which needs a later release`);
    }
    // The node id in a version (`actor`) is a prefix of the node's identity. Two members with the same prefix could
    // issue the same version.
    if (topology.members.some((member) => actorsClash(member.identity, entry.identity))) {
      const reason = 'the id of the node has the same prefix as that of a member; start it with an empty directory';
      throw new TopologyError('refused', reason);
    }
    if (machine === undefined) return [{ kind: 'add-member', member: entry }];
    const first = topology.members.find(({ identity }) => identity === machine);
    if (first === undefined) throw new TopologyError('refused', NOT_A_MEMBER);
    // The shard's directory may only be missing for now, for example because a volume is not mounted. So a new shard is
    // admitted in its place only if other machines can fill it.
    const formers = topology.members.filter((member) => member.machine === machine && member.busPort === entry.busPort);
    const [former] = formers;
    if (former !== undefined && slotsWithoutMajority(topology, formers, isHealthy) > 0) {
      const remedy = `put its directory back, or give it up with kvorum cluster remove ${former.identity}`;
      throw new TopologyError('refused', `this shard was a member and has lost its data: ${remedy}`);
    }
    return addingShard(topology, first, entry);
  };
}

/**
 * Returns a topology change that updates a member's entry, such as its address. `afterRestart` decides its weight
 * and rack.
 */
export function updating(entry: Entry): (topology: Topology) => TopologyChange[] {
  return (topology) => {
    const known = topology.members.find((member) => member.identity === entry.identity);
    if (known === undefined) return [];
    const { position, changes } = afterRestart(topology, known, entry);
    const member: Member = { ...known, ...entry, ...position };
    const isSame = (Object.keys(member) as (keyof Member)[]).every((field) => member[field] === known[field]);
    return isSame ? changes : [{ kind: 'change-member', member }, ...changes];
  };
}
