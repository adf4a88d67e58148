/**
 * Commands on several rows in a cluster: reads in parallel, changes as transactions, and the parts of EXEC.
 *
 * The rows that a script or SORT needs may be known only while it runs: missing ones are added, and it runs again.
 */

import type { Answer } from '../../cluster/bus.ts';
import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { MemberId } from '../../cluster/member.ts';
import { type Level, levelText, QUORUM } from '../../repl/coordinator/level.ts';
import type { TrackedRequest } from '../../repl/forwarding/tracked-request.ts';
import { type RowName, slotOfRow } from '../../keyspace/rows/row-name.ts';
import { MAX_ROWS } from '../../repl/transactions/transaction.ts';
import type { TransactionOutcome, TransactionRun } from '../../repl/transactions/transaction-run.ts';
import type { Version } from '../../keyspace/versions/version.ts';
import type { RowMark } from '../../keyspace/rows/row.ts';
import { Args } from '../../commands/args.ts';
import type { AnyCommand as Command, Client, QueuedCommand } from '../client.ts';
import type { ClusterKeyspace } from './scans/cluster-keyspace.ts';
import { type Beyond, NOTHING_BEYOND } from './cluster-levels.ts';
import type { ClusterDeps, SeveralRowsDeps } from './cluster-deps.ts';
import {
  DAMAGED_ROW,
  type Failure,
  failureText,
  NO_QUORUM,
  notAtomic,
  notEverywhere,
  OTHER_ROWS,
  OVERLOADED,
  TOO_LARGE,
  TOO_LARGE_TO_READ,
  TOO_MANY_KEYS,
  TOO_MANY_ROUNDS,
  UNCERTAIN,
  UNREAD,
} from '../../commands/errors-cluster.ts';
import { AFTERWARDS, type ExecPart, ExecRun } from './exec-run.ts';
import { type ForwardedCommand, outcomeOf } from './codecs/forward-codec.ts';
import {
  decodeTransaction,
  encodeTransaction,
  isForwardable,
  isOneSlot,
  type MarkedRows,
  readTransactionReply,
  type TransactionReply,
} from './codecs/transaction-codec.ts';
import { isFaultText } from '../handler-faults.ts';
import { isStandIn, standInFor } from '../no-connection.ts';
import { TOLD } from '../observe/observer.ts';
import { ForwardedReads } from './forwarded-reads.ts';
import { isScript, LocalTransaction } from './local-transaction.ts';
import { whenSettled } from '../pending-reply.ts';
import { ErrorReply, NULL_ARRAY, type Reply } from '../../commands/reply.ts';
import type { RowCommand } from './row-handler.ts';
import { type Bringing, SeveralReads } from './several-reads.ts';
import { RoamingScripts } from '../scripts/roaming-scripts.ts';
import { ServedTransaction } from './served-transaction.ts';
import { SentScripts } from './sent-scripts.ts';
import type { Server } from '../server-state.ts';
import { keyIndexes } from '../../commands/table.ts';

const AT_QUORUM = (): Level => QUORUM;

const NO_MARKS: readonly RowMark[] = [];

/** Errors of a transaction that do not depend on what it does, and those that one command may have brought upon others. */
const OF_NODES: ReadonlySet<string> = new Set([NO_QUORUM, OVERLOADED]);
const OF_ONE: ReadonlySet<string> = new Set([TOO_LARGE, DAMAGED_ROW]);

const NOTHING: ReadonlyMap<RowName, Version> = new Map();

/** Looks commands up in the table; undefined: one of them is unknown. */
type Resolve = (commands: readonly ForwardedCommand[]) => readonly RowCommand[] | undefined;

/** Rounds in which a read whose keys depend on values may run again with the rows that it has missed. */
const MAX_ROUNDS = 64;

type Lacked = TransactionRun['lacked'];

/** The node that runs a transaction, and one of its rows: if that node has not begun, the row's owners are tried. */
interface Place {
  readonly row: RowName;
  readonly target: MemberId;
}

