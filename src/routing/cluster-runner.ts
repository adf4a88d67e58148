/**
 * The dispatcher's entry point for commands in a cluster. It classifies each command by its keys and hands it on:
 *
 * ```
 * one key, read            read at its level, then the handler                 client-command.ts
 * one key, written         by the path that route() chooses                    client-command.ts, route.ts
 * several keys, read       each at its level, in parallel, then the handler    several-reads.ts
 * several keys, written    a transaction                                       several-rows.ts, transaction-runner.ts
 * EXEC                     one write if on one key, else a transaction         exec-plan.ts, exec-run.ts
 * whole databases          lists and counts from the replicas of all slots     scans/cluster-keyspace.ts
 * no key                   at this node, as on a standalone node
 * ```
 *
 * Invariants:
 * - A connection's commands on keys keep their order, and may run as a batch instead of as above (pipeline/). So do EXEC,
 *   PUBLISH and PING. Any other command starts when all earlier ones are answered (`mustWait`).
 * - The statistics of commands, hits and misses are kept at the client's node, wherever the handler runs.
 */

import { sleep } from '../env/env.ts';
import { unreachable } from '../util/assert.ts';
import { latin1 } from '../util/bytes.ts';
import type { Policy } from '../schema/policy.ts';
import { slotOf } from '../schema/slot.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import { levelText, QUORUM } from '../repl/coordinator/level.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import { RowReader } from '../repl/reads/row-reader.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { hasHealthyMajority } from '../repl/register/quorum.ts';
import { SlotQuorums } from '../repl/reads/slot-quorums.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import { loneRowNameOf, rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { View } from '../keyspace/rows/view.ts';
import { Args } from '../commands/args.ts';
import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { showsUses } from '../dispatch/eviction-control.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import { type ClusterDeps, ROUTER, type Router } from '../dispatch/cluster/router.ts';
import { ClusterKeyspace } from './scans/cluster-keyspace.ts';
import { isScript, isOnDatabases, plan, Planned, planOf } from './cluster-plan.ts';
import { explain } from './cluster-explain.ts';
import { type ChangePolicies, ClusterLevels, NOTHING_BEYOND } from '../dispatch/cluster/cluster-levels.ts';
import { ClusterTransactions } from './cluster-transactions.ts';
import {
  atMajority,
  FLUSH_AT_MAJORITY,
  levelOfExec,
  NOT_JOINED,
  POLICIES_NOT_SPREAD,
  WRITTEN_IN_PART,
} from '../commands/errors-cluster.ts';
import { AFTERWARDS, type ExecPart, planExec } from './exec-plan.ts';
import { countHits } from '../dispatch/hits.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import { type PendingReply, whenSettled } from '../dispatch/pending-reply.ts';
import { ErrorReply, OK, type Reply } from '../commands/reply.ts';
import { TOLD } from '../dispatch/observe/observer.ts';
import { orderOf } from './pipeline/pipeline-order.ts';
import type { PendingRunner } from './pending-run.ts';
import type { BatchProposer } from '../repl/batch/batch-proposer.ts';
import { LineScheduler } from './pipeline/line-scheduler.ts';
import { evaluate } from './pipeline/remote-commands.ts';
import { joinsLine, LineEntries } from './pipeline/line-entries.ts';
import { ScriptTraits } from '../dispatch/scripts/script-traits.ts';
import { type RowCommand, RowHandler } from './row-handler.ts';
import { WatchedStreams } from './watched-streams.ts';
import { ClientCommand } from './client-command.ts';
import { ForwardServer } from './forward-server.ts';
import type { Server } from '../dispatch/server-state.ts';
import { SeveralRows } from './several-rows.ts';
import { ChainNode, type ChainNodeDeps } from './pipeline/chain-node.ts';
import { SoleReplica } from './sole-replica.ts';
import type { SharedRows } from '../dispatch/cluster/shared-rows.ts';
import { asksEveryNode, movedText } from '../dispatch/cluster/shard.ts';
import { SystemChanges } from './system/system-change.ts';
import { SystemRows } from './system/system-rows.ts';
import { keyIndexes } from '../commands/table.ts';
import { forgetTransaction } from '../dispatch/transaction.ts';
import type { RouteView } from './route.ts';
import { NodeRouteView } from './route-view.ts';
import { NO_MARKS } from './transaction-runner.ts';
import type { RemoteStreams } from './remote-streams.ts';
import { waitForCopies } from './written-copies.ts';
import type { TransferDeps } from './value-transfers.ts';
import { RowAffinity } from '../repl/transactions/row-affinity.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Order } from '../dispatch/cluster/client-cluster.ts';
import type { Peers } from '../cluster/peers.ts';
import { SHARED_ROWS } from '../dispatch/node-services.ts';
import { CommandRelay } from './relay/relay.ts';
import { SentScripts } from './sent-scripts.ts';

