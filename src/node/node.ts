/**
 * One node: it builds the kernel (storage → commands → bus), hands it to the modules, and serves clients once they have
 * started. See docs/design/kernel.md.
 */

import { ClusterClock } from '../cluster/cluster-clock.ts';
import { nameMessageCauses } from '../cluster/message-causes.ts';
import { Peers } from '../cluster/peers.ts';
import type { LoopDelay } from '../env/env.ts';
import { hzInterval } from '../config/hz.ts';
import { EventFeed } from '../kernel/event-feed.ts';
import type { ClusterBase, Kernel } from '../kernel/kernel.ts';
import { ModuleSet } from '../kernel/module-set.ts';
import type { Module } from '../kernel/module.ts';
import { archiveModule } from '../features/archive/module.ts';
import { handoffModule } from '../wiring/handoff.ts';
import { hasRows } from '../wiring/topology/own-rows.ts';
import { encodeReplies } from '../resp/reply-writer.ts';
import type { RespServer } from '../resp/server.ts';
import type { Client } from '../dispatch/client.ts';
import { Dispatcher } from '../dispatch/dispatch.ts';
import { MODULE_SERVICES, SHUTDOWN, CLUSTER_PEERS } from '../dispatch/node-services.ts';
import { Server } from '../dispatch/server-state.ts';
import { allCommands } from '../admin/all-commands.ts';
import type { Metric } from '../admin/metrics/exposition.ts';
import { metricsOf } from '../admin/metrics/metrics-page.ts';
import { stopClock } from '../kernel/identity.ts';
import { BootMark } from './boot.ts';
import { ClientListeners } from './client-listeners.ts';
import { NodeCluster } from './cluster.ts';
import { newFront } from './front.ts';
import { applyMemoryPlan } from './memory.ts';
import { mergeUndelivered } from './merge-undelivered.ts';
import { methodTable } from './method-table.ts';
import { MODULES } from './modules.ts';
import {
  type StorageOptions,
  type NodeStorage,
  openStorage,
  loadKeyspace,
  REPLICATION,
  startsAlone,
} from './storage.ts';
import { takeOverUsers } from './users.ts';
import { JobGroup, Scheduler } from '../background/scheduler.ts';
import { replicaEndpointModule } from '../wiring/replica-endpoint.ts';

/** How long clients may take to read their last replies when the node stops. */
const SHUTDOWN_GRACE_MS = 5_000;

export interface NodeOptions extends StorageOptions {
  readonly version: string;
  /** The default is the list in modules.ts. */
  readonly modules?: readonly Module[];
  /** Called when the node has closed: after SHUTDOWN, or with `failed` after an error such as a failed join. */
  onShutdown(failed: boolean): void;
}

export class Node {
  readonly server: Server;
  /** Runs commands as if a client had sent them. */
  readonly dispatcher: Dispatcher;
  readonly modules: ModuleSet;
  readonly storage: NodeStorage;
  private readonly options: NodeOptions;
  private readonly front: RespServer<Client>;
  private readonly listeners: ClientListeners;
  private readonly scheduler: Scheduler;
  /** The jobs that belong to no module. */
  private readonly jobs: JobGroup;
  /** These are set as the start proceeds, if a cluster is configured. */
  private boot: BootMark | undefined = undefined;
  private cluster: NodeCluster | undefined = undefined;
  private base: ClusterBase | undefined = undefined;
  private stopWatching: (() => void) | undefined = undefined;
  private closingClients: Promise<void> | undefined = undefined;
  private closing: Promise<void> | undefined = undefined;

  /** Opens the data and serves clients. Rejects with an error for the operator. */
  static async start(given: NodeOptions): Promise<Node> {
    const clock = new ClusterClock(given.env.clock);
    const events = new EventFeed({ ...given.env, clock });
    const options = { ...given, env: { ...given.env, clock, log: events } };
    const storage = await openStorage(options, clock);
    let node: Node | undefined;
    try {
      node = new Node(options, storage);
      await node.open(events);
      return node;
    } catch (error) {
      await (node ?? storage.engine).close();
      throw error;
    }
  }

