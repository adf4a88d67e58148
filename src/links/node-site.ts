/** Shows the links the centre in which this node runs: its cluster, or the node alone. */

import { byMachine, machineOf } from '../cluster/machines.ts';
import type { MemberId } from '../cluster/member.ts';
import { hasQuorumWithout } from '../cluster/replicas.ts';
import { SLOT_COUNT } from '../schema/slot.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowLock } from '../keyspace/state/row-lock.ts';
import type { Hlc } from '../keyspace/versions/hlc.ts';
import { ceilingVersion } from '../keyspace/versions/version.ts';
import type { Site, SiteNode } from './site.ts';
import { slotRanges } from '../repl/replica/slot-list.ts';
import type { Server } from '../dispatch/server-state.ts';
import { must } from '../util/assert.ts';
import { announcedHost } from '../kernel/cluster-config.ts';
import type { Peers } from '../cluster/peers.ts';
import type { Method } from '../cluster/rpc.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import type { ClusterRunner } from '../routing/cluster-runner.ts';

interface SiteCluster {
  readonly keeper: TopologyKeeper;
  readonly peers: Peers;
  readonly replica: Replica;
  readonly run: ClusterRunner;
}

export class NodeSite implements Site {
  private readonly server: Server;
  private readonly hlc: Hlc;
  private readonly cluster: SiteCluster | undefined;
  /** For each running transaction, the lowest stamp that it can have drawn. */
  private readonly begunAfter = new WeakMap<object, number>();
  /** At the previous call of `oldestTransaction`: the lowest of those stamps, and the next stamp of the clock. */
  private oldestBefore: number;
  private nextBefore: number;

  constructor(server: Server, hlc: Hlc, cluster: SiteCluster | undefined) {
    this.server = server;
    this.hlc = hlc;
    this.cluster = cluster;
    this.oldestBefore = this.nextBefore = hlc.newest + 1;
  }

  get isShared(): boolean {
    return this.cluster?.keeper.isShared === true;
  }

  get isInMinority(): boolean {
    if (!this.isShared) return false;
    const { keeper } = this.shared;
    const members = keeper.topology?.members.map(({ id }) => id) ?? [];
    return !hasQuorumWithout(members, (id) => !keeper.isHealthy(id));
  }

  get epoch(): number {
    return this.cluster?.keeper.epoch ?? 0;
  }

  get self(): MemberId {
    return this.cluster?.keeper.self ?? 0;
  }

  /** Requires: `isShared`. */
  private get shared(): SiteCluster {
    return must(this.cluster, 'this node is in a cluster');
  }

  nodes(): readonly SiteNode[] {
    const { config, cluster, nodeId, port } = this.server;
    if (cluster === undefined) {
      const plainPort = config.get('cluster-announce-port') || (config.get('port') && port);
      const tlsPort = config.get('cluster-announce-tls-port') || config.get('tls-port');
      return [{ id: 0, identity: nodeId, host: announcedHost(config), plainPort, tlsPort }];
    }
    const members = cluster.topology?.members ?? [];
    const machines = byMachine(members);
    return members.map((member) => {
      const ports = cluster.portsOf(member.id);
      // The shards of a machine share their client ports, so only a shard port leads to a particular one.
      const hasSiblings = (machines.get(machineOf(member))?.length ?? 0) > 1;
      const plain = (hasSiblings ? ports?.shard : ports?.plain) ?? member.port;
      const tls = (hasSiblings ? ports?.shardTls : ports?.tls) ?? member.port;
      return { id: member.id, identity: member.identity, host: member.host, plainPort: plain, tlsPort: tls };
    });
  }

  coordinatorOf(slot: number): MemberId {
    return this.isShared ? this.shared.run.forwarder.coordinatorOf(slot) : this.self;
  }

  stores(slot: number): boolean {
    return !this.isShared || this.shared.keeper.replicas(slot).current.includes(this.self);
  }

  owns(slot: number): boolean {
    return !this.isShared || this.shared.replica.owns(slot);
  }

  async fence(stamp: number): Promise<boolean> {
    // A single node draws the stamp of a write in the tick in which it commits.
    if (!this.isShared) return this.hlc.observe(stamp);
    const { replica } = this.shared;
    const version = ceilingVersion(stamp);
    const stored: number[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (this.stores(slot)) stored.push(slot);
    // A node that is recovering may have lost the marks that it would have to report.
    if (!stored.every((slot) => replica.owns(slot))) return false;
    if (!replica.refuseUpTo([{ from: 0, end: SLOT_COUNT }], version)) return false;
    return await replica.journals.fence(slotRanges(stored), version);
  }

  oldestTransaction(): number {
    if (this.cluster === undefined) return Infinity;
    const { begunAfter, oldestBefore } = this;
    const next = this.hlc.newest + 1;
    this.oldestBefore = next;
    for (const transaction of this.cluster.run.transactions.protocol.running) {
      // A transaction that is seen for the first time has begun since the previous call.
      if (!begunAfter.has(transaction)) begunAfter.set(transaction, this.nextBefore);
      this.oldestBefore = Math.min(this.oldestBefore, begunAfter.get(transaction) as number);
    }
    this.nextBefore = next;
    return oldestBefore;
  }

  endLock(row: RowName, lock: RowLock): void {
    this.cluster?.run.coordinator.endLock(row, lock);
  }

  ask<Q, A>(node: MemberId, method: Method<Q, A>, request: Q, timeoutMs: number): Promise<A | undefined> {
    const { keeper, peers } = this.shared;
    return keeper.isHealthy(node) ? peers.ask(node, method, request, { timeoutMs }) : Promise.resolve(undefined);
  }
}