/** A placeholder key in slot 0, for checks that depend only on the number of replicas. */
const ANY_ROW: RowName = '\0\0\0';

export class ClusterRunner implements Router, SeveralRowsDeps, SharedRows {
  readonly coordinator: Coordinator;
  readonly forwarder: Forwarder;
  readonly handler: RowHandler;
  readonly reader: RowReader;
  readonly levelRunner: LevelRunner;
  readonly pending: PendingRunner | undefined;
  readonly transactions: ClusterTransactions;
  readonly routeView: RouteView;
  readonly transfers: TransferDeps;
  readonly streams: RemoteStreams;
  readonly systemRows: SystemRows;
  private readonly systemChanges: SystemChanges;
  readonly server: Server;
  private readonly host: ClusterDeps;
  readonly view: ClusterView;
  readonly relay: CommandRelay;
  readonly sent: SentScripts;
  private readonly requestTimeoutMs: () => number;
  private readonly keyspace: ClusterKeyspace;
  private readonly several: SeveralRows;
  readonly lines: LineScheduler;
  readonly entries: LineEntries;
  readonly traits: ScriptTraits;
  readonly levels: ClusterLevels;
  /**
   * `underWay` counts the writes of this node's clients that are in flight. `transactions` counts their writing
   * transactions since the node started.
   */
  readonly writes = { underWay: 0, transactions: 0 };
  readonly sole: SoleReplica | undefined;
  readonly chain: ChainNode | undefined;
  /** Serves commands that other nodes forward. */
  readonly forwardServer: ForwardServer;
  private readonly planned = new Planned();
  /** The value of `cluster-pipeline-order`. */
  private order: Order = 'all';

