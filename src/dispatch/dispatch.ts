/**
 * The dispatcher: from the arguments of a request to its reply.
 *
 * ```
 * words → row of the table → checks (arity, authentication, MULTI) → handler over a view → commit → reply
 *                                                       Miss: load the block, run again ──┘
 * ```
 *
 * A handler whose rows are in memory runs, commits and answers within one synchronous tick, so single commands and EXEC
 * are isolated without locks. A command that must wait (for a block on disk, for compaction to catch up, for a pause to
 * end) takes the slow path, with a copy of its arguments. So does a long-running script: see busy-script.ts.
 */

import { INDEXED_DATABASE } from '../keyspace/rows/row-key.ts';
import { type Store, whenDurable } from '../engine/store.ts';
import { tickEnd } from '../env/env.ts';
import { LongWrite } from '../keyspace/cells/long-write.ts';
import { activity } from '../util/activity.ts';
import { announce } from './observe/subjects.ts';
import { budget } from '../util/budget.ts';
import { Miss } from '../keyspace/rows/miss.ts';
import type { View } from '../keyspace/rows/view.ts';
import { PausedView, ScriptInTheWay } from '../keyspace/rows/paused-view.ts';
import type { Keyspace } from '../keyspace/rows/keyspace.ts';
import { Args } from '../commands/args.ts';
import { isNothing, BLOCKED_HOST, hasLeft } from './blocking/blocked-clients.ts';
import { type AnyCommand, type Client, type ClientContext, QueuedRun } from './client.ts';
import { countLookups, mayShowRows } from './effects/collector.ts';
import { Run } from './effects/run.ts';
import { type ClusterDeps, ROUTER, type Router, type SolePath } from './cluster/router.ts';
import { errorReplyOf } from './error-reply.ts';
import { asFault, checkArguments, checkReply, guarded, HandlerFault } from './handler-faults.ts';
import { endExpired } from './expired-reads.ts';
import { runManyKeys } from './many-keys.ts';
import { splittableKeys } from '../commands/by-key.ts';
import { standInFor } from './no-connection.ts';
import { Resting } from './scripts/lua-host.ts';
import { CommandError } from '../commands/errors.ts';
import { localOnly, OVERLOADED } from '../commands/errors-cluster.ts';
import { AFTER_PENDING, type AfterPending, PendingReply, whenSettled } from './pending-reply.ts';
import { Refusals, unknownCommand } from './refusals.ts';
import { ErrorReply, NULL_ARRAY, ownBytes, type Reply } from '../commands/reply.ts';
import { overTicks } from '../commands/sliced.ts';
import type { Server } from './server-state.ts';
import { WritePace } from './write-pace.ts';
import { CommandTable } from '../commands/table.ts';
import { enqueue, forgetTransaction, queuedKeys, refuseQueued, transactionCommands } from './transaction.ts';
import type { Hooked } from '../util/hooks.ts';
import { LOCAL_RUNNER } from './local-runner.ts';

/** Limit for a handler that starts over after each miss: each round loads at least one more block. */
const MAX_ROUNDS = 100_000;

/** The outcome of a command on the slow path; `parked`: it waits for other clients. */
interface Done {
  /** When the last run of the handler began. Absent for a script, which holds up others from its start. */
  readonly sinceUs?: number;
  readonly reply: Reply | Promise<Reply>;
  readonly sequence: number;
  readonly parked?: Promise<Reply>;
}

/** A script that has started over this often pauses at the next missing block instead. */
const SLOW_ROUNDS = 32;

/** A sole replica cannot pause a command at a missing block. After this many, the command takes its usual route. */
const MAX_SOLE_LOADS = 8;

/** Commands within this many microseconds share one reading of the wall clock, which counts milliseconds. */
const WALL_CLOCK_STEP_US = 250;

/** Why a command takes the slow path. */
type Cause = Miss | Resting | 'many-keys';

const OVERLOADED_REPLY = new ErrorReply(OVERLOADED);

