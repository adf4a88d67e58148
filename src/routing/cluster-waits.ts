/**
 * Clients that wait for rows shared with other nodes.
 *
 * ```
 * start ─▶ wait in the table ─▶ subscribe to changes at the replicas ─▶ try each row, from left to right
 * notified that a row now has the awaited type ─▶ the first waiter of the row tries it, then the next ─▶ reply
 * a notice may have been lost ─▶ the row is polled: its type is read; if it fits, the same
 * ```
 *
 * A try is the command on this row alone, as a change at the row's coordinator: so an element is taken only once, and
 * pushers are not disturbed (a read that found their write half done would have to complete it). Under a lease, the
 * holder runs the tries, and a pop first runs there whole, so that it subscribes only if it has to wait. Guarantees:
 * - No wake-up is lost: a row is polled whenever it may have changed without a notice (repl/feeds/row-watch.ts), and
 *   again after a poll or a try that failed. While nothing changes, a row is not polled regularly.
 * - At one node the waiters of a row are tried in order of arrival; there is no order between nodes. A new command
 *   first tries its rows out of turn, like one that does not block. XREADGROUP with CLAIM may be served out of turn too,
 *   since it must look for idle entries even if the waiters before it have found nothing.
 * - XREAD and XREADGROUP first read all their streams at once, as without BLOCK, unless some have no majority.
 * - An element is taken only for a client that was connected when it was asked for. If the client has gone when the
 *   element arrives, a second change puts it back at the end where it was (put-back.ts). It is lost only if this node
 *   ends in between or, which is logged, if the outcome of the second change is uncertain.
 * - A write that creates a list or sorted set is answered after its waiters at this node are served (wait-passes.ts).
 * - XREAD counts as blocked only once `$` has been replaced by an id (starting-points.ts). When its time is up it looks once more,
 *   so it does not miss an entry whose notice was lost or late.
 * - A loss of the majority ends no wait, unless it leaves the outcome of a try uncertain.
 * - A stopping node starts no try, and finishes those that it has begun.
 * - If the time is up while a row is being tried, the client waits for the outcome, at most the request timeout.
 *
 * Invariant: a row that is being tried is marked in the table, and a waiter tries one row at a time.
 */

import { retryMs } from '../background/retry.ts';
import { monotonicMs, sleep, type Timer } from '../env/env.ts';
import { rowType, type RowType, traitsOf } from '../keyspace/rows/head.ts';
import type { RowName } from '../keyspace/rows/row-name.ts';
import type { RowWatch } from '../repl/feeds/row-watch.ts';
import { MAX_ROWS } from '../repl/transactions/transaction.ts';
import { Args } from '../commands/args.ts';
import { type BlockedClients, isNothing, type SharedWaits, Waiter } from '../dispatch/blocking/blocked-clients.ts';
import type { AnyCommand, Client } from '../dispatch/client.ts';
import type { ClusterRunner } from './cluster-runner.ts';
import type { Blocking } from '../commands/command.ts';
import { NO_SUCH_KEY, WRONG_TYPE } from '../commands/errors.ts';
import { NO_QUORUM, TOO_MANY_KEYS, UNREAD } from '../commands/errors-cluster.ts';
import { typeName } from '../commands/key-row.ts';
import { ErrorReply, NULL_ARRAY, type Reply, SimpleString } from '../commands/reply.ts';
import { keyIndexes } from '../commands/table.ts';
import { rowNameOf } from '../keyspace/rows/row-namer.ts';
import type { Beyond } from '../dispatch/cluster/cluster-levels.ts';
import type { Server } from '../dispatch/server-state.ts';
import { queuedKeys } from '../dispatch/transaction.ts';
import { StartingPoints } from '../dispatch/blocking/starting-points.ts';
import { equalBytes } from '../util/bytes.ts';
import { joinedRun, onlyRun, type Run, type WrittenKey } from '../dispatch/effects/run.ts';
import { isPassing, putBack } from './put-back.ts';
import { leaseOver } from './route.ts';
import { WaitPasses } from './wait-passes.ts';

/** How often to look for rows that are due to be polled, while there are any. */
const LOOK_MS = 100;

/** A row whose notice may be lost is polled after this long, so that the reports of several replicas lead to one poll. */
const FIRST_LOOK_MS = 10;

/**
 * The tries of a command follow one another, and each is a replicated write. So the types of keys that are probably
 * missing are read first, KEYS_AT_ONCE in parallel, and only existing keys are tried. With more than FEW_KEYS keys,
 * all are read first.
 */