  /** The commands of its own clients, and the messages that it has got as a replica for those of other nodes. */
  get requests(): number {
    return this.server.stats.commandsRun + (this.modules.partsOf(replicaEndpointModule)?.endpoint.clientMessages ?? 0);
  }

  private constructor(options: NodeOptions, storage: NodeStorage) {
    const { config, machine, version, modules = MODULES } = options;
    const { engine, keyspace, identity } = storage;
    this.scheduler = new Scheduler(options.env, {
      requests: () => this.requests,
      waits: () => server.observer.waitSums,
      isOverloaded: () => this.front.admission.waiting > 0,
      writeDelayMs: () => engine.writeDelayMs,
    });
    this.jobs = new JobGroup(this.scheduler);
    const env = { ...options.env, jobs: this.jobs };
    const { nodeId } = identity;
    const server = new Server({ env, keyspace, config, machine, version, nodeId, values: engine, encodeReplies });
    applyMemoryPlan(server);
    server.closure.resume();
    // This fails the start if two modules have taken the same number.
    nameMessageCauses(methodTable(modules));
    this.options = options;
    this.storage = storage;
    this.server = server;
    this.modules = new ModuleSet(modules);
    this.dispatcher = new Dispatcher(server, allCommands(server, this.modules.commands()));
    server.setCommands(this.dispatcher.table.rows);
    this.front = newFront(server, this.dispatcher, engine, () => this.base?.keeper);
    this.listeners = new ClientListeners({ server, front: this.front, log: env.log });
    this.jobs.every({ name: 'upkeep', intervalMs: hzInterval(config) }, () => {
      this.scheduler.budget.review();
      server.stats.sampleRates(server.env.clock.monotonicUs());
      if (engine.refusal === undefined) identity.hlc.keepAhead();
    });
    server.hooks.provide(MODULE_SERVICES, this.modules);
    server.hooks.provide(SHUTDOWN, async ({ now }) => {
      if (machine.shard !== undefined) {
        await machine.shard.shutDown(now);
        return;
      }
      await this.close(now ? 0 : SHUTDOWN_GRACE_MS);
      options.onShutdown(false);
    });
  }

  private async open(events: EventFeed): Promise<void> {
    const { server, dispatcher, modules, jobs, scheduler } = this;
    const { env, config, hooks } = server;
    const { engine, state, identity, clock } = this.storage;
    await loadKeyspace(this.storage, server, modules);
    const isOwn = startsAlone(config, engine);
    if (isOwn) await mergeUndelivered(server, engine, state);
    await takeOverUsers(server, isOwn);
    const local = {
      env,
      clock,
      jobs,
      scheduler,
      config,
      engine,
      state,
      identity,
      server,
      dispatcher,
      hooks,
      shared: server.shared,
      events,
      giveUp: this.giveUp,
    };
    if (!isOwn || config.get('cluster-enabled')) this.base = await this.openCluster(local);
    const cluster = this.base;
    const peers = new Peers({
      env,
      identity: identity.nodeId,
      cluster: cluster && {
        bus: cluster.bus,
        view: cluster.keeper,
        heard: (from, epoch) => cluster.keeper.heard(from, epoch),
      },
    });
    if (cluster !== undefined) hooks.provide(CLUSTER_PEERS, peers);
    hooks.provide(REPLICATION, cluster?.keeper ?? { isShared: false });
    modules.create({ ...local, peers, cluster });
    await modules.begin('prepare');
    await modules.begin('start');
    // A node that has given up meanwhile may not have loaded its users.
    if (server.isClosing) return;
    let readyUs = Infinity;
    this.stopWatching = env.loop?.onLongTick((tick) => {
      const logged = server.longTicks.record(tick, Math.floor(env.clock.wallMs() / 1000));
      // The end of the start is no stall, since nobody has been served yet.
      if (tick.startUs >= readyUs) server.stalls.record(logged);
    });
    await this.listeners.open();
    await modules.begin('ready');
    readyUs = env.clock.monotonicUs();
  }

