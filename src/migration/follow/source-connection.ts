/**
 * A connection to a Redis or Valkey that takes this node for a replica. It reads on as fast as it can, into files.
 *
 * ```
 * PING, REPLCONF …, PSYNC id offset
 *   +FULLRESYNC id offset   then $length, or $EOF: and 40 letters, an RDB file, [the letters again], and the stream
 *   +CONTINUE [id]          the stream
 * ```
 *
 * The stream is commands as clients send them; each byte counts for the offset.
 */

import { formatHostPort } from '../../config/cluster-options.ts';
import { concatBytes, copyOf, latin1 } from '../../util/bytes.ts';
import type { Connection, ConnectionEvents, DiskFile, Network } from '../../env/env.ts';
import { MAGIC_BYTES, formatOf, formatOfMagic } from '../../rdb/format.ts';
import type { ServerAddress } from '../remote-server.ts';
import { NoReplication } from './follow-deps.ts';

const CONNECT_MS = 10_000;
const MARK_BYTES = 40;
const LF = 0x0a;

/** Where a replica is in the stream of a source. */
export interface StreamPlace {
  /** The replication id: 40 hex digits. */
  readonly id: string;
  readonly offset: number;
}

export interface SourceEvents {
  /** Any bytes have arrived, be it only the empty lines with which a busy source shows that it is alive. */
  heard(): void;
  /** A full synchronization begins: what was received before is worthless. Returns the file for the RDB file. */
  begins(place: StreamPlace): DiskFile;
  /** The RDB file is complete. */
  received(bytes: number): void;
  /** The stream continues where it was; the history may have a new id. */
  continues(id: string | undefined): void;
  stream(bytes: Uint8Array): void;
}

/** Refusals of PSYNC that pass by themselves. */
const PASSING =
  /^-(?:LOADING|NOMASTERLINK|MASTERDOWN|BUSY|TRYAGAIN|NOAUTH|WRONGPASS|MISCONF|OOM|CLUSTERDOWN)|max number of clients|BGSAVE failed|background save|failing over/i;

type Mode = 'handshake' | 'length' | 'file' | 'stream';

export interface ConnectionOptions {
  readonly network: Network;
  readonly address: ServerAddress;
  readonly listeningPort: number;
  /** Accepts an RDB file of unknown length, from a source that does not write to its disk. */
  readonly takesDiskless: boolean;
  /** Undefined if the link only finds out whether the source accepts PSYNC. */
  readonly events: SourceEvents | undefined;
}

export class SourceConnection {
  /** Bytes of the RDB file: what is announced (0: unknown), and what has come. */
  fileBytes = 0;
  fileRead = 0;
  private readonly options: ConnectionOptions;
  private connection: Connection | undefined = undefined;
  private mode: Mode = 'handshake';
  private held: Uint8Array = new Uint8Array(0);
  private line: { resolve(line: string): void; reject(error: Error): void } | undefined = undefined;
  private file: DiskFile | undefined = undefined;
  /** Ends a file of unknown length; empty: the length is known. */
  private mark = '';
  private tail: Uint8Array = new Uint8Array(0);
  private failure: Error | undefined = undefined;
  private end: ((error: Error) => void) | undefined = undefined;
  /** Rejects with the reason when the connection ends. */
  readonly ended: Promise<never>;

  constructor(options: ConnectionOptions) {
    this.options = options;
    this.ended = new Promise((_, reject) => {
      this.end = reject;
    });
    this.ended.catch(() => undefined);
  }

  /** Connects and asks for the stream from `place` on, or from the beginning if that is undefined. */
  async open(place: StreamPlace | undefined): Promise<void> {
    const { address, listeningPort, takesDiskless } = this.options;
    await Promise.race([this.connect(), this.ended]);
    const { user, password } = address;
    if (password !== '') await this.require(user === '' ? ['AUTH', password] : ['AUTH', user, password]);
    await this.require(['PING']);
    // A source may not know these. Whether it can be replicated shows in its reply to PSYNC.
    await this.ask(['REPLCONF', 'listening-port', String(listeningPort)]);
    const capabilities = takesDiskless ? ['capa', 'eof', 'capa', 'psync2'] : ['capa', 'psync2'];
    // Kvorum as a source refuses PSYNC to its own kind, because its stream has no indexes.
    await this.ask(['REPLCONF', ...capabilities, 'capa', 'kvorum']);
    // Valkey chooses the format of its file by it.
    await this.ask(['REPLCONF', 'version', NEWEST_VALKEY]);
    const reply = await this.require(['PSYNC', place?.id ?? '?', String(place === undefined ? -1 : place.offset + 1)]);
    if (this.failure !== undefined) throw this.failure;
    this.begin(reply);
  }

  /** Tells the source how far this node has come. */
  acknowledge(offset: number): void {
    if (this.mode === 'stream') this.send(['REPLCONF', 'ACK', String(offset)]);
  }

  close(reason = 'the link was closed'): void {
    this.fail(new Error(reason));
  }

  private begin(reply: string): void {
    const [word = '', id = '', offset] = reply.split(' ');
    if (word === '+FULLRESYNC') {
      this.mode = 'length';
      this.file = this.options.events?.begins({ id, offset: Number(offset) });
    } else if (word === '+CONTINUE') {
      this.mode = 'stream';
      this.options.events?.continues(id === '' ? undefined : id);
    } else throw new Error(`an unknown reply to PSYNC: ${reply}`);
    const rest = this.held;
    this.held = new Uint8Array(0);
    if (rest.length > 0 && this.options.events !== undefined) this.take(rest);
  }

