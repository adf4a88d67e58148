/**
 * Assembles one node (environment → engine → keyspace → commands → RESP server), and stops the parts in reverse order.
 * This file decides only that order.
 */

import { resolve } from 'node:path';
import { allCommands } from '../server/all-commands.ts';
import type { Client } from '../run/client.ts';
import { announceSwitches } from '../server/sentinel.ts';
import { admit, dismiss, silence } from '../server/client-registry.ts';
import { Dispatcher } from '../run/dispatch.ts';
import type { Machine } from '../run/machine.ts';
import { Server } from '../run/server-state.ts';
import type { Config } from '../config/config.ts';
import { MAX_MEMTABLE_BYTES, planMemory } from '../config/memory-budget.ts';
import { Engine } from '../engine/engine.ts';
import type { EngineError } from '../engine/engine-error.ts';
import { type EngineOptions, RESERVED_MEMTABLES } from '../engine/options.ts';
import type { ManifestStore } from '../engine/manifest/manifest.ts';
import { defaultTableFormat } from '../engine/table/writer.ts';
import { tickEnd, type Env, type Log, type LoopDelay, type Timer } from '../env/env.ts';
import { BootMark } from './boot.ts';
import { NodeCluster } from './cluster.ts';
import type { Metric } from '../server/metrics/exposition.ts';
import { metricsOf } from '../server/metrics/metrics-page.ts';
import { ClientListeners } from './client-listeners.ts';
import { type ConsoleListener, openConsole } from './console-listener.ts';
import { type Background, startBackground } from './background.ts';
import { CatchingUp } from './catching-up.ts';
import { type Identity, identify } from './identity.ts';
import { applyMemoryPlan, engineMemory, governMemory } from './memory.ts';
import { hasRows } from './own-rows.ts';
import { takeOverUsers } from './users.ts';
import { CLOCK_CEILING } from '../keyspace/versions/hlc.ts';
import { FEATURES_VALUE } from '../engine/manifest/manifest.ts';
import { RESTORED_POLICIES } from '../repl/topology/topology-join.ts';
import { Features } from '../keyspace/rows/features.ts';
import { Keyspace } from '../keyspace/rows/keyspace.ts';
import { KeyspaceState } from '../keyspace/rows/keyspace-state.ts';
import { mergeUndelivered } from './merge-undelivered.ts';
import { mending, readOwnRows } from './mend-at-start.ts';
import { RECOUNT, recountRows } from '../keyspace/rows/recount.ts';
import { rowFilterState } from '../keyspace/rows/row-filter-state.ts';
import { TOPOLOGY_KNOWN } from '../repl/topology/topology-keeper.ts';
import { Transfer } from '../transfer/follow/transfer.ts';
import { Links } from '../link/links.ts';
import { LinkSite } from './link-site.ts';
import { linkTls, outgoingTls } from './tls.ts';
import { RespServer } from '../resp/server.ts';
import { defaultSessionLimits, type SessionLimits } from '../resp/limits.ts';

/** How long clients may take to read their last replies when the node stops. */
const SHUTDOWN_GRACE_MS = 5_000;

/** SSTables may take half of the file descriptors that clients cannot use, up to this number. */
const MAX_OPEN_TABLES = 65_536;

/** The module that the worker thread for flushes and compactions loads. */
const ROW_THREAD = import.meta.url.replace(/node\/node(\.\w+)$/, 'keyspace/rows/row-thread$1');

export interface NodeOptions {
  readonly env: Env;
  readonly config: Config;
  readonly machine: Machine;
  readonly version: string;
  /** Opens the manifest in a directory. The default uses plain files, which the simulated disk supports. */
  readonly openManifest?: (directory: string) => ManifestStore;
  /** Called once if the disk fails permanently. No write is acknowledged afterwards, and the process should exit. */
  onFatal(error: EngineError): void;
  /** Called when the node has closed: after SHUTDOWN, or with `failed` after an error such as a failed join. */
  onShutdown(failed: boolean): void;
}

export class Node {
  readonly server: Server;
  private readonly engine: Engine;
  private readonly state: KeyspaceState;
  private readonly front: RespServer<Client>;
  private readonly listeners: ClientListeners;
  private readonly background: Background;
  private webConsole: ConsoleListener | undefined = undefined;
  private cluster: NodeCluster | undefined = undefined;
  private links: Links | undefined = undefined;
  private boot: BootMark | undefined = undefined;
  /** Runs commands as if a client had sent them. */
  readonly dispatcher: Dispatcher;
  private readonly transfer: Transfer;
  private governor: Timer | undefined = undefined;
  private switches: Timer | undefined = undefined;
  private closingClients: Promise<void> | undefined = undefined;
  private readonly catchingUp = new CatchingUp();
  private closing: Promise<void> | undefined = undefined;