  constructor(options: {
    host: ClusterDeps;
    view: ClusterView;
    peers: Peers;
    coordinator: Coordinator;
    forwarder: Forwarder;
    levelRunner: LevelRunner;
    pending?: PendingRunner;
    batches?: BatchProposer;
    /** Without it, no command runs directly on this node's store. */
    local?: Pick<ChainNodeDeps, 'replica' | 'interest'>;
    transfers: TransferDeps;
    streams: RemoteStreams;
    changePolicies: ChangePolicies;
    /** Returns how long a client's command may wait for a quorum, in ms. */
    requestTimeoutMs(): number;
  }) {
    const { server } = options.host;
    this.host = options.host;
    this.server = server;
    this.view = options.view;
    this.coordinator = options.coordinator;
    this.forwarder = options.forwarder;
    this.requestTimeoutMs = () => options.requestTimeoutMs();
    const { coordinator, requestTimeoutMs } = options;
    this.levelRunner = options.levelRunner;
    const { view, levelRunner: runs, changePolicies } = options;
    const { forwarder, pending, peers } = options;
    this.pending = pending;
    this.levels = new ClusterLevels({ view, runs, config: server.config, changePolicies });
    const affinity = new RowAffinity();
    this.transfers = options.transfers;
    this.streams = options.streams;
    const watched = new WatchedStreams(server.env.clock, (row) => view.replicas(slotOfRow(row)).current.length > 1);
    this.handler = new RowHandler(server, () => options.transfers.limit(), this.levels, watched);
    const { large } = this.handler;
    this.sent = new SentScripts(server.scripts, this.host.table);
    const relay = (this.relay = new CommandRelay(this, this.host, this.sent));
    const routeView = new NodeRouteView({
      relay,
      view,
      coordinator,
      forwarder,
      affinity,
      levels: this.levels,
      large,
      pending,
      server,
    });
    this.routeView = routeView;
    const transactions = new ClusterTransactions({
      env: server.env,
      hooks: server.hooks,
      waits: server.waits,
      store: server.keyspace.store,
      peers,
      coordinator,
      forwarder,
      view,
      affinity,
      routeView,
      batches: options.batches,
    });
    this.transactions = transactions;
    const quorums = new SlotQuorums({ timers: server.env.timers, view, coordinator, peers, locks: transactions });
    const reader = new RowReader({
      view,
      coordinator,
      levelRunner: runs,
      transactions: transactions.protocol,
      pending,
    });
    this.reader = reader;
    const replicas = { env: server.env, view, peers, requestTimeoutMs };
    this.keyspace = new ClusterKeyspace({ server, coordinator, reader, quorums, replicas });
    this.systemRows = new SystemRows(server, view, coordinator);
    const { clock, timers } = server.env;
    this.systemChanges = new SystemChanges({
      nowMs: () => coordinator.nowMs(),
      wallMs: () => clock.wallMs(),
      sleep: (ms) => sleep(timers, ms),
      libraries: () => this.systemRows.libraries(),
      known: () => this.systemRows.known,
    });
    server.config.follow('cluster-pipeline-order', (order) => {
      this.order = order;
    });
    const followPolicies = ({ policies, epoch, features }: Topology): void =>
      server.keyspace.linkedKeys.follow(policies, epoch, features.includes('linked'));
    if (view.topology !== undefined) followPolicies(view.topology);
    view.onTopology(followPolicies);
    server.hooks.provide(SHARED_ROWS, this);
    server.hooks.provide(ROUTER, this);
    this.several = new SeveralRows({ runs: this, host: this.host, keyspace: this.keyspace });
    this.entries = new LineEntries(this, this.host, this.several);
    this.traits = new ScriptTraits({
      commandOf: (name) => this.host.table.get(name),
      sourceOf: (kind, name) => (kind === 'digest' ? server.scripts.find(name)?.body : server.functions.codeOf(name)),
    });
    const { local, batches: proposer } = options;
    const sole = (this.sole = local && new SoleReplica({ ...local, server, view, levels: this.levels, coordinator }));
    this.chain =
      local && sole && proposer && new ChainNode({ ...local, server, table: this.host.table, sole, proposer });
    this.lines = new LineScheduler({
      runs: this,
      server,
      view,
      proposer,
      chain: this.chain,
      transact: (client, calls, isOneWrite) =>
        this.host.orError(
          isOneWrite ? this.several.writeTogether(client, calls) : this.several.changeTogether(client, calls),
        ),
    });
    this.forwardServer = new ForwardServer({
      forwarder: this.forwarder,
      handler: this.handler,
      transactions,
      standIn: standInFor(server, { isResp3: false, database: 0 }),
      coordinator,
      routeView,
      relay,
      runner: this.several.runner,
      forwardedReads: this.several.forwardedReads,
      table: options.host.table,
      isMember: () => view.topology !== undefined,
      takesMessages: (origin) => view.supports(origin, 'hedging'),
    });
  }

  get self(): number {
    return this.view.self;
  }

  // --- for the dispatcher ------------------------------------------------------------------------------------------

  takes(command: AnyCommand): boolean {
    return command.access !== 'none' && !this.isAlone;
  }

