/**
 * The real network: node:net behind `Network`.
 *
 * Reads allocate no buffers: all sockets read into one shared buffer (`onread`). node:net offers this only for
 * sockets that we open, not for those that a server accepts. So an accepted socket only provides its handle: the
 * server leaves it paused, and a second socket with our `onread` takes over the handle. This takes a third less CPU
 * per operation than the stream interface.
 *
 * Writes go straight to the socket's descriptor while the operating system takes them at once, as it nearly always does. The stream
 * gets only the rest, and reports the errors.
 */

import { chmodSync, writeSync } from 'node:fs';
import {
  createServer,
  Socket,
  type AddressInfo,
  type Server,
  type OnReadOpts,
  type SocketConstructorOpts,
} from 'node:net';
import { Server as TlsServer, TLSSocket } from 'node:tls';
import { assert } from '../util/assert.ts';
import {
  type Connection,
  type ConnectionEvents,
  type Listener,
  type Log,
  type Network,
  type TlsServerIdentity,
  type TlsIdentity,
  messageOf,
} from './env.ts';
import { makeWayForSocket } from './socket-file.ts';
import { checkedContextOf, connectTls, createTlsServer, describeCertificate } from './tls.ts';
import { NO_DESCRIPTORS, takesKeptDescriptor } from './accept-guard.ts';
import { endLoan } from '../util/loans.ts';

/** Bytes per read: enough for a deep pipeline, small enough for the processor's cache. */
const READ_BUFFER_SIZE_BYTES = 64 * 1024;

/**
 * A connection that fills the buffer and takes longer than this to serve yields to other connections before it
 * continues.
 */
const LONG_READ_MS = 2;

/** Redis's default of `tcp-keepalive`: a peer that vanished is noticed within minutes. */
const KEEP_ALIVE_SECONDS = 300;
/** Accept errors are logged at most this often, since each refused connection would cause one. */
const ACCEPT_ERROR_LOG_INTERVAL_MS = 1_000;

/** Bytes buffered by a TLS connection before a writer is told to wait. */
const TLS_HIGH_WATER_BYTES = 256 * 1024;

const NOTHING = Buffer.alloc(0);

/** node:net's private handle of a socket. Its descriptor is negative where there is none, as on Windows. */
interface HandleOwner {
  _handle: { readonly fd?: number } | null | undefined;
}

function withHandle(socket: Socket): HandleOwner {
  return socket as unknown as HandleOwner;
}

type HandleSocketOptions = SocketConstructorOpts & { readonly handle: unknown; readonly onread: OnReadOpts };

export function plainAddress(address: string | undefined, port: number | undefined): string {
  if (address === undefined || port === undefined) return '?:0';
  const plain = address.startsWith('::ffff:') ? address.slice(7) : address;
  return plain.includes(':') ? `[${plain}]:${port}` : `${plain}:${port}`;
}

