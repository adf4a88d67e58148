/**
 * The real `IoThreads`. The main thread listens and accepts as it does without them, also what the supervisor of shards hands
 * over, and gives each socket to the thread that has the fewest.
 *
 * Node.js cannot move a socket to another thread, and closes a socket's descriptor together with it. So the thread gets a
 * duplicate of the descriptor, and the original is closed unread.
 */

import { closeSync } from 'node:fs';
import { createServer, type Socket } from 'node:net';
import { Server as TlsServer } from 'node:tls';
import { descriptorOf, isKeptDescriptor, NO_DESCRIPTORS } from '../accept-guard.ts';
import { addressesOf } from '../connection.ts';
import {
  type IoThreads,
  type Listener,
  type ListenOptions,
  type Log,
  messageOf,
  type TlsServerIdentity,
} from '../env.ts';
import type { Linux } from '../linux.ts';
import { acceptFailureLog, listenWith, tcpOptionsOf } from '../network.ts';
import { serverOptionsOf } from '../tls.ts';
import { order, type TlsAdoption, type TlsSetup } from './records.ts';
import { ThreadLink } from './thread-link.ts';

export interface ThreadPoolOptions {
  readonly count: number;
  readonly linux: Linux;
  readonly log: Log;
  /** A thread has ended, and its clients are served no more. */
  readonly onDeath: (reason: string) => void;
}

export class ThreadPool implements IoThreads {
  readonly #links: readonly ThreadLink[];
  readonly #linux: Linux;
  readonly #acceptFailed: (reason: string) => void;
  #lastListener = 0;

  /** Does without the threads that cannot be started, and resolves to undefined if that is all of them. */
  static async start({ count, linux, log, onDeath }: ThreadPoolOptions): Promise<ThreadPool | undefined> {
    const onRefused = acceptFailureLog(log);
    const starts = Array.from({ length: count }, () =>
      ThreadLink.start({ threads: count, linux, onRefused, onDeath }).catch((error: unknown) => {
        log.warn('failed to start an I/O thread; continuing without it', { reason: messageOf(error) });
      }),
    );
    const links = (await Promise.all(starts)).filter((link) => link !== undefined);
    return links.length === 0 ? undefined : new ThreadPool(links, linux, onRefused);
  }

  private constructor(links: readonly ThreadLink[], linux: Linux, acceptFailed: (reason: string) => void) {
    this.#links = links;
    this.#linux = linux;
    this.#acceptFailed = acceptFailed;
  }

  get count(): number {
    return this.#links.length;
  }

  async flush(): Promise<void> {
    await Promise.all(this.#links.map((link) => link.flush()));
  }

  listen(options: ListenOptions): Promise<Listener> {
    if (options.tls !== undefined) return this.#listenTls(options, options.tls);
    const server = createServer({ ...tcpOptionsOf(options), pauseOnConnect: true }, (socket) => {
      const addresses = addressesOf(socket, options.file?.path);
      const descriptor = this.#detach(socket);
      if (descriptor === undefined) return;
      const link = this.#leastBusy();
      const connection = link.newConnection((opened) => options.onConnection(opened));
      link.mailbox.send(order.ADOPT, connection.id, descriptor);
      connection.open(addresses);
    });
    return listenWith(server, options, this.#acceptFailed);
  }

  /** This thread's server makes no handshakes. It checks the certificates, and has the ticket keys that the shards share. */
  async #listenTls(options: ListenOptions, first: TlsServerIdentity): Promise<Listener> {
    const id = ++this.#lastListener;
    const server = new TlsServer({ ...serverOptionsOf(first), ...tcpOptionsOf(options), pauseOnConnect: true });
    const tellThreads = (tls: TlsServerIdentity): void => {
      const setup: TlsSetup = { tls, ticketKeys: server.getTicketKeys() };
      for (const link of this.#links) link.mailbox.sendObject(order.SET_TLS, id, setup);
    };
    server.once('listening', () => tellThreads(first));
    server.removeAllListeners('connection').on('connection', (socket: Socket) => {
      const descriptor = this.#detach(socket);
      if (descriptor === undefined) return;
      const link = this.#leastBusy();
      const connection = link.newConnection((opened) => options.onConnection(opened));
      link.mailbox.sendObject(order.ADOPT_TLS, connection.id, { descriptor, listener: id } satisfies TlsAdoption);
    });
    const listener = await listenWith(server, options, this.#acceptFailed);
    return {
      port: listener.port,
      renewTls: (tls) => {
        listener.renewTls?.(tls);
        tellThreads(tls);
      },
      close: async () => {
        await listener.close();
        for (const link of this.#links) link.mailbox.send(order.FORGET_TLS, id);
      },
    };
  }

  /** Closes the socket, and returns a descriptor that keeps its connection open, unless none can be spared. */
  #detach(socket: Socket): number | undefined {
    const own = descriptorOf(socket);
    // The peer may have gone already; then node:net has closed the handle.
    if (own < 0) return undefined;
    const descriptor = this.#linux.duplicate(own);
    socket.destroy();
    // The original's number is free again and serves the next connection, so only the duplicate shows how many are left.
    if (descriptor >= 0 && !isKeptDescriptor(descriptor)) return descriptor;
    if (descriptor >= 0) closeSync(descriptor);
    this.#acceptFailed(NO_DESCRIPTORS);
    return undefined;
  }

  #leastBusy(): ThreadLink {
    return this.#links.reduce((best, link) => (link.connectionCount < best.connectionCount ? link : best));
  }
}
