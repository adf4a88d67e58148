/**
 * Runs multi-key commands, scripts and EXEC in a cluster. Each becomes parallel reads, a write of one key, or a
 * transaction (transaction-runner.ts).
 *
 * A script or SORT may name further keys while it runs. The command then runs again with those keys added.
 */

import { forEachInSlices, SLICE_ITEMS } from '../util/in-slices.ts';
import { type Level, QUORUM } from '../repl/coordinator/level.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import { MAX_ROWS } from '../repl/transactions/transaction.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import { Args } from '../commands/args.ts';
import type { AnyCommand as Command, Client, QueuedCommand } from '../dispatch/client.ts';
import type { ClusterDeps } from '../dispatch/cluster/router.ts';
import type { ClusterKeyspace } from './scans/cluster-keyspace.ts';
import { isScript, mayMeetOtherRows } from './cluster-plan.ts';
import { type Beyond, NOTHING_BEYOND } from '../dispatch/cluster/cluster-levels.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import {
  DAMAGED_ROW,
  ELEMENT_TOO_LARGE,
  IN_PARTS,
  NO_QUORUM,
  notAtomic,
  OTHER_ROWS,
  OVERLOADED,
  TOO_LARGE,
  TOO_LARGE_TO_READ,
  TOO_LONG_TO_SEND,
  TOO_MANY_KEYS,
  UNCERTAIN,
  UNREAD,
} from '../commands/errors-cluster.ts';
import { AFTERWARDS, type ExecPart } from './exec-plan.ts';
import { ExecRun } from './exec-run.ts';
import type { MarkedRows } from './codecs/transaction-codec.ts';
import { isFaultText } from '../dispatch/handler-faults.ts';
import { isStandIn } from '../dispatch/no-connection.ts';
import { errorTextOf, execRun, failedRun, onlyRun, type Ran, Run } from '../dispatch/effects/run.ts';
import { ForwardedReads } from './forwarded-reads.ts';
import { ErrorReply } from '../commands/reply.ts';
import type { RowCommand } from './row-handler.ts';
import { type Fetch, SeveralReads } from './several-reads.ts';
import { RoamingScripts } from '../dispatch/scripts/roaming-scripts.ts';
import type { SentScripts } from './sent-scripts.ts';
import type { Server } from '../dispatch/server-state.ts';
import { keyIndexes } from '../commands/table.ts';
import type { Write } from './route.ts';
import {
  callsFunctions,
  declaresNoKey,
  mustRunHere,
  NO_MARKS,
  TransactionRunner,
  transactionWrite,
  unmarked,
} from './transaction-runner.ts';
import { callsOf, type OrderedCommand, regroup } from './pipeline/pipeline-order.ts';

const AT_QUORUM = (): Level => QUORUM;

/**
 * Errors that a transaction of pipelined commands can get. Those in `OF_NODES` are caused by the state of the cluster,
 * so they apply to all scripts on the same keys. Those in `OF_ONE` may be caused by a single command.
 */
const OF_NODES: ReadonlySet<string> = new Set([NO_QUORUM, OVERLOADED]);
const OF_ONE: readonly string[] = [TOO_LARGE, ELEMENT_TOO_LARGE, DAMAGED_ROW, IN_PARTS];

function isOfOne({ reply }: Run): boolean {
  if (!(reply instanceof ErrorReply)) return false;
  const { message } = reply;
  return OF_ONE.some((start) => message.startsWith(start)) || isFaultText(message);
}

/** How many times a read may run again with further keys, if its keys depend on the values that it reads. */
const MAX_ROUNDS = 64;

export class SeveralRows {
  private readonly runs: SeveralRowsDeps;
  private readonly host: ClusterDeps;
  private readonly server: Server;
  private readonly keyspace: ClusterKeyspace;
  private readonly reader: SeveralReads;
  readonly roaming: RoamingScripts;
  private readonly sent: SentScripts;
  /** Forwards reads of large collections that this node lacks, and serves such reads for other nodes. */
  readonly forwardedReads: ForwardedReads;
  readonly runner: TransactionRunner;