  /** Opens the data and serves clients. Rejects with an error for the operator. */
  static async start(options: NodeOptions): Promise<Node> {
    const { env, config } = options;
    const directory = resolve(config.get('dir'));
    const state = new KeyspaceState();
    // Tombstones are kept while other replicas may exist, because a replica could bring deleted rows back.
    const purge = { isAllowed: () => false };
    const engine = await Engine.open({
      ...env,
      directory,
      hooks: state.hooks,
      copiedValues: [CLOCK_CEILING, FEATURES_VALUE, RESTORED_POLICIES],
      frequentValues: [CLOCK_CEILING],
      rules: {
        moduleUrl: ROW_THREAD,
        filterState: () => rowFilterState(state, !purge.isAllowed()),
        filterAwaitsFlush: () => state.hasMarksInMemtable(),
      },
      options: engineSettings(config, options.machine),
      ...(options.openManifest === undefined ? {} : { openManifest: options.openManifest }),
      onFatal: (error) => options.onFatal(error),
    });
    const sequenceBefore = engine.lastSequence;
    let node: Node;
    let identity: Identity;
    try {
      const mustRecount = (): boolean => (engine.getValue(RECOUNT) ?? '').length > 0;
      await mending(engine, env.log, () => readOwnRows(engine));
      await mending(engine, env.log, () => state.load(engine, !mustRecount()));
      state.countsAll = engine.getValue(TOPOLOGY_KNOWN) === undefined;
      identity = await identify(env, engine, sequenceBefore);
      const opened = (node = new Node(options, engine, state, identity));
      await mending(engine, env.log, () => opened.server.keyspace.indexes.load(mustRecount()));
      if (mustRecount()) await mending(engine, env.log, () => opened.recount(env.log, state));
    } catch (error) {
      await engine.close();
      throw error;
    }
    try {
      const isOwn = config.get('join').length === 0 && engine.getValue(TOPOLOGY_KNOWN) === undefined;
      if (isOwn) await mergeUndelivered(node.server, engine, state);
      await takeOverUsers(node.server, isOwn);
      await node.openCluster(options, state, identity);
      node.openLinks(state, identity);
      purge.isAllowed = () => node.cluster?.isShared !== true;
      node.background.beginSweeps();
      node.server.keyspace.indexes.start({ env, keysPerSecond: () => config.get('index-backfill-rate') });
      await node.server.saves.tidy();
      await node.cluster?.start((reason) =>
        node.giveUp(options, { what: 'this node cannot join its cluster', reason }),
      );
      // The machine's clients must not be handed to a shard that cannot serve them yet.
      if ((options.machine.shard?.index ?? 0) > 0) await node.untilJoined();
      await node.server.users.load();
      await node.server.functions.load(node.server.keyspace, node.server.env);
      await node.server.eviction.start();
      await node.listeners.open();
      const askMember = node.cluster?.askForConsole ?? (() => Promise.resolve(undefined));
      node.webConsole = await openConsole({ server: node.server, dispatcher: node.dispatcher, askMember });
      node.cluster?.reach.start();
      node.transfer.resume();
      node.links?.start();
      node.governor = governMemory(node.server, engine);
      if (node.cluster !== undefined) node.switches = announceSwitches(node.server);
    } catch (error) {
      await node.close();
      throw error;
    }
    return node;
  }

  private untilJoined(): Promise<void> {
    const keeper = this.cluster?.keeper;
    if (keeper === undefined || keeper.topology !== undefined) return Promise.resolve();
    return new Promise((resolve) => void keeper.onTopology(() => resolve()));
  }

  /** Counts the rows again, after a repair has lost records. */
  private async recount(log: Log, state: KeyspaceState): Promise<void> {
    log.warn('records were lost in a repair; counting the keys again');
    const { rows, isDurable } = await recountRows(this.engine, state, this.server.keyspace);
    if (isDurable) await this.engine.setValue(RECOUNT, new Uint8Array(0));
    log.info('finished counting the keys', { rows });
  }