export class SeveralRows {
  private readonly runs: SeveralRowsDeps;
  private readonly host: ClusterDeps;
  private readonly server: Server;
  private readonly keyspace: ClusterKeyspace;
  private readonly reader: SeveralReads;
  private readonly roaming: RoamingScripts;
  private readonly sent: SentScripts;
  /** Reads that other nodes run for this one, and the other way round. */
  readonly forwardedReads: ForwardedReads;

  constructor({ runs, host, keyspace }: { runs: SeveralRowsDeps; host: ClusterDeps; keyspace: ClusterKeyspace }) {
    this.runs = runs;
    this.host = host;
    this.server = host.server;
    this.keyspace = keyspace;
    this.reader = new SeveralReads(runs, host);
    this.roaming = new RoamingScripts(this.server.scripts);
    this.sent = new SentScripts(this.server.scripts, host.table);
    this.forwardedReads = new ForwardedReads(runs, host.server, (client, { command, args }) =>
      // The client's node has heard from as many owners as the level wants.
      this.read(client, command, args, AT_QUORUM),
    );
  }

  /**
   * Reads the rows in its words, each at its level, in parallel, then runs the handler. A script that reads several rows is
   * a transaction instead, so that it sees a snapshot.
   */
  async read(client: Client, command: Command, args: Args, asked = this.runs.levels.ofReads(client)): Promise<Reply> {
    const levelOf = isScript(command) || command.marksClient === true ? AT_QUORUM : asked;
    try {
      await this.prepare(client, [{ command, args }]);
      return await this.readRows(client, command, args, levelOf);
    } finally {
      client.wholeAnswers = undefined;
    }
  }

  private async readRows(client: Client, command: Command, args: Args, levelOf: Bringing['levelOf']): Promise<Reply> {
    const { database } = client;
    if (callsFunctions(command)) await this.runs.systemRows.followFunctions();
    const rows = new Set(keyIndexes(command, args).map((i) => this.runs.rowAt(database, args, i)));
    if (rows.size > MAX_ROWS) return new ErrorReply(TOO_MANY_KEYS);
    if (isScript(command) && rows.size > 1) return this.transactOne(client, command, args, rows);
    const call = { command, args, database };
    const deadlineMs = this.runs.deadlineMs();
    const states = new Map<RowName, Uint8Array | undefined>();
    let wanted = [...rows];
    let likely: RowName[] = [];
    // Another node would not know what the session has seen.
    const isOfSession = wanted.some((row) => levelOf(row).name === 'session');
    let mayForward = !isStandIn(client) && !isOfSession && !this.isLocal(client, [call]);
    for (let round = 0; round < MAX_ROUNDS; round++) {
      const ran = await this.reader.read(client, call, { wanted, states, deadlineMs, levelOf, mayForward });
      if ('reply' in ran) {
        const { reply } = ran;
        if (!(reply instanceof ErrorReply && reply.message === TOO_LARGE_TO_READ)) return reply;
        // It keeps changing here, and cannot be sent whole: a lock holds it still.
        return this.transactOne(client, command, args, new Set([...states.keys(), ...wanted]));
      }
      if ('lacked' in ran) {
        const lacked = { row: ran.lacked, isAlone: false, takesAnyCopy: false };
        const reply = await this.forwardedReads.forward(client, this.sent.whole(call), lacked, deadlineMs);
        if (reply !== undefined) return reply;
        mayForward = false;
        continue;
      }
      if (ran.missed === undefined) {
        likely = [...likely, ...(await this.keyspace.tell(client, ran.wanted))];
        wanted = [];
        continue;
      }
      wanted = [...new Set([...ran.missed, ...likely])];
      if (states.size + wanted.length > MAX_ROWS) return new ErrorReply(TOO_MANY_KEYS);
      if (isScript(command) && states.size + wanted.length > 1) {
        return this.transactOne(client, command, args, [...states.keys(), ...wanted]);
      }
      likely = [];
    }
    return new ErrorReply(notAtomic(command.name));
  }

