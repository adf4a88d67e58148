/**
 * Assembles the cluster side of a node: bus → topology → membership → replica → coordinator → commands. This file
 * decides only the order of these parts, and which of them handles which bus method.
 */

import { EMPTY } from '../util/bytes.ts';
import { Bus } from '../cluster/bus.ts';
import { busMethod } from '../cluster/bus-method.ts';
import type { DuplicateNode } from '../cluster/bus-meeting.ts';
import { OWN_DIGEST } from '../cluster/capabilities.ts';
import type { MemberPorts } from '../cluster/member-ports.ts';
import { aboutOf, Membership } from '../cluster/membership.ts';
import { ClusterWaits } from '../run/blocking/cluster-waits.ts';
import type { ClusterDeps } from '../run/cluster/cluster-deps.ts';
import { ClusterFacade } from '../run/cluster/layout/cluster-facade.ts';
import { ClusterRunner } from '../run/cluster/cluster-runner.ts';
import { SharedFollowing } from '../run/cluster/system/shared-following.ts';
import type { Dispatcher } from '../run/dispatch.ts';
import type { ForwardServer } from '../run/cluster/forward-server.ts';
import { answerCursor, askForCursor } from '../run/cluster/scans/scan-cursors.ts';
import type { Config } from '../config/config.ts';
import { formatHostPort } from '../config/cluster-options.ts';
import { must } from '../util/assert.ts';
import { sleep, type Timer, type TlsIdentity, tickEnd } from '../env/env.ts';
import { busPortOf, checkBinding, entryOf, seedsOf, secretOf } from './cluster-config.ts';
import { ChangeNews } from './change-news.ts';
import { MemberCalls } from './cluster-calls.ts';
import { connectEviction } from './cluster-eviction.ts';
import { connectRestore } from './cluster-restore.ts';
import { connectMachineEvents } from './machine-events.ts';
import { connectPubSub } from './cluster-pubsub.ts';
import { connectMesh } from './cluster-mesh.ts';
import { connectSearch } from './cluster-search.ts';
import { connectConsole } from './cluster-console.ts';
import type { AskMember } from '../console/other-members.ts';
import { connectSyncs } from './cluster-syncs.ts';
import { ClusterLog } from './cluster-log.ts';
import { ClusterRows, type NodeStorage } from './cluster-rows.ts';
import { ClusterTopology } from './cluster-topology.ts';
import { busTls, followCertificates, isBusTls } from './tls.ts';
import { ShardReach } from './shard-reach.ts';
import { SystemStamps } from './system-stamps.ts';
import { listenOnAll } from './binding.ts';
import { BusAccess } from './bus-access.ts';
import { callFormer, formerAddress, duplicateText } from './duplicate-node.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { ReplicaEndpoint } from '../repl/replica/replica-endpoint.ts';
import type { Replica } from '../repl/replica/replica.ts';
import { Leases } from '../repl/lease/leases.ts';
import { RowLists } from '../repl/reads/row-lists.ts';
import { LostMembers } from '../repl/topology/lost-members.ts';
import type { Entry } from '../repl/topology/topology-join.ts';
import { busAddress, TopologyKeeper } from '../repl/topology/topology-keeper.ts';
import { ceilingVersion } from '../keyspace/versions/version.ts';
import { spreadTopology } from '../repl/topology/topology-spread.ts';
import { newBatches, serveBatches } from './cluster-batches.ts';
import type { BatchProposer } from '../repl/batch/batch-proposer.ts';

/** How long a stopping node may take to finish the changes that it coordinates, and how often it checks. */
const FINISH_TIMEOUT_MS = 1_000;
const FINISH_POLL_MS = 2;

const DECLARED_LOST =
  "the other members have declared this node's data centre lost with KV.FORGETCENTRE, so its data is out of date for " +
  'good: start it with an empty dir, and it joins as a new member';

