/**
 * The client that runs the commands of one request. The node admits it like any connection, so `maxclients`, protected
 * mode and client certificates apply, and its commands pass the ordinary dispatcher with the user's permissions.
 */

import { bytesOf } from '../util/bytes.ts';
import { whenDurable } from '../engine/store.ts';
import { tickEnd } from '../env/env.ts';
import { Args } from '../commands/args.ts';
import { ErrorReply, type Reply } from '../commands/reply.ts';
import type { Client } from '../dispatch/client.ts';
import type { ClientConnection } from '../dispatch/client-connection.ts';
import type { Dispatcher } from '../dispatch/dispatch.ts';
import { NO_CONNECTION } from '../dispatch/no-connection.ts';
import { AfterPending, PendingReply, whenSettled } from '../dispatch/pending-reply.ts';
import type { Server } from '../dispatch/server-state.ts';
import { admit, dismiss } from '../admin/client-registry.ts';
import { type Batch, CLIENT_NAME, type Failure, type Guard, type TypedCommand, type Value, type Words } from './api.ts';
import { allowedName, withoutHiddenKeys } from './command-rules.ts';
import { badRequest, httpStatus, Refusal } from './refusal.ts';
import { ReplyValues } from './reply-values.ts';
import { whyNotTyped } from './typed-commands.ts';

/** After running commands for this long, a request lets other clients run theirs. */
const SLICE_US = 1_000;

const CHANGED = 'CONFLICT another client has changed the key; nothing was written';

export interface ConsoleNode {
  readonly server: Server;
  readonly dispatcher: Pick<Dispatcher, 'execute' | 'sequenceToAwait'>;
}

export type Caller = Pick<ClientConnection, 'peer' | 'local' | 'certificate'>;

export function isFailure(value: Value | undefined): value is Failure {
  return typeof value === 'object' && value !== null && 'error' in value;
}

/** Runs `work` with a client that has not sent AUTH yet. Throws `Refusal` if the node does not admit it. */
export async function withSession<T>(
  node: ConsoleNode,
  { peer, local, certificate }: Caller,
  work: (session: ConsoleSession) => Promise<T>,
): Promise<T> {
  const { server } = node;
  // The server closes the connection after CLIENT KILL, or if the user is deleted.
  const close = (): void => void (connection.isOpen = false);
  const connection = { ...NO_CONNECTION, peer, local, certificate, isOpen: true, close, closeAfterReply: close };
  const client: Client | ErrorReply = admit(server, connection);
  if (client instanceof ErrorReply) throw new Refusal(httpStatus.FORBIDDEN, client.message);
  client.name = CLIENT_NAME;
  // Looking at a key must neither make it hot nor save it from eviction.
  client.isInspecting = true;
  client.noTouch = true;
  try {
    return await work(new ConsoleSession(node, client));
  } finally {
    dismiss(server, client);
  }
}

export class ConsoleSession {
  private readonly node: ConsoleNode;
  readonly client: Client;

  constructor(node: ConsoleNode, client: Client) {
    this.node = node;
    this.client = client;
  }

  /** Returns a value for each command. Throws `Refusal` if the batch has not run. */
  async run({ commands, database = 0, offset = 0, guard }: Batch): Promise<readonly Value[]> {
    for (const words of guard === undefined ? commands : [guard.command, ...commands]) {
      if (allowedName(words) === undefined) throw badRequest('the console does not run this command');
    }
    if (database !== 0) await this.call(['SELECT', String(database)]);
    const values = guard === undefined ? await this.pipeline(commands, offset) : await this.transact(commands, guard);
    return commands.map((words, i) => withoutHiddenKeys(allowedName(words) ?? '', values[i] ?? null, this.client));
  }

  /** Runs a command of the command line, and returns its reply as the only value. Throws `Refusal` if it has not run. */
  async runTyped({ command, database = 0 }: TypedCommand): Promise<readonly Value[]> {
    const reason = whyNotTyped(this.node.server, Args.ofList(command.map(bytesOf)));
    if (reason !== undefined) throw badRequest(reason);
    if (database !== 0) await this.call(['SELECT', String(database)]);
    const values = await this.pipeline([command]);
    return values.map((value) => withoutHiddenKeys(allowedName(command) ?? '', value, this.client));
  }

  /** Runs any command. Throws `Refusal` with the HTTP status `failure` if its reply is an error. */
  async call(words: Words, failure: number = httpStatus.FORBIDDEN): Promise<Value> {
    const [value = null] = await this.pipeline([words]);
    if (isFailure(value)) throw new Refusal(failure, value.error);
    return value;
  }

  private async transact(commands: readonly Words[], { key, command, reply }: Guard): Promise<readonly Value[]> {
    await this.call(['WATCH', key]);
    const found = await this.call(command);
    const present = withoutHiddenKeys(allowedName(command) ?? '', found, this.client);
    if (JSON.stringify(present) !== JSON.stringify(reply)) throw new Refusal(httpStatus.CONFLICT, CHANGED);
    for (const words of [['MULTI'], ...commands]) await this.call(words);
    const values = await this.call(['EXEC']);
    if (values === null) throw new Refusal(httpStatus.CONFLICT, CHANGED);
    return values as readonly Value[];
  }

  /** Runs commands as the RESP server runs a pipeline: reads of different keys may wait for their replicas together. */
  private async pipeline(commands: readonly Words[], offset = 0): Promise<Value[]> {
    const { server, dispatcher } = this.node;
    const { clock, timers } = server.env;
    const converter = new ReplyValues(offset);
    const values: Promise<Value>[] = [];
    let sliceStartUs = clock.monotonicUs();
    for (const words of commands) {
      const args = Args.ofList(words.map(bytesOf));
      let reply = this.execute(args);
      while (reply instanceof AfterPending) {
        await Promise.all(values);
        reply = this.execute(args);
      }
      if (reply instanceof PendingReply) {
        const pending = reply;
        values.push(whenSettled(pending).then((settled) => this.durable(converter.of(settled), pending.sequence)));
      } else {
        // A reply may refer to the engine's memory, so it is converted in the tick in which it arrives.
        const value = converter.of(reply instanceof Promise ? await reply : reply);
        values.push(this.durable(value, dispatcher.sequenceToAwait()));
      }
      if (clock.monotonicUs() - sliceStartUs < SLICE_US) continue;
      await tickEnd(timers);
      sliceStartUs = clock.monotonicUs();
    }
    return Promise.all(values);
  }

  private execute(args: Args): Reply | Promise<Reply> | PendingReply | AfterPending {
    const { server, dispatcher } = this.node;
    if (server.isClosing) return new ErrorReply('ERR the node is shutting down');
    if (!this.client.connection.isOpen) return new ErrorReply('ERR the client has been killed');
    return dispatcher.execute(this.client, args);
  }

  private async durable(value: Value, sequence: number): Promise<Value> {
    await whenDurable(this.node.server.keyspace.store, sequence);
    return value;
  }
}