  /**
   * Shows scripts in MONITOR, before what they run: that is seen at the node that runs them. Fetches those that this node
   * does not know by name.
   */
  private prepare(client: Client, calls: readonly QueuedCommand[]): Promise<unknown> | undefined {
    const { monitors, scripts, wallClockUs } = this.server;
    if (monitors.active && !isStandIn(client)) {
      for (const { command, args } of calls) if (isScript(command)) monitors.show(client, args, wallClockUs.now());
    }
    return scripts.exchange.bring(calls);
  }

  /** Runs a command that changes several rows as a transaction. */
  async change(client: Client, command: Command, args: Args, beyond: Beyond): Promise<Reply> {
    const { database } = client;
    const rows = new Map<RowName, readonly RowMark[]>();
    for (const i of keyIndexes(command, args)) rows.set(this.runs.rowAt(database, args, i), NO_MARKS);
    const [row] = rows.keys();
    const readOnly = command.readOnlyForm?.(args);
    if (readOnly !== undefined && row !== undefined && beyond(row) === undefined) {
      const words = Args.ofList([readOnly, ...args.from(1).words()]);
      const run = this.runs.part(client, this.host.table.get(readOnly) as Command, words, 1);
      run.mayBeLong = true;
      run.read();
      return whenSettled(run);
    }
    const call = { command, args, database };
    await this.prepare(client, [call]);
    const mayRoam = isScript(command) && this.roaming.has(call);
    if (rows.size === 1 && command.meetsOtherRows !== 'always' && !mayRoam && !this.isLocal(client, [call])) {
      const reply = await this.changeOneRow(client, command, args, beyond);
      if (!(reply instanceof ErrorReply && reply.message === OTHER_ROWS)) return reply;
      if (isScript(command)) this.roaming.note(call);
    }
    return this.transactOne(client, command, args, rows.keys(), beyond);
  }

  private async transactOne(
    client: Client,
    command: Command,
    args: Args,
    rows: Iterable<RowName>,
    beyond = NOTHING_BEYOND,
  ): Promise<Reply> {
    const marked = new Map([...rows].map(unmarked));
    const replies = await this.transact(client, marked, [{ command, args, database: client.database }], beyond);
    return Array.isArray(replies) ? (replies[0] as Reply) : replies;
  }

  /** Runs a script that names one row as a change of that row; it may still turn out to need more. */
  private changeOneRow(client: Client, command: Command, args: Args, beyond: Beyond): Promise<Reply> {
    const known = this.sent.whole({ command, args, database: client.database });
    const keyAt = keyIndexes(known.command, known.args)[0] as number;
    const run = this.runs.part(client, known.command, known.args, keyAt);
    run.level = beyond(run.row) ?? QUORUM;
    run.change();
    return whenSettled(run);
  }

  /**
   * Runs scripts of one client as one transaction. Returns their replies, or an error that is true of all; null: nothing
   * was changed, and each must run by itself.
   */
  async changeTogether(
    client: Client,
    calls: readonly (RowCommand & { readonly rows: readonly RowName[] })[],
  ): Promise<Reply> {
    const rows = new Map<RowName, readonly RowMark[]>();
    for (const call of calls) for (const row of call.rows) rows.set(row, NO_MARKS);
    await this.prepare(client, calls);
    const { reply, written } = await this.transactAnywhere(client, rows, calls, this.runs.deadlineMs());
    if (reply instanceof ErrorReply && reply.message === UNCERTAIN) {
      return calls.map((call) => (this.runs.onlyReads(call) ? new ErrorReply(UNREAD) : reply));
    }
    if (!Array.isArray(reply)) return reply instanceof ErrorReply && OF_NODES.has(reply.message) ? reply : null;
    const isRefused =
      written.size === 0 &&
      reply.some((each) => each instanceof ErrorReply && (OF_ONE.has(each.message) || isFaultText(each.message)));
    return isRefused ? null : reply;
  }