  get isAlone(): boolean {
    return !this.view.isShared && this.view.topology !== undefined;
  }

  mustWait(client: Client, command: AnyCommand, args: Args): boolean {
    if (client.cluster.count === 0) return false;
    const pipeline = this.lines.pipelineOf(client);
    const mayJoin = pipeline.order === 'all' && !this.isAlone;
    if (command.inPipeline !== undefined) return !mayJoin || !this.entries.mayStartEarly(client);
    // EXEC forgets the watched keys, and an earlier PFCOUNT would then write one of them (count-cache.ts).
    if (command.runs === 'queue') return !mayJoin || client.watched.length > 0 || !this.entries.takesExec(client);
    if (command.access === 'none' || command.blocks !== undefined) return true;
    const { planned } = this;
    planOf(command, args, planned);
    // A tracked key is registered when its read arrives, so an earlier write of it must have ended by then.
    const isTracked = client.tracking !== undefined;
    if (planned.kind === plan.ROW) {
      if (pipeline.order !== orderOf(client, this.order) || (this.server.eviction.isOn && showsUses(command)))
        return true;
      return isTracked && pipeline.has(this.loneRowOf(client, args));
    }
    return isTracked || !mayJoin || !this.joinsLine(client, command, args);
  }

  /** Requires: `this.planned` holds the result of `planOf` for the command. */
  private joinsLine(client: Client, command: AnyCommand, args: Args): boolean {
    const { kind } = this.planned;
    return (kind === plan.READ || kind === plan.ROWS) && joinsLine(command) && !this.isSplit(client, command, args);
  }

  carryOut(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
  ): Reply | PendingReply | Promise<Reply> | undefined {
    const { planned } = this;
    planOf(command, args, planned);
    if (planned.kind === plan.LOCAL) return undefined;
    if (this.view.topology === undefined) return this.refuse(client, command, args, startUs, NOT_JOINED);
    const error =
      (client.connection.portKind.isShard ? this.movedText(client, command, args) : undefined) ??
      (planned.kind === plan.ROW ? undefined : this.levelError(client, command, args));
    if (error !== undefined) return this.refuse(client, command, args, startUs, error);
    if (planned.kind !== plan.ROW && isWrite(command)) client.cluster.noteUnlistedWrite();
    if (this.joinsLine(client, command, args))
      return this.entries.addCommand({ client, command, args: args.copy(), startUs });
    switch (planned.kind) {
      case plan.ROW: {
        const row = this.loneRowOf(client, args);
        if (this.server.eviction.isOn && showsUses(command) && !this.transactions.hasCopy(row)) {
          return this.counted(client, command, args, startUs, (words) =>
            this.readAtReplica(client, command, words, row),
          );
        }
        const run = new ClientCommand(this, client, command, args, row, startUs / 1_000 + this.requestTimeoutMs());
        run.startInOrder(startUs, orderOf(client, this.order));
        return run;
      }
      case plan.READ:
        return this.counted(client, command, args, startUs, (words) => this.several.read(client, command, words));
      case plan.EXEC:
        return this.exec(client, command, args, startUs);
      case plan.KEYSPACE:
        return this.counted(client, command, args, startUs, (words) => this.runOnWhole(client, command, words));
      case plan.ROWS:
        if (this.isSplit(client, command, args)) {
          return this.counted(client, command, args, startUs, (words) =>
            this.runEach(client, command.eachPairAs as string, words),
          );
        }
        return this.counted(
          client,
          command,
          args,
          startUs,
          (words) => this.several.change(client, command, words, this.levels.beyondOf(client)),
          TOLD,
        );
      default:
        return unreachable(planned.kind);
    }
  }

  /** Answers EVALUATE. Throws `DamagedError`. */
  evaluate(payload: Uint8Array): Promise<Uint8Array> {
    const { server, host, coordinator, lines } = this;
    return evaluate({ server, table: host.table, coordinator, runner: lines.runner }, payload);
  }