export interface NodeClusterOptions extends NodeStorage {
  readonly dispatcher: Dispatcher;
  /** Returns the client ports that this node advertises (see cluster-config.ts). */
  ports(clusterId: string | undefined, mayGuess: (port: number) => boolean): MemberPorts;
  /** Why this node may have lost acknowledged writes, for the log. */
  readonly whyForgotten: string;
  /** Called once everything that may have been lost has been fetched from the other replicas. */
  recovered(): Promise<void>;
  /**
   * Another running process has this node's identity, or its data centre was declared lost. This process is already
   * disconnected from the others, and must exit.
   */
  excluded(reason: string): void;
  /** Called if the data directory is an older copy. The node must exit, and recovers the missing writes next time. */
  outdated(): void;
}

export class NodeCluster {
  readonly bus: Bus;
  readonly keeper: TopologyKeeper;
  readonly membership: Membership;
  readonly replica: Replica;
  readonly coordinator: Coordinator;
  private readonly endpoint: ReplicaEndpoint;
  readonly rows: ClusterRows;
  private readonly batches: BatchProposer;
  readonly reach: ShardReach;
  readonly systemStamps: SystemStamps;
  /** Sends a request of the web console to another member. */
  readonly askForConsole: AskMember;
  readonly transactions: ClusterRunner['transactions'];
  private readonly topology: ClusterTopology;
  private leases: Leases | undefined = undefined;
  private readonly options: NodeClusterOptions;
  readonly calls: MemberCalls;
  readonly run: ClusterRunner;
  private readonly news: ChangeNews;
  private readonly following: SharedFollowing;
  private readonly forwardServer: ForwardServer;
  private readonly log: ClusterLog;
  private readonly access: BusAccess;
  private readonly seeds: readonly string[];
  private isOutdated = false;
  /** The timer that reloads the bus's certificates. */
  private reloads: Timer | undefined = undefined;

  /** Whether a cluster is configured. */
  static isWanted(config: Config): boolean {
    return config.get('cluster-enabled') || config.get('join').length > 0;
  }

  /** Loads what the last run knew of its cluster. Rejects with an error for the operator. */
  static async open(options: NodeClusterOptions): Promise<NodeCluster> {
    const { config, env, engine, identity, server } = options;
    checkBinding(config, env.random);
    const entry = entryOf(config, identity.nodeId);
    const address = formatHostPort({ host: entry.host, port: entry.busPort });
    // The bus and the topology keeper refer to each other, so callbacks find them in `made` once they exist.
    const made: {
      keeper?: TopologyKeeper;
      lostMembers?: LostMembers;
      membership?: Membership;
      cluster?: NodeCluster;
      duplicate?: DuplicateNode;
    } = {};
    const access = new BusAccess(server);
    server.busExposure = () => access.exposure();
    const bus = new Bus({
      env,
      identity: identity.nodeId,
      address,
      secret: secretOf(config),
      machineSecret: server.machine.shard?.machineSecret,
      checkCredentials: (applicant) => access.refusalOf(applicant),
      ...busTls(config, env.disk),
      clusterId: () => made.keeper?.clusterId,
      features: () => made.keeper?.topology?.features ?? [],
      admission: (name, clusterId) => made.lostMembers?.admission(name, clusterId) ?? 'guest',
      onLost: () => made.cluster?.foundLost(),
      epoch: () => made.keeper?.epoch ?? 0,
      hasSpareReplica: () => (made.keeper?.topology?.replicas ?? 0) >= 3,
      onDuplicate: (duplicate) => {
        if (made.cluster === undefined) made.duplicate = duplicate;
        else made.cluster.foundDuplicate(duplicate);
      },
      beforeFlush: () => engine.flushGroup(),
    });
    const former = formerAddress(engine, identity.nodeId, address);
    if (former !== undefined) await callFormer(bus, env, former);
    if (made.duplicate !== undefined) {
      await bus.close();
      throw new Error(duplicateText(made.duplicate));
    }
    const keeper = new TopologyKeeper({
      env,
      identity: identity.nodeId,
      values: engine,
      bus,
      isGone: (name) => made.membership?.isGone(name) === true,
    });
    made.keeper = keeper;
    const lostMembers = new LostMembers(engine, keeper);
    made.lostMembers = lostMembers;
    const membership = await Membership.open({
      env,
      bus,
      values: engine,
      identity: identity.nodeId,
      address,
      about: () => ({
        epoch: keeper.epoch,
        version: server.version,
        digest: OWN_DIGEST,
        isRecovering: made.cluster?.isRecovering ?? options.mayHaveLostWrites,
        ports: made.cluster?.reach.told() ?? options.ports(keeper.clusterId, () => true),
      }),
      outdated: () => made.cluster?.outdated(),
    });
    made.membership = membership;
    made.cluster = new NodeCluster(options, { bus, access, keeper, lostMembers, membership, entry });
    await made.cluster.rows.uploads.load();
    return made.cluster;
  }