  private constructor(options: NodeOptions, engine: Engine, state: KeyspaceState, identity: Identity) {
    const { env, config, machine, version } = options;
    const { hlc, actor, nodeId } = identity;
    const keyspace = new Keyspace({ store: engine, state, hlc, actor, features: new Features(engine) });
    keyspace.cells.rest = () => tickEnd(env.timers);
    keyspace.pieceLoader.timers = env.timers;
    const pieceBytes = config.get('string-piece-size');
    keyspace.pieceSizes = { pieceBytes, wholeBytes: Math.max(pieceBytes, config.get('string-max-whole-size')) };
    const server = new Server({ env, keyspace, config, machine, version, nodeId, values: engine });
    applyMemoryPlan(server);
    const dispatcher = new Dispatcher(server, allCommands(server));
    server.setCommands(dispatcher.table.rows);
    const transfer = new Transfer({ server, dispatcher, tls: () => outgoingTls(config, env.disk) });
    server.transfer = this.transfer = transfer;
    this.engine = engine;
    this.state = state;
    this.server = server;
    this.dispatcher = dispatcher;
    this.front = new RespServer<Client>({
      env,
      limits: followLimits(server),
      peers: {
        remoteRttMs: () => this.cluster?.keeper.remoteRttMs() ?? 0,
        areAllHealthy: () => {
          const keeper = this.cluster?.keeper;
          return keeper?.topology?.members.every(({ id }) => keeper.isHealthy(id)) ?? true;
        },
      },
      port: {
        open: (connection) => admit(server, connection),
        expect: (client, keys) => keyspace.expected.expect(keyspace.physicalDatabase(client.database), keys),
        readAhead: (client, keys) => {
          if (engine.wantsReadAhead) keyspace.readAhead(client.database, keys);
        },
        onRequest: (client, args, follows) => transfer.refusal(args) ?? dispatcher.execute(client, args, follows),
        isLoad: (client, args) => dispatcher.isLoad(client, args),
        refuse: (client, args) => dispatcher.refuse(client, args),
        sequenceToAwait: () => dispatcher.sequenceToAwait(),
        leaving: (client) => silence(server, client),
        closed: (client) => dismiss(server, client),
      },
      release: {
        beforeReplies: () => engine.flushGroup(),
        durableSequence: () => engine.durableSequence,
        onDurable: (listener) => engine.onDurable(listener),
      },
    });
    server.front = this.front.stats;
    this.listeners = new ClientListeners({ server, front: this.front, log: env.log });
    this.background = startBackground({
      server,
      hlc,
      sweepShared: () => this.cluster?.sweepExpired(),
      isShared: () => this.cluster?.isShared === true,
      areSystemKeysConfirmed: () => this.cluster?.systemStamps.areConfirmed === true,
    });
    server.shutdown = async ({ now }) => {
      if (machine.shard !== undefined) {
        await machine.shard.shutDown(now);
        return;
      }
      await this.close(now ? 0 : SHUTDOWN_GRACE_MS);
      options.onShutdown(false);
    };
  }

  /** Sets up clustering. Data that belongs to a cluster is served as part of it, whatever the configuration says. */
  private async openCluster(options: NodeOptions, state: KeyspaceState, identity: Identity): Promise<void> {
    const { env, config } = options;
    const { engine, server, dispatcher } = this;
    if (!NodeCluster.isWanted(config) && engine.getValue(TOPOLOGY_KNOWN) === undefined) return;
    const boot = await BootMark.open(engine, options.machine.bootId, config.get('appendfsync'));
    this.boot = boot;
    config.onChange('appendfsync', (policy) => boot.follow(policy));
    const { mayHaveLostWrites, hasLostRecords, reason: whyForgotten } = boot;
    const parts = { env, config, engine, state, identity, server, dispatcher };
    this.cluster = await NodeCluster.open({
      ...parts,
      ports: (clusterId, mayGuess) => this.listeners.portsIn(clusterId, mayGuess),
      mayHaveLostWrites,
      hasLostRecords,
      whyForgotten,
      recovered: () => boot.recovered(),
      excluded: (reason) => this.giveUp(options, { what: 'this node is shutting down', reason, graceMs: 0 }),
      outdated: () => void this.endOutdated(options, boot),
    });
    const { shard } = options.machine;
    if (shard === undefined || server.cluster === undefined) return;
    server.cluster.joining.shard = {
      isFirst: shard.index === 0,
      enableMachines: () => server.keyspace.features.enable('machines'),
      moveMachine: (address) => shard.moveMachine(address),
    };
  }

  private openLinks(state: KeyspaceState, { hlc }: Identity): void {
    const { server } = this;
    const site = new LinkSite(server, hlc, this.cluster);
    const links = new Links({ server, state, site, hlc, tls: () => linkTls(server.config, server.env.disk) });
    site.serve(links);
    server.links = this.links = links;
  }

