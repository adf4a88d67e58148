/** What the checks see of a node's inside, past its commands: the topology in force, and rows as this owner holds them. */

import { must } from '../../../src/util/assert.ts';
import type { NodeCluster } from '../../../src/node/cluster.ts';
import type { Node } from '../../../src/node/node.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { OwnerAnswer } from '../../../src/repl/register/owner-message.ts';
import { headKey, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import type { DurableValues } from '../../../src/cluster/durable-values.ts';
import type { Topology } from '../../../src/cluster/topology.ts';
import { versionText } from '../../../src/keyspace/versions/version.ts';

/** The parts of a node that the checks look at. */
interface Inside {
  readonly cluster: NodeCluster | undefined;
  readonly engine: DurableValues;
}

export function clusterOf(node: Node): NodeCluster | undefined {
  return (node as unknown as Inside).cluster;
}

export function valuesOf(node: Node): DurableValues {
  return (node as unknown as Inside).engine;
}

export function topologyOf(node: Node): Topology | undefined {
  return clusterOf(node)?.keeper.topology;
}

/** This node's identity. */
export function idOf(node: Node | undefined): string | undefined {
  return node?.server.nodeId;
}

/** This node's number in its cluster. */
export function memberOf(node: Node): number {
  return must(clusterOf(node), 'a node of a cluster').keeper.self;
}

/** All of `nodes` serve with one document that has `members` members, each owns something, and nothing moves. */
export function isSettled(nodes: readonly (Node | undefined)[], members: number): boolean {
  const topologies = nodes.map((node) => (node === undefined ? undefined : topologyOf(node)));
  const [first] = topologies;
  if (first === undefined || first.members.length !== members || first.voters.incoming.length > 0) return false;
  if (topologies.some((topology) => topology?.epoch !== first.epoch)) return false;
  const wanted = Math.min(first.replicas, members);
  const owning = new Set<number>();
  for (const { owners } of first.slots) {
    if (owners.incoming.length > 0 || owners.current.length !== wanted) return false;
    for (const id of owners.current) owning.add(id);
  }
  // One that has just joined owns nothing yet: its moves are still to come.
  return owning.size === members;
}

export function ownersOf(node: Node, key: string): readonly number[] {
  const topology = must(topologyOf(node), 'a node of a cluster');
  const slot = slotOfHead(headKey(0, Buffer.from(key, 'latin1')));
  return must(topology.slots[slot], 'a slot').owners.current;
}

/** What this owner holds of a key of database 0, version and state, as text. Requires: somebody drives the loop. */
export function heldBy(node: Node, key: string): Promise<string> {
  const cluster = must(clusterOf(node), 'a node of a cluster');
  const row = rowOf(key);
  return new Promise((resolve) => {
    cluster.owner.ask({ kind: 'read', row, digest: false }, cluster.keeper.epoch, (answer: OwnerAnswer<Uint8Array>) => {
      if (answer.kind !== 'held') resolve(`refused ${JSON.stringify(answer)}`);
      else resolve(`${versionText(answer.version)} ${Buffer.from(answer.value ?? []).toString('hex')}`);
    });
  });
}

/** Slots that this node does not vote on, since it may have forgotten something. */
export function suspectSlotsOf(node: Node): number {
  return clusterOf(node)?.owner.recall.recoveringSlots ?? 0;
}

/** Whether this node votes on every slot that it owns. */
export function votesOnAll(node: Node): boolean {
  const { keeper, owner } = must(clusterOf(node), 'a node of a cluster');
  return (
    keeper.topology?.slots.every(({ owners }, slot) => !owners.current.includes(keeper.self) || owner.owns(slot)) ===
    true
  );
}

/** Whether this node, as an owner, has an open journal for the key's slot. */
export function hasJournalFor(node: Node, key: string): boolean {
  return clusterOf(node)?.owner.journals.leaseholderOf(slotOfRow(rowOf(key))) !== undefined;
}

/** The version that this node has of a key of database 0, as text, whether it votes or not. */
export async function versionAt(node: Node, key: string): Promise<string> {
  const held = await must(clusterOf(node), 'a node of a cluster').owner.recall.held(rowOf(key));
  return held === undefined ? 'unknown' : versionText(held.version);
}

export type OwnerCounts = NodeCluster['owner']['counts'];

/** What this node has done as an owner so far, as of now. */
export function ownerCountsOf(node: Node): OwnerCounts {
  return { ...must(clusterOf(node), 'a node of a cluster').owner.counts };
}

/** Changes that this node has sent to other nodes so far. */
export function forwardsOf(node: Node): number {
  return must(clusterOf(node), 'a node of a cluster').rows.forwarder.counts.forwarded;
}

export function transactionsOf(node: Node): NodeCluster['transactions'] {
  return must(clusterOf(node), 'a node of a cluster').transactions;
}

/** The name of a key's row in database 0. */
export function rowOf(key: string): RowName {
  return Buffer.from(headKey(0, Buffer.from(key, 'latin1'))).toString('latin1');
}
