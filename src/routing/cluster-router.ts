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
 * - The effects of a command are published at the client's node, wherever the handler runs (dispatch/effects/).
 */

import { unreachable } from '../util/assert.ts';
import { slotOf } from '../schema/slot.ts';
import type { ClusterView } from '../cluster/cluster-view.ts';
import { levelText } from '../repl/coordinator/level.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { loneRowNameOf } from '../keyspace/rows/row-namer.ts';
import { Args } from '../commands/args.ts';
import { isWrite } from '../commands/command.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import { showsUses } from '../dispatch/eviction-control.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import type { ClusterDeps, Router } from '../dispatch/cluster/router.ts';
import { isOnDatabases, plan, Planned, planOf } from './cluster-plan.ts';
import type { ClusterLevels } from '../dispatch/cluster/cluster-levels.ts';
import { atMajority, FLUSH_AT_MAJORITY, levelOfExec, NOT_JOINED, WRITTEN_IN_PART } from '../commands/errors-cluster.ts';
import { AFTERWARDS, type ExecPart, planExec } from './exec-plan.ts';
import type { PendingReply } from '../dispatch/pending-reply.ts';
import { ErrorReply, OK, type Reply } from '../commands/reply.ts';
import { joinedRun, type Run } from '../dispatch/effects/run.ts';
import { orderOf } from './pipeline/pipeline-order.ts';
import type { LineScheduler } from './pipeline/line-scheduler.ts';
import { joinsLine, LineEntries } from './pipeline/line-entries.ts';
import { ClientCommand } from './client-command.ts';
import type { Server } from '../dispatch/server-state.ts';
import type { SeveralRows } from './several-rows.ts';
import type { SoleRunner } from './sole-runner.ts';
import { movedText } from '../dispatch/cluster/shard.ts';
import { keyIndexes } from '../commands/table.ts';
import { forgetTransaction } from '../dispatch/transaction.ts';
import type { Order } from '../dispatch/cluster/client-cluster.ts';

/** A placeholder key in slot 0, for checks that depend only on the number of replicas. */
const ANY_ROW: RowName = '\0\0\0';

interface RouterDeps extends SeveralRowsDeps {
  readonly lines: LineScheduler;
  readonly sole: SoleRunner | undefined;
  requestTimeoutMs(): number;
  runPart(client: Client, words: Args): Promise<Run>;
}

export class ClusterRouter implements Router {
  readonly sole: SoleRunner | undefined;
  readonly entries: LineEntries;
  private readonly runs: RouterDeps;
  private readonly host: ClusterDeps;
  private readonly server: Server;
  private readonly view: ClusterView;
  private readonly levels: ClusterLevels;
  private readonly several: SeveralRows;
  private readonly planned = new Planned();
  /** The value of `cluster-pipeline-order`. */
  private order: Order = 'all';

  constructor(runs: RouterDeps, host: ClusterDeps, several: SeveralRows) {
    this.runs = runs;
    this.host = host;
    this.server = host.server;
    this.view = runs.view;
    this.levels = runs.levels;
    this.several = several;
    this.sole = runs.sole;
    this.entries = new LineEntries(runs, host, several);
    host.server.config.follow('cluster-pipeline-order', (order) => {
      this.order = order;
    });
  }

  takes(command: AnyCommand): boolean {
    return command.access !== 'none' && !this.isAlone;
  }

  get isAlone(): boolean {
    return !this.view.isShared && this.view.topology !== undefined;
  }

