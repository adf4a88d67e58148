/** Finds the nodes that the operator has named on the command line of `kvorum cluster`. */

import type { ClusterClient, ClusterMember, ReplacedMember } from './cluster-client.ts';

/** For this long after a node has replaced its former self, an operator who names the address may still mean the old one. */
const AMBIGUOUS_SECONDS = 24 * 3_600;

export interface Names {
  readonly via: string;
  readonly adding: readonly string[];
  readonly draining: readonly string[];
  readonly changing: readonly string[];
}

export interface Nodes {
  /** The added nodes or first shards, as they describe themselves. `joining` are those that are not members yet. */
  readonly added: readonly ClusterMember[];
  readonly joining: readonly ClusterMember[];
  readonly drained: readonly ClusterMember[];
  /** The nodes that were to be drained, but that the cluster has already replaced by itself. */
  readonly replaced: readonly ReplacedMember[];
  readonly changed: readonly ClusterMember[];
}

/** Rejects with an error for the operator. */
export async function findNodes(
  cluster: ClusterClient,
  members: readonly ClusterMember[],
  { via, adding, draining, changing }: Names,
): Promise<Nodes> {
  const added: ClusterMember[] = [];
  const isMember = (node: Pick<ClusterMember, 'id'>): boolean => members.some(({ id }) => id === node.id);
  for (const address of adding) {
    const known = await cluster.membersAt(address);
    const machine = known.find(({ isSelf }) => isSelf)?.machine;
    const node = known.find(({ id }) => id === machine);
    if (node === undefined) throw new Error(`${address} was removed from a cluster: start it with an empty dir`);
    if (!isMember(node) && known.length > node.shards) throw new Error(`${address} is a member of another cluster`);
    added.push(node);
  }
  // A new node may have taken over the address of the node that it replaces.
  const old = members.filter(({ machine }) => !added.some((node) => node.machine === machine));
  const history = draining.length === 0 ? [] : (await cluster.replacedAt(via)).filter((node) => !isMember(node));
  const drained: ClusterMember[] = [];
  const replaced: ReplacedMember[] = [];
  for (const name of draining) {
    const gone = history.findLast(({ id, address }) => [id, address].includes(name));
    if (gone !== undefined && !old.some((member) => isNamed(member, name))) replaced.push(gone);
    else for (const member of named(old, name)) drained.push(unlessNewcomer(member, name, history));
  }
  const joining = added.filter((node) => !isMember(node));
  return { added, joining, drained, replaced, changed: changing.flatMap((name) => named(old, name)) };
}

function isNamed({ id, address, machineContact }: ClusterMember, name: string): boolean {
  return [id, address, machineContact].includes(name);
}

function named(members: readonly ClusterMember[], name: string): ClusterMember[] {
  const found = members.filter((member) => isNamed(member, name));
  if (found.length === 0) throw new Error(`${name} is not a member; KV.MEMBERS lists their addresses and ids`);
  if (found.some(({ machine }) => machine !== found[0]?.machine)) {
    throw new Error(`several members have the address ${name}: name the node by its id`);
  }
  return found;
}

/** Throws if the name is an address at which the member has just replaced another. */
function unlessNewcomer(member: ClusterMember, name: string, history: readonly ReplacedMember[]): ClusterMember {
  const former = history.findLast(({ successor }) => successor === member.machine);
  if (name === member.id || former === undefined) return member;
  if (former.isConfirmed || former.ageSeconds >= AMBIGUOUS_SECONDS) return member;
  throw new Error(
    `${name} is a new node, which has already replaced ${former.id} there; if you do mean the new node, ` +
      `run kvorum cluster remove ${former.id} first`,
  );
}
