/**
 * The process of one shard: a node that takes its configuration and its orders from the supervisor.
 *
 * SIGTERM and SIGINT stop the whole machine, because Ctrl-C and systemd send them to all its processes at once.
 */

import { byMachine } from '../../cluster/machines.ts';
import type { SlotEntry } from '../../cluster/topology.ts';
import { Config, ConfigSetError } from '../../config/config.ts';
import { linux } from '../../env/linux.ts';
import { readMachine } from '../../node/process-facts.ts';
import type { Node } from '../../node/node.ts';
import { narrowToShard } from './shard-config.ts';
import type { ClusterFacade } from '../../dispatch/cluster/cluster-facade.ts';
import type { MachineShard, Setting, ShardReply } from '../../dispatch/machine.ts';
import { runForShard } from '../../admin/every-shard.ts';
import type { Metric } from '../../admin/metrics/exposition.ts';
import { must } from '../../util/assert.ts';
import { openProcessLog } from '../log.ts';
import { type NodeProcess, startNodeProcess } from '../node-process.ts';
import type { ShardCalls, ShardSetup, ShardState, SupervisorCalls } from './calls.ts';
import { Channel, type Endpoint } from './channel.ts';

export function serveShard(index: number, version: string): void {
  // Node.js ends a worker whose supervisor has gone, but only if the worker's event loop still runs.
  linux()?.dieWithParent();
  new Shard(index, version).connect();
}

class Shard implements ShardCalls {
  private readonly index: number;
  private readonly version: string;
  private readonly supervisor = new Channel<SupervisorCalls>(process as Endpoint, this);
  private config: Config | undefined = undefined;
  private running: NodeProcess | undefined = undefined;

  constructor(index: number, version: string) {
    this.index = index;
    this.version = version;
  }

  connect(): void {
    for (const signal of ['SIGTERM', 'SIGINT']) process.on(signal, () => void this.supervisor.call('shutDown', false));
    void this.supervisor.call('loaded');
  }

  async start({ source, changes, count, secret, machineSecret, supervised }: ShardSetup): Promise<void> {
    const { index, version, supervisor } = this;
    const config = (this.config = Config.of(source));
    const shard: MachineShard = {
      index,
      count,
      machineSecret,
      supervisorId: process.ppid,
      setConfig: (settings) => supervisor.call('setConfig', settings),
      runOnOthers: (words, waits) => supervisor.call('runOnOthers', words, waits),
      moveMachine: (address) => supervisor.call('moveMachine', address),
      shutDown: (now) => supervisor.call('shutDown', now),
    };
    narrowToShard(config, shard, secret);
    await config.set(changes);
    const log = await openProcessLog(config, { shard: index });
    const machine = readMachine(supervised, config.get('memory-budget'), shard);
    this.running = await startNodeProcess({ config, log, version, machine, exit: (code) => process.exit(code) });
  }

  private get node(): Node {
    return must(this.running, 'the shard has started').node;
  }

  private get cluster(): ClusterFacade {
    return must(this.node.server.cluster, 'a shard is a cluster node');
  }

  async setConfig(settings: readonly Setting[]): Promise<string | undefined> {
    try {
      await must(this.config, 'the shard has its configuration').set(settings);
      return undefined;
    } catch (error) {
      if (error instanceof ConfigSetError) return error.message;
      throw error;
    }
  }

  run(words: readonly Uint8Array[]): Promise<ShardReply> {
    return runForShard(this.node.server, this.node.dispatcher, words);
  }

  state(): ShardState {
    const { node, cluster } = this;
    const { members = [], slots = [] } = cluster.topology ?? {};
    const isReplica = ({ replicas }: SlotEntry): boolean => replicas.current.includes(cluster.self);
    const isMoving = ({ replicas }: SlotEntry): boolean => replicas.incoming.length > 0;
    return {
      nodeId: node.server.nodeId,
      whyNotReady: node.whyNotReady(),
      isFailing: cluster.isFailing,
      holdsData: node.holdsData(),
      archiveLagMs: node.archiveLagMs(),
      machines: byMachine(members).size,
      isReplica: slots.some(isReplica),
      hasItsSlots: slots.some(isReplica) && !slots.some(isMoving),
    };
  }

  async metrics(): Promise<Metric[]> {
    return (await this.running?.metrics()) ?? [];
  }

  openClients(): Promise<void> {
    return this.node.openClients();
  }

  retire(): void {
    this.running?.retire();
  }

  async closeClients(now: boolean): Promise<void> {
    await this.running?.node.closeClients(now ? 0 : undefined);
  }

  async stop(now: boolean): Promise<void> {
    await this.running?.close(now);
    process.exit(0);
  }

  whyNoShards(): Promise<string | undefined> {
    return this.cluster.joining.whyNoShards();
  }

  drain(nodeId: string): Promise<void> {
    return this.cluster.drain(nodeId);
  }

  keep(nodeId: string): Promise<boolean> {
    return this.cluster.keepShard(nodeId);
  }

  forget(nodeId: string): Promise<void> {
    return this.cluster.forget(nodeId);
  }

  async moveAlone(address: string): Promise<void> {
    const attempt = await this.cluster.joining.moveAlone(address);
    if (attempt.kind === 'failed') throw new Error(attempt.reason);
  }
}