export class Dispatcher {
  readonly table: CommandTable<ClientContext>;
  private readonly refusals: Refusals;
  private readonly server: Server;
  private readonly keyspace: Keyspace;
  private readonly store: Store;
  private readonly pace: WritePace;
  /** The view of commands that answer within one tick; they never overlap, so one is enough. */
  private view: View;
  /** Likewise their run, so that a command allocates none. */
  private run = new Run();
  private sequence = 0;
  private readonly clusterHook: Hooked<Router>;
  /**
   * When the previous command ended, which is taken as the start of this one to save a clock reading; 0: there is
   * none.
   */
  private endedUs = 0;
  private lastWallMs = 0;
  /** When `lastWallMs` was read, on the monotonic clock. */
  private wallAtUs = -Infinity;
  /** Likewise their long changes. A command that has to run again takes this with it. */
  private long: LongWrite;

  constructor(server: Server, rows: readonly AnyCommand[]) {
    this.clusterHook = server.hooks.use(ROUTER);
    this.server = server;
    this.keyspace = server.keyspace;
    this.store = server.keyspace.store;
    // As on a full disk, the other replicas are a majority without a node that is late for its log.
    this.pace = new WritePace(this.store, server.env.timers, () => server.cluster?.isLogStuck === true);
    this.view = server.keyspace.newView();
    this.long = this.newLongWrite();
    server.busy.view = this.view;
    const runQueued = (view: View, run: QueuedRun, context: ClientContext): void => this.runQueued(view, run, context);
    this.table = new CommandTable([...rows, ...transactionCommands(server, runQueued)]);
    this.refusals = new Refusals(server, this.table);
    server.hooks.provide(LOCAL_RUNNER, {
      run: (client, words) => this.runLater(client, this.table.resolve(words) as AnyCommand, words),
      deleteIndexed: (client, keys) => {
        const standIn = standInFor(server, { isResp3: false, database: INDEXED_DATABASE });
        standIn.isSource = client.isSource;
        return this.runLater(standIn, this.table.get('del') as AnyCommand, Args.ofList(['del', ...keys]));
      },
    });
    server.hooks.provide(BLOCKED_HOST, {
      readFor: ({ protocol, database }, words) => {
        const standIn = standInFor(server, { isResp3: protocol === 3, database });
        return this.orError(this.runLater(standIn, this.table.resolve(words) as AnyCommand, words));
      },
      errorReplyOf: (thrown) => errorReplyOf(thrown, this.server.env.log),
      whenDurable: (sequence) => whenDurable(this.store, sequence),
    });
  }

  private newLongWrite(): LongWrite {
    return new LongWrite({ keyspace: this.keyspace, rest: () => this.pace.rest() });
  }

  private get cluster(): Router | undefined {
    return this.clusterHook.provider;
  }

  /** What a `Router` needs from the dispatcher. */
  clusterDeps(): ClusterDeps {
    const { server, table } = this;
    return {
      server,
      table,
      admit: (client, args, run) => this.admitInner(client, args, run),
      runLocally: (queued, context) => {
        const run = new QueuedRun(queued);
        this.runQueued(this.view, run, context);
        return run;
      },
      orError: (promised) => promised.catch((thrown: unknown) => new Run(errorReplyOf(thrown, server.env.log))),
    };
  }

  /**
   * The highest store sequence that the command which has just answered read or wrote: its reply must wait for that
   * to be durable. A promised reply has already waited when it settles.
   */
  sequenceToAwait(): number {
    return this.sequence;
  }

  /** Runs one command of a client; `follows`: it comes right after the previous one. Requires: args.count ≥ 1. */
  execute(client: Client, given: Args, follows = false): Reply | Promise<Reply> | PendingReply | AfterPending {
    this.sequence = 0;
    if (!follows) this.endedUs = 0;
    const { server } = this;
    const args = server.renamed === undefined || client.isSource ? given : server.renamed.withOwnName(given);
    const command = this.table.resolve(args);
    const refusal = this.refusals.of(client, command, args);
    if (refusal !== undefined || command === undefined)
      return this.reject(client, command, refusal ?? unknownCommand(args));
    if (command.unwrap !== undefined) return this.executeWrapped(client, command.unwrap, args);
    if (client.queue !== undefined && command.isNeverQueued !== true) {
      const misplaced = this.cluster?.misplacedLevel(client);
      if (misplaced !== undefined) return refuseQueued(client, command, misplaced);
      return enqueue(server, client, command, args);
    }
    if (this.cluster?.mustWait(client, command, args) === true) return AFTER_PENDING;
    const ofLinks = this.keyspace.linkedKeys.isOn ? server.links?.writes.check(client, command, args) : undefined;
    if (typeof ofLinks === 'object') return this.reject(client, command, ofLinks);
    const delay = this.delayOf(client, command, args);
    if (ofLinks !== undefined) return ofLinks(this.runLater(client, command, args.copy(), delay));
    if (delay !== undefined || this.waitsForScript(client, command))
      return this.runLater(client, command, args.copy(), delay);
    return this.route(client, command, args);
  }