  private async openCluster(local: Omit<Kernel, 'peers' | 'cluster'>): Promise<ClusterBase> {
    const { config, machine } = this.options;
    const boot = (this.boot = await BootMark.open(local.engine, machine.bootId, config.get('appendfsync')));
    config.onChange('appendfsync', (policy) => boot.follow(policy));
    const isClosing = (): boolean => this.closing !== undefined;
    this.cluster = new NodeCluster({ ...local, boot, listeners: this.listeners, isClosing });
    return await this.cluster.open();
  }

  private readonly giveUp: Kernel['giveUp'] = (why) => {
    const { options } = this;
    options.env.log.error(why.what, { reason: String(why.reason) });
    const ended = (): void => options.onShutdown(true);
    this.close(why.graceMs).then(ended, (error: unknown) => {
      options.env.log.error('the shutdown failed', { reason: String(error) });
      ended();
    });
  };

  /** The address of each listener, such as `127.0.0.1:6379`. */
  get addresses(): readonly string[] {
    return this.listeners.addresses;
  }

  /** Returns the metrics for Prometheus. `loopDelay` covers the time since they were last asked for. */
  metrics(loopDelay: LoopDelay): Metric[] {
    return [...metricsOf(this.server, loopDelay), ...this.modules.metrics()];
  }

  /** Whether this node stores any key, or acknowledged writes that it has yet to deliver to their replicas. */
  holdsData(): boolean {
    const pending = this.modules.partsOf(handoffModule)?.pending.metrics()['pendingSiblingKeys'] ?? 0;
    return pending > 0 || hasRows(this.storage.state);
  }

  /** Returns how far the archive is behind this node's WAL, or 0 if there is none. */
  archiveLagMs(): number {
    return this.modules.partsOf(archiveModule)?.nodeLagMs() ?? 0;
  }

  /** Calls `run` once this node has a cluster, or at once if it needs none. Returns whether it has called it. */
  whenMember(run: () => void): boolean {
    const keeper = this.base?.keeper;
    if (keeper === undefined || keeper.topology !== undefined) {
      run();
      return true;
    }
    const stop = keeper.onTopology(() => {
      stop();
      run();
    });
    return false;
  }

  /** Returns why clients should use another node for now, or undefined if this one is ready. */
  whyNotReady(): string | undefined {
    return this.closingClients === undefined ? this.modules.whyNotReady() : 'the node is shutting down';
  }

  /** Sends finished replies, makes the data durable and closes the files. */
  close(graceMs = SHUTDOWN_GRACE_MS): Promise<void> {
    this.closing ??= this.closeInOrder(graceMs);
    return this.closing;
  }

  /** Makes a shard accept clients at the ports of its machine. Any other node does so from its start. */
  openClients(): Promise<void> {
    return this.listeners.openShared();
  }

  /** The first step of `close`. The node still serves the other members afterwards. */
  closeClients(graceMs = SHUTDOWN_GRACE_MS): Promise<void> {
    this.closingClients ??= this.closeFront(graceMs);
    return this.closingClients;
  }

  private async closeFront(graceMs: number): Promise<void> {
    this.modules.retire();
    this.server.isClosing = true;
    this.server.pause.makeFinal();
    // A blocked pop is a write too.
    if (this.server.pause.mode !== 'none') this.server.blocked.closeAll();
    this.listeners.close();
    // Scripts may run while the node drains, but an endless one must not hold it up.
    const { busy, env } = this.server;
    const cutOff = env.timers.after(graceMs, () => busy.abandon());
    await this.modules.end('drain', { atOnce: graceMs === 0 });
    cutOff.cancel();
    busy.abandon();
    this.server.blocked.closeAll();
    await this.front.close(graceMs);
  }

  private async closeInOrder(graceMs: number): Promise<void> {
    await this.closeClients(graceMs);
    const how = { atOnce: graceMs === 0 };
    await this.modules.end('stop', how);
    await this.cluster?.close();
    await this.jobs.stop();
    this.stopWatching?.();
    await this.modules.end('close', how);
    const { engine, identity } = this.storage;
    // If the value is not stored before the engine closes, the next run merely starts as after a crash.
    if (this.boot?.isRecoveryDue === false) stopClock(identity, engine).catch(() => undefined);
    await this.boot?.stop(engine, this.server.env.timers);
    await engine.close();
  }
}
