/**
 * Clients that wait for rows shared with other nodes.
 *
 * ```
 * start ─▶ wait in the table ─▶ subscribe to changes at the replicas ─▶ try each row, from left to right
 * notified that a row now has the awaited type ─▶ the first waiter of the row tries it, then the next ─▶ reply
 * the poll of a row is due ─▶ its type is read; if it fits, the same
 * ```
 *
 * A try is the command on this row alone, as a change at the row's coordinator: so an element is taken only once, and
 * pushers are not disturbed (a read that found their write half done would have to complete it). Guarantees:
 * - No wake-up is lost: a row is polled while a client waits for it, after 100 ms and then ever less often, down to
 *   once a second, even if notices are lost. A lost notice only costs that time.
 * - At one node the waiters of a row are tried in order of arrival; there is no order between nodes.
 * - An element is taken only for a client that was connected when it was asked for. If the client has gone when the
 *   element arrives, a second change puts it back at the end where it was. It is lost only if this node ends in
 *   between or, which is logged, if the outcome of the second change is uncertain.
 * - XREAD counts as blocked only once `$` has been replaced by an id (starting-points.ts). When its time is up it looks once more,
 *   so it does not miss an entry whose notice was lost or late.
 * - If the time is up while a row is being tried, the client waits for the outcome, at most the request timeout.
 *
 * Invariant: a row that is being tried is marked in the table, and a waiter tries one row at a time.
 */

import { monotonicMs, sleep, type Timer } from '../../env/env.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { MAX_ROWS } from '../../repl/transactions/transaction.ts';
import { Args } from '../../commands/args.ts';
import { type BlockedClients, isNothing, type SharedWaits, Waiter } from './blocked-clients.ts';
import type { AnyCommand, Client } from '../client.ts';
import type { ClusterRun } from '../cluster/cluster-run.ts';
import type { Blocking } from '../../commands/command.ts';
import { NO_SUCH_KEY, WRONG_TYPE } from '../../commands/errors.ts';
import { NO_QUORUM, NOT_JOINED, OVERLOADED, TOO_MANY_KEYS, UNREAD } from '../../commands/errors-cluster.ts';
import { typeName } from '../../commands/key-row.ts';
import { ErrorReply, NULL_ARRAY, type Reply, SimpleString } from '../../commands/reply.ts';
import { keyIndexes } from '../../commands/table.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { Beyond } from '../cluster/cluster-levels.ts';
import type { Server } from '../server-state.ts';
import { queuedKeys } from '../transaction.ts';
import { StartingPoints } from './starting-points.ts';

/** How often to look for rows that are due to be polled, and the shortest and longest interval for a row. */
const LOOK_MS = 100;
const FIRST_POLL_MS = 100;
const LAST_POLL_MS = 1_000;

/**
 * The tries of a command follow one another. With more than FEW_KEYS keys, their types are read first, KEYS_AT_ONCE in
 * parallel, and only existing keys are tried.
 */
const FEW_KEYS = 32;
const KEYS_AT_ONCE = 500;

/** Rows polled after one such look; the others wait for the next. */
const MAX_POLLS = 1_000;

/** How often the subscriptions at the replicas are renewed. Replicas keep them for LEASE_MS. */
const RENEW_MS = 3_000;
export const LEASE_MS = 10_000;

/** How often, and at which interval, putting an element back is tried. */
const UNDO_TRIES = 20;
const UNDO_WAIT_MS = 500;

interface BlockingCommand {
  readonly client: Client;
  readonly command: AnyCommand;
  /** A copy. */
  readonly args: Args;
  readonly beyond: Beyond;
}

interface Poll {
  atMs: number;
  everyMs: number;
  renewAtMs: number;
}

export class ClusterWaits implements SharedWaits {
  private readonly server: Server;
  private readonly blocked: BlockedClients;
  private readonly rows: ClusterRun;
  private readonly want: (rows: readonly RowName[]) => void;
  private readonly polls = new Map<RowName, Poll>();
  /** Rows to be tried because their poll is due. */
  private readonly polled = new Set<RowName>();
  private readonly startingPoints = new StartingPoints();
  private timer: Timer | undefined = undefined;