  /** Stops a node whose directory is an older copy. Its next run fetches the missing writes before it votes. */
  private async endOutdated(options: NodeOptions, boot: BootMark): Promise<void> {
    if (this.closing !== undefined) return;
    const reason =
      'its data directory is an older copy that was restored: start it again, and it fetches what is missing from the ' +
      'other members before it votes';
    await boot.outdated();
    this.giveUp(options, { what: 'this node is shutting down', reason, graceMs: 0 });
  }

  /** Stops this node because of an error. */
  private giveUp(options: NodeOptions, why: { what: string; reason: unknown; graceMs?: number }): void {
    options.env.log.error(why.what, { reason: String(why.reason) });
    const ended = (): void => options.onShutdown(true);
    this.close(why.graceMs).then(ended, (error: unknown) => {
      options.env.log.error('the shutdown failed', { reason: String(error) });
      ended();
    });
  }

  /** The address of each listener, such as `127.0.0.1:6379`. */
  get addresses(): readonly string[] {
    return this.listeners.addresses;
  }

  /** Returns the metrics for Prometheus. `loopDelay` covers the time since they were last asked for. */
  metrics(loopDelay: LoopDelay): Metric[] {
    return metricsOf(this.server, loopDelay);
  }

  /** Whether this node stores any key, or acknowledged writes that it has yet to deliver to their replicas. */
  holdsData(): boolean {
    const pending = this.cluster?.rows.pending.metrics()['pendingSiblingKeys'] ?? 0;
    return pending > 0 || hasRows(this.state);
  }

  /**
   * Returns why clients should use another node for now, or undefined if this one is ready. Once it has caught up, the
   * other nodes do not count: a load balancer must not take every node out of service because some slots lack a majority.
   */
  whyNotReady(): string | undefined {
    if (this.closingClients !== undefined) return 'the node is shutting down';
    if (this.cluster?.keeper.self === 0) return 'the node is not a member of a cluster';
    const { cluster, server } = this;
    if (cluster === undefined || server.cluster === undefined) return undefined;
    if (cluster.isRecovering) return 'the node is recovering its keys from other replicas';
    return this.catchingUp.whyBehind(server.cluster, cluster.rows.repair.rowsToCopy);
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
    this.server.isClosing = true;
    this.switches?.cancel();
    this.governor?.cancel();
    this.server.pause.end();
    this.server.pause.release();
    this.server.busy.abandon();
    this.server.blocked.closeAll();
    this.listeners.close();
    await this.webConsole?.close();
    await this.front.close(graceMs);
  }

  private async closeInOrder(graceMs: number): Promise<void> {
    await this.closeClients(graceMs);
    await this.transfer.stop();
    await this.links?.stop();
    await this.background.stop();
    await this.server.eviction.stop();
    await this.server.keyspace.indexes.stop();
    await this.cluster?.close(graceMs === 0);
    await this.server.saves.stop();
    this.server.backups.close();
    await this.boot?.stop(this.engine, this.server.env.timers);
    await this.engine.close();
  }
}

/** The limits of the RESP server, updated when the configuration changes. */
function followLimits({ config, memoryPlan }: Server): SessionLimits {
  const limits = defaultSessionLimits();
  limits.memoryBytes = memoryPlan.requestBytes;
  config.follow('max-queue-wait', (ms) => {
    limits.maxQueueWaitMs = ms;
  });
  config.follow('proto-max-bulk-len', (bytes) => {
    limits.protoMaxBulkBytes = bytes;
  });
  config.follow('client-query-buffer-limit', (bytes) => {
    limits.queryBufferBytes = bytes;
  });
  config.follow('timeout', (seconds) => {
    limits.idleTimeoutSeconds = seconds;
  });
  config.follow('client-output-buffer-limit', ({ normal, pubsub }) => {
    limits.output = { normal, pubsub };
  });
  return limits;
}

/** The engine's part of the configuration. */
function engineSettings(config: Config, machine: Machine): Partial<EngineOptions> {
  const spareFiles = Math.floor((machine.fileLimit - config.get('maxclients')) / 2);
  return {
    ...engineMemory(planMemory(config, machine.memoryLimitBytes)),
    // Compactions do not shrink with the memory budget, so neither does the space that is reserved for them.
    diskReserveBytes: RESERVED_MEMTABLES * (config.get('memtable-size') || MAX_MEMTABLE_BYTES),
    maxOpenFiles: Math.max(1, Math.min(spareFiles, MAX_OPEN_TABLES)),
    format: { ...defaultTableFormat, compression: config.get('compression') },
    compactionBytesPerSecond: config.get('compaction-rate-limit'),
    fsync: config.get('appendfsync'),
  };
}