  private constructor(
    options: NodeClusterOptions,
    made: {
      bus: Bus;
      access: BusAccess;
      keeper: TopologyKeeper;
      lostMembers: LostMembers;
      membership: Membership;
      entry: Entry;
    },
  ) {
    const { env, config, engine, identity, dispatcher, server } = options;
    const { bus, keeper, lostMembers, membership, entry } = made;
    this.options = options;
    this.bus = bus;
    this.access = made.access;
    this.keeper = keeper;
    this.membership = membership;
    this.calls = new MemberCalls({ env, bus, keeper });
    const ports = (mayGuess: (port: number) => boolean): MemberPorts => options.ports(keeper.clusterId, mayGuess);
    this.reach = new ShardReach({ env, values: engine, keeper, calls: this.calls, ports });
    this.systemStamps = new SystemStamps({ server, keeper, bus, calls: this.calls });
    // A restored snapshot has an older clock ceiling than the lost run had, so use the present time in that case.
    const promisedBefore = ceilingVersion(options.mayHaveLostWrites ? identity.hlc.newest : identity.ceilingBefore);
    connectMesh({ identity: identity.nodeId, bus, membership, keeper });
    keeper.load();
    // `callFormer` may have connected to a lost member that has this node's former address.
    bus.expel();
    this.news = new ChangeNews({ env, hlc: identity.hlc, keeper, calls: this.calls, server, state: options.state });
    this.rows = new ClusterRows({
      ...options,
      bus,
      keeper,
      calls: this.calls,
      feed: this.news.feed,
      promisedBefore,
      epochOf: (name) => aboutOf(membership.get(name)?.about ?? '').epoch,
      reached: (name) => {
        this.transactions.holders.reached(name, env.clock.wallMs());
        server.blocked.shared?.askAgain();
      },
      outdated: () => this.outdated(),
    });
    this.batches = newBatches(options, this.rows, { view: keeper, bus: this.bus, interest: this.news.interest });
    const { coordinator, endpoint, replica } = this.rows;
    server.repair = this.rows.repair;
    this.replica = replica;
    this.endpoint = endpoint;
    this.coordinator = coordinator;
    this.topology = new ClusterTopology({
      ...options,
      bus,
      calls: this.calls,
      keeper,
      lostMembers,
      entry,
      rows: this.rows,
      promisedBefore,
    });
    server.cluster = new ClusterFacade({
      env,
      keeper,
      membership,
      joining: this.topology.joining,
      register: this.topology.register,
      centres: this.topology.centres,
      rebalance: this.topology.rebalance,
      leaving: this.rows.leaving,
      bus,
      version: server.version,
      ports: () => this.reach.told(),
      isRecovering: () => this.isRecovering,
    });
    const run = dispatcher.share((host) => this.newRun(host));
    this.run = run;
    this.seeds = seedsOf(config);
    this.forwardServer = run.forwardServer;
    this.transactions = run.transactions;
    this.log = new ClusterLog({ env, membership, keeper, rowsToCopy: () => this.rows.repair.rowsToCopy });
    server.following.claims = this.following = new SharedFollowing({
      run,
      view: keeper,
      values: engine,
      ask: (name, payload, answered, timeoutMs) =>
        this.calls.ask(name, { method: busMethod.REREAD, payload }, answered, timeoutMs),
    });
    this.connect(run);
    this.listenTo(run);
    this.askForConsole = connectConsole(options, this.calls, keeper);
  }

  get isShared(): boolean {
    return this.keeper.isShared;
  }

  /** Whether this node abstains on some slots until it has recovered writes that it may have lost. */
  get isRecovering(): boolean {
    return this.replica.isUndecided || this.replica.recall.recoveringSlots > 0;
  }

