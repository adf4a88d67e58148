/** Runs commands on this node as if a client had sent them in a pipeline; in a cluster many are in progress at once. */

import { latin1 } from '../util/bytes.ts';
import { assert } from '../util/assert.ts';
import { Args } from '../commands/args.ts';
import { tickEnd } from '../env/env.ts';
import { CommandError } from '../commands/errors.ts';
import { ErrorReply, NullArray, ownBytes, type Reply } from '../commands/reply.ts';
import type { SavedIndex } from '../rdb/redisearch.ts';
import { QUORUM } from '../repl/coordinator/level.ts';
import { Client } from '../dispatch/client.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import { NO_CONNECTION } from '../dispatch/no-connection.ts';
import { AfterPending, PendingReply, whenSettled } from '../dispatch/pending-reply.ts';
import type { Server } from '../dispatch/server-state.ts';
import { type CommandStream, type Outcome, wordsOf } from './command-stream.ts';

/** Commands in progress at most; beyond it the sender must wait. */
const MAX_UNDER_WAY = 1000;

/** Other work may run after this time; the clock is read after so many commands. */
const SLICE_US = 5_000;
const COMMANDS_PER_LOOK = 32;

const KEYS_AT_ONCE = 500;

type Done = (outcome: Outcome) => void;

export class LocalStream implements CommandStream {
  readonly client: Client;
  private readonly server: Server;
  private readonly dispatcher: Pick<Dispatcher, 'execute'>;
  private underWay = 0;
  private commands = 0;
  private sliceStartUs = 0;
  /** Called when fewer commands are in progress. */
  private waiting: (() => void)[] = [];

  constructor(server: Server, dispatcher: Pick<Dispatcher, 'execute'>) {
    this.server = server;
    this.dispatcher = dispatcher;
    // A connection of its own: without one a client stands in for one of another node.
    const connection = { ...NO_CONNECTION };
    this.client = new Client({ server, id: 0, connection, nowMs: server.env.clock.wallMs(), authenticated: true });
    // Copying has to keep up with its source, and needs only the order of each key.
    this.client.cluster.order = 'slot';
  }

  /** Makes it the connection of a source of REPLICAOF, which may write and sees keys whose deadline has passed. */
  actForSource(): void {
    this.client.isSource = true;
    // At a weaker default level, a command might not see the one before it.
    this.client.cluster.choose(QUORUM);
  }

  send(database: number | undefined, words: readonly Uint8Array[], done: Done): Promise<void> | undefined {
    if (database !== undefined) this.client.database = database;
    return this.run(Args.ofList(words), done);
  }

  /** The reply to one command, copied; rejects with a `CommandError` if it is an error. */
  async ask(database: number | undefined, words: readonly Uint8Array[]): Promise<Reply> {
    await this.drain();
    if (database !== undefined) this.client.database = database;
    const reply = this.dispatcher.execute(this.client, Args.ofList(words));
    const settled =
      reply instanceof PendingReply ? await whenSettled(reply) : reply instanceof Promise ? await reply : reply;
    assert(!(settled instanceof AfterPending), 'a local command must not wait for pending replies');
    if (settled instanceof ErrorReply) throw new CommandError(settled.message);
    return ownBytes(settled);
  }

  /** All keys of a database, in batches; those that exist all the time are among them at least once. */
  async *keys(database: number): AsyncGenerator<readonly Uint8Array[]> {
    let cursor = '0';
    do {
      const reply = await this.ask(database, wordsOf(['SCAN', cursor, 'COUNT', KEYS_AT_ONCE]));
      const [next, found] = reply as readonly [unknown, readonly Uint8Array[]];
      cursor = next instanceof Uint8Array ? latin1(next) : String(next);
      yield found;
    } while (cursor !== '0');
  }

  /** The search indexes as they are now. Rejects with a `CommandError` if they cannot be read. */
  async indexes(): Promise<SavedIndex[]> {
    // This makes the node read the catalog, at quorum in a cluster.
    await this.ask(0, wordsOf(['FT._LIST']));
    return this.server.indexCatalog.saved();
  }

  async drain(): Promise<void> {
    while (this.underWay > 0) await this.fewer();
  }

  private run(args: Args, done: Done): Promise<void> | undefined {
    const reply = this.dispatcher.execute(this.client, args);
    if (reply instanceof AfterPending) return this.drain().then(() => this.run(args, done));
    if (reply instanceof PendingReply) {
      if (reply.reply !== undefined) done(outcomeOfReply(reply.reply));
      else {
        this.underWay++;
        reply.onSettled = () => {
          done(outcomeOfReply(reply.reply as Reply));
          this.underWay--;
          for (const tell of this.waiting.splice(0)) tell();
        };
        if (this.underWay >= MAX_UNDER_WAY) return this.fewer();
      }
    } else if (reply instanceof Promise) return reply.then((settled) => done(outcomeOfReply(settled)));
    else done(outcomeOfReply(reply));
    if (++this.commands % COMMANDS_PER_LOOK !== 0) return undefined;
    return this.server.env.clock.monotonicUs() - this.sliceStartUs < SLICE_US ? undefined : this.rest();
  }

  private async rest(): Promise<void> {
    const { timers, clock } = this.server.env;
    await tickEnd(timers);
    this.sliceStartUs = clock.monotonicUs();
  }

  private fewer(): Promise<void> {
    return new Promise((resolve) => this.waiting.push(resolve));
  }
}

function outcomeOfReply(reply: Reply): Outcome {
  // The reply to EXEC has the errors of its commands.
  const errorAt = Array.isArray(reply) ? reply.findIndex((each) => each instanceof ErrorReply) : -1;
  if (errorAt >= 0) return { error: ((reply as Reply[])[errorAt] as ErrorReply).message, errorAt, isNull: false };
  const isError = reply instanceof ErrorReply;
  return { error: isError ? reply.message : undefined, isNull: reply === null || reply instanceof NullArray };
}
