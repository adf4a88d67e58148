/** The main module of an I/O thread: it adopts sockets, makes their handshakes of TLS, and passes orders to them. */

import { Socket } from 'node:net';
import type { Server as TlsServer, TLSSocket } from 'node:tls';
import { workerData } from 'node:worker_threads';
import { must } from '../../util/assert.ts';
import { descriptorOf } from '../accept-guard.ts';
import { newPlainSocket, type NodeConnection, openTls } from '../connection.ts';
import { checkedContextOf, createTlsServer } from '../tls.ts';
import { collectYoungGarbage } from '../v8-flags.ts';
import { Mailbox } from './mailbox.ts';
import { type IoThreadStart, order, type Peer, report, type TlsAdoption, type TlsSetup } from './records.ts';
import type { RingRecord } from './ring.ts';
import { ServedSocket, type SocketHost } from './served-socket.ts';

/** A thread collects its young garbage after this much traffic, since V8 would let 32 MiB of buffers gather in each. */
const GARBAGE_BYTES = 4 * 2 ** 20;

class IoThread implements SocketHost {
  readonly mailbox: Mailbox;
  readonly #threads: number;
  readonly #sockets = new Map<number, ServedSocket>();
  /** By listener. They do not listen themselves. */
  readonly #tlsServers = new Map<number, TlsServer>();
  /** The ids of the connections that are in their handshake, by the descriptor that their socket of TLS shares. */
  readonly #handshakes = new Map<number, number>();
  #movedBytes = 0;

  constructor({ orders, reports, threads }: IoThreadStart) {
    this.#threads = threads;
    this.mailbox = new Mailbox({
      inbox: orders,
      outbox: reports,
      defer: (callback) => void setImmediate(callback),
      onRecord: (record) => this.#carryOut(record),
    });
  }

  moved(bytes: number): void {
    this.#movedBytes += bytes;
    if (this.#movedBytes < GARBAGE_BYTES) return;
    this.#movedBytes = 0;
    collectYoungGarbage();
  }

  forget(id: number): void {
    this.#sockets.delete(id);
  }

  #carryOut(record: RingRecord): void {
    const { id, value } = record;
    switch (record.kind) {
      case order.WRITE:
        return this.#sockets.get(id)?.write(record.view());
      case order.READ:
        return this.#sockets.get(id)?.allowInput(value);
      case order.END:
        return this.#sockets.get(id)?.end();
      case order.DESTROY:
        return this.#sockets.get(id)?.destroy();
      case order.ADOPT:
        return newPlainSocket({ fd: value }).connection.open((connection) => this.#serve(id, connection));
      case order.ADOPT_TLS:
        return this.#beginHandshake(id, this.mailbox.takeObject() as TlsAdoption);
      case order.SET_TLS:
        return this.#setTls(id, this.mailbox.takeObject() as TlsSetup);
      case order.FORGET_TLS:
        return void this.#tlsServers.delete(id);
      case order.FLUSH:
        return this.mailbox.send(report.FLUSHED, 0);
      default:
        throw new Error(`the main thread has sent a record of the unknown kind ${record.kind}`);
    }
  }

  #serve(id: number, connection: NodeConnection): ServedSocket {
    const socket = new ServedSocket(id, connection, this);
    this.#sockets.set(id, socket);
    return socket;
  }

  #setTls(listener: number, { tls, ticketKeys }: TlsSetup): void {
    let server = this.#tlsServers.get(listener);
    if (server === undefined) {
      const onRefused = (reason: string): void => this.mailbox.sendObject(report.REFUSED, 0, reason);
      server = createTlsServer(tls, {}, (socket) => this.#secured(socket), { threads: this.#threads, onRefused });
      this.#tlsServers.set(listener, server);
    } else server.setSecureContext(checkedContextOf(tls));
    server.setTicketKeys(ticketKeys);
  }

  #beginHandshake(id: number, { descriptor, listener }: TlsAdoption): void {
    const socket = new Socket({ fd: descriptor });
    this.#handshakes.set(descriptor, id);
    // Resets and similar errors are followed by `close`, which is all that matters.
    socket.on('error', () => {});
    socket.once('close', () => {
      // Another connection may have the descriptor by now.
      if (this.#handshakes.get(descriptor) === id) this.#handshakes.delete(descriptor);
      if (!this.#sockets.has(id)) this.mailbox.send(report.CLOSED, id);
    });
    must(this.#tlsServers.get(listener), 'a listener must be set up before it accepts').emit('connection', socket);
  }

  #secured(socket: TLSSocket): void {
    const id = this.#handshakes.get(descriptorOf(socket));
    // The socket has been closed meanwhile.
    if (id === undefined) return;
    openTls(socket, (connection) => {
      const { peer, local, certificate } = connection;
      const shown: Peer = { peer, local, ...(certificate === undefined ? {} : { certificate }) };
      this.mailbox.sendObject(report.SECURED, id, shown);
      return this.#serve(id, connection);
    });
  }
}

export const thread = new IoThread(workerData as IoThreadStart);