  private delayOf(client: Client, command: AnyCommand, args: Args): Promise<void> | undefined {
    const { server } = this;
    return (
      server.observer.before(client, command, args) ??
      client.afterRead ??
      this.pace.untilWritable(command) ??
      server.eviction.untilRoom(client, command) ??
      server.blocked.shared?.holdsBack(client, command, args)
    );
  }

  /** Takes the inner command of KV.EXPLAIN through the checks and delays of `execute`, and then calls `run`. */
  private async admitInner(client: Client, given: Args, run: Parameters<ClusterDeps['admit']>[2]): Promise<Reply> {
    const { server, refusals } = this;
    const args = server.renamed?.withOwnName(given) ?? given;
    const command = this.table.resolve(args);
    const refusal = refusals.of(client, command, args);
    if (refusal !== undefined || command === undefined) return refusal ?? unknownCommand(args);
    const ofLinks = this.keyspace.linkedKeys.isOn ? server.links?.writes.check(client, command, args) : undefined;
    if (typeof ofLinks === 'object') return ofLinks;
    const { once } = client.cluster;
    const runDelayed = (): Reply | Promise<Reply> => {
      client.cluster.once = once;
      const reply = refusals.afterWait(client, command, args) ?? run(command, args);
      client.cluster.once = undefined;
      return reply;
    };
    const reply = this.delayOf(client, command, args)?.then(runDelayed) ?? run(command, args);
    return await (ofLinks?.(reply) ?? reply);
  }

  /**
   * Whether admission control may refuse the command. A transaction is admitted or refused as a whole, at its EXEC.
   * WATCH is never refused, because the EXEC in the same pipeline would then run unguarded.
   */
  isLoad(client: Client, args: Args): boolean {
    const command = this.commandOf(client, args);
    if (command === undefined || !client.authenticated) return false;
    if (client.queue !== undefined) return command.runs === 'queue';
    return (command.access !== 'none' || command.flags.includes('readonly')) && command.marksClient !== true;
  }

  /** Refuses a command because the node is overloaded. */
  refuse(client: Client, args: Args): ErrorReply {
    this.sequence = 0;
    return this.reject(client, this.commandOf(client, args), OVERLOADED_REPLY);
  }

  private reject(client: Client, command: AnyCommand | undefined, refusal: ErrorReply): ErrorReply {
    const error = refuseQueued(client, command, refusal);
    this.server.observer.rejected(client, command, error);
    return error;
  }

  /** The command that `execute` would run. Returns undefined if the request is invalid. */
  private commandOf(client: Client, given: Args): AnyCommand | undefined {
    for (let inner = given; ;) {
      const args = this.server.renamed?.withOwnName(inner) ?? inner;
      const command = this.table.resolve(args);
      if (command?.unwrap === undefined) return command;
      if (args.count < -command.arity) return undefined;
      try {
        inner = command.unwrap(args, client.context);
      } catch (thrown) {
        if (thrown instanceof CommandError) return undefined;
        throw thrown;
      } finally {
        client.cluster.once = undefined;
      }
    }
  }

  private waitsForScript(client: Client, command: AnyCommand): boolean {
    const { busy } = this.server;
    return busy.isOn && busy.holdsBack(command, client.queue, this.store.keptBytes);
  }

  /** Runs the inner command of a wrapping one. */
  private executeWrapped(
    client: Client,
    unwrap: NonNullable<AnyCommand['unwrap']>,
    args: Args,
  ): ReturnType<Dispatcher['execute']> {
    try {
      return this.execute(client, unwrap(args, client.context));
    } catch (thrown) {
      return errorReplyOf(thrown, this.server.env.log);
    } finally {
      client.cluster.once = undefined;
    }
  }