const FEW_KEYS = 32;
const KEYS_AT_ONCE = 500;

/** Rows polled after one such look; the others wait for the next. */
const MAX_POLLS = 1_000;

/**
 * How long a stopping node goes on serving after it has handed out its last element. Workers such as those of Celery and
 * RQ record a job with further commands, and lose it if those fail.
 */
const FOLLOW_UP_MS = 1_000;

interface BlockingCommand {
  readonly client: Client;
  readonly command: AnyCommand;
  /** A copy. */
  readonly args: Args;
  readonly beyond: Beyond;
  readonly type?: RowType | undefined;
}

export class ClusterWaits implements SharedWaits {
  readonly starting = new Set<Waiter>();
  isFinishing = false;
  private readonly server: Server;
  private readonly blocked: BlockedClients;
  private readonly rows: ClusterRunner;
  private readonly watch: RowWatch;
  /** When each row is to be polled, on the monotonic clock. */
  private readonly polls = new Map<RowName, number>();
  /** Rows to be tried because their poll is due. */
  private readonly polled = new Set<RowName>();
  /** The waiters whose first try is at a lease. They subscribe to their rows only if that finds nothing. */
  private readonly relayed = new Set<Waiter>();
  private readonly startingPoints = new StartingPoints();
  private readonly passes: WaitPasses;
  /** The pops and the consumers of groups that a pass is trying, with the row of that pass. */
  private readonly inTurn = new Map<Waiter, RowName>();
  /** The tries, and the writes that put an element back. */
  private readonly underWay = new Set<Promise<unknown>>();
  /** The number of tries that may write, and of elements that are being put back. */
  private pops = 0;
  private handedOutMs = Number.NEGATIVE_INFINITY;
  private timer: Timer | undefined = undefined;
  private lookAtMs = 0;

  constructor(options: { server: Server; rows: ClusterRunner; watch: RowWatch }) {
    this.server = options.server;
    this.blocked = options.server.blocked;
    this.rows = options.rows;
    this.watch = options.watch;
    this.passes = new WaitPasses(options.server.env.timers);
  }

  get isShared(): boolean {
    return this.rows.isShared;
  }

  get isPopping(): boolean {
    return this.pops > 0;
  }

  start(client: Client, command: AnyCommand, args: Args): Promise<Reply> | undefined {
    // Before this node has joined its cluster every command is refused.
    if (!this.isShared) return undefined;
    const timeoutMs = this.timeoutOf(command, args);
    if (timeoutMs === undefined || this.rows.router.levelError(client, command, args) !== undefined) return undefined;
    const keyCount = (command.blocks?.rows?.(args) ?? keyIndexes(command, args)).length;
    if (keyCount > MAX_ROWS) return Promise.resolve(new ErrorReply(TOO_MANY_KEYS));
    const isMistaken = !isNothing(this.rows.onNoRows(client, command, args));
    const needsRow = command.blocks?.gone !== undefined && command.blocks.awaitsCreation !== true;
    if (isMistaken && !needsRow) return undefined;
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
    const { clock, timers } = this.server.env;
    const untilMs = monotonicMs(clock) + timeoutMs;
    let failure: Reply | undefined;
    const ask = async (words: Args): Promise<Reply> => {
      const reply = await this.rows.runUncounted(client, words);
      if (reply instanceof ErrorReply && reply.message !== WRONG_TYPE && reply.message !== NO_SUCH_KEY) failure = reply;
      return reply;
    };
    const reading = command.blocks?.awaitsCreation && ask(Args.of('type', blocking.args.at(1)));
    const [args, type] = await this.startingPoints.during(
      rows,
      Promise.all([blocks.waitWordsInCluster(blocking.args, ask), reading]),
    );
    if (isOutage(failure)) {
      client.connection.isBlocked = true;
      await sleep(timers, LOOK_MS);
      const leftMs = untilMs - monotonicMs(clock);
      return leftMs > 0 && client.connection.isOpen ? this.read(blocking, leftMs) : NULL_ARRAY;
    }
    if (failure !== undefined || !client.connection.isOpen) return failure ?? NULL_ARRAY;
    const reply = await this.wait({ ...blocking, args, type: typeIn(type) }, timeoutMs);
    if (!isNothing(reply) || !client.connection.isOpen) return reply;
    const found = await this.rows.runUncounted(client, args);
    return isNothing(found) || found instanceof ErrorReply ? reply : found;
  }

