/**
 * Runs a transaction at the node that `route` chooses: forwards it there, or runs it here. It also serves transactions
 * that other nodes have forwarded.
 */

import type { Answer } from '../cluster/bus.ts';
import { ByteReader, DamagedError } from '../util/byte-cursor.ts';
import { forEachInSlices } from '../util/in-slices.ts';
import type { MemberId } from '../cluster/member.ts';
import { type Level, levelText } from '../repl/coordinator/level.ts';
import { encodePostponed, type TrackedRequest } from '../repl/forwarding/tracked-request.ts';
import { type RowName, slotOfRow } from '../keyspace/rows/row-name.ts';
import type { TransactionOutcome, TransactionRun } from '../repl/transactions/transaction-run.ts';
import type { Version } from '../keyspace/versions/version.ts';
import type { RowMark } from '../keyspace/rows/row.ts';
import type { AnyCommand as Command, Client } from '../dispatch/client.ts';
import type { ClusterKeyspace } from './scans/cluster-keyspace.ts';
import type { Beyond } from '../dispatch/cluster/cluster-levels.ts';
import type { SeveralRowsDeps } from './cluster-deps.ts';
import {
  type Failure,
  failureText,
  NO_QUORUM,
  notEverywhere,
  TOO_LARGE_TO_READ,
  TOO_MANY_KEYS,
  TOO_MANY_ROUNDS,
  UNCERTAIN,
} from '../commands/errors-cluster.ts';
import { type ForwardedCommand, outcomeOf } from './codecs/forward-codec.ts';
import {
  decodeTransaction,
  encodeTransaction,
  isForwardable,
  type MarkedRows,
  readTransactionReply,
  type TransactionReply,
  YIELDED,
} from './codecs/transaction-codec.ts';
import { isRestricted } from '../dispatch/acl/key-access.ts';
import { standInFor } from '../dispatch/no-connection.ts';
import { asksForParts } from './large-values.ts';
import { LocalTransaction, type LocalTransactionOptions } from './local-transaction.ts';
import { ErrorReply, NULL_ARRAY } from '../commands/reply.ts';
import { errorTextOf, failedRun, joinedRun, type Ran, Run, runsOf } from '../dispatch/effects/run.ts';
import { needsOf } from './codecs/run-codec.ts';
import { discardStreams } from '../commands/streamed-bulk.ts';
import type { RowCommand } from './row-handler.ts';
import type { RoamingScripts } from '../dispatch/scripts/roaming-scripts.ts';
import { ServedTransaction } from './served-transaction.ts';
import type { SentScripts } from './sent-scripts.ts';
import type { Server } from '../dispatch/server-state.ts';
import { leaseFor, leaseOver, route, type TransactionWrite } from './route.ts';
import { UNKNOWN_COMMAND } from '../repl/forwarding/forward.ts';
import { keyIndexes } from '../commands/table.ts';
import type { LeaseAddress } from '../repl/lease/round-work.ts';
import type { RelayedStep } from './relay/relay.ts';
import { isScript } from './cluster-plan.ts';

export const NO_MARKS: readonly RowMark[] = [];

const NOTHING: ReadonlyMap<RowName, Version> = new Map();

/** How often a transaction yields to a lease. Nodes that disagree about one would otherwise pass it back and forth. */
const MAX_LEASES = 6;

/** Looks commands up in the command table. Returns undefined if one of them is unknown. */
type Resolve = (commands: readonly ForwardedCommand[]) => readonly RowCommand[] | undefined;

type Lacked = TransactionRun['lacked'];

/** A transaction of one of this node's clients. */
interface Request {
  readonly client: Client;
  readonly rows: MarkedRows;
  readonly calls: readonly RowCommand[];
  readonly deadlineMs: number;
  /** Set if the commands are known to need values that are too large for a message (large-values.ts). */
  readonly isInParts?: boolean;
  /**
   * Set if the commands are a transaction only to save round trips. It then ends without effect rather than fetch a large
   * value, make a long read, or let one command's failure affect another.
   */
  readonly isOptional?: boolean;
  /** Set if some of those commands were a MULTI on several keys, which counts as demand for a lease. */
  readonly hasExec?: boolean;
}

export interface TransactionRunnerDeps {
  readonly runs: SeveralRowsDeps;
  readonly server: Server;
  readonly keyspace: ClusterKeyspace;
  readonly roaming: RoamingScripts;
  readonly sent: SentScripts;
}

interface Transacted extends TransactionReply {
  /** Whether the request's deadline was put off. */
  readonly hadMoreTime?: boolean;
}