  // --- for commands ------------------------------------------------------------------------------------------------

  onlyReads({ command, args }: RowCommand): boolean {
    return !isWrite(command) || this.server.scripts.isReadOnlyCall(command, args);
  }

  seemsToRead(call: RowCommand): boolean {
    const { command, args } = call;
    if (this.onlyReads(call)) return true;
    return isScript(command) ? this.traits.seemsToRead(call) : command.readOnlyForm?.(args) !== undefined;
  }

  countHits(view: View = this.handler.view): void {
    countHits(this.server.stats, view);
  }

  noteChange(client: Client, row: RowName, version: Version, isWeak: boolean): void {
    this.server.keyspace.changes++;
    client.cluster.noteWrite(row, version, isWeak);
  }

  hasMajority(row: RowName): boolean {
    return hasHealthyMajority(this.view, slotOfRow(row));
  }

  async runAsTransaction(run: ClientCommand, isInParts: boolean): Promise<Reply> {
    const { client, row, level } = run;
    if (isWrite(run.command)) client.cluster.noteUnlistedWrite();
    const isAbove = run.command.access !== 'read' && this.levels.isAbove(level, row);
    const beyond = isAbove ? () => level : NOTHING_BEYOND;
    const replies = await this.host.orError(
      this.several.runner.transact(client, new Map([[row, NO_MARKS]]), [run], beyond, isInParts),
    );
    return Array.isArray(replies) ? (replies[0] as Reply) : replies;
  }

  readAtCoordinator(run: ClientCommand): Promise<Reply | undefined> {
    const { client, row, level, deadlineMs } = run;
    const lacked = { row, isAlone: true, takesAnyCopy: level.takesAnyCopy === true, mayStream: run.mayStream };
    return this.several.forwardedReads.forward(client, run, lacked, deadlineMs);
  }

  /** Runs a read at a replica of its key, or here if none is reachable. */
  private async readAtReplica(client: Client, command: AnyCommand, args: Args, row: RowName): Promise<Reply> {
    const forwarded = await this.readAtCoordinator(this.part(client, command, args, row));
    return forwarded === undefined ? await this.runUncounted(client, args) : forwarded;
  }

  /**
   * Returns the MOVED error for a client at a shard port, or undefined if the command runs here. Only the command's
   * first key is checked, because Redis Cluster clients also choose the node by the first key.
   */
  private movedText(client: Client, command: AnyCommand, args: Args): string | undefined {
    const { cluster } = this.server;
    const keyAt = this.planned.kind === plan.ROW ? this.planned.keyAt : keyIndexes(command, args)[0];
    if (keyAt === undefined || cluster === undefined || client.watched.length > 0) return undefined;
    return movedText(client, slotOf(args.bytes, args.starts[keyAt] as number, args.ends[keyAt] as number), cluster);
  }

  // --- levels ------------------------------------------------------------------------------------------------------

  get isShared(): boolean {
    return this.view.isShared;
  }

  get ledger(): Ledger {
    return this.levelRunner.ledger;
  }

  async changePolicies(change: (before: readonly Policy[]) => readonly Policy[]): Promise<Reply> {
    const reply = await this.levels.changePolicies(change, this.deadlineMs());
    // After the reply a client may write keys that it relies on to be durable.
    return reply !== OK || (await this.server.eviction.untilPoliciesApply())
      ? reply
      : new ErrorReply(POLICIES_NOT_SPREAD);
  }

  wait({ cluster }: Client, wanted: number, timeoutMs: number): Promise<number> {
    const { view, server, levelRunner: runs, transactions } = this;
    return waitForCopies({ view, timers: server.env.timers, runs, transactions }, cluster, { wanted, timeoutMs });
  }

  keepsSiblings(name: Uint8Array): boolean {
    return this.view.isShared && this.levels.keepsSiblings(latin1(name));
  }