  /** Deletes expired replicated rows, and resolves to true if more are due. Returns undefined while standalone. */
  sweepExpired(): Promise<boolean> | undefined {
    return this.isShared ? this.rows.expiry.sweep() : undefined;
  }

  /**
   * Starts the bus and becomes a member. A node that knows its cluster or founds one is a member when this resolves;
   * otherwise it joins in the background. `failed` is called if joining can never succeed.
   */
  async start(failed: (reason: unknown) => void): Promise<void> {
    await this.rows.copies.deltas.load(this.options.engine);
    await this.rows.hints.load();
    await this.rows.pending.load();
    await this.rows.runs.load();
    await this.rows.repair.start();
    const { config, env } = this.options;
    const port = busPortOf(config);
    await listenOnAll(config.get('bind'), env.log, (host) => this.bus.listen({ host, port }));
    this.followCertificates();
    this.access.start();
    this.rows.rollCall.start();
    if (this.options.mayHaveLostWrites) void this.recover();
    // SWIM does not know a node that was added by CLUSTER MEET until it contacts it.
    this.keeper.onTopology(() => this.membership.meet(this.addresses()));
    // Other nodes can now write rows, so tracking clients and blocked clients need subscriptions at those nodes.
    this.keeper.onTopology(() => {
      if (!this.isShared) return;
      const { tracking, blocked } = this.options.server;
      if (tracking.isActive) void this.news.follower.start();
      blocked.shared?.joined();
    });
    const entered = this.topology.joining
      .enter(this.seeds, config.get('cluster-bootstrap'))
      .then(() => this.membership.start(this.addresses()));
    if (this.keeper.topology !== undefined || this.seeds.length === 0) await entered;
    else entered.catch(failed);
  }

  /**
   * Handles a second process with this node's identity. The older process continues. The younger one closes its bus at
   * once, so that it neither votes nor announces a shutdown in the name of both.
   */
  foundDuplicate(duplicate: DuplicateNode): void {
    const reason = duplicateText(duplicate);
    if (!duplicate.isOlder) {
      this.options.env.log.error('some members refuse this node because another process has its identity', { reason });
      return;
    }
    void this.bus.close();
    this.options.excluded(reason);
  }

  /** Stops a node of a lost data centre, whose clients would otherwise go on using a second history of the keys. */
  foundLost(): void {
    void this.bus.close();
    this.options.excluded(DECLARED_LOST);
  }

  private followCertificates(): void {
    const { config, env } = this.options;
    if (!isBusTls(config)) return;
    const read = (): TlsIdentity => must(busTls(config, env.disk).tls, 'the bus has certificates');
    this.reloads = followCertificates(this.options, read(), read, (tls) => this.bus.renewTls(tls));
  }

  /** Closes the bus because the data directory is an older copy, with which this node must not vote. */
  outdated(): void {
    if (this.isOutdated) return;
    this.isOutdated = true;
    void this.bus.close();
    this.options.outdated();
  }

  /** Fetches the writes that may have been lost. This node does not vote on a slot until it has recovered it. */
  private async recover(): Promise<void> {
    const { env, server } = this.options;
    const { replica } = this;
    const { recovery } = this.rows;
    server.backups.mayLackWrites = true;
    env.log.warn(`${this.options.whyForgotten}; recovering this node's slots from the other replicas`, {
      slots: replica.recall.recoveringSlots,
    });
    await recovery.run();
    server.backups.mayLackWrites = false;
    env.log.info('recovery is complete: no acknowledged write is missing any more', { restored: recovery.restored });
    try {
      await this.options.recovered();
    } catch (error) {
      // The only consequence is that the next run recovers again.
      env.log.error('failed to record that recovery is complete', { reason: String(error) });
    }
  }