  private connect(): Promise<void> {
    const { network, address } = this.options;
    return new Promise((resolve, reject) => {
      network.connect({
        host: address.host,
        port: address.port,
        timeoutMs: CONNECT_MS,
        ...(address.tls === undefined ? {} : { tls: address.tls }),
        onOpen: (connection) => {
          this.connection = connection;
          if (this.failure !== undefined) queueMicrotask(() => connection.destroy());
          resolve();
          return this.events();
        },
        onFail: (error) => reject(new Error(`${formatHostPort(address)} does not answer: ${error.message}`)),
      });
    });
  }

  private send(words: readonly string[]): void {
    const text = words.map((word) => `$${Buffer.byteLength(word)}\r\n${word}\r\n`).join('');
    this.connection?.write(Buffer.from(`*${words.length}\r\n${text}`));
  }

  /** The line with which the source replies. */
  private ask(words: readonly string[]): Promise<string> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    return new Promise((resolve, reject) => {
      this.line = { resolve, reject };
      this.send(words);
      // A source that has too many clients sends its error before it is asked.
      this.takeLine(new Uint8Array(0));
    });
  }

  /** The line with which the source replies. Rejects if it is an error. */
  private async require(words: readonly string[]): Promise<string> {
    const line = await this.ask(words);
    if (!line.startsWith('-')) return line;
    const what = `${formatHostPort(this.options.address)} refuses ${words[0]}: ${line.slice(1)}`;
    throw words[0] === 'PSYNC' && !PASSING.test(line) ? new NoReplication(what) : new Error(what);
  }

  private take(bytes: Uint8Array): void {
    if (this.mode === 'stream') this.options.events?.stream(bytes);
    else if (this.mode === 'file') this.takeFile(bytes);
    else this.takeLine(bytes);
  }

  private takeLine(bytes: Uint8Array): void {
    const all = this.held.length === 0 ? copyOf(bytes) : concatBytes(this.held, bytes);
    let start = 0;
    // Empty lines say that the source is still there.
    while (all[start] === LF) start++;
    const end = all.indexOf(LF, start);
    if (end < 0 || (this.mode === 'handshake' && this.line === undefined)) {
      this.held = all.subarray(start);
      return;
    }
    const line = latin1(all, start, end).trimEnd();
    const rest = all.subarray(end + 1);
    this.held = new Uint8Array(0);
    if (this.mode === 'handshake') {
      this.held = rest;
      const waiting = this.line;
      this.line = undefined;
      waiting?.resolve(line);
      return;
    }
    if (line.startsWith('$EOF:')) this.mark = line.slice(5);
    else if (/^\$\d+$/.test(line)) this.fileBytes = Number(line.slice(1));
    else throw new Error(`the source failed to create its RDB file: ${line}`);
    this.mode = 'file';
    if (rest.length > 0) this.take(rest);
  }

  private takeFile(bytes: Uint8Array): void {
    const wanted = this.mark === '' ? Math.min(bytes.length, this.fileBytes - this.fileRead) : bytes.length;
    const part = bytes.subarray(0, wanted);
    this.file?.writeSync(part, this.fileRead);
    if (this.fileRead < MAGIC_BYTES) this.checkStart();
    this.fileRead += part.length;
    if (this.mark === '') {
      if (this.fileRead < this.fileBytes) return;
      this.finishFile(this.fileRead);
      if (wanted < bytes.length) this.take(bytes.subarray(wanted));
      return;
    }
    // Nothing follows the mark until this node has acknowledged the file.
    this.tail = concatBytes(this.tail, part.subarray(-MARK_BYTES)).subarray(-MARK_BYTES);
    if (latin1(this.tail) === this.mark) this.finishFile(this.fileRead - MARK_BYTES);
  }

  /** Before anything here is given up for the new data. */
  private checkStart(): void {
    const start = new Uint8Array(MAGIC_BYTES);
    if ((this.file?.readSync(start, 0) ?? 0) < MAGIC_BYTES) return;
    const format = formatOfMagic(latin1(start));
    if (format === undefined || formatOf(format.version)?.dialect !== format.dialect) {
      throw new Error(
        `the source sent a file in an unsupported format: it begins with ${JSON.stringify(latin1(start))}`,
      );
    }
  }

  private finishFile(bytes: number): void {
    this.mode = 'stream';
    this.fileBytes = bytes;
    this.closeFile();
    this.options.events?.received(bytes);
  }

  private closeFile(): void {
    this.file?.close();
    this.file = undefined;
  }

  private fail(error: Error): void {
    if (this.failure !== undefined) return;
    this.failure = error;
    this.closeFile();
    this.line?.reject(error);
    this.connection?.destroy();
    this.end?.(error);
  }

  private events(): ConnectionEvents {
    return {
      onData: (bytes, end) => {
        if (this.failure !== undefined) return;
        this.options.events?.heard();
        try {
          this.take(bytes.subarray(0, end));
        } catch (error) {
          this.fail(error instanceof Error ? error : new Error(String(error)));
        }
      },
      onDrain: () => {},
      onClose: () => this.fail(new Error(`${formatHostPort(this.options.address)} closed the link`)),
    };
  }
}

/** The newest version of Valkey whose files can be read here. */
const NEWEST_VALKEY = '9.1.0';