  /**
   * Whether an MSET runs as one SET for each key. It does if every key is written at a level below quorum, because an
   * MSET cannot be atomic at such a level.
   */
  isSplit(client: Client, command: AnyCommand, args: Args): boolean {
    if (command.eachPairAs === undefined || args.count % 2 === 0) return false;
    for (let i = 1; i < args.count; i += 2) {
      const row = this.rowAt(client.database, args, i);
      if (!this.levels.isBelow(this.levels.levelOf(client, row, false), row)) return false;
    }
    return true;
  }

  private runEach(client: Client, name: string, args: Args): Promise<Reply> {
    const command = this.host.table.get(name) as AnyCommand;
    const parts: Promise<Reply>[] = [];
    for (let i = 1; i < args.count; i += 2) {
      const run = this.part(client, command, Args.of(name, args.at(i), args.at(i + 1)), 1);
      run.start();
      parts.push(whenSettled(run));
    }
    return Promise.all(parts).then(replyOfParts);
  }

  misplacedLevel(client: Client): ErrorReply | undefined {
    const { once } = client.cluster;
    if (once === undefined || !this.view.isShared || this.levels.beyondOf(client)(ANY_ROW) === undefined)
      return undefined;
    return new ErrorReply(levelOfExec(levelText(once)));
  }

  /** Returns an error text if the command cannot run at the level that the client or a policy asks for. */
  levelError(client: Client, command: AnyCommand, args: Args): string | undefined {
    if (command.keys === undefined) return this.errorIfBeyond(client, command);
    if (!this.levels.countsReplicas(client)) return undefined;
    const rows = keyIndexes(command, args).map((i) => this.rowAt(client.database, args, i));
    return this.levelErrorFor(client, rows, command.access === 'read');
  }

  standaloneLevelError(client: Client, command: AnyCommand, args: Args): string | undefined {
    const isChecked = this.isAlone && command.keys !== undefined && this.levels.countsReplicas(client);
    return isChecked ? this.levelError(client, command, args) : undefined;
  }

  private levelErrorFor(client: Client, rows: Iterable<RowName>, isRead: boolean): string | undefined {
    const { levels } = this;
    for (const row of rows) {
      const error = levels.levelErrorFor(levels.levelOf(client, row, isRead), row);
      if (error !== undefined) return error;
    }
    return undefined;
  }

  /**
   * Returns an error text for a write without keys, such as FLUSHALL, at a level above quorum. Such a level cannot be
   * met, because the write is only guaranteed to reach a majority.
   */
  private errorIfBeyond(client: Client, command: AnyCommand): string | undefined {
    if (!isOnDatabases(command) || !isWrite(command) || command.needsUnsharedRows === true) return undefined;
    if (client.cluster.named === undefined || this.levels.beyondOf(client)(ANY_ROW) === undefined) return undefined;
    return command.categories.includes('keyspace') ? FLUSH_AT_MAJORITY : atMajority(command.name);
  }

  explain(client: Client, given: Args): Promise<Reply> {
    const deps = {
      runner: this,
      view: this.view,
      several: this.several,
      table: this.host.table,
      clock: this.server.env.clock,
    };
    return this.host.admit(client, given, (command, args) => explain(deps, client, command, args));
  }

  metrics(): Readonly<Record<string, number>> {
    const { coordinator, forwarder, levelRunner } = this;
    return {
      ...coordinator.counts,
      ...this.lines.counts,
      ...forwarder.counts,
      ...forwarder.outcomes?.counts,
      ...levelRunner.counts,
      ...this.pending?.metrics(),
      ...coordinator.copies?.counts,
      rowsToCopy: coordinator.copies?.lacking ?? 0,
      ...this.server.repair?.metrics(),
      ...this.transactions.protocol.counts,
      ...coordinator.leases?.metrics,
      underWay: coordinator.pending + forwarder.pending + this.lines.pending,
      discardedWrites: levelRunner.ledger.count,
    };
  }