  /** `want` subscribes to changes of rows at their replicas, for LEASE_MS. */
  constructor(options: { server: Server; rows: ClusterRun; want(rows: readonly RowName[]): void }) {
    this.server = options.server;
    this.blocked = options.server.blocked;
    this.rows = options.rows;
    this.want = (rows) => options.want(rows);
  }

  get isShared(): boolean {
    return this.rows.isShared;
  }

  start(client: Client, command: AnyCommand, args: Args): Promise<Reply> | undefined {
    // Before this node has joined its cluster every command is refused.
    if (!this.isShared) return undefined;
    const timeoutMs = this.timeoutOf(command, args);
    if (timeoutMs === undefined || this.rows.levelError(client, command, args) !== undefined) return undefined;
    const keyCount = (command.blocks?.rows?.(args) ?? keyIndexes(command, args)).length;
    if (keyCount > MAX_ROWS) return Promise.resolve(new ErrorReply(TOO_MANY_KEYS));
    const isMistaken = !isNothing(this.rows.onNoRows(client, command, args));
    if (isMistaken && command.blocks?.gone === undefined) return undefined;
    const blocking = { client, command, args: args.copy(), beyond: this.rows.levels.beyondOf(client) };
    return command.blocks?.waitWordsInCluster === undefined
      ? this.wait(blocking, timeoutMs)
      : this.read(blocking, timeoutMs);
  }

  holdsBack(client: Client, command: AnyCommand, args: Args): Promise<void> | undefined {
    if (this.startingPoints.isEmpty || command.access === 'read' || command.access === 'none') return undefined;
    const database = this.server.keyspace.physicalDatabase(client.database);
    const keys = queuedKeys(client, command, args);
    return this.startingPoints.whenRead(keys.map((key) => rowNameOf(database, key, 0, key.length)));
  }

  /** Waits for what is added from now on. */
  private async read(blocking: BlockingCommand, timeoutMs: number): Promise<Reply> {
    const { client, command } = blocking;
    const blocks = command.blocks as Required<Blocking>;
    const rows = keyIndexes(command, blocking.args).map((i) => this.rows.rowAt(client.database, blocking.args, i));
    let failure: Reply | undefined;
    const ask = async (words: Args): Promise<Reply> => {
      const reply = await this.rows.runUncounted(client, words);
      if (reply instanceof ErrorReply && reply.message !== WRONG_TYPE && reply.message !== NO_SUCH_KEY) failure = reply;
      return reply;
    };
    const args = await this.startingPoints.during(rows, blocks.waitWordsInCluster(blocking.args, ask));
    if (failure !== undefined || !client.connection.isOpen) return failure ?? NULL_ARRAY;
    const reply = await this.wait({ ...blocking, args }, timeoutMs);
    if (!isNothing(reply) || !client.connection.isOpen) return reply;
    const places = keyIndexes(command, args);
    for (let from = 0; from < places.length; from += KEYS_AT_ONCE) {
      const looks = places
        .slice(from, from + KEYS_AT_ONCE)
        .map((at) => this.rows.runUncounted(client, blocks.only(args, at)));
      const found = (await Promise.all(looks)).find((each) => !isNothing(each));
      if (found !== undefined) return found instanceof ErrorReply ? reply : found;
    }
    return reply;
  }

  private wait(blocking: BlockingCommand, timeoutMs: number): Promise<Reply> {
    return new Promise((answer) => {
      const waiter = new Waiter({ ...blocking, answer });
      waiter.isTrying = true;
      this.blocked.add(waiter, timeoutMs);
      this.look();
      void this.firstPass(waiter).finally(() => this.rest(waiter));
    });
  }

  serve(row: RowName): void {
    const { table } = this.blocked;
    table.hold(row);
    this.watch();
    const isPoll = this.polled.delete(row);
    void this.serveInOrder(row, isPoll).finally(() => {
      table.release(row);
      this.blocked.serve();
    });
  }

  joined(): void {
    this.look();
  }

  askAgain(): void {
    for (const poll of this.polls.values()) poll.renewAtMs = 0;
    this.look();
  }