  mustWait(client: Client, command: AnyCommand, args: Args): boolean {
    if (client.cluster.count === 0) return false;
    const pipeline = this.runs.lines.pipelineOf(client);
    const mayJoin = pipeline.order === 'all' && !this.isAlone;
    if (command.inPipeline !== undefined) return !mayJoin || !this.entries.mayStartEarly(client);
    // EXEC forgets the watched keys, and an earlier PFCOUNT would then write one of them (count-cache.ts).
    if (command.runs === 'queue') return !mayJoin || client.watched.length > 0 || !this.entries.takesExec(client);
    if (command.access === 'none' || command.blocks !== undefined) return true;
    const { planned } = this;
    planOf(command, args, planned);
    // The client would be told of its own earlier write of a key, and drop what it has just read.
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
    if ((kind !== plan.READ && kind !== plan.ROWS) || !joinsLine(command)) return false;
    const { keyspace } = this.server;
    if (keyspace.areManyKeys(args.count) && keyspace.areManyKeys(keyIndexes(command, args).length)) return false;
    return !this.isSplit(client, command, args);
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
        if (this.server.eviction.isOn && showsUses(command) && !this.runs.transactions.hasCopy(row)) {
          return this.counted(client, command, args, startUs, (words) =>
            this.readAtReplica(client, command, words, row),
          );
        }
        const run = new ClientCommand(
          this.runs,
          client,
          command,
          args,
          row,
          startUs / 1_000 + this.runs.requestTimeoutMs(),
        );
        run.startInOrder(startUs, orderOf(client, this.order));
        return run;
      }
      case plan.READ:
        return this.counted(client, command, args, startUs, (words) => this.several.read(client, command, words));
      case plan.EXEC:
        return this.exec(client, command, args, startUs);
      case plan.KEYSPACE:
        return this.counted(client, command, args, startUs, (words) => this.runs.runOnWhole(client, command, words));
      case plan.ROWS:
        if (this.isSplit(client, command, args)) {
          return this.counted(client, command, args, startUs, (words) =>
            this.runEach(client, command.eachPairAs as string, words),
          );
        }
        return this.counted(client, command, args, startUs, (words) =>
          this.several.change(client, command, words, this.levels.beyondOf(client)),
        );
      default:
        return unreachable(planned.kind);
    }
  }

  /** Runs a read at a replica of its key, or here if none is reachable. */
  private async readAtReplica(client: Client, command: AnyCommand, args: Args, row: RowName): Promise<Run> {
    const forwarded = await this.runs.readAtCoordinator(this.runs.part(client, command, args, row));
    return forwarded ?? (await this.runs.runPart(client, args));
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

  /**
   * Whether an MSET runs as one SET for each key. It does if every key is written at a level below quorum, because an
   * MSET cannot be atomic at such a level.
   */
  isSplit(client: Client, command: AnyCommand, args: Args): boolean {
    if (command.eachPairAs === undefined || args.count % 2 === 0) return false;
    for (let i = 1; i < args.count; i += 2) {
      const row = this.runs.rowAt(client.database, args, i);
      if (!this.levels.isBelow(this.levels.levelOf(client, row, false), row)) return false;
    }
    return true;
  }

  private runEach(client: Client, name: string, args: Args): Promise<Run> {
    const command = this.host.table.get(name) as AnyCommand;
    const parts: Promise<Run>[] = [];
    for (let i = 1; i < args.count; i += 2) {
      const run = this.runs.part(client, command, Args.of(name, args.at(i), args.at(i + 1)), 1);
      run.start();
      parts.push(run.whenEnded());
    }
    return Promise.all(parts).then((runs) => joinedRun(replyOfParts(runs.map(({ reply }) => reply)), runs));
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

  /** Runs `work` on a copy of the arguments, and then publishes its run. */
  private async counted(
    client: Client,
    command: AnyCommand,
    args: Args,
    startUs: number,
    work: (words: Args) => Promise<Run>,
  ): Promise<Reply> {
    const words = args.copy();
    const { writes } = this.runs;
    // An EXEC is not counted as a write in flight here, because it might contain only reads. If it does write, its
    // transaction is counted instead.
    const isChange =
      command.runs !== 'queue' && isWrite(command) && !this.server.scripts.isReadOnlyCall(command, words);
    if (isChange) writes.underWay++;
    let run: Run;
    try {
      run = await work(words);
    } finally {
      if (isChange) writes.underWay--;
    }
    await this.server.publisher.finish(client, { command, args: words }, run, startUs);
    return run.reply;
  }

  private refuse(client: Client, command: AnyCommand, args: Args, startUs: number, error: string): Reply {
    const reply = new ErrorReply(error);
    this.server.observer.after(client, command, args, startUs, reply);
    return reply;
  }

  // --- levels that cannot be met -----------------------------------------------------------------------------------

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
    const rows = keyIndexes(command, args).map((i) => this.runs.rowAt(client.database, args, i));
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
