/**
 * What the checks see of a node's inside, past its commands: the topology in force, and rows as this replica holds
 * them.
 */

import { must } from '../../../src/util/assert.ts';
import type { NodeCluster } from '../../../src/node/cluster.ts';
import type { Node } from '../../../src/node/node.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../../../src/repl/register/replica-message.ts';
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
  for (const { replicas } of first.slots) {
    if (replicas.incoming.length > 0 || replicas.current.length !== wanted) return false;
    for (const id of replicas.current) owning.add(id);
  }
  // One that has just joined owns nothing yet: its moves are still to come.
  return owning.size === members;
}

export function replicasOf(node: Node, key: string): readonly number[] {
  const topology = must(topologyOf(node), 'a node of a cluster');
  const slot = slotOfHead(headKey(0, Buffer.from(key, 'latin1')));
  return must(topology.slots[slot], 'a slot').replicas.current;
}

/** What this replica holds of a key of database 0, version and state, as text. Requires: somebody drives the loop. */
export function heldBy(node: Node, key: string): Promise<string> {
  const cluster = must(clusterOf(node), 'a node of a cluster');
  const row = rowOf(key);
  return new Promise((resolve) => {
    cluster.replica.ask(
      { kind: 'read', row, digest: false },
      cluster.keeper.epoch,
      (answer: ReplicaAnswer<Uint8Array>) => {
        if (answer.kind !== 'held') resolve(`refused ${JSON.stringify(answer)}`);
        else resolve(`${versionText(answer.version)} ${Buffer.from(answer.value ?? []).toString('hex')}`);
      },
    );
  });
}

/** Slots that this node does not vote on, since it may have forgotten something. */
export function suspectSlotsOf(node: Node): number {
  return clusterOf(node)?.replica.recall.recoveringSlots ?? 0;
}

/** Whether this node votes on every slot that it owns. */
export function votesOnAll(node: Node): boolean {
  const { keeper, replica } = must(clusterOf(node), 'a node of a cluster');
  return (
    keeper.topology?.slots.every(
      ({ replicas }, slot) => !replicas.current.includes(keeper.self) || replica.owns(slot),
    ) === true
  );
}

/** Whether this node, as a replica, has an open journal for the key's slot. */
export function hasJournalFor(node: Node, key: string): boolean {
  return clusterOf(node)?.replica.journals.leaseholderOf(slotOfRow(rowOf(key))) !== undefined;
}

/** The version that this node has of a key of database 0, as text, whether it votes or not. */
export async function versionAt(node: Node, key: string): Promise<string> {
  const held = await must(clusterOf(node), 'a node of a cluster').replica.recall.held(rowOf(key));
  return held === undefined ? 'unknown' : versionText(held.version);
}

export type ReplicaCounts = NodeCluster['replica']['counts'];

/** What this node has done as a replica so far, as of now. */
export function replicaCountsOf(node: Node): ReplicaCounts {
  return { ...must(clusterOf(node), 'a node of a cluster').replica.counts };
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
