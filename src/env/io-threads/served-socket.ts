/** An I/O thread's end of a connection: it reports the socket's events to the main thread, and carries out its orders. */

import type { NodeConnection } from '../connection.ts';
import type { ConnectionEvents } from '../env.ts';
import type { Mailbox } from './mailbox.ts';
import { INPUT_WINDOW_BYTES, report, TAKEN_MIN_BYTES } from './records.ts';
import { RECORD_MAX_BYTES } from './ring.ts';

/** How long output is still offered to a client after the main thread has given its connection up. */
const ORPHAN_MS = 10_000;

export interface SocketHost {
  readonly mailbox: Mailbox;
  /** So many bytes have passed, for which Node.js may have allocated buffers. */
  moved(bytes: number): void;
  forget(id: number): void;
}

export class ServedSocket implements ConnectionEvents {
  readonly #id: number;
  readonly #connection: NodeConnection;
  readonly #host: SocketHost;
  #readableBytes = INPUT_WINDOW_BYTES;
  /** Output that has not been reported as taken. */
  #writtenBytes = 0;
  #isBlocked = false;
  #isEnding = false;
  #orphaned: NodeJS.Timeout | undefined = undefined;

  constructor(id: number, connection: NodeConnection, host: SocketHost) {
    this.#id = id;
    this.#connection = connection;
    this.#host = host;
    // Output comes in the memory of the ring.
    connection.copies = true;
  }

  write(bytes: Uint8Array): void {
    const connection = this.#connection;
    this.#writtenBytes += bytes.length;
    if (!connection.write(bytes)) this.#isBlocked = true;
    if (this.#isBlocked) this.#host.mailbox.send(report.BLOCKED, this.#id, connection.unsentBytes);
    else if (this.#writtenBytes >= TAKEN_MIN_BYTES) this.#reportTaken();
    this.#host.moved(bytes.length);
  }

  allowInput(bytes: number): void {
    const wasPaused = this.#readableBytes <= 0;
    this.#readableBytes += bytes;
    if (wasPaused && this.#readableBytes > 0) this.#connection.resume();
  }

  end(): void {
    this.#isEnding = true;
    this.#connection.end();
  }

  /**
   * After `end` the main thread takes all output for accepted by the operating system, which would deliver it even after
   * the close. So the client gets some more time for what is still here.
   */
  destroy(): void {
    const connection = this.#connection;
    if (!this.#isEnding || connection.unsentBytes === 0) connection.destroy();
    else this.#orphaned = setTimeout(() => connection.destroy(), ORPHAN_MS);
  }

  onData(bytes: Uint8Array, end: number): void {
    const host = this.#host;
    for (let at = 0; at < end; at += RECORD_MAX_BYTES)
      host.mailbox.send(report.DATA, this.#id, 0, bytes, at, Math.min(end, at + RECORD_MAX_BYTES));
    this.#readableBytes -= end;
    if (this.#readableBytes <= 0) this.#connection.pause();
    host.moved(end);
  }

  onDrain(): void {
    this.#isBlocked = false;
    this.#reportTaken();
  }

  onEnd(): void {
    this.#host.mailbox.send(report.ENDED, this.#id);
  }

  onClose(): void {
    clearTimeout(this.#orphaned);
    this.#host.forget(this.#id);
    this.#host.mailbox.send(report.CLOSED, this.#id);
  }

  #reportTaken(): void {
    this.#host.mailbox.send(report.TAKEN, this.#id, this.#writtenBytes);
    this.#writtenBytes = 0;
  }
}
