/** One I/O thread as the main thread sees it: its worker, its mailbox and its connections. */

import { Worker } from 'node:worker_threads';
import { type Connection, type ConnectionEvents, messageOf } from '../env.ts';
import type { Linux } from '../linux.ts';
import { type Lane, Mailbox } from './mailbox.ts';
import {
  CROWDED_BYTES,
  type IoThreadStart,
  order,
  OUTPUT_WINDOW_BYTES,
  OUTPUT_WINDOW_CROWDED_BYTES,
  type Peer,
  report,
} from './records.ts';
import { type ConnectionHost, RemoteConnection } from './remote-connection.ts';
import { newRing, type RingRecord } from './ring.ts';

/** The thread keeps little data: a young generation as large as the event loop's would only hold more garbage. */
const THREAD_LIMITS = { maxYoungGenerationSizeMb: 3 };

/** Ids wrap around here, so that they stay small integers for V8. */
const ID_LIMIT = 2 ** 30;

const settled = Promise.resolve();

export interface ThreadLinkOptions {
  readonly threads: number;
  readonly linux: Linux;
  readonly onRefused: (reason: string) => void;
  /** The thread has ended after its start, and its connections are lost. */
  readonly onDeath: (reason: string) => void;
}

export class ThreadLink implements ConnectionHost {
  readonly mailbox: Mailbox;
  blockedBytes = 0;
  readonly #options: ThreadLinkOptions;
  readonly #worker: Worker;
  readonly #connections = new Map<number, RemoteConnection>();
  readonly #awaitingRoom = new Set<RemoteConnection>();
  readonly #flushes: (() => void)[] = [];
  #lastId = 0;

  /** Rejects if the thread cannot be started. */
  static async start(options: ThreadLinkOptions): Promise<ThreadLink> {
    const link = new ThreadLink(options);
    const ended = new Promise<string>((resolve) => {
      link.#worker.on('error', (error) => resolve(messageOf(error)));
      link.#worker.on('exit', (code) => resolve(`it exited with code ${code}`));
    });
    const failure = await Promise.race([link.flush(), ended]);
    if (failure !== undefined) throw new Error(failure);
    void ended.then(options.onDeath);
    return link;
  }

  private constructor(options: ThreadLinkOptions) {
    this.#options = options;
    const newLane = (): Lane => ({ ring: newRing(), doorbell: options.linux.newPipe() });
    const start: IoThreadStart = { orders: newLane(), reports: newLane(), threads: options.threads };
    const entry = new URL(import.meta.url.replace(/thread-link(\.\w+)$/, 'io-thread$1'));
    this.#worker = new Worker(entry, { name: 'io', workerData: start, resourceLimits: THREAD_LIMITS });
    this.mailbox = new Mailbox({
      inbox: start.reports,
      outbox: start.orders,
      // One callback writes all replies of a tick, so they can leave as soon as it returns.
      defer: (callback) => void settled.then(callback),
      onRecord: (record) => this.#receive(record),
      onRoom: () => this.#shareRoom(),
    });
    this.mailbox.unref();
  }

  get connectionCount(): number {
    return this.#connections.size;
  }

  get outputWindowBytes(): number {
    return this.blockedBytes > CROWDED_BYTES ? OUTPUT_WINDOW_CROWDED_BYTES : OUTPUT_WINDOW_BYTES;
  }

  /** The caller then sends the order with which the thread adopts the socket. */
  newConnection(eventsOf: (connection: Connection) => ConnectionEvents): RemoteConnection {
    do this.#lastId = (this.#lastId + 1) % ID_LIMIT;
    while (this.#connections.has(this.#lastId));
    const connection = new RemoteConnection(this.#lastId, this, eventsOf);
    this.#connections.set(connection.id, connection);
    return connection;
  }

  awaitRoom(connection: RemoteConnection): void {
    this.#awaitingRoom.add(connection);
  }

  forget(connection: RemoteConnection): void {
    this.#connections.delete(connection.id);
    this.#awaitingRoom.delete(connection);
  }

  /** See `IoThreads.flush`. Only while this waits does the thread keep the process alive. */
  flush(): Promise<void> {
    this.#worker.ref();
    this.mailbox.send(order.FLUSH, 0);
    return new Promise((resolve) => this.#flushes.push(resolve));
  }

  /** A connection that fills the mailbox again goes to the end of the line. */
  #shareRoom(): void {
    for (const connection of this.#awaitingRoom) {
      if (!this.mailbox.hasRoom) return;
      this.#awaitingRoom.delete(connection);
      connection.onRoom();
    }
  }

  #receive(record: RingRecord): void {
    const connection = this.#connections.get(record.id);
    switch (record.kind) {
      case report.DATA:
        return connection?.received(record);
      case report.TAKEN:
        return connection?.taken(record.value);
      case report.BLOCKED:
        return connection?.blocked(record.value);
      case report.ENDED:
        return connection?.ended();
      case report.CLOSED:
        return connection?.closed();
      case report.SECURED: {
        const peer = this.mailbox.takeObject() as Peer;
        return connection?.open(peer);
      }
      case report.REFUSED:
        return this.#options.onRefused(this.mailbox.takeObject() as string);
      case report.FLUSHED:
        this.#flushes.shift()?.();
        if (this.#flushes.length === 0) this.#worker.unref();
        return;
      default:
        throw new Error(`an I/O thread has sent a record of the unknown kind ${record.kind}`);
    }
  }
}