  /**
   * Hands this node's work over to the other replicas unless `atOnce` is set, announces that it leaves, and stops.
   * Requests that are still in progress are never answered.
   */
  async close(atOnce: boolean): Promise<void> {
    const { env, server } = this.options;
    server.blocked.shared?.close();
    server.eviction.cluster?.close();
    server.restore?.close();
    server.keyUses.feed?.close();
    this.reloads?.cancel();
    this.access.close();
    this.news.follower.stop();
    this.topology.stopMoves();
    if (this.isShared && !atOnce) await this.handOver();
    else this.membership.leave();
    this.leases?.close();
    await tickEnd(env.timers);
    this.batches.close();
    this.rows.recovery.close();
    this.rows.runs.close();
    this.reach.close();
    this.systemStamps.close();
    server.pubsub.followers?.close();
    this.following.close();
    this.topology.joining.close();
    this.log.close();
    this.membership.close();
    await this.rows.repair.close();
    this.rows.hints.close();
    this.rows.pending.close();
    this.rows.levelRunner.close();
    this.rows.forwarder.close();
    this.coordinator.close();
    this.topology.register.close();
    this.keeper.close();
    this.rows.uploads.close();
    this.rows.streams.close();
    await this.bus.close();
    await this.replica.close();
    if (this.isShared) await this.rows.repair.save(this.options.identity.hlc.next());
  }

  /**
   * Stops without making any forwarded write uncertain. This node finishes the writes that it has begun, then tells the
   * other nodes to use the next replica. A member that answers the final ping has received that announcement, and
   * everything that it sent earlier has arrived here.
   */
  private async handOver(): Promise<void> {
    this.forwardServer.finish();
    await this.finished();
    await this.leases?.finish();
    this.forwardServer.retire();
    this.membership.leave();
    await this.calls.askAll(busMethod.PING, EMPTY);
    await this.finished();
  }

  /** Waits until no forwarded write or batch is in progress here, or until FINISH_TIMEOUT_MS has passed. */
  private async finished(): Promise<void> {
    const { coordinator, forwardServer } = this;
    const untilMs = coordinator.nowMs() + FINISH_TIMEOUT_MS;
    while (forwardServer.pending + this.batches.pending > 0 && coordinator.nowMs() < untilMs) {
      await sleep(this.options.env.timers, FINISH_POLL_MS);
    }
  }

  // --- the bus -----------------------------------------------------------------------------------------------------

  /** Gives this node's commands the means to contact other members. */
  private connect(rows: ClusterRunner): void {
    const { calls, coordinator, news } = this;
    const { server } = this.options;
    server.blocked.shared = new ClusterWaits({ server, rows, watch: news.watch });
    coordinator.watched = news.interest.watched;
    this.leases = this.newLeases();
    serveBatches(calls, this.batches, rows);
    connectPubSub({ server, keeper: this.keeper, bus: this.bus, calls });
    connectMachineEvents(server, this.keeper, calls);
    rows.transactions.tellAffinity = (to, notice) => calls.tell(this.keeper.nameOf(to), busMethod.AFFINITY, notice);
    server.scripts.exchange.askOthers = (payload) => calls.askAll(busMethod.SCRIPTS, payload);
    server.scanTokens.askOthers = (cursor) =>
      askForCursor(cursor, (payload) => calls.askAll(busMethod.CURSOR, payload));
    server.syncedCopies = connectSyncs({
      server,
      calls,
      view: this.keeper,
      runs: rows.levelRunner,
      isRecovering: () => this.isRecovering,
    });
    connectSearch({ run: rows, view: this.keeper, calls, replica: this.replica, locked: this.options.state.locked });
    connectEviction({ server, view: this.keeper, bus: this.bus, calls, rows: this.rows, values: this.options.engine });
    connectRestore(this.options, { view: this.keeper, replica: this.replica, systemRows: rows.systemRows });
    rows.systemRows.rereadElsewhere = () => calls.askAll(busMethod.REREAD, EMPTY);
  }