  constructor({ runs, host, keyspace }: { runs: SeveralRowsDeps; host: ClusterDeps; keyspace: ClusterKeyspace }) {
    this.runs = runs;
    this.host = host;
    this.server = host.server;
    this.keyspace = keyspace;
    this.reader = new SeveralReads(runs, host);
    this.roaming = new RoamingScripts(this.server.scripts);
    this.sent = runs.sent;
    this.runner = new TransactionRunner({
      runs,
      server: this.server,
      keyspace,
      roaming: this.roaming,
      sent: this.sent,
    });
    this.forwardedReads = new ForwardedReads(runs, host.server, (client, { command, args }, mayStream) =>
      // A forwarded read can run at quorum, because the client's node has already heard from as many replicas as the
      // client's level requires.
      this.read(client, command, args, AT_QUORUM, mayStream),
    );
  }

  /**
   * Reads the command's keys in parallel, each at its level, then runs the handler. A script that reads several keys
   * runs as a transaction instead, so that it sees a snapshot.
   */
  async read(
    client: Client,
    command: Command,
    args: Args,
    asked = this.runs.levels.ofReads(client),
    mayStream = client.connection.takesStreams === true,
  ): Promise<Run> {
    const levelOf = isScript(command) || command.marksClient === true ? AT_QUORUM : asked;
    try {
      await this.prepare(client, [{ command, args }]);
      return await this.readRows(client, command, args, { levelOf, mayStream: mayStream && !isScript(command) });
    } finally {
      client.wholeAnswers = undefined;
    }
  }

  /** Like `read`, on behalf of another command of the client. */
  readPart(client: Client, command: Command, args: Args): Promise<Run> {
    return this.readRows(client, command, args, { levelOf: this.runs.levels.ofReads(client), mayStream: false });
  }