  private wait(blocking: BlockingCommand, timeoutMs: number): Promise<Reply> {
    return new Promise((answer) => {
      const waiter = new Waiter({ ...blocking, answer });
      this.beginTry(waiter);
      this.blocked.add(waiter, timeoutMs);
      this.starting.add(waiter);
      this.track(this.begin(waiter));
    });
  }

  /** Whether a client needs notices of the row. On a queue that is never empty, no client does. */
  isAwaited(row: RowName): boolean {
    for (const waiter of this.blocked.table.waitersOf(row)) if (!this.relayed.has(waiter)) return true;
    return false;
  }

  private async begin(waiter: Waiter): Promise<void> {
    try {
      const rows = this.blocked.namesOf(waiter);
      const watched = rows.map((row) => this.watch.get(row));
      const relayed = isConsumed(waiter.blocks) ? this.tryWhole(waiter) : undefined;
      const isEmpty = relayed !== undefined && (await relayed);
      if (relayed !== undefined && !this.isWaiting(waiter)) return;
      this.watch.add(rows);
      // Without a subscription during that try, a write that followed it has sent no notice.
      if (!isEmpty || rows.some((row, i) => this.watch.get(row) !== watched[i])) await this.firstPass(waiter, rows);
      // An idle worker's polls find nothing, and should start no lease.
      if (relayed === undefined && isConsumed(waiter.blocks) && !this.isWaiting(waiter))
        this.rows.relay.leases?.starter.notePop(rows);
    } finally {
      this.starting.delete(waiter);
      this.rest(waiter);
    }
  }

  /** Has a lease run the whole command, as a standalone node does. Resolves to true if it has found nothing. */
  private tryWhole(waiter: Waiter): Promise<boolean> | undefined {
    const { args, client } = waiter;
    if (this.isFinishing || !client.connection.isOpen) return undefined;
    const startUs = this.server.env.clock.monotonicUs();
    const relayed = this.relay(waiter, args);
    if (relayed !== undefined) this.relayed.add(waiter);
    return relayed?.then((run) => {
      this.relayed.delete(waiter);
      if (run === undefined || isOutage(run.reply)) return false;
      const { reply } = run;
      if (isNothing(reply)) return true;
      if (this.handOut(waiter, run, startUs) || reply instanceof ErrorReply) return false;
      // The reply of a command that can wait for several keys begins with the key.
      const { places } = waiter;
      const at = places.find(
        (i) => places.length === 1 || equalBytes(args.at(i), (reply as Uint8Array[])[0] as Uint8Array),
      );
      this.startPutBack(waiter, at as number, run);
      return false;
    });
  }

  /** Runs a try under a lease. The result is undefined, now or later, if no lease has run it. */
  private relay({ client, command, database, beyond }: Waiter, args: Args): Promise<Run | undefined> | undefined {
    const { rows: runs } = this;
    if (command.access === 'read') return undefined;
    const rows = keyIndexes(command, args).map((i) => runs.rowAt(database, args, i));
    const lease = leaseOver(rows, runs.routeView);
    // A pop that moves its element is noted as a transaction, and the relay notes what it takes.
    if (lease === undefined && command.blocks?.target === undefined) runs.relay.together.provider?.note(rows);
    if (lease === undefined || rows.some((row) => beyond(row) !== undefined)) return undefined;
    const isTransaction = command.blocks?.target !== undefined;
    if (isTransaction) runs.writes.transactions++;
    runs.writes.underWay++;
    const steps = [[{ command, args, database }]];
    const deadlineMs = runs.deadlineMs();
    const request = { client, steps, watched: undefined, isTransaction, waitsForLocks: false, rows, deadlineMs };
    return runs.relay.run(lease, request).then((step) => {
      runs.writes.underWay--;
      return typeof step === 'string' ? undefined : onlyRun(step.ran);
    });
  }

  serve(row: RowName): void {
    const { table } = this.blocked;
    if (this.isFinishing) return;
    if (!this.polled.has(row) && this.leaveToTries(row)) return;
    table.hold(row);
    const serving = this.polled.delete(row) ? this.servePolled(row) : this.serveInOrder(row, table.waitersOf(row));
    this.track(serving);
    this.passes.begin(row, serving, () => {
      table.release(row);
      this.blocked.serve();
    });
  }

  wake(written: readonly WrittenKey[]): Promise<void> | undefined {
    if (this.isFinishing || this.server.pause.mode !== 'none') return undefined;
    const woken = new Map<RowName, RowType>();
    for (const { row, type } of written)
      if (type !== rowType.DELETED && this.hasBlocked(row, type)) woken.set(row, type);
    if (woken.size === 0) return undefined;
    return this.passes.after([...woken.keys()], (row) => this.heard(row, woken.get(row) as RowType));
  }