  /**
   * Runs commands on several rows, all or nothing: returns their replies, a null array if a mark no longer holds, or
   * an error.
   */
  private async transact(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    beyond: Beyond,
  ): Promise<Reply> {
    const deadlineMs = this.runs.deadlineMs();
    const { reply, written } = await this.transactAnywhere(client, rows, calls, deadlineMs);
    return this.confirmed(reply, written.keys(), beyond, deadlineMs);
  }

  /**
   * If all rows are in one slot, the transaction runs at the slot's coordinator; if other nodes have transactions on the same
   * rows, where they meet; if a collection is too large to be sent without need, at the node that coordinates it.
   */
  private async transactAnywhere(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    deadlineMs: number,
  ): Promise<TransactionReply> {
    const { writes } = this.runs;
    // A pause of writes lets those go on that only read.
    if (this.onlyReads(calls)) return this.transactWhereFit(client, rows, calls, deadlineMs);
    writes.transactions++;
    writes.underWay++;
    try {
      return await this.transactWhereFit(client, rows, calls, deadlineMs);
    } finally {
      writes.underWay--;
    }
  }

  private onlyReads(calls: readonly RowCommand[]): boolean {
    return calls.every((call) => this.runs.onlyReads(call));
  }

  private async transactWhereFit(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    deadlineMs: number,
  ): Promise<TransactionReply> {
    const mayForward = isForwardable(rows, calls.length) && !this.isLocal(client, calls);
    let lacked: RowName | undefined;
    const lacks = (row: RowName): void => {
      lacked = row;
    };
    const place = mayForward ? this.placeOf(rows) : undefined;
    let done = await this.transactFor(place, client, { rows, calls, deadlineMs }, mayForward ? lacks : undefined);
    if (lacked !== undefined)
      done = await this.transactFor(this.coordinated(lacked), client, { rows, calls, deadlineMs });
    // The session must read its own writes: any state now in their place is newer than the lock.
    for (const [row, version] of done.written) client.cluster.noteRead(row, version, false);
    return done;
  }

  /**
   * The reply, once as many owners have these rows as the level asks for; else an error saying that they were
   * written.
   */
  private async confirmed(reply: Reply, rows: Iterable<RowName>, beyond: Beyond, deadlineMs: number): Promise<Reply> {
    const { levelRun, transactions } = this.runs;
    const wanting: { row: RowName; level: Level }[] = [];
    for (const row of rows) {
      const level = beyond(row);
      if (level !== undefined) wanting.push({ row, level });
    }
    if (wanting.length === 0) return reply;
    const missing = await Promise.all(
      wanting.map(async ({ row, level }) => {
        const version = await transactions.appliedVersion(row, deadlineMs);
        if (version === undefined) return level;
        const isConfirmed = await new Promise<boolean>((resolve) => {
          levelRun.confirm(row, level, version, deadlineMs, resolve);
        });
        return isConfirmed ? undefined : level;
      }),
    );
    const level = missing.find((each) => each !== undefined);
    return level === undefined ? reply : new ErrorReply(notEverywhere(levelText(level)));
  }

  /**
   * Whether it must run here: scripts of a restricted user, where the user is known; functions, where they are known.
   */
  private isLocal(client: Client, calls: readonly RowCommand[]): boolean {
    const isRestricted = client.permissions !== undefined;
    return calls.some(({ command }) => callsFunctions(command) || (isRestricted && isScript(command)));
  }

  private placeOf(rows: MarkedRows): Place | undefined {
    const row = firstRowOf(rows);
    if (isOneSlot(rows)) return this.coordinated(row);
    const target = this.runs.transactions.placeFor(rows.keys());
    return target === undefined ? undefined : { row, target };
  }

  private coordinated(row: RowName): Place {
    return { row, target: this.runs.forwarder.coordinatorOf(slotOfRow(row)) };
  }

