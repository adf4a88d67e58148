/**
 * Clients that wait for rows (BLPOP and others). A command that finds nothing is parked; after every commit that
 * changed a row that a client waits for, the waiters of that row are served in order of arrival, in the same tick.
 *
 * ```
 * run finds nothing ─▶ park ─▶ table ─▶ a commit changed the row ─▶ `only` this row is tried ─▶ reply
 *                                 └─▶ the time is up, CLIENT UNBLOCK, the connection is gone
 * ```
 *
 * If rows are shared with other nodes, cluster-waits.ts tries them.
 *
 * Invariants:
 * - A waiter ends once; then it has left the table and has no timer. `client.isWaiting` is true exactly until then.
 * - Whether the client is still connected is checked in the tick in which an element is taken for it, so nothing is
 *   taken for a client known to be gone.
 * - A waiter tries one row at a time, the one that has changed, as in Redis.
 */

import { type Env, monotonicMs, type Timer } from '../../env/env.ts';
import { rowType, type RowType } from '../../keyspace/rows/head.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { databaseOfHead } from '../../keyspace/rows/row-key.ts';
import { rowNameOf } from '../../keyspace/rows/row-namer.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../../commands/args.ts';
import type { AnyCommand, Client } from '../client.ts';
import { type Beyond, NOTHING_BEYOND } from '../cluster/cluster-levels.ts';
import type { Blocking } from '../../commands/command.ts';
import { UNBLOCKED } from '../../commands/errors.ts';
import { ErrorReply, NULL_ARRAY, NullArray, ownBytes, type Reply } from '../../commands/reply.ts';
import { asFault } from '../handler-faults.ts';
import type { Keyspace } from '../../keyspace/rows/keyspace.ts';
import type { CommandObserver } from '../observe/observer.ts';
import type { Collector } from '../effects/collector.ts';
import type { Publisher } from '../effects/publisher.ts';
import { Run, type WrittenKey } from '../effects/run.ts';
import type { Pause } from '../pause.ts';
import { keyIndexes } from '../../commands/table.ts';
import { WaitTable } from './wait-table.ts';
import { hook, type Hooked } from '../../util/hooks.ts';

/** Timers take 31 bits; a longer wait is renewed. */
const MAX_TIMER_MS = 2 ** 31 - 1;

const BECAME_REPLICA = 'UNBLOCKED force unblock from blocking operation, instance state changed (master -> replica?)';

/** What it needs of the dispatcher. */
export interface BlockedHost {
  /** Runs a read on behalf of a waiting client. Never rejects. */
  readFor(client: Client, words: Args): Promise<Reply>;
  /** The error reply for what a handler or the store threw. */
  errorReplyOf(thrown: unknown): ErrorReply;
  whenDurable(sequence: number): Promise<void>;
}

/** What it needs of the server. */
interface WaitingServer {
  readonly env: Env;
  readonly keyspace: Keyspace;
  readonly observer: CommandObserver;
  readonly collector: Collector;
  readonly publisher: Publisher;
  readonly pause: Pick<Pause, 'over'>;
}

/** Tries rows that are shared with other nodes (cluster-waits.ts). */
export interface SharedWaits {
  readonly isShared: boolean;
  /** The waiters that are still in their first try. They have no fixed place among the others yet, so they do not count as blocked. */
  readonly starting: ReadonlySet<Waiter>;
  /** Whether an element may be being taken for a waiter, or put back. */
  readonly isPopping: boolean;
  /** Whether the node is stopping, and takes no further element for a blocking command. */
  readonly isFinishing: boolean;
  /** A blocking command has found an element, which its client may need further commands to record. */
  noteHandOut(): void;
  /** Parks the command and tries its rows. Returns undefined if these arguments do not wait, or are invalid. */
  start(client: Client, command: AnyCommand, args: Args): Promise<Reply> | undefined;
  /** Returns a promise if the command has to wait for a blocking read that arrived before it. */
  holdsBack(client: Client, command: AnyCommand, args: Args): Promise<void> | undefined;
  /** The row may have something for its waiters: tries them. */
  serve(row: string): void;
  /** A client of this node has written these keys. Returns a promise if its reply must wait until their waiters are served. */
  wake(written: readonly WrittenKey[]): Promise<void> | undefined;
  /** A row was changed at some node, and now has this type (DELETED: it does not exist). */
  heard(row: string, type: RowType): void;
  /** The row may have changed without a notice: reads it soon. */
  poll(row: string): void;
  /** Rows are shared from now on, or may have other replicas. */
  joined(): void;
  /** A node is reachable again: it may have forgotten who wants to hear of changes, or was never asked. */
  askAgain(): void;
  close(): void;
}