  private hasBlocked(row: RowName, type: RowType): boolean {
    for (const waiter of this.blocked.table.waitersOf(row)) {
      if (waiter.blocks.type === type && !this.starting.has(waiter)) return true;
    }
    return false;
  }

  /** If all waiters of the row are in a try, as on a busy queue, each looks at the row again after that. */
  private leaveToTries(row: RowName): boolean {
    const { table } = this.blocked;
    for (const waiter of table.waitersOf(row)) if (!waiter.isTrying) return false;
    for (const waiter of table.waitersOf(row)) waiter.missed.push(row);
    return true;
  }

  joined(): void {
    this.watch.moved();
    this.watch.add(this.blocked.table.rows());
  }

  askAgain(): void {
    this.watch.renew();
  }

  heard(row: RowName, type: RowType): void {
    if (type !== rowType.DELETED) this.noteQuiet(row, false);
    const { table } = this.blocked;
    // The row may be gone again before it is read.
    if (traitsOf(type).isLog === true) for (const waiter of table.waitersOf(row)) waiter.notice(type);
    for (const { blocks } of table.waitersOf(row)) {
      if (blocks.type !== type && blocks.gone === undefined) continue;
      // A waiter that must be told that its row is gone needs a read, since the notice may be outdated.
      if (blocks.type === type) this.polled.delete(row);
      else this.polled.add(row);
      this.blocked.changed(row);
      return;
    }
  }

  poll(row: RowName, delayMs = 0): void {
    if (!this.blocked.table.has(row)) return;
    this.polls.set(row, Math.min(this.polls.get(row) ?? Infinity, monotonicMs(this.server.env.clock) + delayMs));
    this.lookSoon();
  }

  /** Like `poll`, for a row that may have been written without a notice. */
  pollSoon(row: RowName): void {
    if (!this.blocked.table.has(row)) return;
    this.lookSoon(FIRST_LOOK_MS);
    this.poll(row);
  }

  /** Resolves when every element that has been taken is back in its row, or its client has had time to record it. */
  async finish(): Promise<void> {
    this.isFinishing = true;
    while (this.underWay.size > 0) await Promise.allSettled(this.underWay);
    const { clock, timers } = this.server.env;
    const leftMs = this.handedOutMs + FOLLOW_UP_MS - monotonicMs(clock);
    if (leftMs > 0) await sleep(timers, leftMs);
  }

  private track(work: Promise<void>): void {
    this.underWay.add(work);
    void work.then(() => this.underWay.delete(work));
  }