  /** Registers the handlers for the requests of other members. */
  private listenTo({ forwardServer, systemRows }: ClusterRunner): void {
    const { bus } = this;
    this.topology.serve(bus);
    this.calls.serve(busMethod.LOST_CENTRE, this.topology.centres.onRequest);
    // Release f7e18b6 asks this before it sends fast-path writes.
    this.calls.serve(busMethod.TAKES_DIRECT, (_arrival, answer) => answer(EMPTY));
    bus.onNotice(busMethod.SWIM, this.membership.onNotice);
    this.calls.serve(busMethod.FORWARD, forwardServer.serve);
    bus.onBatch(busMethod.FORWARD, (arrival, batch) => {
      this.keeper.heard(arrival.from, arrival.message.epoch);
      forwardServer.serveAll(arrival, batch);
    });
    this.calls.serve(busMethod.SCRIPTS, ({ message }, answer) => {
      answer(this.options.server.scripts.exchange.answer(message.payload));
    });
    this.calls.serve(busMethod.CURSOR, ({ message }, answer) => {
      answer(answerCursor(this.options.server.scanTokens, message.payload));
    });
    this.calls.serve(busMethod.REREAD, ({ message }, answer) => {
      if (message.payload.length > 0) this.following.serve(message.payload, answer);
      else
        void Promise.all([systemRows.reread(), this.options.server.search.catalog.refresh()]).then(() => answer(EMPTY));
    });
    this.calls.serve(busMethod.REACH, this.reach.serve);
    this.calls.hear(busMethod.AFFINITY, (notice) => this.transactions.redirected(notice));
    this.endpoint.serve(bus);
  }

  // --- parts -------------------------------------------------------------------------------------------------------

  /** Creates the leases, and connects them to the bus. */
  private newLeases(): Leases {
    const { calls, coordinator, keeper, news, replica, rows } = this;
    const { config, env } = this.options;
    const leases = new Leases({
      env,
      isAllowed: ({ isWide }) =>
        config.get('cluster-journals') !== 'no' && (!isWide || config.get('cluster-journals') === 'all'),
      view: keeper,
      coordinator,
      replica,
      trees: rows.repair.trees,
      know: (slot) => rows.repair.know(slot),
      coordinates: (slot) => rows.forwarder.coordinatorOf(slot) === keeper.self,
      ask: (to, payload, answered, timeoutMs) =>
        calls.ask(keeper.nameOf(to), { method: busMethod.LEASE, payload }, answered, timeoutMs),
      tell: (to, payload) => calls.tell(keeper.nameOf(to), busMethod.LEASE, payload),
      suspect: (member, slots) => rows.repair.suspect(member, slots),
      watched: news.interest.watched,
      changed: (row, state) => news.interest.noteChange(row, state),
    });
    rows.forwarder.leases = leases;
    this.bus.onHealth((name, isHealthy) => leases.met(name, isHealthy));
    calls.serve(busMethod.LEASE, ({ message }, answer) => leases.answer(message.payload, answer));
    calls.hear(busMethod.LEASE, (payload) => leases.hear(payload));
    return leases;
  }

  /** Creates the runner for commands on replicated rows. */
  private newRun(host: ClusterDeps): ClusterRunner {
    const { keeper } = this;
    const { register } = this.topology;
    const { coordinator, forwarder, levelRunner, transfers, streams } = this.rows;
    const { config, env, server } = this.options;
    server.linkedRows.sweeper.sweeps = (slot) => this.rows.expiry.sweeps(slot);
    return new ClusterRunner({
      host,
      view: keeper,
      coordinator,
      forwarder,
      levelRunner,
      pending: this.rows.pendingRunner,
      batches: this.batches,
      local: { replica: this.replica, interest: this.news.interest },
      transfers,
      streams,
      lists: new RowLists({
        timers: env.timers,
        view: keeper,
        coordinator: this.rows.coordinator,
        ask: (to, request, answered) => this.rows.ask(to, request, answered),
      }),
      changePolicies: async (change, deadlineMs) => {
        const changed = await register.change(
          (topology) => [{ kind: 'set-policies', policies: change(topology.policies) }],
          deadlineMs,
        );
        await spreadTopology({ env, bus: this.bus, view: keeper }, changed, deadlineMs);
      },
      requestTimeoutMs: () => config.get('request-timeout'),
    });
  }

  // --- other members -----------------------------------------------------------------------------------------------

  /** Returns the other members' addresses from the topology, plus the seeds in case all members have moved. */
  private addresses(): readonly string[] {
    const { topology, self } = this.keeper;
    const known = (topology?.members ?? []).filter(({ id }) => id !== self).map((member) => busAddress(member));
    return [...new Set([...known, ...this.seeds])];
  }
}