/** Whether the reply of a blocking command says that it found nothing. */
export function isNothing(reply: Reply): boolean {
  return reply === null || reply instanceof NullArray;
}

/**
 * Whether a blocking command must take nothing, because it was delayed and its client may have gone meanwhile. Throws
 * `CommandError`.
 */
export function hasLeft({ connection }: Client, { blocks }: AnyCommand, args: Args): boolean {
  if (connection.isInputOver === true && blocks?.timeoutMs(args) !== undefined) connection.hangUp?.();
  return !connection.isOpen;
}

/** A parked command. */
export class Waiter {
  readonly client: Client;
  readonly command: AnyCommand;
  readonly blocks: Blocking;
  /** A copy of its arguments. */
  args: Args;
  readonly database: number;
  /** The level that its command asks for, if above a majority. */
  readonly beyond: Beyond;
  readonly answer: (reply: Reply) => void;
  timer: Timer | undefined = undefined;
  /** Tries its rows again when time alone may have made an element ready; `atMs` is on the monotonic clock. */
  retry: { readonly atMs: number; readonly timer: Timer } | undefined = undefined;
  /** On the monotonic clock, in ms; Infinity: it waits for ever. */
  untilMs = Number.POSITIVE_INFINITY;
  /** When it began to wait, on the monotonic clock. */
  sinceUs = 0;
  /** A row is being tried at another node: the wait may end without an element only after that. */
  isTrying = false;
  /** Rows that changed while another one was tried. */
  missed: string[] = [];
  /** The index of the argument that names each row. It is built when first needed. */
  placeByRow: Map<string, number> | undefined = undefined;
  /** The reply with which it ends if the present try brings nothing. */
  ending: Reply | undefined = undefined;
  private hasRowExisted: boolean;

  constructor(options: {
    client: Client;
    command: AnyCommand;
    args: Args;
    beyond?: Beyond;
    /** The type of its row as it begins, if it may wait for that to be created. */
    type?: RowType | undefined;
    answer(reply: Reply): void;
  }) {
    this.client = options.client;
    this.command = options.command;
    this.blocks = options.command.blocks as Blocking;
    this.args = options.args;
    this.database = options.client.database;
    this.beyond = options.beyond ?? NOTHING_BEYOND;
    this.answer = (reply) => options.answer(reply);
    this.hasRowExisted = this.blocks.awaitsCreation !== true || options.type === this.blocks.type;
  }

  /** Notes the type that a row has now. Returns the reply that ends the wait if the row is gone. */
  notice(type: RowType): Reply | undefined {
    if (type !== this.blocks.type) return this.hasRowExisted ? this.blocks.gone?.(type) : undefined;
    this.hasRowExisted = true;
    return undefined;
  }

  /** Indexes of the arguments that name the rows it waits for. */
  get places(): readonly number[] {
    return this.blocks.rows?.(this.args) ?? keyIndexes(this.command, this.args);
  }
}

/** Lets clients wait for rows that other nodes write. */
export const SHARED_WAITS = hook<SharedWaits>('shared waits', 'cluster');

/** The dispatcher, which runs the commands that were waiting. */
export const BLOCKED_HOST = hook<BlockedHost>('blocked host', 'node');

export class BlockedClients {
  readonly table = new WaitTable<Waiter>();
  private readonly byClient = new Map<Client, Waiter>();
  private readonly sharedHook: Hooked<SharedWaits>;
  private readonly server: WaitingServer;
  private readonly view: View;
  private readonly hostHook: Hooked<BlockedHost>;
  private isServing = false;