  /** `loads`: how often the command has waited for the disk at a sole replica. */
  private route(client: Client, command: AnyCommand, args: Args, loads = 0): Reply | Promise<Reply> | PendingReply {
    const { cluster } = this;
    if (command.runs === 'queue') this.refusals.markRevoked(client);
    if (cluster?.takes(command) === true) {
      const { sole } = cluster;
      // Earlier commands of the connection must take effect first.
      if (client.cluster.count === 0 && sole?.admits(client, command, args) === true) {
        const own = this.runAsSoleReplica(sole, client, command, args, loads);
        if (own !== undefined) return own;
      }
      this.endedUs = 0;
      const reply = this.startShared(cluster, client, command, args);
      if (reply !== undefined) return reply;
    } else if (client.cluster.count > 0 && command.inPipeline === 'in-turn' && cluster !== undefined) {
      this.endedUs = 0;
      return cluster.entries.addLocal({
        client,
        command,
        args: args.copy(),
        startUs: this.server.env.clock.monotonicUs(),
      });
    } else {
      const mistake = cluster?.standaloneLevelError(client, command, args);
      if (mistake !== undefined) return this.failed(client, command, new CommandError(mistake));
    }
    return this.runNow(client, command, args);
  }

  /** Errors are replies, now and later. `undefined`: this node must run it on its own. */
  private startShared(
    cluster: Router,
    client: Client,
    command: AnyCommand,
    args: Args,
  ): Reply | Promise<Reply> | PendingReply | undefined {
    try {
      const parked =
        command.blocks === undefined ? undefined : this.server.blocked.shared?.start(client, command, args);
      const reply = parked ?? cluster.carryOut(client, command, args, this.server.env.clock.monotonicUs());
      // Whatever EXEC answers, the transaction is over.
      if (reply !== undefined && command.runs === 'queue') forgetTransaction(client);
      return reply instanceof Promise ? this.orError(reply) : reply;
    } catch (thrown) {
      return this.failed(client, command, thrown);
    }
  }

  /** Like `runNow`, in a cluster. Returns undefined if the command must take its usual route. */
  private runAsSoleReplica(
    sole: SolePath,
    client: Client,
    command: AnyCommand,
    args: Args,
    loads: number,
  ): Reply | Promise<Reply> | undefined {
    const { server, run } = this;
    const startUs = this.endedUs > 0 ? this.endedUs : server.env.clock.monotonicUs();
    const outcome = sole.run(run, client, command, args, this.wallMs(startUs), true);
    if (outcome instanceof Miss) {
      // A miss may keep a cursor open until it is loaded. A failure to load shows again in the next attempt.
      const loaded = this.prefetch(client, command, args, outcome).catch(() => undefined);
      return loads < MAX_SOLE_LOADS ? this.runLater(client, command, args.copy(), loaded, loads + 1) : undefined;
    }
    if (!outcome) return undefined;
    const { reply } = run;
    const { sequence } = sole;
    const served = this.publish(client, command, args, run);
    this.endedUs = server.observer.after(client, command, args, startUs, reply);
    this.sequence = sequence;
    if (served === undefined) return reply;
    const kept = ownBytes(reply);
    return Promise.all([served, whenDurable(this.store, sequence)]).then(() => kept);
  }

  private runNow(client: Client, command: AnyCommand, args: Args): Reply | Promise<Reply> {
    const { server, view, run } = this;
    const startUs = this.endedUs > 0 ? this.endedUs : server.env.clock.monotonicUs();
    if (command.byKey !== undefined && this.keyspace.areManyKeys(splittableKeys(command, args)))
      return this.runAgain(client, command, args.copy(), 'many-keys', startUs);
    this.begin(run, view, command, client, this.wallMs(startUs));
    let reply: Reply | Promise<Reply>;
    try {
      reply = this.runHandler(run, view, command, args, client.context);
      view.showsBytes = mayShowRows(command, reply);
      this.commit(view, client, command);
      const parked = this.park(view, client, command, args, reply);
      void this.publish(client, command, args, run);
      if (parked !== undefined) return parked;
    } catch (thrown) {
      view.closeStreams();
      if (thrown instanceof Miss || thrown instanceof Resting) {
        return this.runAgain(client, command, args.copy(), thrown, startUs);
      }
      reply = this.runFailed(client, command, args, run, thrown);
    }
    if (reply instanceof Promise) return this.finishLater(client, command, args.copy(), reply, startUs);
    this.endedUs = server.observer.after(client, command, args, startUs, reply);
    return reply;
  }

