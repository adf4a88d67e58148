/**
 * A real socket behind `Connection`, on the main thread or on an I/O thread.
 *
 * Reads allocate no buffers: all sockets of a thread read into one shared buffer (`onread`). node:net offers this only for
 * sockets that we open, not for those that a server accepts. So an accepted socket only provides its handle: the
 * server leaves it paused, and a second socket with our `onread` takes over the handle. This takes a third less CPU
 * per operation than the stream interface.
 *
 * Writes go straight to the socket's descriptor while the operating system takes them at once, as it nearly always does. The stream
 * gets only the rest, and reports the errors.
 */

import { writeSync } from 'node:fs';
import { Socket, type OnReadOpts, type SocketConstructorOpts } from 'node:net';
import { TLSSocket } from 'node:tls';
import { endLoan } from '../util/loans.ts';
import { descriptorOf } from './accept-guard.ts';
import type { Connection, ConnectionEvents } from './env.ts';
import { describeCertificate } from './tls.ts';

/** Bytes per read: enough for a deep pipeline, small enough for the processor's cache. */
export const READ_BUFFER_SIZE_BYTES = 64 * 1024;

/**
 * A connection that fills the buffer and takes longer than this to serve yields to other connections before it
 * continues.
 */
const LONG_READ_MS = 2;

/** Bytes buffered by a TLS connection before a writer is told to wait. */
const TLS_HIGH_WATER_BYTES = 256 * 1024;

const NOTHING = Buffer.alloc(0);

const readBuffer = Buffer.allocUnsafeSlow(READ_BUFFER_SIZE_BYTES);

export type Addresses = Pick<Connection, 'peer' | 'local'>;

export function plainAddress(address: string | undefined, port: number | undefined): string {
  if (address === undefined || port === undefined) return '?:0';
  const plain = address.startsWith('::ffff:') ? address.slice(7) : address;
  return plain.includes(':') ? `[${plain}]:${port}` : `${plain}:${port}`;
}

/** Requires: the socket is connected. `file`: it has come by this socket file. */
export function addressesOf(socket: Socket, file?: string): Addresses {
  if (file !== undefined) return { peer: `${file}:0`, local: `${file}:0` };
  return {
    peer: plainAddress(socket.remoteAddress, socket.remotePort),
    local: plainAddress(socket.localAddress, socket.localPort),
  };
}

export class NodeConnection implements Connection {
  peer = '?:0';
  local = '?:0';
  readonly certificate?: NonNullable<Connection['certificate']>;
  /** Whether `write` copies what it cannot send at once, so that the memory always remains the caller's. */
  copies: boolean;
  readonly #socket: Socket;
  #events: ConnectionEvents | undefined;
  #descriptor = -1;
  #drainAsked = false;
  #isPaused = false;
  readonly #isTls: boolean;
  readonly #drained = (): void => {
    this.#drainAsked = false;
    if (this.#socket.destroyed) return;
    if (this.#socket.writableLength > 0) this.#askDrain();
    else this.#events?.onDrain();
  };

  constructor(socket: Socket) {
    this.#socket = socket;
    this.#isTls = socket instanceof TLSSocket;
    // TLS encrypts the bytes after the call.
    this.copies = this.#isTls;
    if (socket instanceof TLSSocket && socket.authorized) this.certificate = describeCertificate(socket);
  }

  /** Requires: the socket is connected. `file`: it has come by this socket file. */
  open(events: EventsOf, file?: string): void {
    const socket = this.#socket;
    ({ peer: this.peer, local: this.local } = addressesOf(socket, file));
    if (!this.#isTls) this.#descriptor = descriptorOf(socket);
    socket.on('close', () => this.#events?.onClose());
    socket.on('end', () => this.#ended());
    this.#events = events(this);
  }

  received(bytes: Uint8Array, end: number): void {
    const isFull = end >= READ_BUFFER_SIZE_BYTES;
    const startMs = isFull ? performance.now() : 0;
    this.#events?.onData(bytes, end);
    endLoan(bytes, 0, end);
    if (isFull && performance.now() - startMs > LONG_READ_MS) this.#rest();
  }

  /** There may be more to read, and libuv would continue with it in the same tick. */
  #rest(): void {
    this.#socket.pause();
    setImmediate(() => {
      if (!this.#isPaused) this.#socket.resume();
    });
  }

  #ended(): void {
    if (this.#events?.onEnd === undefined) this.#socket.end();
    else this.#events.onEnd();
  }

  get unsentBytes(): number {
    return this.#socket.writableLength;
  }

  write(bytes: Uint8Array, length = bytes.length): boolean {
    const socket = this.#socket;
    if (!socket.writable) return true;
    const written = this.#descriptor < 0 || socket.writableLength > 0 ? 0 : this.#writeAtOnce(bytes, length);
    if (written === length) return true;
    const rest = bytes.subarray(written, length);
    socket.write(this.copies ? Buffer.from(rest) : rest);
    if (socket.writableLength <= (this.#isTls ? TLS_HIGH_WATER_BYTES : 0)) return true;
    this.#askDrain();
    return false;
  }

  /** Returns how many bytes were taken. */
  #writeAtOnce(bytes: Uint8Array, length: number): number {
    try {
      return writeSync(this.#descriptor, bytes, 0, length);
    } catch {
      return 0;
    }
  }

  pause(): void {
    this.#isPaused = true;
    this.#socket.pause();
  }

  resume(): void {
    this.#isPaused = false;
    this.#socket.resume();
  }

  end(): void {
    this.#socket.end();
  }

  destroy(): void {
    this.#socket.destroy();
  }

  /**
   * node:net emits `drain` only after more than the high-water mark was unsent, and a callback on every write would
   * slow every write. An empty write that ends after all others serves the few that have to wait.
   */
  #askDrain(): void {
    if (this.#drainAsked) return;
    this.#drainAsked = true;
    // A write after the end would destroy the socket, with all that is unsent.
    if (this.#socket.writableEnded) this.#socket.once('finish', this.#drained);
    else this.#socket.write(NOTHING, this.#drained);
  }
}

type EventsOf = (connection: NodeConnection) => ConnectionEvents;

/** Returns a socket without TLS, and its connection, which is not open yet. `of` is what an accepted one takes over. */
export function newPlainSocket(of: { readonly handle?: unknown; readonly fd?: number } = {}): {
  readonly socket: Socket;
  readonly connection: NodeConnection;
} {
  const onread: OnReadOpts = {
    buffer: readBuffer,
    callback: (end, bytes) => {
      connection.received(bytes, end);
      return true;
    },
  };
  const socket = new Socket({ ...of, allowHalfOpen: true, onread } as SocketConstructorOpts);
  // Resets and similar errors are followed by `close`, which is all that matters.
  socket.on('error', () => {});
  const connection = new NodeConnection(socket);
  return { socket, connection };
}

/** TLS sockets deliver decrypted data in their own buffers. */
export function openTls(socket: Socket, events: EventsOf): void {
  const connection = new NodeConnection(socket);
  connection.open(events);
  socket.on('data', (chunk: Buffer) => connection.received(chunk, chunk.length));
}
