/** Starts the servers of one shape, connects clients to them, and reads the processor time of their main threads. */

import { readFileSync } from 'node:fs';
import { setTimeout as sleep } from 'node:timers/promises';
import keySlot from 'cluster-key-slot';
import { ClusterProcess } from '../../support/cluster-process.ts';
import { freePorts, shardProcesses } from '../../support/machine-process.ts';
import { killTree } from '../../support/process-tree.ts';
import { RawClient } from '../../support/raw-client.ts';
import type { RespValue } from '../../support/resp-decoder.ts';
import type { Request } from '../patterns/pattern.ts';
import { cpuUs } from '../process-cpu.ts';

/** The number of machines, then `x` and their shards, then `i` for `io-threads 3` or `c` for Redis Cluster clients. */
export const SHAPE = /^([1-9])(?:x([2-9]))?([ic]?)$/;

/** The shard port of a machine's first shard is this much above its client port. */
const SHARD_PORTS = 5_000;

/** The time for a new cluster to finish its background work. */
const CALM_MS = 2_000;

/** Sends the commands at once. A cluster client sends them to the shard of `key`. */
export type Send = (key: string, requests: readonly Request[]) => Promise<RespValue[]>;

export class RunningShape {
  private readonly cluster: ClusterProcess;
  private readonly clients: RawClient[] = [];
  /** The shard port of each slot, if the clients are cluster clients. */
  private readonly ports: number[] = [];
  private readonly machines: number;
  private readonly shards: number;
  private readonly hasClusterClients: boolean;

  /** Requires: the name matches `SHAPE`. */
  constructor(name: string) {
    const [, machines, shards = '1', kind] = SHAPE.exec(name) ?? [];
    this.machines = Number(machines);
    this.shards = Number(shards);
    this.hasClusterClients = kind === 'c';
    const flags = [...(this.shards > 1 ? ['--shards', shards] : []), ...(kind === 'i' ? ['--io-threads', '3'] : [])];
    const each = async (): Promise<{ port: number }> => ({ port: await freePorts(this.shards) });
    this.cluster = new ClusterProcess([], { isStandalone: this.machines === 1, flags, each });
  }

  get members(): number {
    return this.machines * this.shards;
  }

  async start(): Promise<void> {
    const { cluster } = this;
    await cluster.addAlone();
    while (cluster.nodes.length < this.machines) await cluster.add();
    if (this.members === 1) return;
    await cluster.settle(this.members);
    await sleep(CALM_MS);
    if (!this.hasClusterClients) return;
    const client = await this.open(cluster.node(0).port + SHARD_PORTS);
    const ranges = (await client.call('CLUSTER', 'SLOTS')) as [number, number, [string, number]][];
    for (const [first, last, [, port]] of ranges) for (let slot = first; slot <= last; slot++) this.ports[slot] = port;
  }

  /** Successive plain clients connect to successive machines. */
  async connect(number: number): Promise<Send> {
    const { ports, cluster } = this;
    if (ports.length === 0) {
      const client = await this.open(cluster.node(number % this.machines).port);
      return (_key, requests) => client.pipeline(requests);
    }
    const clients = new Map<number | undefined, RawClient>();
    for (const port of new Set(ports)) clients.set(port, await this.open(port));
    return (key, requests) => (clients.get(ports[keySlot(key)]) as RawClient).pipeline(requests);
  }

  /** Returns the processor time so far: of each member's main thread, and of all threads together. */
  usedUs(): { mainThreads: number[]; all: number } {
    const { nodes } = this.cluster;
    const pids = nodes.flatMap((node) => (this.shards > 1 ? [...shardProcesses(node).values()] : [node.pid]));
    const mainUs = (pid: number): number =>
      Number.parseInt(readFileSync(`/proc/${pid}/task/${pid}/schedstat`, 'latin1')) / 1_000;
    return { mainThreads: pids.map(mainUs), all: pids.reduce((sum, pid) => sum + cpuUs(pid), 0) };
  }

  async stop(): Promise<void> {
    await Promise.all(this.clients.map((client) => client.close()));
    for (const node of this.cluster.nodes) if (node.running) killTree(node.pid);
    await this.cluster.stop();
  }

  private async open(port: number): Promise<RawClient> {
    const client = await RawClient.connect({ port });
    this.clients.push(client);
    return client;
  }
}