  /** Starts a run, which drops whatever an earlier one has staged and collected. */
  private begin(run: Run, view: View, command: AnyCommand, client: Client, wallMs: number, long = this.long): void {
    run.clear();
    // A script reads rows one after another, perhaps over several ticks.
    view.waitsForHeld = command.access !== 'read' || command.meetsOtherRows !== undefined;
    view.long = view.holder = long;
    view.begin(client.database, wallMs);
    // EXEC and scripts use the replies of their commands, or may drop them.
    view.mayStream = command.runs === undefined && client.connection.takesStreams === true;
  }

  /** The wall clock, read again only if the monotonic clock has advanced: each reading costs as much as a look-up. */
  private wallMs(nowUs: number): number {
    if (nowUs - this.wallAtUs >= WALL_CLOCK_STEP_US) {
      this.lastWallMs = this.server.env.clock.wallMs();
      this.wallAtUs = nowUs;
    }
    return this.lastWallMs;
  }

  /** Throws `Miss` before it has changed anything, and the command then starts over. */
  private commit(view: View, client: Client, command: AnyCommand): void {
    this.sequence = view.sequenceSeen;
    if (command.access === 'read') {
      if (this.cluster?.isAlone !== false) endExpired(this.server, view);
      return;
    }
    if (this.cluster?.isAlone === false && changesRows(view)) throw new CommandError(localOnly(command.name));
    const written = this.keyspace.commit(view);
    if (command.runs === 'queue') forgetTransaction(client);
    if (written > this.sequence) this.sequence = written;
    if (written === 0 || (view.flushes.size === 0 && view.databases === undefined)) return;
    this.server.tracking.flushed(client);
    this.server.blocked.databasesChanged(view);
  }

  /**
   * Requires: it is the tick of the commit, so no change can have been missed. A standalone node serves the waiters at
   * once, and a member of a cluster by the time that the promise resolves.
   */
  private publish(client: Client, command: AnyCommand, args: Args, run: Run): Promise<void> | undefined {
    for (const part of run.parts) if (part instanceof QueuedRun) this.publishQueued(client, part);
    return this.server.publisher.publish(client, command, args, run, Infinity);
  }

  private publishQueued(client: Client, run: QueuedRun): void {
    const { env, observer, publisher } = this.server;
    const { queued, promised, workUs } = run;
    const { command, args } = queued;
    const startUs = env.clock.monotonicUs() - workUs;
    if (promised === undefined) {
      publisher.finishQueued(client, queued, run, startUs);
      return;
    }
    void publisher.publish(client, command, args, run, Infinity, true);
    void promised.then((reply) => observer.after(client, command, args, startUs, reply, workUs));
  }

  /**
   * Parks a blocking command that has found nothing. Returns undefined if it should reply instead. Throws
   * `CommandError`.
   */
  private park(
    view: View,
    client: Client,
    command: AnyCommand,
    args: Args,
    reply: Reply | Promise<Reply>,
  ): Promise<Reply> | undefined {
    if (command.blocks === undefined || reply instanceof Promise || !isNothing(reply)) return undefined;
    return this.server.blocked.park(client, command, args, view);
  }

  /** Runs a handler that could not finish until it does. */
  private async runAgain(
    client: Client,
    command: AnyCommand,
    args: Args,
    cause: Cause,
    startUs: number,
  ): Promise<Reply> {
    let settled: Reply;
    let sequence = 0;
    const { clock } = this.server.env;
    let blockedUs = clock.monotonicUs() - startUs;
    const { long } = this;
    this.long = this.newLongWrite();
    try {
      const reply = await this.untilDone(client, command, args, cause, { startUs, long }).finally(() => long.end());
      if (reply.parked !== undefined) return await reply.parked;
      blockedUs = Math.max(blockedUs, clock.monotonicUs() - (reply.sinceUs ?? startUs));
      sequence = reply.sequence;
      settled = reply.reply instanceof Promise ? await reply.reply : reply.reply;
    } catch (thrown) {
      settled = this.failed(client, command, thrown);
    }
    await this.server.waits.during('disk', client.id, whenDurable(this.store, sequence));
    this.server.observer.after(client, command, args, startUs, settled, undefined, blockedUs);
    return settled;
  }

