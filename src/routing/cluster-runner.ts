/** Builds the parts that run commands in a cluster, and has what they share. Commands arrive through cluster-router.ts. */

import { sleep, stampMs, tickEnd } from '../env/env.ts';
import { latin1 } from '../util/bytes.ts';
import type { Policy } from '../schema/policy.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import type { Coordinator } from '../repl/coordinator/coordinator.ts';
import type { Forwarder } from '../repl/forwarding/forward.ts';
import type { Ledger } from '../repl/eventual/ledger.ts';
import { QUORUM } from '../repl/coordinator/level.ts';
import type { LevelRunner } from '../repl/eventual/level-runner.ts';
import { RowReader } from '../repl/reads/row-reader.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import { hasHealthyMajority } from '../repl/register/quorum.ts';
import { SlotQuorums } from '../repl/reads/slot-quorums.ts';
import { SYSTEM_DATABASE } from '../keyspace/rows/row-key.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { Args } from '../commands/args.ts';
import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import { type ClusterDeps, ROUTER } from '../dispatch/cluster/router.ts';
import { ClusterKeyspace } from './scans/cluster-keyspace.ts';
import { isScript, plan, Planned, planOf } from './cluster-plan.ts';
import { explain } from './cluster-explain.ts';
import { type ChangePolicies, ClusterLevels, NOTHING_BEYOND } from '../dispatch/cluster/cluster-levels.ts';
import { ClusterTransactions } from './cluster-transactions.ts';
import { POLICIES_NOT_SPREAD } from '../commands/errors-cluster.ts';
import { joinedRun, onlyRun, type Ran, Run } from '../dispatch/effects/run.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import { whenSettled } from '../dispatch/pending-reply.ts';
import { ErrorReply, OK, ownBytes, type Reply } from '../commands/reply.ts';
import type { PendingRunner } from './pending-run.ts';
import type { BatchProposer } from '../repl/batch/batch-proposer.ts';
import { LineScheduler } from './pipeline/line-scheduler.ts';
import { evaluate } from './pipeline/remote-commands.ts';
import { ScriptTraits } from '../dispatch/scripts/script-traits.ts';
import { type RowCommand, RowHandler } from './row-handler.ts';
import { WatchedStreams } from './watched-streams.ts';
import { ClientCommand } from './client-command.ts';
import { ForwardServer } from './forward-server.ts';
import type { Server } from '../dispatch/server-state.ts';
import { SeveralRows } from './several-rows.ts';
import { ChainNode } from './pipeline/chain-node.ts';
import type { Replica } from '../repl/replica/replica.ts';
import type { RowInterest } from '../repl/feeds/row-interest.ts';
import { SoleReplica } from './sole-replica.ts';
import { SoleRunner } from './sole-runner.ts';
import { whenDurable } from '../engine/store.ts';
import type { SharedRows } from '../dispatch/cluster/shared-rows.ts';
import { asksEveryNode } from '../dispatch/cluster/shard.ts';
import { SystemChanges } from './system/system-change.ts';
import { SystemRows } from './system/system-rows.ts';
import { keyIndexes } from '../commands/table.ts';
import type { RouteView } from './route.ts';
import { NodeRouteView } from './route-view.ts';
import { NO_MARKS } from './transaction-runner.ts';
import type { LongAnswers } from './long-answers.ts';
import type { RemoteStreams } from './remote-streams.ts';
import { waitForCopies } from './written-copies.ts';
import type { TransferDeps } from './write-in-parts.ts';
import { RowAffinity } from '../repl/transactions/row-affinity.ts';
import type { Topology } from '../cluster/topology.ts';
import type { Peers } from '../cluster/peers.ts';
import { SHARED_ROWS } from '../dispatch/node-services.ts';
import { CommandRelay } from './relay/relay.ts';
import { SentScripts } from './sent-scripts.ts';
import { ClusterRouter } from './cluster-router.ts';
import type { CapabilitySet } from '../schema/capabilities.ts';