  /** Runs a transaction at this place, or else here. `lacked`: as in `TransactionRun`. */
  private transactFor(
    place: Place | undefined,
    client: Client,
    { rows, calls, deadlineMs }: { rows: MarkedRows; calls: readonly RowCommand[]; deadlineMs: number },
    lacked?: Lacked,
  ): Promise<TransactionReply> {
    const { forwarder, coordinator, self } = this.runs;
    if (place === undefined || place.target === self) {
      return this.transactHere(client, rows, calls, deadlineMs, { lacked });
    }
    const { row, target } = place;
    const commands = this.sent.callsFor(target, calls);
    const leftMs = deadlineMs - coordinator.nowMs();
    const learner = coordinator.leases?.knows(target) === true ? forwarder.learnerFor(slotOfRow(row)) : 0;
    const payload = encodeTransaction({ isResp3: client.protocol === 3, leftMs, learner, rows, commands });
    const recovery = this.onlyReads(calls) ? 'read' : 'transaction';
    return new Promise((resolve, reject) => {
      const failed = (reason: Failure): void =>
        resolve({ reply: new ErrorReply(failureText(reason)), written: NOTHING });
      const answered = (bytes: Uint8Array, start: number, end: number): void => {
        const outcome = outcomeOf(bytes, start, end);
        if (outcome.kind !== 'done') {
          failed(outcome.kind);
          return;
        }
        try {
          const done = readTransactionReply(outcome.reply);
          const isMissing = done.written.size === 0 && this.sent.isMissing(target, done.reply);
          // A node of an earlier release calls a transaction uncertain even if it only reads.
          const isUnread = recovery === 'read' && done.reply instanceof ErrorReply && done.reply.message === UNCERTAIN;
          if (isUnread && coordinator.nowMs() >= deadlineMs) {
            failed('no-quorum');
            return;
          }
          if (isMissing || isUnread) {
            resolve(this.transactFor(place, client, { rows, calls, deadlineMs }, lacked));
            return;
          }
          this.sent.ran(target, calls, done.reply);
          resolve(done);
        } catch (thrown) {
          if (thrown instanceof DamagedError) failed('uncertain');
          else reject(thrown);
        }
      };
      const runHere = (): void => {
        this.transactHere(client, rows, calls, deadlineMs).then(resolve, reject);
      };
      const task = { recovery, firstRow: firstRowOf(rows), answered, runHere, failed } as const;
      forwarder.forward(target, row, payload, task, deadlineMs);
    });
  }

  /** Runs a transaction that another node has forwarded. Throws `DamagedError`. */
  serve(payload: Uint8Array, resolve: Resolve, answer: Answer, tracked?: TrackedRequest): void {
    const { isResp3, leftMs, learner, rows, commands } = decodeTransaction(payload);
    const calls = resolve(commands);
    if (calls === undefined) throw new DamagedError('a command that this node does not know');
    const standIn = standInFor(this.server, { isResp3, database: calls[0]?.database ?? 0 });
    const { coordinator, forwarder } = this.runs;
    const { outcomes } = forwarder;
    const deadlineMs = coordinator.nowMs() + leftMs;
    const told = new ServedTransaction({ coordinator, outcomes, tracked, firstRow: firstRowOf(rows), learner, answer });
    if (!told.mayRun()) {
      told.postpone();
      return;
    }
    const run = async (): Promise<void> => {
      // Whoever sent only the name of a script has it.
      await this.server.scripts.exchange.bring(calls);
      told.end(await this.transactHere(standIn, rows, calls, deadlineMs, { told }));
    };
    void run();
  }