class NodeConnection implements Connection {
  peer = '?:0';
  local = '?:0';
  readonly certificate?: NonNullable<Connection['certificate']>;
  readonly #socket: Socket;
  #events: ConnectionEvents | undefined;
  #descriptor = -1;
  #drainAsked = false;
  #isPaused = false;
  /** TLS: the bytes are encrypted after the call. */
  readonly #copies: boolean;
  readonly #drained = (): void => {
    this.#drainAsked = false;
    if (this.#socket.destroyed) return;
    if (this.#socket.writableLength > 0) this.#askDrain();
    else this.#events?.onDrain();
  };

  constructor(socket: Socket, copies = false) {
    this.#socket = socket;
    this.#copies = copies;
    if (socket instanceof TLSSocket && socket.authorized) this.certificate = describeCertificate(socket);
  }

  /** Requires: the socket is connected. `file`: it has come by this socket file. */
  open(events: (connection: Connection) => ConnectionEvents, file?: string): void {
    const socket = this.#socket;
    this.peer = file === undefined ? plainAddress(socket.remoteAddress, socket.remotePort) : `${file}:0`;
    this.local = file === undefined ? plainAddress(socket.localAddress, socket.localPort) : this.peer;
    if (!this.#copies) this.#descriptor = withHandle(socket)._handle?.fd ?? -1;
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
    socket.write(this.#copies ? Buffer.from(rest) : rest);
    if (socket.writableLength <= (this.#copies ? TLS_HIGH_WATER_BYTES : 0)) return true;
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
    this.#socket.write(NOTHING, this.#drained);
  }
}

/** TLS sockets deliver decrypted data in their own buffers. */
function openTls(socket: Socket, events: (connection: Connection) => ConnectionEvents): void {
  const connection = new NodeConnection(socket, true);
  connection.open(events);
  socket.on('data', (chunk: Buffer) => connection.received(chunk, chunk.length));
}

export function bindReason(error: unknown, host: string, port: number): string {
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  switch (code) {
    case 'EADDRINUSE':
      return `port ${port} on ${host} is in use: another server (perhaps redis-server) listens there; stop it or choose another port`;
    case 'EACCES':
      return `permission denied for port ${port} on ${host}: ports below 1024 need privileges that this user does not have`;
    case 'EADDRNOTAVAIL':
      return `${host} is not an address of this machine: set bind to one of its addresses`;
    case 'ENOTFOUND':
    case 'EAI_AGAIN':
      return `the name ${host} cannot be resolved to an address to bind`;
    default:
      return `cannot listen on ${host}, port ${port}: ${messageOf(error)}`;
  }
}

export class NodeNetwork implements Network {
  readonly #log: Log;
  readonly #readBuffer = Buffer.allocUnsafeSlow(READ_BUFFER_SIZE_BYTES);
  #acceptErrorAtMs = 0;

  constructor(log: Log) {
    this.#log = log;
  }

  async listen(options: Parameters<Network['listen']>[0]): Promise<Listener> {
    const { host, port, backlog, file, isShared = false } = options;
    // The supervisor of the shards listens on a shared file, and has made way for it.
    if (file !== undefined && !isShared) await makeWayForSocket(file.path);
    const server = this.#newServer(options);
    await new Promise<void>((resolve, reject) => {
      const refused = (error: Error): void => {
        const reason =
          file === undefined ? bindReason(error, host, port) : `cannot listen on ${file.path}: ${error.message}`;
        reject(new Error(reason, { cause: error }));
      };
      server.once('error', refused);
      const place = file === undefined ? { host, port, ipv6Only: true } : { path: file.path };
      server.listen({ ...place, backlog, exclusive: !isShared }, () => {
        server.off('error', refused);
        server.on('error', (error) => this.#acceptFailed(error.message));
        resolve();
      });
    });
    if (file !== undefined && file.rights !== 0) chmodSync(file.path, file.rights);
    return {
      port: file === undefined ? (server.address() as AddressInfo).port : 0,
      ...(server instanceof TlsServer
        ? { renewTls: (tls: TlsServerIdentity) => server.setSecureContext(checkedContextOf(tls)) }
        : {}),
      // The listening socket is closed at once; the callback would wait for all open connections.
      close: () => {
        server.close();
        return Promise.resolve();
      },
    };
  }

  connect(options: Parameters<Network['connect']>[0]): void {
    if (options.tls !== undefined) {
      this.#connectTls(options, options.tls);
      return;
    }
    // The connection exists only after the socket, which needs its callback first.
    const opened: { connection?: NodeConnection } = {};
    const socket = new Socket({
      allowHalfOpen: true,
      onread: this.#readInto((end, bytes) => opened.connection?.received(bytes, end)),
    } as SocketConstructorOpts);
    // `connect` silently ignores this as an option; without it a frame waits 40 ms for the previous one.
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_SECONDS * 1000);
    const connection = new NodeConnection(socket);
    opened.connection = connection;
    let isOpen = false;
    let failed = false;
    socket.on('error', (error) => {
      if (isOpen || failed) return;
      failed = true;
      options.onFail(error);
    });
    const { timeoutMs } = options;
    if (timeoutMs !== undefined) socket.setTimeout(timeoutMs, () => socket.destroy(new Error('no answer')));
    socket.connect({ host: options.host, port: options.port }, () => {
      isOpen = true;
      if (timeoutMs !== undefined) socket.setTimeout(0).removeAllListeners('timeout');
      connection.open((it) => options.onOpen(it));
    });
  }

  #newServer(options: Parameters<Network['listen']>[0]): Server {
    const { tls, file, keepAliveSeconds = KEEP_ALIVE_SECONDS } = options;
    const events = (connection: Connection): ConnectionEvents => options.onConnection(connection);
    const alive = { noDelay: true, keepAlive: keepAliveSeconds > 0, keepAliveInitialDelay: keepAliveSeconds * 1000 };
    if (tls !== undefined)
      return createTlsServer(
        tls,
        alive,
        (socket) => openTls(socket, events),
        (reason) => this.#acceptFailed(reason),
      );
    // A socket file has no TCP.
    const accepting = file === undefined ? { ...alive, pauseOnConnect: true } : { pauseOnConnect: true };
    return createServer(accepting, (carrier) => this.#accept(carrier, events, file?.path));
  }

  #connectTls(options: Parameters<Network['connect']>[0], tls: TlsIdentity): void {
    let isOver = false;
    const socket = connectTls(options, tls, () => {
      isOver = true;
      openTls(socket, (connection) => options.onOpen(connection));
    });
    socket.on('error', (error) => {
      if (isOver) return;
      isOver = true;
      options.onFail(error);
    });
  }

  #readInto(callback: (end: number, bytes: Uint8Array) => void): OnReadOpts {
    return {
      buffer: this.#readBuffer,
      callback: (end, bytes) => {
        callback(end, bytes);
        return true;
      },
    };
  }

  #accept(carrier: Socket, events: (connection: Connection) => ConnectionEvents, file?: string): void {
    const owner = withHandle(carrier);
    const handle = owner._handle;
    // The peer may have gone already; then node:net has closed the handle.
    if (handle === null || handle === undefined) return;
    if (takesKeptDescriptor(carrier)) {
      this.#acceptFailed(NO_DESCRIPTORS);
      carrier.destroy();
      return;
    }
    owner._handle = null;
    const opened: { connection?: NodeConnection } = {};
    const socketOptions: HandleSocketOptions = {
      handle,
      allowHalfOpen: true,
      onread: this.#readInto((end, bytes) => opened.connection?.received(bytes, end)),
    };
    const socket = new Socket(socketOptions);
    // Resets and similar errors are followed by `close`, which is all that matters.
    socket.on('error', () => {});
    const connection = new NodeConnection(socket);
    opened.connection = connection;
    connection.open(events, file);
    assert(socket.listenerCount('close') > 0, 'a connection must have a close listener');
  }

  #acceptFailed(reason: string): void {
    const nowMs = performance.now();
    if (nowMs - this.#acceptErrorAtMs < ACCEPT_ERROR_LOG_INTERVAL_MS) return;
    this.#acceptErrorAtMs = nowMs;
    this.#log.warn('a connection could not be accepted', { reason });
  }
}
