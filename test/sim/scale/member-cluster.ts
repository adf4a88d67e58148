/** A cluster of nodes that have only their bus, gossip and topology. A thousand of them fit into one process. */

import { Bus } from '../../../src/cluster/bus.ts';
import { OWN_DIGEST } from '../../../src/schema/capabilities.ts';
import type { DurableValues } from '../../../src/schema/durable-values.ts';
import { messageType, priority } from '../../../src/cluster/frame.ts';
import { Membership } from '../../../src/cluster/membership.ts';
import { encodeSwim, SWIM } from '../../../src/cluster/swim-codec.ts';
import { applyChanges } from '../../../src/cluster/topology.ts';
import { encodeTopology } from '../../../src/cluster/topology-codec.ts';
import { connectMesh } from '../../../src/node/cluster-mesh.ts';
import {
  busAddress,
  TOPOLOGY_KNOWN,
  TopologyKeeper,
  TOPOLOGY_GET,
} from '../../../src/repl/topology/topology-keeper.ts';
import { must } from '../../../src/util/assert.ts';
import { silent } from '../../support/silent-log.ts';
import type { Life } from '../event-loop.ts';
import type { Host } from '../node/network.ts';
import { BUS_PORT, hostOf, LargeCluster, type Mesh, plannedTopology } from './large-cluster.ts';
import { testEnv } from '../../support/test-jobs.ts';

interface Station {
  readonly host: Host;
  readonly values: DurableValues;
  running: { readonly life: Life; readonly mesh: Mesh } | undefined;
}

export class MemberCluster extends LargeCluster {
  private readonly stations: Station[] = [];

  static async open({ nodes, seed }: { nodes: number; seed: number }): Promise<MemberCluster> {
    const cluster = new MemberCluster(seed);
    const { identities, network, random, stations } = cluster;
    while (identities.length < nodes) identities.push(Buffer.from(random.bytes(20)).toString('hex'));
    const document = encodeTopology(plannedTopology(identities));
    for (const index of identities.keys()) {
      const stored = new Map([[TOPOLOGY_KNOWN, document]]);
      const values: DurableValues = {
        getValue: (name) => stored.get(name),
        setValue: async (name, value) => void stored.set(name, value),
      };
      stations.push({ host: network.addHost(hostOf(index), true), values, running: undefined });
      await cluster.start(index, { hasSeeds: false });
    }
    cluster.introduce();
    await cluster.untilAllAreUp();
    return cluster;
  }

  meshOf(index: number): Mesh | undefined {
    return this.stations[index]?.running?.mesh;
  }

  cutPower(index: number): void {
    const station = must(this.stations[index], 'the node exists');
    station.running?.life.kill();
    station.running = undefined;
    this.network.powerOff(station.host);
  }

  /** Starts a node, whose parts are connected as in node/cluster.ts. */
  async start(index: number, { hasSeeds } = { hasSeeds: true }): Promise<void> {
    const { loop, network } = this;
    const station = must(this.stations[index], 'the node exists');
    const { host, values } = station;
    const identity = must(this.identities[index], 'the node exists');
    const address = `${host.name}:${BUS_PORT}`;
    const life = loop.life();
    if (!host.hasPower) network.powerOn(host);
    const random = this.random.split(`${identity} ${loop.nowUs}`);
    const env = testEnv({ clock: loop.clock, timers: life, random, network: network.of(host, life), log: silent });
    const made: { keeper?: TopologyKeeper } = {};
    const epoch = (): number => made.keeper?.epoch ?? 0;
    const clusterId = (): string | undefined => made.keeper?.clusterId;
    const bus = new Bus({
      env,
      identity,
      address,
      secrets: () => ['simulated'],
      clusterId,
      epoch,
      beforeFlush: () => {},
    });
    const ports = { plain: 6379, tls: 0, shard: 11_379, shardTls: 0 };
    const about = () => ({ epoch: epoch(), version: '0.0.0', digest: OWN_DIGEST, ports });
    const membership = await Membership.open({ env, bus, values, identity, address, about });
    const keeper = new TopologyKeeper({ env, identity, values, bus, isGone: (name) => membership.isGone(name) });
    made.keeper = keeper;
    connectMesh({ identity, bus, membership, keeper });
    keeper.load();
    bus.onNotice(SWIM.number, membership.onNotice);
    bus.onRequest(TOPOLOGY_GET.number, ({ from, message }, answer) => {
      keeper.heard(from, message.epoch);
      answer(keeper.onGet(TOPOLOGY_GET.request.decode(message.payload)));
    });
    await bus.listen({ host: host.name, port: BUS_PORT });
    membership.start(hasSeeds ? must(keeper.topology, 'the node has a topology').members.map(busAddress) : []);
    station.running = { life, mesh: { bus, keeper, membership } };
  }

  /**
   * Gives every node the full state of gossip, as a seed of a running cluster would. Nodes that all start together
   * gossip about each other for many seconds, which would take most of a run's time.
   */
  private introduce(): void {
    const { running } = this;
    const records = running.flatMap(({ membership }) => membership.all());
    const news = records.map((record) => ({ ...record, from: record.name }));
    const { name: from, address } = must(records[0], 'there is a node');
    const payload = encodeSwim({ from, address, message: { kind: 'compare', reply: false, news } });
    const header = { type: messageType.NOTICE, priority: priority.CONTROL, requestId: 0, timeLeftMs: 0, epoch: 0 };
    const message = { ...header, method: SWIM.number, payload };
    for (const { membership } of running) membership.onNotice({ from, address, message, isDelayed: false });
  }

  /** Gives one node the next topology, and returns the milliseconds until every node uses it. */
  spreadEpoch(): Promise<number> {
    const { running } = this;
    const { keeper } = must(running[0], 'a node is running');
    const next = applyChanges(must(keeper.topology, 'the node has a topology'), []);
    void keeper.adopt(next);
    return this.until(() => running.every((mesh) => mesh.keeper.epoch === next.epoch), 'the epoch has spread');
  }
}