  /** Returns the deadline of a command that starts now, on the coordinator's clock. */
  deadlineMs(): number {
    return this.coordinator.nowMs() + this.requestTimeoutMs();
  }

  // --- one row -----------------------------------------------------------------------------------------------------

  /**
   * Creates a single-key command that runs on behalf of another command, such as one SET of an MSET. `key` is a row
   * name or the index of an argument.
   */
  part(client: Client, command: AnyCommand, args: Args, key: RowName | number): ClientCommand {
    const row = typeof key === 'string' ? key : this.rowAt(client.database, args, key);
    return new ClientCommand(this, client, command, args, row, this.deadlineMs());
  }

  rowAt(database: number, args: Args, i: number): RowName {
    const physical = this.server.keyspace.physicalDatabase(database);
    return rowNameOf(physical, args.bytes, args.starts[i] as number, args.ends[i] as number);
  }

  /**
   * Returns the row name of a single-key command's key. Requires: `this.planned` holds the result of `planOf` for it.
   */
  private loneRowOf({ database }: Client, { bytes, starts, ends }: Args): RowName {
    const { keyAt } = this.planned;
    return loneRowNameOf(
      this.server.keyspace.physicalDatabase(database),
      bytes,
      starts[keyAt] as number,
      ends[keyAt] as number,
    );
  }

  // --- for clients that wait ---------------------------------------------------------------------------------------

  /** Returns the command's reply on an empty database: a nil reply, or an error if its arguments are invalid. */
  onNoRows(client: Client, command: AnyCommand, args: Args): Reply {
    const { handler } = this;
    handler.begin(client.database);
    for (const i of keyIndexes(command, args)) handler.given.give(this.rowAt(client.database, args, i), undefined);
    return handler.reply(command, args, client.context);
  }

  /** Runs a read, write or transaction on behalf of another command, without counting it in the statistics. */
  runUncounted(client: Client, words: Args, beyond = NOTHING_BEYOND): Promise<Reply> {
    const command = this.host.table.resolve(words) as AnyCommand;
    const { planned } = this;
    planOf(command, words, planned);
    if (planned.kind === plan.ROWS) {
      client.cluster.noteUnlistedWrite();
      return this.several.change(client, command, words, beyond);
    }
    if (planned.kind === plan.READ) return this.several.read(client, command, words, () => QUORUM, false);
    const run = this.part(client, command, words, planned.keyAt);
    run.level = beyond(run.row) ?? QUORUM;
    if (command.access === 'read') run.read();
    else run.change();
    return whenSettled(run);
  }

  /** Like `runUncounted`, for a read of keys at the client's level, which may take several ticks. */
  readUncounted(client: Client, words: Args): Promise<Reply> {
    const command = this.host.table.resolve(words) as AnyCommand;
    const { planned } = this;
    planOf(command, words, planned);
    if (planned.kind === plan.READ) return this.several.readPart(client, command, words);
    const run = this.part(client, command, words, planned.keyAt);
    run.mayBeLong = true;
    run.start();
    return whenSettled(run);
  }

  // --- several rows ------------------------------------------------------------------------------------------------

  /**
   * Runs `work` on a copy of the arguments, then counts the command in the statistics. `workUs` is the execution time
   * to record, or `TOLD` if that time has been recorded elsewhere.
   */
  private async counted(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
    work: (words: Args) => Promise<Reply>,
    workUs?: number,
  ): Promise<Reply> {
    const words = args.copy();
    const { writes } = this;
    // An EXEC is not counted as a write in flight here, because it might contain only reads. If it does write, its
    // transaction is counted instead.
    const isChange =
      command.runs !== 'queue' && isWrite(command) && !this.server.scripts.isReadOnlyCall(command, words);
    if (isChange) writes.underWay++;
    try {
      const reply = await work(words);
      this.server.observer.after(client, command, words, startUs, reply, workUs, workUs ?? 0);
      return reply;
    } finally {
      if (isChange) writes.underWay--;
    }
  }

