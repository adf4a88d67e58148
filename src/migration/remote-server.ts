/** A server of Redis's protocol elsewhere, to which commands are sent in pipelines. Replies are bytes. */

import { formatHostPort } from '../config/cluster-options.ts';
import { createRequire } from 'node:module';
import { type Connection, type ConnectionEvents, type Network, type TlsIdentity, messageOf } from '../env/env.ts';
import { must } from '../util/assert.ts';
import { type CommandStream, type Outcome, wordsOf } from './command-stream.ts';
import { TOOL_NAME } from '../dispatch/emulation.ts';

/** A server sends these in place of the first reply, and closes the connection. */
const CONNECTION_REFUSED = /^(?:DENIED|ERR max number of clients)/;

interface ReplyParser {
  execute(bytes: Buffer): void;
}

interface ReplyParserOptions {
  readonly returnBuffers: boolean;
  readonly stringNumbers: boolean;
  returnReply(reply: unknown): void;
  returnError(error: Error): void;
  returnFatalError(error: Error): void;
}

const RedisParser = createRequire(import.meta.url)('redis-parser') as new (options: ReplyParserOptions) => ReplyParser;

/** A reply of RESP2. */
export type RemoteReply = Buffer | number | string | null | RemoteError | readonly RemoteReply[];

/** The server replied with an error; the message is its text. */
export class RemoteError extends Error {
  override readonly name = 'RemoteError';
}

export interface ServerAddress {
  /** How long a machine that is off may keep us waiting; default: 10 s. */
  readonly connectMs?: number;
  /** Integer replies arrive as strings, which are also exact from 2^53 on. */
  readonly integersAsText?: boolean;
  readonly host: string;
  readonly port: number;
  /** Empty: none. */
  readonly user: string;
  readonly password: string;
  readonly tls?: TlsIdentity;
}

/** Replies that are awaited, and bytes that are not sent, at most: beyond it the sender must wait. */
const MAX_UNDER_WAY = 10_000;
const MAX_UNSENT_BYTES = 8 * 2 ** 20;

/** Commands are collected up to this length. */
const CHUNK_BYTES = 64 * 1024;

const CONNECT_MS = 10_000;

type Done = (reply: RemoteReply) => void;

export class RemoteServer implements CommandStream {
  readonly address: ServerAddress;
  private connection: Connection | undefined = undefined;
  private failure: Error | undefined = undefined;
  private readonly parser: ReplyParser;
  /** For each command without a reply; those before `answered` have theirs. */
  private queue: Done[] = [];
  private answered = 0;
  private chunk: Uint8Array = Buffer.allocUnsafe(CHUNK_BYTES);
  private filled = 0;
  private database = 0;
  private readonly waiting: { readonly most: number; resolve(): void; reject(error: Error): void }[] = [];

  private constructor(address: ServerAddress) {
    this.address = address;
    const take = (reply: RemoteReply): void => this.take(reply);
    this.parser = new RedisParser({
      returnBuffers: true,
      stringNumbers: address.integersAsText === true,
      returnReply: (reply) => take(reply as RemoteReply),
      returnError: (error) => take(new RemoteError(error.message)),
      returnFatalError: () => this.fail(new Error(`${formatHostPort(address)} does not speak the Redis protocol`)),
    });
  }

  /** Only connects. Rejects with an error for the operator. */
  static open(network: Network, address: ServerAddress): Promise<RemoteServer> {
    const server = new RemoteServer(address);
    return new Promise((resolve, reject) => {
      network.connect({
        host: address.host,
        port: address.port,
        timeoutMs: address.connectMs ?? CONNECT_MS,
        ...(address.tls === undefined ? {} : { tls: address.tls }),
        onOpen(connection) {
          server.connection = connection;
          resolve(server);
          return server.events();
        },
        onFail: (error) => reject(new Error(`no server answers at ${formatHostPort(address)}: ${error.message}`)),
      });
    });
  }

  /** Connects and says who we are. Rejects with an error for the operator. */
  static async connect(network: Network, address: ServerAddress): Promise<RemoteServer> {
    const server = await RemoteServer.open(network, address);
    try {
      const { user, password } = address;
      if (password !== '') await server.call('AUTH', ...(user === '' ? [password] : [user, password]));
      await server.call('PING');
    } catch (error) {
      server.close();
      const reason = messageOf(error);
      throw new Error(`${formatHostPort(address)} refuses: ${reason}`, { cause: error });
    }
    return server;
  }

  /** The addresses of this end of the connection and of the other. */
  get ends(): Pick<Connection, 'local' | 'peer'> {
    return must(this.connection, 'the connection was opened');
  }

  /** Lets a cluster of Kvorum run this connection's commands on different slots concurrently. Other servers refuse, which is fine. */
  async allowReordering(): Promise<void> {
    if (await this.accepts('KV.ORDER', 'SLOT')) await this.introduce();
  }

  /** Exempts this connection from `emulate-standalone`. Every user may send HELLO, unlike CLIENT SETNAME. */
  async introduce(): Promise<void> {
    await this.accepts('HELLO', '2', 'SETNAME', TOOL_NAME);
  }

