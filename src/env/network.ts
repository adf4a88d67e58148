/** The real network: node:net behind `Network`. It listens and connects; connection.ts serves the sockets. */

import { chmodSync } from 'node:fs';
import { createServer, type AddressInfo, type Server, type Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import { descriptorOf, isKeptDescriptor, NO_DESCRIPTORS } from './accept-guard.ts';
import { newPlainSocket, openTls } from './connection.ts';
import {
  type Connection,
  type ConnectionEvents,
  type Listener,
  type ListenOptions,
  type Log,
  type Network,
  type TlsServerIdentity,
  type TlsIdentity,
  messageOf,
} from './env.ts';
import { makeWayForSocket } from './socket-file.ts';
import { checkedContextOf, connectTls, createTlsServer, type TcpOptions } from './tls.ts';

/** Redis's default of `tcp-keepalive`: a peer that vanished is noticed within minutes. */
const KEEP_ALIVE_SECONDS = 300;
/** Accept errors are logged at most this often, since each refused connection would cause one. */
const ACCEPT_ERROR_LOG_INTERVAL_MS = 1_000;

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

/** Returns a function that logs why a connection could not be accepted. */
export function acceptFailureLog(log: Log): (reason: string) => void {
  let loggedAtMs = -Infinity;
  return (reason) => {
    const nowMs = performance.now();
    if (nowMs - loggedAtMs < ACCEPT_ERROR_LOG_INTERVAL_MS) return;
    loggedAtMs = nowMs;
    log.warn('a connection could not be accepted', { reason });
  };
}

export function tcpOptionsOf({ file, keepAliveSeconds = KEEP_ALIVE_SECONDS }: ListenOptions): TcpOptions {
  // A socket file has no TCP.
  if (file !== undefined) return {};
  return { noDelay: true, keepAlive: keepAliveSeconds > 0, keepAliveInitialDelay: keepAliveSeconds * 1000 };
}

/** Makes the server listen. Rejects like `Network.listen`. */
export async function listenWith(
  server: Server,
  { host, port, backlog, file, isShared = false }: ListenOptions,
  acceptFailed: (reason: string) => void,
): Promise<Listener> {
  // The supervisor of the shards listens on a shared file, and has made way for it.
  if (file !== undefined && !isShared) await makeWayForSocket(file.path);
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
      server.on('error', (error) => acceptFailed(error.message));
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

export class NodeNetwork implements Network {
  readonly #acceptFailed: (reason: string) => void;

  constructor(log: Log) {
    this.#acceptFailed = acceptFailureLog(log);
  }

  async listen(options: ListenOptions): Promise<Listener> {
    return await listenWith(this.#newServer(options), options, this.#acceptFailed);
  }

  connect(options: Parameters<Network['connect']>[0]): void {
    if (options.tls !== undefined) {
      this.#connectTls(options, options.tls);
      return;
    }
    const { socket, connection } = newPlainSocket();
    // `connect` silently ignores this as an option; without it a frame waits 40 ms for the previous one.
    socket.setNoDelay(true);
    socket.setKeepAlive(true, KEEP_ALIVE_SECONDS * 1000);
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

  #newServer(options: ListenOptions): Server {
    const { tls, file } = options;
    const events = (connection: Connection): ConnectionEvents => options.onConnection(connection);
    const tcp = tcpOptionsOf(options);
    if (tls === undefined)
      return createServer({ ...tcp, pauseOnConnect: true }, (carrier) => this.#accept(carrier, events, file?.path));
    return createTlsServer(tls, tcp, (socket) => openTls(socket, events), { onRefused: this.#acceptFailed });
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

  #accept(carrier: Socket, events: (connection: Connection) => ConnectionEvents, file?: string): void {
    const owner = carrier as unknown as { _handle: unknown };
    const handle = owner._handle;
    // The peer may have gone already; then node:net has closed the handle.
    if (handle === null || handle === undefined) return;
    if (isKeptDescriptor(descriptorOf(carrier))) {
      this.#acceptFailed(NO_DESCRIPTORS);
      carrier.destroy();
      return;
    }
    owner._handle = null;
    newPlainSocket({ handle }).connection.open(events, file);
  }
}