  private async untilDone(
    client: Client,
    command: AnyCommand,
    args: Args,
    cause: Cause,
    { startUs, long }: { readonly startUs: number; readonly long: LongWrite },
  ): Promise<Done> {
    if (cause instanceof Resting) return await this.untilScriptEnds(client, command, args, cause, startUs);
    if (cause === 'many-keys') return await this.runByKey(client, command, args, long);
    const { busy, env } = this.server;
    let isInTheWay = cause instanceof ScriptInTheWay;
    if (!isInTheWay) await this.awaitMiss(client, cause, this.prefetch(client, command, args, cause));
    let slow: View | undefined;
    try {
      for (let round = 0; round < MAX_ROUNDS; round++) {
        if (isInTheWay) while (busy.isOn && !busy.isTold(env.clock.monotonicUs())) await busy.whenWoken();
        // A long change that was there before the script is not thrown away for it.
        const refused = long.isHolding && command.runs === undefined ? undefined : this.refusals.ofBusyScript(command);
        if (refused !== undefined) return { reply: refuseQueued(client, command, refused), sequence: 0 };
        const { view, run } = this;
        if (round >= SLOW_ROUNDS && !busy.isOn) busy.slowView = slow = view;
        this.begin(run, view, command, client, env.clock.wallMs(), long);
        let load: Promise<void>;
        try {
          const sinceUs = env.clock.monotonicUs();
          return { ...this.runOnce(client, command, args, view, run), sinceUs };
        } catch (thrown) {
          view.closeStreams();
          if (thrown instanceof Resting) return await this.untilScriptEnds(client, command, args, thrown, startUs);
          if (!(thrown instanceof Miss))
            return { reply: this.runFailed(client, command, args, run, thrown), sequence: 0 };
          isInTheWay = thrown instanceof ScriptInTheWay;
          // The script may be waiting for these rows.
          if (isInTheWay) long.release();
          load = this.awaitMiss(client, thrown, thrown.load());
        }
        await load;
      }
    } finally {
      if (busy.slowView === slow) busy.slowView = undefined;
    }
    throw new Error(`${command.name} did not complete after ${MAX_ROUNDS} restarts`);
  }

  private async runByKey(client: Client, command: AnyCommand, args: Args, long: LongWrite): Promise<Done> {
    const { busy, env } = this.server;
    while (busy.isOn && !busy.isTold(env.clock.monotonicUs())) await busy.whenWoken();
    if (busy.isOn) return { reply: new ErrorReply(busy.text), sequence: 0 };
    const view = this.keyspace.newView();
    this.begin(new Run(), view, command, client, env.clock.wallMs(), long);
    view.mayStream = false;
    return await runManyKeys(this.server, {
      command,
      args,
      view,
      runPart: (run, part) => this.runHandler(run, view, command, part, client.context) as Reply,
      finish: (run) => {
        const sinceUs = env.clock.monotonicUs();
        activity.begin(this.server.stats.commands.of(command).cause);
        this.commit(view, client, command);
        void this.publish(client, command, args, run);
        return { reply: run.reply, sequence: this.sequence, sinceUs };
      },
    });
  }

  private awaitMiss({ id }: Client, miss: Miss, loaded: Promise<void>): Promise<void> {
    return miss.awaits === 'work' ? loaded : this.server.waits.during(miss.awaits, id, loaded);
  }

  /** Throws `Miss`, `Resting`. */
  private runOnce(client: Client, command: AnyCommand, args: Args, view: View, run: Run): Done {
    activity.begin(this.server.stats.commands.of(command).cause);
    announce(this.server.stats.commands, command, args);
    const reply = this.runHandler(run, view, command, args, client.context);
    this.commit(view, client, command);
    const parked = this.park(view, client, command, args, reply);
    void this.publish(client, command, args, run);
    if (parked !== undefined) return { reply: null, sequence: 0, parked };
    return { reply: reply instanceof Promise ? reply : ownBytes(reply), sequence: this.sequence };
  }