  heard(row: RowName, type: RowType): void {
    const { table } = this.blocked;
    for (const { blocks } of table.waitersOf(row)) {
      if (blocks.type !== type && blocks.gone === undefined) continue;
      this.polled.delete(row);
      table.changed(row);
      this.blocked.serve();
      return;
    }
  }

  close(): void {
    this.timer?.cancel();
    this.timer = undefined;
  }

  private timeoutOf(command: AnyCommand, args: Args): number | undefined {
    try {
      return command.blocks?.timeoutMs(args);
    } catch {
      // The command itself reports the error in its arguments.
      return undefined;
    }
  }

  private async firstPass(waiter: Waiter): Promise<void> {
    const { blocks, places } = waiter;
    const skipsMissing = places.length > FEW_KEYS && blocks.gone === undefined;
    for (let from = 0; from < places.length && this.isWaiting(waiter); from += KEYS_AT_ONCE) {
      const some = places.slice(from, from + KEYS_AT_ONCE);
      const types = skipsMissing ? await Promise.all(some.map((at) => this.typeOf(waiter, at))) : [];
      for (const [i, at] of some.entries()) {
        if (types[i] !== rowType.DELETED && this.isWaiting(waiter)) await this.tryWord(waiter, at, true);
      }
    }
  }

  private async serveInOrder(row: RowName, isPoll: boolean): Promise<void> {
    let type: RowType | undefined;
    // Waiters that are added meanwhile are at the end of the queue, and tried too.
    for (const waiter of this.blocked.table.waitersOf(row)) {
      await this.server.pause.over();
      const at = this.isWaiting(waiter) ? this.blocked.placeOf(waiter, row) : undefined;
      if (at === undefined) continue;
      if (waiter.isTrying) {
        waiter.missed.push(row);
        continue;
      }
      waiter.isTrying = true;
      if (isPoll) type ??= await this.typeOf(waiter, at);
      const found = type === undefined || this.fits(waiter, type) ? await this.tryWord(waiter, at, false) : false;
      this.rest(waiter);
      // Those behind it usually wait for the same; if not, the poll finds them.
      if (!found && waiter.blocks.gone === undefined && !isPoll) return;
    }
  }

  /** The try is over. */
  private rest(waiter: Waiter): void {
    waiter.isTrying = false;
    const { table } = this.blocked;
    for (const row of waiter.missed) table.changed(row);
    waiter.missed = [];
    if (waiter.ending !== undefined) this.blocked.end(waiter, waiter.ending);
    this.blocked.serve();
  }

  /** Returns the type of the row named by argument `at`, or undefined if it cannot be read now. */
  private async typeOf({ client, args }: Waiter, at: number): Promise<RowType | undefined> {
    const type = await this.rows.runUncounted(client, Args.of('type', args.at(at)));
    return type instanceof SimpleString ? typeOfName(type.text) : undefined;
  }

  /** Whether a row of this type may have data for the waiter, or an error that it must get. */
  private fits(waiter: Waiter, type: RowType): boolean {
    const { blocks } = waiter;
    if (type === blocks.type) return true;
    const gone = blocks.gone?.(type);
    if (gone !== undefined && this.isWaiting(waiter)) this.blocked.end(waiter, gone);
    return false;
  }

  /** Tries the row named by argument `at`. Returns false if there was nothing. */
  private async tryWord(waiter: Waiter, at: number, isFirst: boolean): Promise<boolean> {
    const { client, blocks, args } = waiter;
    // From here on an element may be taken: whether the client is still connected is checked in this tick.
    if (!this.isWaiting(waiter)) return true;
    const startUs = this.server.env.clock.monotonicUs();
    const reply = await this.rows.runUncounted(client, blocks.only(args, at), waiter.beyond);
    if (isNothing(reply)) return false;
    if (!isFirst && reply instanceof ErrorReply && isPassing(reply) && !(await this.isTargetWrong(waiter, at, reply))) {
      return false;
    }
    const workUs = this.server.env.clock.monotonicUs() - startUs;
    const told = !isFirst && reply instanceof ErrorReply ? await this.toldOf(waiter, at, reply) : reply;
    if (this.isWaiting(waiter)) this.blocked.end(waiter, told, workUs);
    else if (!(reply instanceof ErrorReply)) void this.putBack(waiter, at, reply);
    return true;
  }