  close(): void {
    this.watch.close();
    this.polls.clear();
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

  private async firstPass(waiter: Waiter, rows: readonly RowName[]): Promise<void> {
    const { blocks, places, command, args } = waiter;
    const readsSeveral = !isConsumed(blocks) && keyIndexes(command, args).length > 1;
    if (readsSeveral && (await this.tryAll(waiter, rows))) return;
    const readFirst = async (row: RowName, at: number): Promise<Reply | undefined> => {
      const isLikelyMissing = places.length > FEW_KEYS || this.watch.get(row)?.isQuiet === true;
      return isLikelyMissing && blocks.gone === undefined && this.rows.hasMajority(row)
        ? await this.readType(waiter, at)
        : undefined;
    };
    for (let from = 0; from < places.length && this.isWaiting(waiter); from += KEYS_AT_ONCE) {
      const some = places.slice(from, from + KEYS_AT_ONCE);
      const types = await Promise.all(some.map((at, i) => readFirst(rows[from + i] as RowName, at)));
      for (const [i, at] of some.entries()) {
        const type = types[i];
        const row = rows[from + i] as RowName;
        if (isOutage(type) || !this.rows.hasMajority(row)) this.poll(row);
        else if (type instanceof ErrorReply) this.blocked.endEmpty(waiter, type);
        else if (typeIn(type) !== rowType.DELETED) await this.tryWord(waiter, row, at, true);
      }
    }
  }

  /** Runs the whole command. Returns false if that was not possible, and has had no effect. */
  private async tryAll(waiter: Waiter, rows: readonly RowName[]): Promise<boolean> {
    const { client, blocks, args, beyond } = waiter;
    if (this.isFinishing || !rows.every((row) => this.rows.hasMajority(row))) return false;
    const startUs = this.server.env.clock.monotonicUs();
    const run = await this.rows.runPart(client, args, beyond);
    if (isOutage(run.reply)) return false;
    if (!isNothing(run.reply)) this.handOut(waiter, run, startUs);
    else if (blocks.dependsOnTime?.(args) === true) for (const row of rows) this.poll(row, retryMs.UPKEEP);
    return true;
  }

  noteHandOut(): void {
    this.handedOutMs = monotonicMs(this.server.env.clock);
  }

  /** Publishes a try that has found something in `row`. Returns false if the client has gone. */
  private handOut(waiter: Waiter, run: Run, startUs: number, row?: RowName): boolean {
    const { client, command, args, sinceUs } = waiter;
    const { env, publisher } = this.server;
    this.noteHandOut();
    const isWaiting = this.isWaiting(waiter);
    const served = isWaiting
      ? this.blocked.end(waiter, run, 0, Math.max(run.workUs, env.clock.monotonicUs() - startUs))
      : publisher.publish(client, command, args, run, sinceUs);
    if (served !== undefined && row !== undefined) this.passes.moved(row, served);
    return isWaiting;
  }

  /** Reads the row's type, and serves the waiters that it concerns. */
  private async servePolled(row: RowName): Promise<void> {
    // Waiters that are added during the read try the row themselves.
    const waiters = [...this.blocked.table.waitersOf(row)];
    const first = waiters[0];
    const at = first && this.blocked.placeOf(first, row);
    if (first === undefined || at === undefined) return;
    const type = await this.typeOf(first, at);
    if (type === undefined) {
      this.poll(row, retryMs.UPKEEP);
      return;
    }
    await this.server.pause.over();
    await this.serveInOrder(
      row,
      waiters.filter((waiter) => this.fits(waiter, row, type)),
    );
  }

  private async serveInOrder(row: RowName, waiters: Iterable<Waiter>): Promise<void> {
    const emptyGroups = new Set<string>();
    for (const waiter of waiters) {
      const { blocks, args } = waiter;
      const group = blocks.group?.(args);
      // An entry that is added during this pass belongs to the group's first waiter, which the next pass tries again.
      if (group !== undefined && emptyGroups.has(group) && blocks.dependsOnTime?.(args) !== true) continue;
      await this.server.pause.over();
      // As in Redis, the key that was filled first serves its waiters first. A pass that waits has no try, so there is no cycle.
      const earlier = this.inTurn.get(waiter);
      if (earlier !== undefined) await this.passes.over(earlier).then(() => this.server.pause.over());
      const at = this.isWaiting(waiter) ? this.blocked.placeOf(waiter, row) : undefined;
      if (at === undefined) continue;
      if (waiter.isTrying) {
        waiter.missed.push(row);
        continue;
      }
      this.beginTry(waiter);
      if (isConsumed(blocks) || group !== undefined) this.inTurn.set(waiter, row);
      const mayHaveMore = await this.tryWord(waiter, row, at, false);
      this.inTurn.delete(waiter);
      this.rest(waiter);
      if (mayHaveMore) continue;
      // A list or sorted set has nothing for the other waiters either. Readers of a stream may wait at other ids.
      if (isConsumed(blocks)) return;
      if (group !== undefined) emptyGroups.add(group);
    }
  }

  private beginTry(waiter: Waiter): void {
    waiter.isTrying = true;
    if (waiter.command.access !== 'read') this.pops++;
  }

  /** The try is over. */
  private rest(waiter: Waiter): void {
    waiter.isTrying = false;
    if (waiter.command.access !== 'read') this.pops--;
    const { table } = this.blocked;
    for (const row of waiter.missed) table.changed(row);
    waiter.missed = [];
    if (waiter.ending !== undefined) this.blocked.endEmpty(waiter, waiter.ending);
    this.blocked.serve();
  }

  /** Returns the type of the row named by argument `at`, or undefined if it cannot be read now. */
  private async typeOf(waiter: Waiter, at: number): Promise<RowType | undefined> {
    return typeIn(await this.readType(waiter, at));
  }

  private readType({ client, args }: Waiter, at: number): Promise<Reply> {
    return this.rows.runUncounted(client, Args.of('type', args.at(at)));
  }

  /** Whether a row of this type may have data for the waiter. Ends a waiter that must be told that its row is gone. */
  private fits(waiter: Waiter, row: RowName, type: RowType): boolean {
    const gone = waiter.notice(type);
    if (gone === undefined) return type === waiter.blocks.type;
    if (waiter.isTrying) this.poll(row);
    else if (this.isWaiting(waiter)) this.blocked.endEmpty(waiter, gone);
    return false;
  }

  private noteQuiet(row: RowName, isQuiet: boolean): void {
    const watched = this.watch.get(row);
    if (watched !== undefined) watched.isQuiet = isQuiet;
  }

  /** Tries the row, which argument `at` names. Returns false if there was nothing, or nothing is left. */
  private async tryWord(waiter: Waiter, row: RowName, at: number, isFirst: boolean): Promise<boolean> {
    const { client, blocks, args } = waiter;
    // From here on an element may be taken: whether the client is still connected is checked in this tick.
    if (!this.isWaiting(waiter) || this.isFinishing) return true;
    const startUs = this.server.env.clock.monotonicUs();
    const words = blocks.only(args, at);
    const relaying = this.rows.runAsSoleReplica(client, waiter.command, words) ?? this.relay(waiter, words);
    const relayed = relaying && (await relaying);
    if (relayed === undefined && !this.isWaiting(waiter)) return true;
    const run = relayed ?? (await this.rows.runPart(client, words, waiter.beyond));
    const { reply } = run;
    // A list or sorted set without elements does not exist, whereas a stream or time series usually does.
    this.noteQuiet(row, isNothing(reply) && isConsumed(blocks));
    if (isNothing(reply)) {
      if (blocks.dependsOnTime?.(args) === true) this.poll(row, retryMs.UPKEEP);
      if (blocks.awaitsCreation === true) await this.endIfGone(waiter, row, at);
      return false;
    }
    const mayPass = !isFirst && reply instanceof ErrorReply && isPassing(reply);
    if (isOutage(reply) || (mayPass && !(await this.isTargetWrong(waiter, at, reply)))) {
      this.poll(row, retryMs.UPKEEP);
      return false;
    }
    const told = !isFirst && reply instanceof ErrorReply ? joinedRun(await this.toldOf(waiter, at, reply), [run]) : run;
    if (!this.handOut(waiter, told, startUs, row) && !(reply instanceof ErrorReply)) this.startPutBack(waiter, at, run);
    return !run.written.some((key) => key.row === row && key.type === rowType.DELETED);
  }

  /** For a try that has found nothing, which does not tell a missing row from one without news. */
  private async endIfGone(waiter: Waiter, row: RowName, at: number): Promise<void> {
    const type = await this.typeOf(waiter, at);
    if (type === undefined) this.poll(row, retryMs.UPKEEP);
    else waiter.ending ??= waiter.notice(type);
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

  private startPutBack(waiter: Waiter, at: number, taken: Run): void {
    this.pops++;
    this.track(putBack(this.rows, waiter, at, taken, () => this.isFinishing).finally(() => this.pops--));
  }

  // --- polls -------------------------------------------------------------------------------------------------------

  private lookSoon(delayMs = LOOK_MS): void {
    const atMs = monotonicMs(this.server.env.clock) + delayMs;
    if (this.timer !== undefined && this.lookAtMs <= atMs) return;
    this.timer?.cancel();
    this.lookAtMs = atMs;
    this.timer = this.server.env.timers.after(delayMs, () => {
      this.timer = undefined;
      this.look();
    });
  }

  /** Polls the rows that are due. */
  private look(): void {
    const { table } = this.blocked;
    const nowMs = monotonicMs(this.server.env.clock);
    for (const row of this.polled) if (!table.has(row)) this.polled.delete(row);
    let due = 0;
    for (const [row, atMs] of this.polls) {
      if (atMs > nowMs) continue;
      this.polls.delete(row);
      this.polled.add(row);
      table.changed(row);
      if (++due === MAX_POLLS) break;
    }
    if (this.polls.size > 0) this.lookSoon();
    this.blocked.serve();
  }
}

function isOutage(reply: Reply | undefined): boolean {
  return reply instanceof ErrorReply && (reply.message === NO_QUORUM || reply.message === UNREAD);
}

/** Returns the type that a reply of TYPE names, or undefined for any other reply. */
function typeIn(reply: Reply | undefined): RowType | undefined {
  if (!(reply instanceof SimpleString)) return undefined;
  return Object.values(rowType).find((type) => typeName(type) === reply.text) ?? rowType.DELETED;
}

/** Whether waiters take what they find. Otherwise each has its own position, and may find what another does not. */
function isConsumed({ type }: Blocking): boolean {
  return traitsOf(type).isLog !== true;
}