  /**
   * Resumes a paused script tick by tick (busy-script.ts). If it misses a block it starts over, and remains the busy
   * script.
   */
  private async untilScriptEnds(
    client: Client,
    command: AnyCommand,
    args: Args,
    cause: Resting,
    startUs: number,
  ): Promise<Done> {
    const { server, view, run, keyspace } = this;
    const { busy, env } = server;
    this.run = new Run();
    server.busy.view = this.view = keyspace.newView();
    const letGo = this.store.keepFound();
    const paused = new PausedView(view, () => busy.whenWoken());
    let resting = cause;
    let isAnew = false;
    let isLong = false;
    let rounds = 0;
    try {
      for (;;) {
        if (!isAnew) busy.begin(resting, { view, args, startUs });
        if (!isLong && busy.isTold(env.clock.monotonicUs())) {
          isLong = true;
          env.log.warn('a script has been running for longer than busy-reply-threshold', { script: cause.run.name });
          busy.wake();
        }
        keyspace.paused = paused;
        await ((isAnew ? undefined : resting.awaited?.()) ?? tickEnd(env.timers));
        // This tick may have read nothing since the slice, and sends its replies only at its end.
        await tickEnd(env.timers);
        keyspace.paused = undefined;
        busy.checkGoOn();
        let load: Promise<void>;
        try {
          if (isAnew) {
            run.clear();
            view.begin(client.database, env.clock.wallMs());
          }
          return this.runOnce(client, command, args, view, run);
        } catch (thrown) {
          if (thrown instanceof Resting) {
            if (isAnew && resting.isKilled) thrown.isKilled = true;
            resting = thrown;
            isAnew = false;
            continue;
          }
          if (!(thrown instanceof Miss))
            return { reply: this.runFailed(client, command, args, run, thrown), sequence: 0 };
          isAnew = true;
          load = thrown.load();
        }
        await load;
        if (resting.isKilled) return { reply: resting.killedReply, sequence: 0 };
        if (++rounds > MAX_ROUNDS) throw new Error(`${command.name} did not complete after ${MAX_ROUNDS} restarts`);
      }
    } finally {
      keyspace.paused = undefined;
      letGo();
      busy.end();
    }
  }

  private runHandler(
    run: Run,
    view: View,
    command: AnyCommand,
    args: Args,
    context: ClientContext,
  ): Reply | Promise<Reply> {
    const { collector, tracking, blocked } = this.server;
    const { client } = context;
    if (command.blocks !== undefined && hasLeft(client, command, args)) return NULL_ARRAY;
    view.expiryMs = this.server.following.expiryMs(client, command, view.nowMs);
    budget.begin();
    budget.isOn = true;
    try {
      checkArguments(args);
      const isSliced = command.run === undefined || command.isLong?.(view, args) === true;
      if (isSliced) countLookups(run, view, command);
      const reply = isSliced
        ? this.runSliced(view, command, args, context)
        : collector.run(run, view, command, args, context, tracking.isActive || blocked.count > 0 ? 'all' : 'none');
      if (reply instanceof Promise) return guarded(reply, command.name, this.server.env.log);
      if (command.runs !== 'queue') checkReply(reply);
      return reply;
    } catch (thrown) {
      throw asFault(thrown, command.name, this.server.env.log);
    } finally {
      budget.isOn = false;
    }
  }

  private async prefetch(client: Client, command: AnyCommand, args: Args, miss: Miss): Promise<void> {
    const keys = queuedKeys(client, command, args);
    // The head of a single key has been read, or is what was missed.
    if (keys.length <= 1 || miss.awaits === 'work') await miss.load();
    else await Promise.all([miss.load(), ...keys.map((key) => this.keyspace.prefetch(client.database, key))]);
  }

  private async finishLater(
    client: Client,
    command: AnyCommand,
    args: Args,
    promised: Promise<Reply>,
    startUs: number,
  ): Promise<Reply> {
    const sequence = this.sequence;
    const blockedUs = this.server.env.clock.monotonicUs() - startUs;
    const reply = await this.orError(promised);
    await whenDurable(this.store, sequence);
    this.server.observer.after(client, command, args, startUs, reply, undefined, blockedUs);
    return reply;
  }