  private refuse(client: Client, command: AnyCommand, args: Args, startUs: number, error: string): Reply {
    const reply = new ErrorReply(error);
    this.server.observer.after(client, command, args, startUs, reply);
    return reply;
  }

  /**
   * Runs a command on whole databases, or on ACL users or function libraries. The caller must not change `words` until
   * the command ends.
   */
  runOnWhole(client: Client, command: AnyCommand, words: Args): Promise<Reply> {
    const { systemRow } = command;
    if (systemRow === undefined) return this.keyspace.run(client, command, words);
    return this.runOnSystemRow(client, command, systemRow, words);
  }

  // --- functions and users ---------------------------------------------------------------------------------------------

  /** Runs a command on a key of the system database, which is replicated like any other key. */
  private async runOnSystemRow(client: Client, command: AnyCommand, key: Uint8Array, words: Args): Promise<Reply> {
    const attempt = (): Promise<Reply> => {
      const run = this.part(client, command, words, rowNameOf(SYSTEM_DATABASE, key, 0, key.length));
      if (command.access === 'read') run.read();
      else run.change();
      return whenSettled(run);
    };
    if (command.access === 'read') return attempt();
    const isShard = asksEveryNode(client);
    const patienceMs = this.requestTimeoutMs();
    const reply = await this.systemChanges.run(command, words, { isShard, patienceMs }, attempt);
    await this.server.shared.rereadEverywhere();
    return reply;
  }

  // --- EXEC --------------------------------------------------------------------------------------------------------

  private exec(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
  ): Reply | PendingReply | Promise<Reply> | undefined {
    const { queue } = client;
    if (queue === undefined || client.queueFailed || client.watchFailed) return undefined;
    const { keyspace, settings } = this.server;
    const { databases } = settings;
    const physicalDatabase = (logical: number): number => keyspace.physicalDatabase(logical);
    const planned = planExec(queue, client.watched, { database: client.database, databases, physicalDatabase });
    if (planned instanceof ErrorReply) {
      forgetTransaction(client);
      return this.refuse(client, command, args, startUs, planned.message);
    }
    // With commands before it, `mustWait` has found that it may join their line.
    const isBehind = client.cluster.count > 0;
    if (
      !isBehind &&
      planned.every(({ rows, calls, places }) => rows.size + calls.length === 0 && !places.includes(AFTERWARDS))
    )
      return undefined;
    const joins = isBehind || this.entries.takesExec(client);
    let error: string | undefined;
    for (const queued of queue) error ??= this.errorIfBeyond(client, queued.command);
    for (const { rows } of planned) error ??= this.levelErrorFor(client, rows.keys(), false);
    const beyond = this.levels.beyondOf(client);
    forgetTransaction(client);
    if (error !== undefined) return this.refuse(client, command, args, startUs, error);
    if (joins)
      return this.entries.addExec(
        { client, command, args: args.copy(), startUs },
        queue,
        planned[0] as ExecPart,
        beyond,
      );
    return this.counted(client, command, args, startUs, () =>
      this.several.exec(client, queue, planned, { startUs, beyond }),
    );
  }
}

/**
 * Combines the replies of the SETs into which an MSET was split. An error may claim that nothing was changed, so it is
 * passed on only if every SET returned that same error. After any other failure, the client is told that the MSET was
 * written in part.
 */
function replyOfParts(replies: readonly Reply[]): Reply {
  const failed = replies.find((reply) => reply instanceof ErrorReply);
  if (failed === undefined) return OK;
  const isOfAll = replies.every((reply) => reply instanceof ErrorReply && reply.message === failed.message);
  return isOfAll ? failed : new ErrorReply(WRITTEN_IN_PART);
}
