/** A cluster of whole nodes, with clients. */

import type { Node } from '../../../src/node/node.ts';
import { encodeTopology } from '../../../src/cluster/topology-codec.ts';
import { TOPOLOGY_KNOWN } from '../../../src/repl/topology/topology-keeper.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf, replicasOf, valuesOf, votesOnAll } from '../node/inside.ts';
import type { ReplyText } from '../node/operation.ts';
import { argumentsOf } from '../node/setting.ts';
import { hostOf, LargeCluster, type Mesh, plannedTopology } from './large-cluster.ts';

/** A client's connection. `replies` has everything that has arrived on it, pushed messages too. */
export interface Session {
  readonly replies: ReplyText[];
  /** Sends a command, and resolves to the next thing that arrives. */
  ask(...words: string[]): Promise<ReplyText>;
  /** Sends a pipeline, and resolves to its last reply. */
  askAll(commands: readonly string[][]): Promise<ReplyText>;
}

export class WholeCluster extends LargeCluster {
  /** `flags` are further words for every node's command line. */
  static async open(options: {
    nodes: number;
    seed: number;
    flags?: readonly string[];
    isScattered?: boolean;
  }): Promise<WholeCluster> {
    const { nodes, seed, flags = [] } = options;
    const cluster = new WholeCluster(seed);
    const { identities, loop, machines } = cluster;
    const setting = { nodes, replicas: 3, appendfsync: 'everysec', requestTimeoutMs: 2_000, copyThreshold: 1 << 20 };
    for (let index = 0; index < nodes; index++) {
      const name = hostOf(index);
      const args = [...argumentsOf({ ...setting, index, seeds: [] }), '--bind', name, ...flags];
      const machine = cluster.addMachine({ name, args });
      machine.diskFaultsAtStart = { ...machine.diskFaultsAtStart, slowness: 0.1 };
    }
    // Each node first founds a cluster of its own, which gives it an identity. Then its topology is replaced.
    await cluster.startAll();
    for (const index of machines.keys()) identities.push(cluster.nodeOf(index).server.nodeId);
    const document = encodeTopology(plannedTopology(identities, options.isScattered));
    await loop.settle(
      Promise.all(machines.map((_, i) => valuesOf(cluster.nodeOf(i)).setValue(TOPOLOGY_KNOWN, document))),
    );
    for (const machine of machines) machine.stop();
    await cluster.until(() => machines.every(({ isUp }) => !isUp), 'all nodes have stopped');
    await cluster.startAll();
    await cluster.untilAllAreUp();
    await cluster.until(() => machines.every((_, index) => votesOnAll(cluster.nodeOf(index))), 'all nodes vote');
    return cluster;
  }

  /** So many nodes log too much to keep, and none of it may be an error. */
  override note(event: string): void {
    if (event.includes(' error: ')) this.violation(event);
  }

  meshOf(index: number): Mesh | undefined {
    const node = this.machines[index]?.node;
    return node && clusterOf(node);
  }

  cutPower(index: number): void {
    this.machines[index]?.end('power cut');
  }

  nodeOf(index: number): Node {
    return must(this.machines[index]?.node, 'the node serves');
  }

  /** Returns the indices of the key's replicas, the coordinator first. */
  replicasOf(key: string): number[] {
    const node = must(this.machines.find((machine) => machine.node !== undefined)?.node, 'a node serves');
    return replicasOf(node, key).map((id) => id - 1);
  }

  connect(index: number): Promise<Session> {
    const replies: ReplyText[] = [];
    const waiting: ((reply: ReplyText) => void)[] = [];
    return new Promise((resolve) => {
      const askAll = (commands: readonly string[][]): Promise<ReplyText> => {
        client.send(commands);
        for (let i = 1; i < commands.length; i++) waiting.push(() => {});
        return new Promise((answered) => waiting.push(answered));
      };
      const client = this.connectTo(hostOf(index), {
        onOpen: () => resolve({ replies, askAll, ask: (...words) => askAll([words]) }),
        onReply: (reply) => {
          replies.push(reply);
          waiting.shift()?.(reply);
        },
        onBroken: () => {},
      });
    });
  }

  private async startAll(): Promise<void> {
    for (const machine of this.machines) machine.start();
    await this.until(() => this.machines.every(({ node }) => node !== undefined), 'all nodes serve');
  }
}