  constructor(server: WaitingServer) {
    this.hostHook = server.keyspace.hooks.use(BLOCKED_HOST);
    this.sharedHook = server.keyspace.hooks.use(SHARED_WAITS);
    this.server = server;
    this.view = server.keyspace.newView();
  }

  private get host(): BlockedHost | undefined {
    return this.hostHook.provider;
  }

  get shared(): SharedWaits | undefined {
    return this.sharedHook.provider;
  }

  get count(): number {
    return this.table.count;
  }

  /** Number of waiters that have found nothing, and have their place in the order. */
  get blockedCount(): number {
    return this.count - [...(this.shared?.starting ?? [])].filter((waiter) => this.table.waits(waiter)).length;
  }

  /** Whether an element may still be taken for a waiter, or put back, without any further write. */
  get isPopping(): boolean {
    return this.shared?.isShared === true ? this.shared.isPopping : this.table.hasHeldRows;
  }

  /** Number of waiters with a timeout. */
  get timed(): number {
    return [...this.table.waiters()].filter((waiter) => waiter.timer !== undefined).length;
  }

  /**
   * Parks a command that found nothing. Returns undefined if these arguments do not wait. `args` are copied. Throws
   * `CommandError`.
   */
  park(client: Client, command: AnyCommand, args: Args, view: View): Promise<Reply> | undefined {
    const { blocks } = command;
    const timeoutMs = blocks?.timeoutMs(args);
    if (blocks === undefined || timeoutMs === undefined || !client.connection.isOpen) return undefined;
    const words = blocks.waitWords?.(view, args) ?? args.copy();
    const readyInMs = blocks.readyInMs?.(view, args);
    const type = blocks.awaitsCreation && view.row(args.at(1)).type;
    return new Promise((answer) => {
      const waiter = new Waiter({ client, command, args: words, type, answer });
      this.add(waiter, timeoutMs);
      this.retryIn(waiter, readyInMs);
    });
  }

  /** Adds a waiter at the end of the queues of its rows. */
  add(waiter: Waiter, timeoutMs: number): void {
    const { client } = waiter;
    client.isWaiting = true;
    this.byClient.set(client, waiter);
    client.connection.isBlocked = true;
    this.table.add(waiter, this.namesOf(waiter));
    waiter.sinceUs = this.server.env.clock.monotonicUs();
    waiter.untilMs = this.nowMs() + timeoutMs;
    this.setTimer(waiter);
    this.server.observer.parked(client, waiter.command, waiter.args);
  }

  /** A view that flushes or swaps databases was committed. `wake` follows. */
  databasesChanged(view: View): void {
    const { table } = this;
    if (view.databases !== undefined) this.renameRows();
    for (const name of table.rows()) {
      if (view.flushes.has(databaseOfHead(Buffer.from(name.slice(0, 3), 'latin1')))) table.changed(name);
    }
  }

  /** Serves the waiters of the keys that a run has written. In a cluster that takes time, until the promise resolves. */
  wake(run: Run): Promise<void> | undefined {
    const written = run.parts.length === 0 ? run.written : run.parts.flatMap((part) => part.written);
    if (this.shared?.isShared === true) return written.length === 0 ? undefined : this.shared.wake(written);
    for (const { row } of written) this.table.changed(row);
    this.serve();
    return undefined;
  }

  /** A row has changed, here or at another node. */
  changed(row: string): void {
    this.table.changed(row);
    this.serve();
  }

  /** CLIENT UNBLOCK. Returns false if the client does not wait. */
  unblock(client: Client, withError: boolean): boolean {
    const waiting = this.byClient.get(client);
    if (waiting === undefined) return false;
    if (withError) this.endWithout(waiting, new ErrorReply(UNBLOCKED));
    else this.timeOut(waiting);
    return true;
  }

  /** Ends the client's wait, if it waits and `why` returns an error for its command. */
  refuse(client: Client, why: (waiter: Waiter) => ErrorReply | undefined): void {
    const waiter = this.byClient.get(client);
    const error = waiter && why(waiter);
    if (waiter !== undefined && error !== undefined) this.endWithout(waiter, error);
  }