/** A transaction whose versions have been noted at its client. */
interface Ended extends Omit<Transacted, 'written'> {
  readonly written: readonly RowName[];
}

/** The transaction has had no effect, and is routed again because a lease has opened. No client gets this. */
const LEASED: Transacted = { ran: [], written: NOTHING };

function failed(error: string): Transacted {
  return { ran: failedRun(error), written: NOTHING };
}

export class TransactionRunner {
  private readonly runs: SeveralRowsDeps;
  private readonly server: Server;
  private readonly keyspace: ClusterKeyspace;
  private readonly roaming: RoamingScripts;
  private readonly sent: SentScripts;

  constructor(deps: TransactionRunnerDeps) {
    this.runs = deps.runs;
    this.server = deps.server;
    this.keyspace = deps.keyspace;
    this.roaming = deps.roaming;
    this.sent = deps.sent;
  }

  /** Runs commands on several keys atomically. */
  async transact(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    beyond: Beyond,
    isInParts = false,
  ): Promise<Ran> {
    const deadlineMs = this.runs.deadlineMs();
    const { ran, written, hadMoreTime } = await this.run({ client, rows, calls, deadlineMs, isInParts });
    return this.confirmed(ran, written, beyond, hadMoreTime ? this.runs.deadlineMs() : deadlineMs);
  }

  /** Runs a transaction at level `quorum`. Returns its runs and the keys that it has written. */
  async run(request: Request): Promise<Ended> {
    const { calls } = request;
    const { writes } = this.runs;
    // A backup waits for the writes in flight (features/backups/backups.ts), but not for transactions that only read.
    const isWrite = !this.onlyReads(calls);
    if (isWrite) {
      writes.transactions++;
      writes.underWay++;
    }
    try {
      const { handler, transfers } = this.runs;
      const isLarge =
        handler.large.isLargeRequest(calls) || (isWrite && this.server.keyspace.areManyKeys(request.rows.size));
      let isInParts = request.isInParts === true || isLarge;
      for (let next = request; ; next = { ...request, deadlineMs: this.runs.deadlineMs() }) {
        const done = isInParts ? await this.runInParts(next) : await this.runRouted(next);
        const ended = next === request ? done : { ...done, hadMoreTime: true };
        if (request.isOptional === true) return ended;
        if (!isInParts && needsParts(done)) isInParts = true;
        else if (errorTextOf(done.ran) !== NO_QUORUM) return ended;
        else if (!transfers.running.hasDelayed(request.rows.keys(), next.deadlineMs)) return ended;
      }
    } finally {
      if (isWrite) writes.underWay--;
    }
  }

  private async runRouted(request: Request): Promise<Ended> {
    const write = transactionWrite(request.client, request.rows, request.calls);
    if (request.isOptional === true) return await this.followRoute(write, request);
    let missingRow: RowName | undefined;
    const lacked = (row: RowName): void => {
      missingRow = row;
    };
    const done = await this.followRoute(write, request, write.isForwardable ? lacked : undefined);
    // If `missingRow` is set, the attempt stopped without effect, because this node has no copy of that large
    // collection. Route the transaction again, to a node that has a copy.
    return missingRow === undefined ? done : await this.followRoute({ ...write, missingRow }, request);
  }

  /** Runs the transaction at this node, where it may take long, and fetch and upload large values. */
  private async runInParts({ client, rows, calls, deadlineMs }: Request): Promise<Ended> {
    const done = await this.transactHere(client, rows, calls, deadlineMs, { isInParts: true });
    return noted(client, { ...done, hadMoreTime: true });
  }

  onlyReads(calls: readonly RowCommand[]): boolean {
    return calls.every((call) => this.runs.onlyReads(call));
  }

  /**
   * Relays the transaction to a lease, or runs it by two-phase commit here or at another node. The latter yields to a
   * lease that it meets, unless one has declined the transaction.
   */
  private async followRoute(write: TransactionWrite, request: Request, lacked?: Lacked): Promise<Ended> {
    const { runs } = this;
    // One that seems only to read needs no round (repl/transactions/reading-transaction.ts).
    let mayRelay = !request.calls.every((call) => runs.seemsToRead(call));
    for (let leasesLeft = MAX_LEASES; ;) {
      const { lease, forwardTo } = route({ ...write, mayRelay }, runs.routeView);
      if (lease === undefined) {
        const locking = { ...write, mayRelay: --leasesLeft > 0 };
        const done = await (forwardTo === undefined
          ? this.runHere(locking, request, lacked)
          : this.forward(forwardTo, locking, request));
        if (done !== LEASED) {
          // A script may have written keys that it has not declared.
          if (this.isDemand(request))
            runs.relay.together.provider?.note([...new Set([...write.rows, ...done.written.keys()])]);
          const ended = noted(request.client, done);
          this.noteWhereabouts(request, ended.written);
          return ended;
        }
      } else {
        // A pipeline relays its commands itself.
        if (request.isOptional === true) return { ran: new Run(), written: [] };
        const relayed = await this.relay(lease, write, request);
        if (typeof relayed === 'object') return relayed;
        if (relayed === 'declined') leasesLeft = 0;
      }
      mayRelay = lease === undefined;
    }
  }

