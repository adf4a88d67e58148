/**
 * What the checks see of a node's inside, past its commands: the topology in force, and rows as this replica holds
 * them.
 */

import { must } from '../../../src/util/assert.ts';
import type { Node } from '../../../src/node/node.ts';
import { type RowName, slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import type { ReplicaAnswer } from '../../../src/repl/register/replica-message.ts';
import { headKey, slotOfHead } from '../../../src/keyspace/rows/row-key.ts';
import type { DurableValues } from '../../../src/schema/durable-values.ts';
import type { Topology } from '../../../src/cluster/topology.ts';
import { versionText } from '../../../src/keyspace/versions/version.ts';
import type { ClusterBase } from '../../../src/kernel/kernel.ts';
import type { Module } from '../../../src/kernel/module.ts';
import { handoffModule } from '../../../src/wiring/handoff.ts';
import { replicaModule } from '../../../src/wiring/replica.ts';
import { runnerModule } from '../../../src/wiring/runner.ts';

/** Returns the parts of a module that the node has. */
export function partsOf<Parts>(node: Node, module: Module<Parts>): Parts {
  return must(node.modules.partsOf(module), `the node has the module ${module.name}`);
}

function gather(node: Node, base: ClusterBase) {
  const { replica, copies, uploads, trees, isRecovering } = partsOf(node, replicaModule);
  const { runner } = partsOf(node, runnerModule);
  const { hints, pending, leaving } = partsOf(node, handoffModule);
  const { coordinator, forwarder, transactions, levelRunner } = runner;
  return {
    ...base,
    replica,
    copies,
    uploads,
    trees,
    hints,
    pending,
    leaving,
    runner,
    coordinator,
    forwarder,
    transactions,
    levelRunner,
    get isRecovering() {
      return isRecovering();
    },
  };
}

/** The parts of a cluster node that many checks look at. */
export type ClusterParts = ReturnType<typeof gather>;

const gathered = new WeakMap<Node, ClusterParts>();

export function clusterOf(node: Node): ClusterParts | undefined {
  const { base } = node as unknown as { readonly base: ClusterBase | undefined };
  if (base !== undefined && !gathered.has(node)) gathered.set(node, gather(node, base));
  return gathered.get(node);
}

export function valuesOf(node: Node): DurableValues {
  return node.storage.engine;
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

export type ReplicaCounts = ClusterParts['replica']['counts'];

/** What this node has done as a replica so far, as of now. */
export function replicaCountsOf(node: Node): ReplicaCounts {
  return { ...must(clusterOf(node), 'a node of a cluster').replica.counts };
}

/** Changes that this node has sent to other nodes so far. */
export function forwardsOf(node: Node): number {
  return must(clusterOf(node), 'a node of a cluster').forwarder.counts.forwarded;
}

export function transactionsOf(node: Node): ClusterParts['transactions'] {
  return must(clusterOf(node), 'a node of a cluster').transactions;
}

/** The name of a key's row in database 0. */
export function rowOf(key: string): RowName {
  return Buffer.from(headKey(0, Buffer.from(key, 'latin1'))).toString('latin1');
}
