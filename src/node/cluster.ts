/** Opens the base of a cluster node: its bus, its stored topology and gossip. The modules build on them. */

import type { DuplicateNode } from '../cluster/bus-meeting.ts';
import { Bus } from '../cluster/bus.ts';
import { OWN_DIGEST } from '../schema/capabilities.ts';
import { aclDefaultIn } from '../keyspace/rows/acl-default.ts';
import { Membership } from '../cluster/membership.ts';
import { FAR_AHEAD_MS } from '../cluster/time-core.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import type { Timer, TlsIdentity } from '../env/env.ts';
import { listenOnAll } from '../kernel/binding.ts';
import { checkBinding, entryOf, busPortOf } from '../kernel/cluster-config.ts';
import { type Kernel, type ClusterBase, SELF_DESCRIPTION } from '../kernel/kernel.ts';
import { busTls, isBusTls, followCertificates } from '../kernel/tls.ts';
import { ceilingVersion } from '../keyspace/versions/version.ts';
import { LostMembers } from '../repl/topology/lost-members.ts';
import { TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { BUS_EXPOSURE } from '../dispatch/node-services.ts';
import { must } from '../util/assert.ts';
import type { BootMark } from './boot.ts';
import { BusAccess } from './bus-access.ts';
import type { ClientListeners } from './client-listeners.ts';
import { connectMesh } from './cluster-mesh.ts';
import { formerAddress, callFormer, duplicateText } from './duplicate-node.ts';

const DECLARED_LOST =
  "the other members have declared this node's data centre lost with KV.FORGETCENTRE, so its data is out of date for " +
  'good: start it with an empty dir, and it joins as a new member';

const OLDER_COPY =
  'its data directory is an older copy that was restored: start it again, and it fetches what is missing from the ' +
  'other members before it votes';

const SHUTTING_DOWN = 'this node is shutting down';

export interface NodeClusterOptions extends Omit<Kernel, 'peers' | 'cluster'> {
  readonly boot: BootMark;
  readonly listeners: ClientListeners;
  /** Whether the node has begun to close. */
  isClosing(): boolean;
}

export class NodeCluster {
  private readonly options: NodeClusterOptions;
  private readonly access: BusAccess;
  private readonly entry: ClusterBase['entry'];
  private readonly address: string;
  private readonly bus: Bus;
  private readonly keeper: TopologyKeeper;
  private readonly lostMembers: LostMembers;
  /** Undefined until `open` has resolved. */
  private membership: Membership | undefined = undefined;
  /** A process with this node's identity that was found before that. */
  private duplicate: DuplicateNode | undefined = undefined;
  private isOutdated = false;
  /** The timer that reloads the bus's certificates. */
  private reloads: Timer | undefined = undefined;

  /** Throws an error for the operator. */
  constructor(options: NodeClusterOptions) {
    const { config, env, engine, identity, server, hooks } = options;
    checkBinding(config, env.random);
    this.options = options;
    this.entry = entryOf(config, identity.nodeId);
    this.address = formatHostPort({ host: this.entry.host, port: this.entry.busPort });
    this.access = new BusAccess(server);
    hooks.provide(BUS_EXPOSURE, () => this.access.exposure());
    const isStoringTopology = (): boolean => !this.keeper.isSettled;
    this.bus = new Bus({
      env,
      identity: identity.nodeId,
      address: this.address,
      secrets: () => this.access.secrets(),
      machineSecret: server.machine.shard?.machineSecret,
      checkCredentials: (applicant) => this.access.refusalOf(applicant),
      ...busTls(config, env.disk),
      // Until it is open, the node is a guest that belongs to no cluster.
      clusterId: () => (this.isOpen ? this.keeper.clusterId : undefined),
      admission: (name, clusterId) => (this.isOpen ? this.lostMembers.admission(name, clusterId) : 'guest'),
      features: () => this.keeper.topology?.features ?? [],
      epoch: () => this.keeper.epoch,
      hasSpareReplica: () => (this.keeper.topology?.replicas ?? 0) >= 3,
      disk: {
        get oldestRead() {
          return engine.oldestRead;
        },
        get lastSequence() {
          return engine.lastSequence;
        },
        get durableSequence() {
          return engine.durableSequence;
        },
        // A node whose clock or new topology waits for the disk cannot coordinate a write, however quick its WAL is.
        get isLogBlocked() {
          return engine.isLogBlocked || identity.hlc.isHeldBack || isStoringTopology();
        },
      },
      // The clients of a lost data centre would otherwise go on using a second history of the keys.
      onLost: () => this.exclude(DECLARED_LOST),
      onDuplicate: (duplicate) => this.foundDuplicate(duplicate),
      beforeFlush: () => engine.flushGroup(),
    });
    this.keeper = new TopologyKeeper({
      env,
      identity: identity.nodeId,
      values: engine,
      bus: this.bus,
      isGone: (name) => this.membership?.isGone(name) === true,
    });
    this.lostMembers = new LostMembers(engine, this.keeper);
  }

  private get isOpen(): boolean {
    return this.membership !== undefined;
  }

  /**
   * Loads what the last incarnation knew of its cluster. The bus then dials the members, so the caller must register
   * all handlers in the same tick. Rejects with an error for the operator.
   */
  async open(): Promise<ClusterBase> {
    const { env, clock, engine, identity, server, hooks, boot, listeners } = this.options;
    const { address, entry, bus, keeper, lostMembers } = this;
    const former = formerAddress(engine, identity.nodeId, address);
    if (former !== undefined) await callFormer(bus, env, former);
    if (this.duplicate !== undefined) throw new Error(duplicateText(this.duplicate));
    const ports: ClusterBase['ports'] = (mayGuess) => listeners.portsIn(keeper.clusterId, mayGuess);
    const outdated = (): void => void this.endOutdated();
    const description = hooks.use(SELF_DESCRIPTION);
    const membership = await Membership.open({
      env,
      bus,
      values: engine,
      identity: identity.nodeId,
      address,
      outdated,
      about: () => ({
        epoch: keeper.epoch,
        version: server.version,
        digest: OWN_DIGEST,
        isFull: engine.isFull,
        hasWrongClock: clock.standing === 'disputed' || (clock.isCurrent && identity.hlc.aheadMs > FAR_AHEAD_MS),
        isHolding: server.keyspace.features.isHeld,
        keepsRedisRule: aclDefaultIn(engine) === 'allkeys',
        ...(description.provider?.() ?? { isRecovering: boot.mayHaveLostWrites, ports: ports(() => true) }),
      }),
    });
    this.membership = membership;
    const promisedBefore = ceilingVersion(boot.mayHaveLostWrites ? identity.hlc.newest : identity.stampBefore);
    connectMesh({ identity: identity.nodeId, bus, membership, keeper });
    keeper.load();
    // `callFormer` may have connected to a lost member that has this node's former address.
    bus.expel();
    return {
      bus,
      keeper,
      membership,
      lostMembers,
      entry,
      boot,
      promisedBefore,
      ports,
      outdated,
      listen: () => this.listen(),
    };
  }

  /** Requests that are still in progress are never answered. */
  close(): Promise<void> {
    this.reloads?.cancel();
    this.access.close();
    this.keeper.close();
    return this.bus.close();
  }

  private async listen(): Promise<void> {
    const { config, env } = this.options;
    const port = busPortOf(config);
    await listenOnAll(config.get('bind'), env.log, (host) => this.bus.listen({ host, port }));
    this.access.start();
    if (!isBusTls(config)) return;
    const read = (): TlsIdentity => must(busTls(config, env.disk).tls, 'the bus has certificates');
    this.reloads = followCertificates(this.options, read(), read, (tls) => this.bus.renewTls(tls));
  }

  /** Of two processes with this node's identity, the older one continues. */
  private foundDuplicate(duplicate: DuplicateNode): void {
    const reason = duplicateText(duplicate);
    if (!this.isOpen) this.duplicate = duplicate;
    else if (duplicate.isOlder) this.exclude(reason);
    else
      this.options.env.log.error('some members refuse this node because another process has its identity', { reason });
  }

  /** Closes the bus at once, so that this node neither votes nor announces its shutdown, and then stops the node. */
  private exclude(reason: string): void {
    if (!this.isOpen) return;
    void this.bus.close();
    this.options.giveUp({ what: SHUTTING_DOWN, reason, graceMs: 0 });
  }

  /** Stops a node whose directory is an older copy. Its next incarnation fetches the missing writes before it votes. */
  private async endOutdated(): Promise<void> {
    if (this.isOutdated) return;
    this.isOutdated = true;
    void this.bus.close();
    if (this.options.isClosing()) return;
    await this.options.boot.outdated();
    this.exclude(OLDER_COPY);
  }
}