  /**
   * `told`: the reply is sent to another node, perhaps as a learner's; if it is too long for that, nothing is changed. `lacked`: as in
   * `TransactionRun`.
   */
  private async transactHere(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    deadlineMs: number,
    { told, lacked }: { told?: ServedTransaction; lacked?: Lacked } = {},
  ): Promise<TransactionReply> {
    if (rows.size > MAX_ROWS) return { reply: new ErrorReply(TOO_MANY_KEYS), written: NOTHING };
    if (calls.some(({ command }) => callsFunctions(command))) await this.runs.systemRows.followFunctions();
    const { roaming } = this;
    const local = new LocalTransaction({ host: this.runs, roaming, client, calls, deadlineMs, told, lacked });
    const outcome = await this.keyspace.telling<TransactionOutcome>(client, 'rows', async (likely) => {
      const ended = await local.run(rows);
      // A script that walks through a list of keys would ask for one after the other.
      return ended === 'rows' && likely.length > 0 ? local.run(new Map([...likely.map(unmarked), ...rows])) : ended;
    });
    client.wholeAnswers = undefined;
    switch (outcome) {
      case 'committed':
        if (told !== undefined) told.isCommitted = true;
        this.server.keyspace.changes += local.last.changed.size;
        this.server.notify.publish(local.last.notes);
        return local.reply();
      case 'stale':
        return { reply: NULL_ARRAY, written: NOTHING };
      case 'rows':
        return { reply: new ErrorReply(TOO_MANY_ROUNDS), written: NOTHING };
      case 'too-many':
        return { reply: new ErrorReply(TOO_MANY_KEYS), written: NOTHING };
      default:
        return { reply: new ErrorReply(failureText(outcome)), written: NOTHING };
    }
  }

  /** The replies of the commands on rows; or a null array, or an error. */
  private execRows(client: Client, planned: ExecPart, beyond: Beyond): Promise<Reply> {
    const { rows, calls } = planned;
    if (rows.size === 0) return Promise.resolve([]);
    // A transaction runs here if it must (`isLocal`); the change of one row runs at its coordinator.
    const hasScripts = calls.some(({ command }) => isScript(command));
    if (rows.size > 1 || (hasScripts && this.isLocal(client, calls))) {
      return this.transact(client, rows, calls, beyond);
    }
    const [row] = rows.keys();
    const isWritten = calls.some(({ command }) => command.access !== 'read');
    const plan = hasScripts ? { ...planned, calls: calls.map((call) => this.sent.whole(call)) } : planned;
    return new Promise((ended) => {
      const deadlineMs = this.runs.deadlineMs();
      const done = (reply: Reply): void => {
        // A script needs rows that its words do not name: nothing has happened yet.
        if (reply instanceof ErrorReply && reply.message === OTHER_ROWS) {
          ended(this.transact(client, rows, calls, beyond));
        } else if (isWritten && Array.isArray(reply)) ended(this.confirmed(reply, rows.keys(), beyond, deadlineMs));
        else ended(reply);
      };
      const onlyReads = this.onlyReads(calls);
      new ExecRun({ host: this.runs, client, plan, row: row as RowName, onlyReads, deadlineMs, ended: done }).start();
    });
  }

  /** Runs the parts of EXEC one after another; returns the replies of all its commands, a null array or an error. */
  async exec(
    client: Client,
    queue: readonly QueuedCommand[],
    parts: readonly ExecPart[],
    { startUs, beyond }: { readonly startUs: number; readonly beyond: Beyond },
  ): Promise<Reply> {
    const all: Reply[] = [];
    await this.prepare(client, queue);
    for (const part of parts) {
      const replies = await this.execRows(client, part, beyond);
      const isMade = replies !== NULL_ARRAY && Array.isArray(replies);
      if (!isMade && all.length === 0) return replies;
      for (const place of part.places) {
        const queued = queue[all.length] as QueuedCommand;
        if (!isMade) all.push(replies);
        else if (place >= 0) all.push(replies[place] as Reply);
        else if (place === AFTERWARDS) all.push(await this.runs.runOnWhole(client, queued.command, queued.args));
        else all.push(await this.host.runLocally(queued, client.context));
      }
    }
    for (const [i, { command, args }] of queue.entries()) {
      this.server.observer.after(client, command, args, startUs, all[i] as Reply, TOLD);
    }
    return all;
  }
}

function firstRowOf(rows: MarkedRows): RowName {
  return rows.keys().next().value as RowName;
}

function unmarked(row: RowName): [RowName, readonly RowMark[]] {
  return [row, NO_MARKS];
}

/** FCALL and FCALL_RO: only this node is known to have the functions. */
function callsFunctions({ runs }: Command): boolean {
  return runs === 'function';
}