  private async readRows(
    client: Client,
    command: Command,
    args: Args,
    { levelOf, mayStream }: { levelOf: Fetch['levelOf']; mayStream: boolean },
  ): Promise<Run> {
    const { database } = client;
    if (callsFunctions(command)) await this.runs.systemRows.followFunctions();
    const rows = new Set(keyIndexes(command, args).map((i) => this.runs.rowAt(database, args, i)));
    if (rows.size > MAX_ROWS) return failedRun(TOO_MANY_KEYS);
    if (isScript(command) && rows.size > 1) return this.transactOne(client, command, args, rows);
    const call = { command, args, database, mayStream };
    let deadlineMs = this.runs.deadlineMs();
    const states = new Map<RowName, Uint8Array | undefined>();
    let wanted = [...rows];
    // A read at level `session` is not forwarded, because another node would not know which versions the session has
    // seen.
    const isOfSession = wanted.some((row) => levelOf(row).name === 'session');
    let mayForward = !isStandIn(client) && !isOfSession && !mustRunHere(client, [call]);
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const ran = await this.reader.read(client, call, { wanted, states, deadlineMs, levelOf, mayForward });
      if (ran === 'changing' || (ran instanceof Run && errorTextOf(ran) === TOO_LARGE_TO_READ)) {
        // The keys keep changing, or a changing collection is too large to fetch. A transaction holds them for the read.
        return this.transactOne(client, command, args, new Set([...states.keys(), ...wanted]));
      }
      if (ran instanceof Run) return ran;
      if ('lacked' in ran) {
        const lacked = { row: ran.lacked, isAlone: false, takesAnyCopy: false, mayStream };
        const run = await this.forwardedReads.forward(client, this.sent.whole(call), lacked, deadlineMs);
        // If the reply does not fit into a message, this node must fetch the values and make the reply itself.
        if (run !== undefined && errorTextOf(run) !== TOO_LONG_TO_SEND) return run;
        mayForward = false;
        continue;
      }
      if (ran.missed === undefined) {
        await this.keyspace.tell(client, ran.wanted);
        deadlineMs = this.runs.deadlineMs();
        wanted = [];
        continue;
      }
      wanted = [...ran.missed];
      if (states.size + wanted.length > MAX_ROWS) return failedRun(TOO_MANY_KEYS);
      if (isScript(command) && states.size + wanted.length > 1) {
        return this.transactOne(client, command, args, [...states.keys(), ...wanted]);
      }
    }
    return failedRun(notAtomic(command.name));
  }

  /**
   * Shows the scripts among `calls` in MONITOR, and fetches the sources that this node lacks. A script is shown now so
   * that it precedes the commands that it calls. Those commands are shown at the node that runs the script.
   */
  private prepare(client: Client, calls: readonly QueuedCommand[]): Promise<unknown> | undefined {
    const { monitors, scripts, wallClockUs } = this.server;
    if (monitors.active && !isStandIn(client)) {
      for (const { command, args } of calls) if (isScript(command)) monitors.show(client, args, wallClockUs.now());
    }
    return scripts.exchange.bring(calls);
  }

  /** Runs a command that may write several keys. The command runs as a transaction unless it needs only one key. */
  async change(client: Client, command: Command, args: Args, beyond: Beyond): Promise<Run> {
    const { database } = client;
    const call = { command, args, database };
    const rows = args.count > SLICE_ITEMS ? await this.rowsInSlices(call) : this.rowsOf(call);
    const [row] = rows.keys();
    const readOnly = this.oneKeyReadOf(call);
    if (readOnly !== undefined && row !== undefined && beyond(row) === undefined) {
      const run = this.runs.part(client, readOnly, Args.ofList([readOnly.name, ...args.from(1).words()]), 1);
      run.mayBeLong = true;
      run.read();
      return run.whenEnded();
    }
    await this.prepare(client, [call]);
    if (this.isOneKeyWrite(client, call, rows) && !this.isRead([call], row, beyond)) {
      const run = await this.changeOneRow(client, command, args, beyond);
      if (errorTextOf(run) !== OTHER_ROWS) return run;
      if (isScript(command)) this.roaming.note(call);
    }
    return onlyRun(await this.runner.transact(client, rows, [call], beyond));
  }

  /** Returns the read-only form of the command, if it has one for these arguments and that reads a single key. */
  private oneKeyReadOf({ command, args }: RowCommand): Command | undefined {
    const name = command.readOnlyForm?.(args);
    const readOnly = name === undefined ? undefined : (this.host.table.get(name) as Command);
    return readOnly === undefined || mayMeetOtherRows(readOnly, args) ? undefined : readOnly;
  }

  /**
   * Returns the write that `change` would route first, for KV.EXPLAIN. Returns undefined if the command would only
   * read.
   */
  writeOf(client: Client, command: Command, args: Args, beyond: Beyond): Write | undefined {
    const call = { command, args, database: client.database };
    const rows = this.rowsOf(call);
    const [row] = rows.keys();
    if (row !== undefined && beyond(row) === undefined && command.readOnlyForm?.(args) !== undefined) return undefined;
    if (row === undefined || !this.isOneKeyWrite(client, call, rows)) return transactionWrite(client, rows, [call]);
    return { kind: 'command', ...this.sent.whole(call), row, level: beyond(row) ?? QUORUM, isFastPathDeclined: false };
  }

  rowsOf(call: RowCommand): MarkedRows {
    const { command, args, database } = call;
    const rows = new Map<RowName, readonly RowMark[]>();
    for (const i of keyIndexes(command, args)) rows.set(this.runs.rowAt(database, args, i), NO_MARKS);
    const likely = rows.size === 0 && isScript(command) ? this.roaming.whereaboutsOf(call) : undefined;
    if (likely !== undefined)
      rows.set(typeof likely === 'number' ? this.runs.rowAt(database, args, likely) : likely, NO_MARKS);
    return rows;
  }

  private async rowsInSlices({ command, args, database }: RowCommand): Promise<MarkedRows> {
    const { runs } = this;
    const rows = new Map<RowName, readonly RowMark[]>();
    await forEachInSlices(keyIndexes(command, args), runs.rest, (i) =>
      rows.set(runs.rowAt(database, args, i), NO_MARKS),
    );
    return rows;
  }

  /** Whether the command declares one key and is not known to use others, so that it may need no transaction. */
  private isOneKeyWrite(client: Client, call: RowCommand, rows: MarkedRows): boolean {
    if (rows.size !== 1 || call.command.meetsOtherRows === 'always' || mustRunHere(client, [call])) return false;
    return !(isScript(call.command) && (this.roaming.has(call) || declaresNoKey(call)));
  }

  /** Whether commands that are no plain reads are expected to store nothing. Above `quorum` they run as writes. */
  private isRead(calls: readonly RowCommand[], row: RowName | undefined, beyond: Beyond): boolean {
    return row !== undefined && beyond(row) === undefined && calls.every((call) => this.runs.seemsToRead(call));
  }

  private async transactOne(
    client: Client,
    command: Command,
    args: Args,
    rows: Iterable<RowName>,
    beyond = NOTHING_BEYOND,
  ): Promise<Run> {
    const marked = new Map([...rows].map(unmarked));
    return onlyRun(await this.runner.transact(client, marked, [{ command, args, database: client.database }], beyond));
  }

  /**
   * Runs a command that declares one key, such as a script, as a write of that key. Resolves to the error OTHER_ROWS if
   * the command turns out to need more keys.
   */
  private changeOneRow(client: Client, command: Command, args: Args, beyond: Beyond): Promise<Run> {
    const known = this.sent.whole({ command, args, database: client.database });
    const keyAt = keyIndexes(known.command, known.args)[0] as number;
    const run = this.runs.part(client, known.command, known.args, keyAt);
    run.level = beyond(run.row) ?? QUORUM;
    run.change();
    return run.whenEnded();
  }

  /**
   * Runs pipelined commands of one client as one transaction. Returns the result of each, or undefined if nothing was
   * changed and they must run separately.
   */
  async changeTogether(client: Client, ordered: readonly OrderedCommand[]): Promise<Ran[] | undefined> {
    const calls = ordered.flatMap(callsOf);
    const rows = new Map<RowName, readonly RowMark[]>();
    for (const each of ordered) for (const row of each.rows) rows.set(row, NO_MARKS);
    await this.prepare(client, calls);
    const isOptional = !calls.every(({ command }) => isScript(command));
    const deadlineMs = this.runs.deadlineMs();
    const hasExec = ordered.some(({ group, batching }) => group !== undefined && batching === 'transaction');
    const { ran, written } = await this.runner.run({ client, rows, calls, deadlineMs, isOptional, hasExec });
    if (!this.runner.onlyReads(calls)) client.cluster.noteUnlistedWrite();
    if (!(ran instanceof Run)) return written.length === 0 && ran.some(isOfOne) ? undefined : regroup(ordered, ran);
    const error = errorTextOf(ran) ?? '';
    if (error === UNCERTAIN)
      return ordered.map((each) => failedRun(this.runner.onlyReads(callsOf(each)) ? UNREAD : error));
    return !isOptional && OF_NODES.has(error) ? ordered.map(() => ran) : undefined;
  }

  /** Like `changeTogether`, for writes of one key. As in MULTI, they become one write of that key, and need no lock. */
  async writeTogether(client: Client, ordered: readonly OrderedCommand[]): Promise<Ran[] | undefined> {
    const calls = ordered.flatMap(callsOf);
    const { runs: deps } = this;
    if (deps.handler.large.isLargeRequest(calls)) return undefined;
    const row = ordered[0]?.row as RowName;
    const plan = { rows: new Map([unmarked(row)]), calls, places: [] };
    const ran = await new Promise<Ran>((ended) => {
      new ExecRun({ deps, client, plan, row, onlyReads: false, deadlineMs: deps.deadlineMs(), ended }).start();
    });
    if (!(ran instanceof Run)) return regroup(ordered, ran);
    return errorTextOf(ran) === UNCERTAIN ? ordered.map(() => ran) : undefined;
  }

  /** Like `execRows`, for the only part of a queue. */
  execPart(client: Client, part: ExecPart, beyond: Beyond): Promise<Ran> {
    const run = (): Promise<Ran> => this.execRows(client, part, beyond);
    return this.prepare(client, part.calls)?.then(run) ?? run();
  }

  /** Runs the commands that use keys in one atomic part of a MULTI queue (exec-plan.ts). */
  private execRows(client: Client, planned: ExecPart, beyond: Beyond): Promise<Ran> {
    const { rows, calls } = planned;
    if (rows.size + calls.length === 0) return Promise.resolve([]);
    // A script that must run at this node is run as a transaction even on one key, because a write of one key could be
    // forwarded to another node.
    const hasScripts = calls.some(({ command }) => isScript(command));
    if (
      rows.size !== 1 ||
      (hasScripts && mustRunHere(client, calls)) ||
      this.runs.handler.large.isLargeRequest(calls)
    ) {
      return this.runner.transact(client, rows, calls, beyond);
    }
    const [row] = rows.keys();
    if (this.isRead(calls, row, beyond)) return this.runner.transact(client, rows, calls, beyond);
    const isWritten = calls.some(({ command }) => command.access !== 'read');
    const plan = hasScripts ? { ...planned, calls: calls.map((call) => this.sent.whole(call)) } : planned;
    return new Promise((ended) => {
      const deadlineMs = this.runs.deadlineMs();
      const done = (ran: Ran): void => {
        // A script has used keys that it did not declare. Nothing has been written yet, so run the commands again as a
        // transaction.
        if (errorTextOf(ran) === OTHER_ROWS) {
          ended(this.runner.transact(client, rows, calls, beyond));
        } else if (errorTextOf(ran) === IN_PARTS) ended(this.runner.transact(client, rows, calls, beyond, true));
        else if (isWritten && !(ran instanceof Run)) ended(this.runner.confirmed(ran, rows.keys(), beyond, deadlineMs));
        else ended(ran);
      };
      const onlyReads = this.runner.onlyReads(calls);
      new ExecRun({ deps: this.runs, client, plan, row: row as RowName, onlyReads, deadlineMs, ended: done }).start();
    });
  }

  /** Runs an EXEC, whose queue was split into atomic parts (exec-plan.ts), one part after another. */
  async exec(
    client: Client,
    queue: readonly QueuedCommand[],
    parts: readonly ExecPart[],
    { startUs, beyond }: { readonly startUs: number; readonly beyond: Beyond },
  ): Promise<Run> {
    const runs: Run[] = [];
    await this.prepare(client, queue);
    for (const part of parts) {
      const ran = await this.execRows(client, part, beyond);
      if (ran instanceof Run && runs.length === 0) return ran;
      for (const [i, place] of part.places.entries()) {
        const queued = queue[runs.length] as QueuedCommand;
        let run: Run;
        if (ran instanceof Run) run = i === 0 ? ran : new Run(ran.reply);
        else if (place >= 0) run = ran[place] as Run;
        else if (place === AFTERWARDS) run = await this.runs.runOnWhole(client, queued.command, queued.args);
        else run = await this.runKeyless(client, queued);
        runs.push(run);
        this.server.publisher.finishQueued(client, queued, run, startUs);
      }
    }
    return execRun(runs);
  }

  private async runKeyless({ context }: Client, queued: QueuedCommand): Promise<Run> {
    const run = this.host.runLocally(queued, context);
    run.reply = (await run.promised) ?? run.reply;
    return run;
  }
}