export class ClusterRunner implements SeveralRowsDeps, SharedRows {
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
  readonly longAnswers: LongAnswers;
  readonly systemRows: SystemRows;
  private readonly systemChanges: SystemChanges;
  readonly server: Server;
  private readonly host: ClusterDeps;
  readonly view: ClusterView;
  readonly relay: CommandRelay;
  readonly sent: SentScripts;
  readonly requestTimeoutMs: () => number;
  private readonly keyspace: ClusterKeyspace;
  readonly several: SeveralRows;
  readonly lines: LineScheduler;
  readonly router: ClusterRouter;
  readonly traits: ScriptTraits;
  readonly levels: ClusterLevels;
  /**
   * `underWay` counts the writes of this node's clients that are in flight. `transactions` counts their writing
   * transactions since the node started.
   */
  readonly writes = { underWay: 0, transactions: 0 };
  readonly sole: SoleRunner | undefined;
  readonly chain: ChainNode | undefined;
  /** Serves commands that other nodes forward. */
  readonly forwardServer: ForwardServer;
  private readonly planned = new Planned();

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
    local?: { readonly replica: Replica; readonly interest: RowInterest };
    transfers: TransferDeps;
    streams: RemoteStreams;
    longAnswers: LongAnswers;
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
    this.longAnswers = options.longAnswers;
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
      running: options.transfers.running,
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
      stampMs: () => stampMs(clock),
      sleep: (ms) => sleep(timers, ms),
      libraries: () => this.systemRows.libraries(),
      known: () => this.systemRows.known,
    });
    const followPolicies = ({ policies, epoch, features }: Topology): void =>
      server.keyspace.linkedKeys.follow(policies, epoch, features.includes('linked'));
    if (view.topology !== undefined) followPolicies(view.topology);
    view.onTopology(followPolicies);
    server.hooks.provide(SHARED_ROWS, this);
    this.several = new SeveralRows({ runs: this, host: this.host, keyspace: this.keyspace });
    this.traits = new ScriptTraits({
      commandOf: (name) => this.host.table.get(name),
      sourceOf: (kind, name) => (kind === 'digest' ? server.scripts.find(name)?.body : server.functions.codeOf(name)),
    });
    const { local, batches: proposer } = options;
    if (local !== undefined) {
      const { levels, systemRows } = this;
      const { replica } = local;
      const sole = new SoleReplica({ ...local, server, view, coordinator });
      this.sole = new SoleRunner({ server, sole, levels, claims: replica.claims, systemRows });
      this.chain = proposer && new ChainNode({ replica, server, table: this.host.table, sole, levels, proposer });
    }
    this.lines = new LineScheduler({
      runs: this,
      server,
      view,
      proposer,
      chain: this.chain,
      transact: async (client, calls, isOneWrite) => {
        const running = isOneWrite
          ? this.several.writeTogether(client, calls)
          : this.several.changeTogether(client, calls);
        const results = await this.host.orError(running);
        return results instanceof Run ? calls.map((): Ran => results) : results;
      },
    });
    this.router = new ClusterRouter(this, this.host, this.several);
    server.hooks.provide(ROUTER, this.router);
    this.forwardServer = new ForwardServer({
      forwarder: this.forwarder,
      handler: this.handler,
      publisher: server.publisher,
      transactions,
      standIn: standInFor(server, { isResp3: false, database: 0 }),
      coordinator,
      routeView,
      relay,
      runner: this.several.runner,
      forwardedReads: this.several.forwardedReads,
      table: options.host.table,
      isMember: () => view.topology !== undefined,
    });
  }

  get self(): number {
    return this.view.self;
  }

  /** Answers EVALUATE for a node with these capabilities. Throws `DamagedError`. */
  evaluate(payload: Uint8Array, asker: CapabilitySet | undefined): Promise<Uint8Array> {
    const { server, host, coordinator, lines } = this;
    return evaluate({ server, table: host.table, coordinator, runner: lines.runner, asker }, payload);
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

  hasMajority(row: RowName): boolean {
    return hasHealthyMajority(this.view, slotOfRow(row));
  }

  async runAsTransaction(run: ClientCommand, isInParts: boolean): Promise<Run> {
    const { client, row, level } = run;
    if (isWrite(run.command)) client.cluster.noteUnlistedWrite();
    const isAbove = run.command.access !== 'read' && this.levels.isAbove(level, row);
    const beyond = isAbove ? () => level : NOTHING_BEYOND;
    const ran = await this.host.orError(
      this.several.runner.transact(client, new Map([[row, NO_MARKS]]), [run], beyond, isInParts),
    );
    return onlyRun(ran);
  }

  readAtCoordinator(run: ClientCommand): Promise<Run | undefined> {
    const { client, row, level, deadlineMs } = run;
    const lacked = { row, isAlone: true, takesAnyCopy: level.takesAnyCopy === true, mayStream: run.mayStream };
    return this.several.forwardedReads.forward(client, run, lacked, deadlineMs);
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
      ...this.sole?.counts,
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

  readonly rest = (): Promise<void> => tickEnd(this.server.env.timers);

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

  /** Requires: the words name a command. */
  commandOf(words: Args): AnyCommand {
    return this.host.table.resolve(words) as AnyCommand;
  }

  rowAt(database: number, args: Args, i: number): RowName {
    const physical = this.server.keyspace.physicalDatabase(database);
    return rowNameOf(physical, args.bytes, args.starts[i] as number, args.ends[i] as number);
  }

  // --- for clients that wait ---------------------------------------------------------------------------------------

  /** Returns the command's reply on an empty database: a nil reply, or an error if its arguments are invalid. */
  onNoRows(client: Client, command: AnyCommand, args: Args): Reply {
    const { handler } = this;
    handler.begin(client.database);
    for (const i of keyIndexes(command, args)) handler.given.give(this.rowAt(client.database, args, i), undefined);
    return handler.run({ command, args, database: client.database }, client).reply;
  }

  /** Makes a try on the local store. Returns undefined, and has done nothing, unless this node is the sole replica of its keys. */
  runAsSoleReplica(client: Client, command: AnyCommand, words: Args): Promise<Run> | undefined {
    const { sole } = this;
    if (sole?.admits(client, command, words) !== true) return undefined;
    const { env, publisher, keyspace } = this.server;
    const run = new Run();
    const outcome = sole.run(run, client, command, words, env.clock.wallMs(), false);
    // A miss may keep a cursor open until it is loaded.
    if (typeof outcome === 'object') outcome.load().catch(() => undefined);
    if (outcome !== true) return undefined;
    run.reply = ownBytes(run.reply);
    publisher.announce(run);
    return whenDurable(keyspace.store, sole.sequence).then(() => run);
  }

  async runUncounted(client: Client, words: Args): Promise<Reply> {
    const { publisher, env } = this.server;
    const command = this.commandOf(words);
    const sinceUs = env.clock.monotonicUs();
    const run = await this.runPart(client, words);
    if (command.access !== 'read') void publisher.publish(client, command, words, run, sinceUs);
    return run.reply;
  }

  /** Runs a read, write or transaction on behalf of another command, which publishes the run or drops it. */
  runPart(client: Client, words: Args, beyond = NOTHING_BEYOND): Promise<Run> {
    const command = this.commandOf(words);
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
    return run.whenEnded();
  }

  readLong(client: Client, words: Args, timeoutMs: number): Promise<Reply> {
    const command = this.commandOf(words);
    const row = this.rowAt(client.database, words, 1);
    const run = new ClientCommand(this, client, command, words, row, this.coordinator.nowMs() + timeoutMs);
    run.level = QUORUM;
    run.mayBeLong = run.mayStream = true;
    run.read();
    return whenSettled(run);
  }

  /** Like `runUncounted`, for a read of keys at the client's level, which may take several ticks. */
  readUncounted(client: Client, words: Args): Promise<Reply> {
    const command = this.commandOf(words);
    const { planned } = this;
    planOf(command, words, planned);
    if (planned.kind === plan.READ) return this.several.readPart(client, command, words).then(({ reply }) => reply);
    const run = this.part(client, command, words, planned.keyAt);
    run.mayBeLong = true;
    run.start();
    return whenSettled(run);
  }

  // --- whole databases, functions and users ------------------------------------------------------------------------

  /**
   * Runs a command on whole databases, or on ACL users or function libraries. The caller must not change `words` until
   * the command ends.
   */
  async runOnWhole(client: Client, command: AnyCommand, words: Args): Promise<Run> {
    const { systemRow } = command;
    const { clock } = this.server.env;
    const startUs = clock.monotonicUs();
    const run =
      systemRow === undefined
        ? new Run(await this.keyspace.run(client, command, words))
        : await this.runOnSystemRow(client, command, systemRow, words);
    run.workUs = clock.monotonicUs() - startUs;
    run.wasElsewhere = true;
    return run;
  }

  /** Runs a command on a key of the system database, which is replicated like any other key. */
  private async runOnSystemRow(client: Client, command: AnyCommand, key: Uint8Array, words: Args): Promise<Run> {
    let last = new Run();
    const attempt = async (): Promise<Reply> => {
      const run = this.part(client, command, words, rowNameOf(SYSTEM_DATABASE, key, 0, key.length));
      if (command.access === 'read') run.read();
      else run.change();
      last = await run.whenEnded();
      return last.reply;
    };
    if (command.access === 'read') return joinedRun(await attempt(), [last]);
    const isShard = asksEveryNode(client);
    const patienceMs = this.requestTimeoutMs();
    const reply = await this.systemChanges.run(command, words, { isShard, patienceMs }, attempt);
    await this.server.shared.rereadEverywhere();
    return joinedRun(reply, [last]);
  }
}