  /** The node becomes a replica: every wait ends with an error. */
  unblockAll(): void {
    for (const waiter of this.byClient.values()) this.endWithout(waiter, new ErrorReply(BECAME_REPLICA));
  }

  /** The connection is closed, or about to be. */
  drop(client: Client): void {
    const waiter = this.byClient.get(client);
    if (waiter !== undefined) this.remove(waiter);
  }

  /** The server ends: all waits end. */
  closeAll(): void {
    for (const waiter of this.table.waiters()) {
      this.remove(waiter);
      const { connection } = waiter.client;
      // The reply to an earlier pop may not have been sent yet.
      if (connection.hangUp === undefined) connection.close();
      else connection.hangUp();
    }
  }

  /**
   * Ends a waiter with the run that has found its element. `triedUs` includes the time that this run has waited for other
   * nodes. Returns what `Publisher.publish` does.
   */
  end(waiter: Waiter, run: Run, sequence = 0, triedUs = run.workUs): Promise<void> | undefined {
    if (!this.table.remove(waiter)) return undefined;
    const { client, command, args } = waiter;
    const { env, publisher, observer } = this.server;
    const { reply, workUs, wasElsewhere } = run;
    // An invalidation must follow the reply.
    client.connection.isBlocked = false;
    const served = publisher.publish(client, command, args, run, waiter.sinceUs);
    observer.after(client, command, args, env.clock.monotonicUs() - triedUs, reply, triedUs, wasElsewhere ? 0 : workUs);
    this.forget(waiter);
    const due = sequence === 0 ? served : this.host?.whenDurable(sequence);
    if (due === undefined) waiter.answer(reply);
    else void due.then(() => waiter.answer(reply));
    return served;
  }

  /** Ends a waiter without an element. */
  endEmpty(waiter: Waiter, reply: Reply): void {
    void this.end(waiter, new Run(reply));
  }

  /** Serves the waiters of every changed row, until there is none left. */
  serve(): void {
    if (this.isServing) return;
    this.isServing = true;
    const { table } = this;
    for (let row = table.nextReady(); row !== undefined; row = table.nextReady()) {
      if (this.shared?.isShared === true) this.shared.serve(row);
      else this.serveRow(row);
    }
    this.isServing = false;
  }

  /**
   * Index of the waiter's argument that names this row. Returns undefined if none does any more, since databases were
   * swapped.
   */
  placeOf(waiter: Waiter, name: string): number | undefined {
    if (waiter.placeByRow === undefined) {
      const { places } = waiter;
      // Reversed, so that the first of equal keys counts.
      waiter.placeByRow = new Map(
        this.namesOf(waiter)
          .map((row, i) => [row, places[i] as number] as const)
          .reverse(),
      );
    }
    return waiter.placeByRow.get(name);
  }

  private serveRow(row: string): void {
    for (const waiter of this.table.waitersOf(row)) {
      try {
        this.tryRow(waiter, row);
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        this.serveLater(waiter, row, thrown);
        return;
      }
    }
  }

  /** A block is missing: the waiters behind this one wait for it too. */
  private serveLater(waiter: Waiter, row: string, miss: Miss): void {
    const { table } = this;
    table.hold(row);
    const goOn = (): void => {
      table.release(row);
      this.changed(row);
    };
    miss.load().then(goOn, (thrown: unknown) => {
      this.endEmpty(waiter, (this.host as BlockedHost).errorReplyOf(thrown));
      goOn();
    });
  }