  private async relay(lease: LeaseAddress, { rows }: TransactionWrite, request: Request): Promise<RelayedStep> {
    const { client, calls, deadlineMs } = request;
    const { relay, systemRows } = this.runs;
    if (calls.some(({ command }) => callsFunctions(command))) await systemRows.followFunctions();
    const marked = [...request.rows].filter(([, marks]) => marks.length > 0);
    const watched = marked.length === 0 ? undefined : new Map(marked);
    const isTransaction = !this.onlyReads(calls);
    return relay.run(lease, { client, steps: [calls], watched, isTransaction, waitsForLocks: true, rows, deadlineMs });
  }

  private runHere(write: TransactionWrite, request: Request, lacked?: Lacked): Promise<Transacted> {
    const { client, rows, calls, deadlineMs, isOptional = false } = request;
    const isLeased = this.watchForLease(write, request, false);
    return this.transactHere(client, rows, calls, deadlineMs, { lacked, isLeased, isOptional });
  }

  /** Counts the transaction as demand for a lease, and returns the test that makes it yield to one. */
  private watchForLease(
    write: TransactionWrite,
    request: Omit<Request, 'client' | 'rows'>,
    isForwarded: boolean,
  ): TransactionRun['isLeased'] {
    const { runs } = this;
    if (this.isDemand(request)) runs.relay.leases?.starter.noteTransaction(write.rows, isForwarded);
    return () => leaseFor(write, runs.routeView) !== undefined && runs.coordinator.nowMs() < request.deadlineMs;
  }

  /** Whether the commands need a transaction, and write. */
  private isDemand({ calls, isOptional, hasExec }: Omit<Request, 'client' | 'rows'>): boolean {
    const isPlain = (call: RowCommand): boolean =>
      this.runs.seemsToRead(call) ||
      (isOptional === true && hasExec !== true && keyIndexes(call.command, call.args).length === 1);
    return !calls.every(isPlain);
  }

  /**
   * Waits until each written key is on as many replicas as its consistency level requires, then returns the runs. On
   * timeout, their reply is an error which says that the keys were written, but not to enough replicas.
   */
  async confirmed(ran: Ran, rows: Iterable<RowName>, beyond: Beyond, deadlineMs: number): Promise<Ran> {
    const { levelRunner, transactions } = this.runs;
    const wanting: { row: RowName; level: Level }[] = [];
    for (const row of rows) {
      const level = beyond(row);
      if (level !== undefined) wanting.push({ row, level });
    }
    if (wanting.length === 0) return ran;
    const missing = await Promise.all(
      wanting.map(async ({ row, level }) => {
        const version = await transactions.appliedVersion(row, deadlineMs);
        if (version === undefined) return level;
        const isConfirmed = await new Promise<boolean>((resolve) => {
          levelRunner.confirm(row, level, version, deadlineMs, resolve);
        });
        return isConfirmed ? undefined : level;
      }),
    );
    const level = missing.find((each) => each !== undefined);
    if (level === undefined) return ran;
    for (const { reply } of runsOf(ran)) discardStreams(reply);
    return joinedRun(new ErrorReply(notEverywhere(levelText(level))), runsOf(ran));
  }