  private async accepts(...words: readonly string[]): Promise<boolean> {
    try {
      await this.callList(words);
      return true;
    } catch (error) {
      if (!(error instanceof RemoteError) || CONNECTION_REFUSED.test(error.message)) throw error;
      return false;
    }
  }

  /** The reply to a command; rejects with a `RemoteError` if it is an error. */
  call(...words: readonly (string | Uint8Array)[]): Promise<RemoteReply> {
    return this.callList(words);
  }

  /** Like `call`, for a command with any number of arguments. */
  callList(words: readonly (string | Uint8Array)[]): Promise<RemoteReply> {
    return new Promise((resolve, reject) => {
      if (this.failure !== undefined) {
        reject(this.failure);
        return;
      }
      this.waiting.push({ most: -1, resolve: () => {}, reject });
      const guard = this.waiting.at(-1);
      this.write(wordsOf(words), (reply) => {
        if (guard !== undefined) this.waiting.splice(this.waiting.indexOf(guard), 1);
        if (reply instanceof RemoteError) reject(reply);
        else resolve(reply);
      });
      this.flush();
    });
  }

  /** Sends a command without waiting; the reply may be a `RemoteError`. A promise: wait for it before sending more. */
  ask(words: readonly Uint8Array[], done: Done): Promise<void> | undefined {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.write(words, done);
    const unsent = this.connection?.unsentBytes ?? 0;
    if (this.underWay < MAX_UNDER_WAY && unsent < MAX_UNSENT_BYTES) return undefined;
    return this.until(MAX_UNDER_WAY / 2);
  }

  send(
    database: number | undefined,
    words: readonly Uint8Array[],
    done: (outcome: Outcome) => void,
  ): Promise<void> | undefined {
    if (database !== undefined && database !== this.database && this.failure === undefined) {
      this.database = database;
      this.write([Buffer.from('SELECT'), Buffer.from(String(database))], (reply) => {
        if (reply instanceof RemoteError) this.fail(new Error(`database ${database}: ${reply.message}`));
      });
    }
    return this.ask(words, (reply) => {
      done({ error: reply instanceof RemoteError ? reply.message : undefined, isNull: reply === null });
    });
  }

  drain(): Promise<void> {
    return this.until(0);
  }

  close(): void {
    this.fail(new Error('the connection was closed'));
  }

  private get underWay(): number {
    return this.queue.length - this.answered;
  }

  /** Resolves when at most so many replies are awaited. */
  private until(most: number): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    this.flush();
    if (this.underWay <= most) return Promise.resolve();
    return new Promise((resolve, reject) => this.waiting.push({ most, resolve, reject }));
  }

  private write(words: readonly Uint8Array[], done: Done): void {
    this.queue.push(done);
    this.text(`*${words.length}\r\n`);
    for (const word of words) {
      this.text(`$${word.length}\r\n`);
      this.bytes(word);
      this.text('\r\n');
    }
  }

  private text(text: string): void {
    if (this.filled + text.length > this.chunk.length) this.flush();
    for (let i = 0; i < text.length; i++) this.chunk[this.filled++] = text.charCodeAt(i);
  }

  private bytes(bytes: Uint8Array): void {
    if (this.filled + bytes.length > this.chunk.length) this.flush();
    if (bytes.length > this.chunk.length) this.connection?.write(Buffer.from(bytes));
    else {
      this.chunk.set(bytes, this.filled);
      this.filled += bytes.length;
    }
  }

  private flush(): void {
    if (this.filled === 0) return;
    const part = this.chunk.subarray(0, this.filled);
    // Memory that was not sent at once belongs to the connection.
    if (this.connection?.write(part) !== true) this.chunk = Buffer.allocUnsafe(CHUNK_BYTES);
    this.filled = 0;
  }

  private take(reply: RemoteReply): void {
    const done = this.queue[this.answered];
    if (done === undefined) return;
    this.answered++;
    // Taking each off the front would move all others.
    if (this.answered === this.queue.length || this.answered >= MAX_UNDER_WAY) {
      this.queue = this.queue.slice(this.answered);
      this.answered = 0;
    }
    done(reply);
    if (this.waiting.length === 0) return;
    const { underWay } = this;
    for (const each of this.waiting.filter(({ most }) => underWay <= most)) {
      this.waiting.splice(this.waiting.indexOf(each), 1);
      each.resolve();
    }
  }

  private fail(error: Error): void {
    if (this.failure !== undefined) return;
    this.failure = error;
    this.connection?.destroy();
    for (const { reject } of this.waiting.splice(0)) reject(error);
  }

  private events(): ConnectionEvents {
    return {
      // The network reuses the buffer, but the parser keeps incomplete input.
      onData: (bytes, end) => this.parser.execute(Buffer.from(bytes.subarray(0, end))),
      onDrain: () => {},
      onClose: () => this.fail(new Error(`${formatHostPort(this.address)} closed the connection`)),
    };
  }
}