  /** The reply for an error: that the row no longer exists, if that is the reason. */
  private async toldOf(waiter: Waiter, at: number, error: ErrorReply): Promise<Reply> {
    const { blocks } = waiter;
    const told = blocks.failed?.(error) ?? error;
    if (told === error || blocks.gone === undefined) return told;
    const type = await this.typeOf(waiter, at);
    return type === undefined || type === blocks.type ? told : blocks.gone(type);
  }

  /** Whether the error is about the destination of a move, not the row that is waited for. */
  private async isTargetWrong(waiter: Waiter, at: number, { message }: ErrorReply): Promise<boolean> {
    const { target, type } = waiter.blocks;
    if (message !== WRONG_TYPE || target === undefined) return false;
    const [from, to] = await Promise.all([this.typeOf(waiter, at), this.typeOf(waiter, target)]);
    return from === type && to !== undefined && to !== type && to !== rowType.DELETED;
  }

  private isWaiting(waiter: Waiter): boolean {
    return this.blocked.table.waits(waiter) && waiter.client.connection.isOpen;
  }

  /** Puts an element back whose client has gone. */
  private async putBack(waiter: Waiter, at: number, taken: Reply): Promise<void> {
    const { client, args, blocks } = waiter;
    const words = blocks.undo?.(args, at, taken);
    if (words === undefined) return;
    const { log, timers } = this.server.env;
    for (let tries = 0; tries < UNDO_TRIES; tries++) {
      const reply = await this.rows.runUncounted(client, words);
      if (!(reply instanceof ErrorReply)) return;
      if (!isPassing(reply)) {
        log.error('an element popped for a disconnected client may not have been pushed back', {
          key: args.text(at),
          reason: reply.message,
        });
        return;
      }
      await sleep(timers, UNDO_WAIT_MS);
    }
    log.error('failed to push back an element that was popped for a disconnected client', {
      key: args.text(at),
      tries: UNDO_TRIES,
    });
  }

  // --- polls -------------------------------------------------------------------------------------------------------

  private watch(): void {
    this.timer ??= this.server.env.timers.after(LOOK_MS, () => {
      this.timer = undefined;
      this.look();
    });
  }

  /** Polls the rows that are due, and renews the subscriptions at their replicas. */
  private look(): void {
    const { table } = this.blocked;
    if (table.count === 0 || !this.isShared) {
      this.polls.clear();
      if (table.count > 0) this.watch();
      return;
    }
    const nowMs = monotonicMs(this.server.env.clock);
    const wanted: RowName[] = [];
    let due = 0;
    for (const row of table.rows()) {
      let poll = this.polls.get(row);
      if (poll === undefined) {
        poll = { atMs: nowMs + FIRST_POLL_MS, everyMs: FIRST_POLL_MS, renewAtMs: nowMs };
        this.polls.set(row, poll);
      }
      if (poll.renewAtMs <= nowMs) {
        poll.renewAtMs = nowMs + RENEW_MS;
        wanted.push(row);
      }
      if (poll.atMs > nowMs || due >= MAX_POLLS) continue;
      due++;
      poll.everyMs = Math.min(poll.everyMs * 2, LAST_POLL_MS);
      poll.atMs = nowMs + poll.everyMs;
      this.polled.add(row);
      table.changed(row);
    }
    for (const row of this.polls.keys()) {
      if (table.has(row)) continue;
      this.polls.delete(row);
      this.polled.delete(row);
    }
    if (wanted.length > 0) this.want(wanted);
    this.watch();
    this.blocked.serve();
  }
}

/** Errors after which nothing has happened, and which may be gone at the next try. */
const PASSING: ReadonlySet<string> = new Set([NO_QUORUM, UNREAD, OVERLOADED, NOT_JOINED, WRONG_TYPE]);

function isPassing(reply: ErrorReply): boolean {
  return PASSING.has(reply.message);
}

function typeOfName(name: string): RowType {
  return Object.values(rowType).find((type) => typeName(type) === name) ?? rowType.DELETED;
}