  /** Throws `Miss`. */
  private tryRow(waiter: Waiter, name: string): void {
    const { server, view } = this;
    const { client, command, blocks, args } = waiter;
    const at = this.placeOf(waiter, name);
    if (at === undefined || !client.connection.isOpen) return;
    const startUs = server.env.clock.monotonicUs();
    view.begin(waiter.database, server.env.clock.wallMs());
    const row = view.rowIn(args.bytes, args.starts[at] as number, args.ends[at] as number);
    const gone = waiter.notice(row.live ? row.type : rowType.DELETED);
    if (!row.live || row.type !== blocks.type) {
      if (gone !== undefined) this.endEmpty(waiter, ownBytes(gone));
      return;
    }
    const run = new Run();
    let sequence = 0;
    let isCommitting = false;
    try {
      const words = blocks.only(args, at);
      const reply = server.collector.run(run, view, command, words, client.context, 'all') as Reply;
      if (isNothing(reply)) {
        this.retryIn(waiter, blocks.readyInMs?.(view, words));
        return;
      }
      run.reply = ownBytes(reply);
      isCommitting = true;
      const written = command.access === 'read' ? 0 : server.keyspace.commit(view);
      sequence = Math.max(view.sequenceSeen, written);
    } catch (thrown) {
      if (thrown instanceof Miss) throw thrown;
      const fault = isCommitting ? thrown : asFault(thrown, command.name, server.env.log);
      const error = (this.host as BlockedHost).errorReplyOf(fault);
      this.endEmpty(waiter, blocks.failed?.(error) ?? error);
      return;
    }
    run.workUs = server.env.clock.monotonicUs() - startUs;
    void this.end(waiter, run, sequence);
  }

  /** The rows that a waiter waits for, in the order of its `places`. */
  namesOf({ places, args, database }: Waiter): string[] {
    const physical = this.server.keyspace.physicalDatabase(database);
    return places.map((i) => rowNameOf(physical, args.bytes, args.starts[i] as number, args.ends[i] as number));
  }

  private renameRows(): void {
    for (const waiter of this.table.waiters()) waiter.placeByRow = undefined;
    this.table.rename((waiter) => this.namesOf(waiter));
  }

  private setTimer(waiter: Waiter): void {
    if (waiter.untilMs === Number.POSITIVE_INFINITY) return;
    const leftMs = Math.max(0, Math.ceil(waiter.untilMs - this.nowMs()));
    waiter.timer = this.server.env.timers.after(Math.min(leftMs, MAX_TIMER_MS), () => {
      if (this.nowMs() < waiter.untilMs) this.setTimer(waiter);
      else this.timeOut(waiter);
    });
  }

  private timeOut(waiter: Waiter): void {
    const words = waiter.blocks.atTimeout?.(waiter.args);
    if (words === undefined) this.endWithout(waiter, NULL_ARRAY);
    else void this.endWithRead(waiter, words);
  }

  private async endWithRead(waiter: Waiter, words: Args): Promise<void> {
    const reply = await (this.host as BlockedHost).readFor(waiter.client, words);
    if (this.table.waits(waiter)) this.endWithout(waiter, reply);
  }

  /** Tries the waiter's rows after this time, unless it will do so earlier. */
  private retryIn(waiter: Waiter, delayMs: number | undefined): void {
    if (delayMs === undefined) return;
    const atMs = this.nowMs() + delayMs;
    if (waiter.retry !== undefined && waiter.retry.atMs <= atMs) return;
    waiter.retry?.timer.cancel();
    const timer = this.server.env.timers.after(Math.min(Math.ceil(delayMs), MAX_TIMER_MS), () => {
      waiter.retry = undefined;
      void this.server.pause.over().then(() => {
        if (this.table.waits(waiter)) for (const row of this.namesOf(waiter)) this.changed(row);
      });
    });
    waiter.retry = { atMs, timer };
  }

  /** Ends a waiter without an element, once the present try has brought none. */
  private endWithout(waiter: Waiter, reply: Reply): void {
    if (waiter.isTrying) waiter.ending ??= reply;
    else this.endEmpty(waiter, reply);
  }

  private remove(waiter: Waiter): void {
    if (this.table.remove(waiter)) this.forget(waiter);
  }

  private forget(waiter: Waiter): void {
    waiter.timer?.cancel();
    waiter.retry?.timer.cancel();
    waiter.client.isWaiting = false;
    this.byClient.delete(waiter.client);
    waiter.client.connection.isBlocked = false;
  }

  private nowMs(): number {
    return monotonicMs(this.server.env.clock);
  }
}
