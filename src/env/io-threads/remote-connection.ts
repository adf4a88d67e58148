/**
 * The main thread's end of a connection whose socket an I/O thread owns. It passes the calls on, within the windows of
 * records.ts. Bytes within the window of output count as accepted, like those in the operating system's buffer.
 *
 * Invariant: output that waits here is tried again after TAKEN, or when the mailbox has room. So is a refill of the input.
 */

import { endLoan } from '../../util/loans.ts';
import type { Connection, ConnectionEvents } from '../env.ts';
import { INPUT_WINDOW_BYTES, INPUT_WINDOW_MAX_BYTES, order, type Peer } from './records.ts';
import type { Mailbox } from './mailbox.ts';
import { RECORD_MAX_BYTES, type RingRecord } from './ring.ts';

/** A shorter read has emptied the socket. This is the size of a full record of TLS. */
const FULL_READ_BYTES = 16 * 1024;

/** The window of input is this part of what has arrived in full reads since the last pause. */
const WINDOW_SHARE = 1 / 4;

/** Commands keep views of their input, and much of Node.js treats views of shared memory differently. */
const input = Buffer.allocUnsafeSlow(RECORD_MAX_BYTES);

/** What a connection needs of its thread. */
export interface ConnectionHost {
  readonly mailbox: Pick<Mailbox, 'send' | 'hasRoom'>;
  /** The output that the thread holds for all its blocked sockets. */
  blockedBytes: number;
  readonly outputWindowBytes: number;
  /** Calls `onRoom` when the mailbox has room, after the connections that have asked earlier. */
  awaitRoom(connection: RemoteConnection): void;
  forget(connection: RemoteConnection): void;
}

export class RemoteConnection implements Connection {
  peer = '?:0';
  local = '?:0';
  certificate?: NonNullable<Connection['certificate']>;
  readonly id: number;
  readonly #host: ConnectionHost;
  readonly #eventsOf: (connection: Connection) => ConnectionEvents;
  #events: ConnectionEvents | undefined = undefined;
  #state: 'open' | 'ending' | 'closed' = 'open';
  #isPaused = false;
  /** How much more the thread may read. Its last read may have gone beyond that. */
  #readableBytes = INPUT_WINDOW_BYTES;
  #flowedBytes = 0;
  /** Output that the thread has been sent, and has not reported as taken. */
  #passedBytes = 0;
  #blockedBytes = 0;
  /** Output beyond the window, in the memory of the caller of `write`. */
  readonly #waiting: Uint8Array[] = [];
  #waitingBytes = 0;

  constructor(id: number, host: ConnectionHost, eventsOf: (connection: Connection) => ConnectionEvents) {
    this.id = id;
    this.#host = host;
    this.#eventsOf = eventsOf;
  }

  open({ peer, local, certificate }: Peer): void {
    this.peer = peer;
    this.local = local;
    if (certificate !== undefined) this.certificate = certificate;
    this.#events = this.#eventsOf(this);
  }

  get unsentBytes(): number {
    return this.#waitingBytes + this.#blockedBytes;
  }

  write(bytes: Uint8Array, length = bytes.length): boolean {
    if (this.#state !== 'open') return true;
    const passed = this.#waitingBytes > 0 ? 0 : this.#pass(bytes, length);
    if (passed === length) return true;
    this.#waiting.push(bytes.subarray(passed, length));
    this.#waitingBytes += length - passed;
    return false;
  }

  pause(): void {
    this.#isPaused = true;
    this.#flowedBytes = 0;
  }

  resume(): void {
    this.#isPaused = false;
    this.#allowInput();
  }

  end(): void {
    if (this.#state !== 'open') return;
    this.#state = 'ending';
    if (this.#waitingBytes === 0) this.#host.mailbox.send(order.END, this.id);
  }

  /** The close does not wait for the thread, so a killed client is gone before the next command of its killer. */
  destroy(): void {
    if (this.#state === 'closed') return;
    this.#host.mailbox.send(order.DESTROY, this.id);
    this.closed();
  }

  received(record: RingRecord): void {
    const { length } = record;
    this.#readableBytes -= length;
    this.#flowedBytes = length < FULL_READ_BYTES || this.#isPaused ? 0 : this.#flowedBytes + length;
    record.copyTo(input);
    this.#events?.onData(input, length);
    endLoan(input, 0, length);
    this.#allowInput();
  }

  taken(bytes: number): void {
    this.#passedBytes -= bytes;
    this.blocked(0);
    this.#sendWaiting();
  }

  blocked(bytes: number): void {
    this.#host.blockedBytes += bytes - this.#blockedBytes;
    this.#blockedBytes = bytes;
  }

  ended(): void {
    if (this.#events?.onEnd === undefined) this.end();
    else this.#events.onEnd();
  }

  closed(): void {
    this.#state = 'closed';
    this.#waiting.length = this.#waitingBytes = 0;
    this.blocked(0);
    this.#host.forget(this);
    process.nextTick(() => this.#events?.onClose());
  }

  onRoom(): void {
    this.#allowInput();
    this.#sendWaiting();
  }

  #sendWaiting(): void {
    if (this.#waitingBytes === 0) return;
    const waiting = this.#waiting;
    for (let bytes = waiting[0]; bytes !== undefined; bytes = waiting[0]) {
      const passed = this.#pass(bytes, bytes.length);
      this.#waitingBytes -= passed;
      if (passed < bytes.length) {
        waiting[0] = bytes.subarray(passed);
        return;
      }
      waiting.shift();
    }
    if (this.#state === 'ending') this.#host.mailbox.send(order.END, this.id);
    this.#events?.onDrain();
  }

  /** Returns how much of bytes[0, length) it has sent to the thread. */
  #pass(bytes: Uint8Array, length: number): number {
    const host = this.#host;
    let at = 0;
    while (at < length && this.#blockedBytes === 0 && this.#passedBytes < host.outputWindowBytes) {
      if (!host.mailbox.hasRoom) {
        host.awaitRoom(this);
        break;
      }
      const end = Math.min(length, at + RECORD_MAX_BYTES);
      host.mailbox.send(order.WRITE, this.id, 0, bytes, at, end);
      this.#passedBytes += end - at;
      at = end;
    }
    return at;
  }

  /** Refills the window once half of it is used. */
  #allowInput(): void {
    const grownBytes = Math.min(INPUT_WINDOW_MAX_BYTES, Math.floor(WINDOW_SHARE * this.#flowedBytes));
    const windowBytes = Math.max(INPUT_WINDOW_BYTES, grownBytes);
    if (2 * this.#readableBytes > windowBytes || this.#isPaused || this.#state === 'closed') return;
    // While the thread is behind with the output, input waits its turn too. Otherwise a publisher would outrun
    // subscribers that read fast enough, until their output limit closes them.
    if (!this.#host.mailbox.hasRoom) {
      this.#flowedBytes = 0;
      this.#host.awaitRoom(this);
      return;
    }
    this.#host.mailbox.send(order.READ, this.id, windowBytes - this.#readableBytes);
    this.#readableBytes = windowBytes;
  }
}