  /**
   * Forwards the transaction to `target`. If `target` does not start it, the forwarder tries the other replicas of
   * its first key, or of the collection that it needs.
   */
  private forward(target: MemberId, write: TransactionWrite, request: Request): Promise<TransactionReply> {
    const { client, rows, calls, deadlineMs, isOptional = false, hasExec = false } = request;
    const row = write.missingRow ?? firstRowOf(rows);
    const { forwarder, coordinator } = this.runs;
    const commands = this.sent.senderTo(target)(calls);
    const leftMs = deadlineMs - coordinator.nowMs();
    // The forwarder may pass the request on to any replica.
    const yields = write.mayRelay && this.runs.relay.isKnownToAll;
    const needs = needsOf(this.runs.view, target);
    const isCompact = needs !== undefined;
    const payload = encodeTransaction({
      isResp3: client.protocol === 3,
      isCompact,
      leftMs,
      yields,
      rows,
      commands,
      isOptional,
      hasExec,
    });
    const recovery = this.onlyReads(calls) ? 'read' : 'transaction';
    return new Promise((resolve, reject) => {
      const fail = (reason: Failure): void => resolve(failed(failureText(reason)));
      const answered = (bytes: Uint8Array, start: number, end: number): void => {
        if (bytes[start] === YIELDED[0]) {
          resolve(LEASED);
          return;
        }
        const from = new ByteReader(bytes, start, end).compact(isCompact);
        const outcome = outcomeOf(from, () => readTransactionReply(from, this.server.stats.commands));
        if (outcome.kind !== 'done') {
          fail(outcome.kind);
          return;
        }
        const done = outcome.result;
        const isMissing = done.written.size === 0 && this.sent.isMissing(target, done.ran);
        // A node that runs an earlier release may report even a read-only transaction as uncertain. Such a transaction
        // is safe to send again.
        const isUnread = recovery === 'read' && errorTextOf(done.ran) === UNCERTAIN;
        if (isUnread && coordinator.nowMs() >= deadlineMs) fail('no-quorum');
        else if (isMissing || isUnread) resolve(this.forward(target, write, request));
        else {
          this.sent.ran(target, calls, done.ran);
          resolve(done);
        }
      };
      const runHere = (): void => {
        this.runHere(write, request).then(resolve, reject);
      };
      const task = { recovery, needs, firstRow: firstRowOf(rows), answered, runHere, failed: fail } as const;
      forwarder.forward(target, row, payload, task, deadlineMs);
    });
  }

  /** Runs a transaction that another node has forwarded. Throws `DamagedError`. */
  serve(payload: Uint8Array, resolve: Resolve, answer: Answer, tracked?: TrackedRequest): void {
    const { isResp3, isCompact, leftMs, yields, rows, commands, isOptional, hasExec } = decodeTransaction(payload);
    const calls = resolve(commands);
    if (calls === undefined) throw new DamagedError(UNKNOWN_COMMAND);
    const standIn = standInFor(this.server, { isResp3, database: calls[0]?.database ?? 0 });
    const { coordinator, forwarder } = this.runs;
    const { outcomes } = forwarder;
    const deadlineMs = coordinator.nowMs() + leftMs;
    // The origin may have sent it elsewhere by now, and its locks would only be in the way.
    if (tracked !== undefined && coordinator.newestStamp > tracked.expiry) {
      answer(encodePostponed(coordinator.newestStamp));
      return;
    }
    const told = new ServedTransaction({
      coordinator,
      outcomes,
      tracked,
      answer,
      isCompact,
      deadlineMs,
      view: this.runs.routeView,
    });
    const run = async (): Promise<void> => {
      // The client's node may have sent only a script's SHA1. That node has the source, so this node can fetch it.
      await this.server.scripts.exchange.bring(calls);
      const write = { ...transactionWrite(standIn, rows, calls), mayRelay: yields };
      const isLeased = this.watchForLease(write, { calls, deadlineMs, isOptional, hasExec }, true);
      const done = await this.transactHere(standIn, rows, calls, deadlineMs, { told, isLeased, isOptional });
      if (done === LEASED) {
        if (tracked !== undefined)
          this.runs.relay.leases?.advertise(slotOfRow(firstRowOf(rows)), this.runs.view.nameOf(tracked.origin));
        answer(YIELDED);
        return;
      }
      // The notice goes first, so that the sender has it before its client sends the next transaction.
      if (told.usesLocks && tracked !== undefined) this.runs.transactions.redirect(tracked.origin, [...rows.keys()]);
      told.end(done);
    };
    void run();
  }