  private async runLater(
    client: Client,
    command: AnyCommand,
    args: Args,
    delay?: Promise<void>,
    loads = 0,
  ): Promise<Reply> {
    const { once } = client.cluster;
    const sinceUs = this.server.env.clock.monotonicUs();
    await delay;
    await this.pace.untilWritable(command);
    const { busy, env } = this.server;
    while (this.waitsForScript(client, command) && !busy.isTold(env.clock.monotonicUs())) await busy.whenWoken();
    if (client.connection.queuedUs !== undefined) client.connection.queuedUs += env.clock.monotonicUs() - sinceUs;
    const refused = this.refusals.afterWait(client, command, args);
    if (refused !== undefined) return refuseQueued(client, command, refused);
    client.cluster.once = once;
    this.endedUs = 0;
    const reply = this.route(client, command, args, loads);
    client.cluster.once = undefined;
    if (reply instanceof Promise) return await reply;
    if (reply instanceof PendingReply) return await whenSettled(reply);
    const sequence = this.sequence;
    const kept = ownBytes(reply);
    await whenDurable(this.store, sequence);
    return kept;
  }

  /** Runs a sliced read: in one tick if it needs neither the disk nor a pause, else slice by slice. */
  private runSliced(shown: View, command: AnyCommand, args: Args, context: ClientContext): Reply | Promise<Reply> {
    const view = this.keyspace.newView();
    view.waitsForHeld = false;
    const { clock, timers } = this.server.env;
    view.begin(context.client.database, clock.wallMs());
    view.mayStream = shown.mayStream;
    view.expiryMs = this.server.following.expiryMs(context.client, command, view.nowMs);
    const words = args.copy();
    const slices = (command.runSliced as NonNullable<AnyCommand['runSliced']>)(view, words, context);
    const first = slices.next();
    // A scan shows whatever was written before it began.
    shown.sequenceSeen = this.store.lastSequence;
    if (first.done === true) return first.value;
    return overTicks(slices, first.value, timers);
  }

  /** Like `errorReplyOf`. An EXEC that fails has ended its transaction all the same. */
  private failed(client: Client, command: AnyCommand, thrown: unknown): ErrorReply {
    if (command.runs === 'queue') forgetTransaction(client);
    return errorReplyOf(thrown, this.server.env.log);
  }

  /** Like `failed`, if the handler or its commit has thrown. */
  private runFailed(client: Client, command: AnyCommand, args: Args, run: Run, thrown: unknown): ErrorReply {
    const reply = this.failed(client, command, thrown);
    if (thrown instanceof HandlerFault) run.clear();
    else run.dropChanges();
    void this.publish(client, command, args, run);
    return reply;
  }

  /** Every promise of a reply passes here: what a handler throws later is its reply, and never ends the process. */
  private orError(promised: Promise<Reply>): Promise<Reply> {
    return promised.catch((thrown: unknown) => errorReplyOf(thrown, this.server.env.log));
  }

  private runQueued(view: View, run: QueuedRun, context: ClientContext): void {
    const { command, args, denied } = run.queued;
    if (denied !== undefined) {
      run.reply = denied;
      return;
    }
    const { env, collector } = this.server;
    const startUs = env.clock.monotonicUs();
    let reply: Reply | Promise<Reply>;
    view.long?.checkTime?.(startUs);
    try {
      checkArguments(args);
      // A client may begin to wait for a key, or to track it, while a later script of this EXEC pauses.
      announce(this.server.stats.commands, command, args);
      reply = collector.run(run, view, command, args, context, 'all');
    } catch (thrown) {
      if (thrown instanceof Miss || thrown instanceof Resting) throw thrown;
      // A command on rows may be half staged, so its unexpected exception abandons the whole EXEC.
      reply = errorReplyOf(command.access === 'none' ? asFault(thrown, command.name, env.log) : thrown, env.log);
    }
    if (reply instanceof Promise) run.promised = this.orError(guarded(reply, command.name, env.log));
    else run.reply = reply;
    run.workUs = env.clock.monotonicUs() - startUs;
  }
}

/** Whether the view changes rows: shared rows change only by their registers, never by this node alone. */
function changesRows(view: View): boolean {
  return view.flushes.size > 0 || view.databases !== undefined || (view.rowCount > 0 && view.staged().length > 0);
}