  /**
   * Runs a transaction at this node. `told` is set if another node forwarded it. `lacked` is called, and nothing is
   * written, if the transaction needs a large collection that this node lacks.
   */
  private async transactHere(
    client: Client,
    rows: MarkedRows,
    calls: readonly RowCommand[],
    deadlineMs: number,
    { told, lacked, isLeased, isInParts = false, isOptional = false }: Partial<LocalTransactionOptions>,
  ): Promise<Transacted> {
    if (calls.some(({ command }) => callsFunctions(command))) await this.runs.systemRows.followFunctions();
    const { roaming } = this;
    const local = new LocalTransaction({
      deps: this.runs,
      roaming,
      client,
      calls,
      deadlineMs,
      told,
      lacked: isOptional ? () => undefined : lacked,
      isLeased,
      isInParts,
      isOptional,
    });
    if (rows.size > local.maxRows) return failed(TOO_MANY_KEYS);
    const outcome = await this.keyspace.telling<TransactionOutcome>(client, 'rows', (isRestart) => {
      // A query may take longer than the request timeout. But a node that has forwarded the script would not wait.
      if (isRestart && told === undefined) local.deadlineMs = this.runs.deadlineMs();
      return local.run(rows);
    });
    client.wholeAnswers = undefined;
    switch (outcome) {
      case 'committed': {
        this.server.publisher.announce(local.last.ran, told?.isCompact);
        if (local.last.changed.size > 0) await this.noteUndeclared(rows, local.lockedRows, told !== undefined);
        const reply = await local.reply();
        return local.deadlineMs > deadlineMs ? { ...reply, hadMoreTime: true } : reply;
      }
      case 'leased':
        return LEASED;
      case 'stale':
        return { ran: new Run(NULL_ARRAY), written: NOTHING };
      case 'rows':
        return failed(TOO_MANY_ROUNDS);
      case 'too-many':
        return failed(TOO_MANY_KEYS);
      default:
        return failed(failureText(outcome));
    }
  }

  /** A lease on the declared keys alone would decline a script that uses other slots, so it counts once more with those. */
  private async noteUndeclared(declared: MarkedRows, used: Iterable<RowName>, isForwarded: boolean): Promise<void> {
    const slots = new Set<number>();
    const rows: RowName[] = [];
    const add = (row: RowName): void => {
      if (slots.size < slots.add(slotOfRow(row)).size) rows.push(row);
    };
    await forEachInSlices(declared.keys(), this.runs.rest, add);
    const declaredSlots = slots.size;
    await forEachInSlices(used, this.runs.rest, add);
    if (slots.size > declaredSlots) this.runs.relay.leases?.starter.noteTransaction(rows, isForwarded);
  }

  /** Remembers where a script that declares no key has written, so that its next call can go to the lease there. */
  private noteWhereabouts({ calls }: Request, written: readonly RowName[]): void {
    const [call, ...others] = calls;
    const [first] = written;
    if (call === undefined || others.length > 0 || first === undefined || !declaresNoKey(call)) return;
    const isInOneSlot = written.every((row) => slotOfRow(row) === slotOfRow(first));
    const isInOnePlace = isInOneSlot || leaseOver(written, this.runs.routeView) !== undefined;
    this.roaming.noteWhereabouts(call, isInOnePlace ? first : undefined);
  }
}

export function declaresNoKey({ command, args }: RowCommand): boolean {
  return isScript(command) && keyIndexes(command, args).length === 0;
}

function noted({ cluster }: Client, done: Transacted): Ended {
  for (const [row, version] of done.written) cluster.noteCommit(row, version);
  return { ...done, written: [...done.written.keys()] };
}

/** Whether the transaction had no effect, because it reads or writes a value that is too large for a message. */
function needsParts({ ran, written }: Ended): boolean {
  return errorTextOf(ran) === TOO_LARGE_TO_READ || (written.length === 0 && asksForParts(runsOf(ran)[0]?.reply));
}

/** Describes a transaction for `route`. */
export function transactionWrite(client: Client, rows: MarkedRows, calls: readonly RowCommand[]): TransactionWrite {
  const mayForward = isForwardable(rows, calls.length) && !mustRunHere(client, calls);
  return {
    kind: 'transaction',
    rows: [...rows.keys()],
    isForwardable: mayForward,
    missingRow: undefined,
    mayRelay: true,
  };
}

/**
 * Whether the calls must run at this node. That is true for FCALL, and for a script whose client has ACL restrictions,
 * because only this node is known to have the function library or the ACL user.
 */
export function mustRunHere(client: Client, calls: readonly RowCommand[]): boolean {
  return calls.some(({ command }) => callsFunctions(command) || (isRestricted(client) && isScript(command)));
}

function firstRowOf(rows: MarkedRows): RowName {
  return rows.keys().next().value as RowName;
}

export function unmarked(row: RowName): [RowName, readonly RowMark[]] {
  return [row, NO_MARKS];
}

/** Whether the command is FCALL or FCALL_RO. */
export function callsFunctions({ runs }: Command): boolean {
  return runs === 'function';
}
