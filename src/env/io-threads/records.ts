/**
 * What the main thread and an I/O thread tell each other, and the windows that bound the bytes between them. The `id` of a
 * record is that of a connection, unless it says otherwise. Records about a connection that is closed are ignored.
 */

import type { Connection, TlsServerIdentity } from '../env.ts';
import type { Lane } from './mailbox.ts';

/** From the main thread. */
export const order = {
  /** The payload is output. */
  WRITE: 0,
  /** The thread may read `value` more bytes. */
  READ: 1,
  END: 2,
  DESTROY: 3,
  /** The thread owns the descriptor `value` from now on. */
  ADOPT: 4,
  /** Like ADOPT, and the connection begins with a handshake. The object is a `TlsAdoption`. */
  ADOPT_TLS: 5,
  /** `id` is a listener, and the object its new `TlsSetup`. */
  SET_TLS: 6,
  /** `id` is a listener that has closed. */
  FORGET_TLS: 7,
  /** Asks for FLUSHED. */
  FLUSH: 8,
} as const;

/** From an I/O thread. */
export const report = {
  /** The payload is input. */
  DATA: 0,
  /** The socket has taken `value` more bytes of output, and is not blocked. */
  TAKEN: 1,
  /** The socket takes no more for now, and the thread holds `value` bytes for it. TAKEN follows when they are sent. */
  BLOCKED: 2,
  /** The peer has closed its sending side. */
  ENDED: 3,
  CLOSED: 4,
  /** The handshake is done. The object is a `Peer`. */
  SECURED: 5,
  /** The object is the reason why a handshake was cut off. */
  REFUSED: 6,
  /** All earlier orders have been carried out. */
  FLUSHED: 7,
} as const;

export type Peer = Pick<Connection, 'peer' | 'local' | 'certificate'>;

export interface TlsAdoption {
  readonly descriptor: number;
  readonly listener: number;
}

export interface TlsSetup {
  readonly tls: TlsServerIdentity;
  /** All threads have the same, so that a client can resume its session at any of them. */
  readonly ticketKeys: Buffer;
}

/** The `workerData` of an I/O thread. */
export interface IoThreadStart {
  readonly orders: Lane;
  readonly reports: Lane;
  /** The number of I/O threads in the process. */
  readonly threads: number;
}

/**
 * A thread reads this far ahead of the main thread, so this much can still arrive after a connection is paused. The window
 * grows for input that keeps flowing. Even then, what a session holds stays below the lowest `client-query-buffer-limit`.
 */
export const INPUT_WINDOW_BYTES = 64 * 1024;
export const INPUT_WINDOW_MAX_BYTES = 512 * 1024;

/**
 * The main thread passes this much output to a thread before the socket has taken it. It exceeds the window of input, so
 * that a subscriber keeps up with a publisher.
 */
export const OUTPUT_WINDOW_BYTES = 1024 * 1024;

/** While a thread holds more than `CROWDED_BYTES` for blocked sockets, the smaller window applies. */
export const CROWDED_BYTES = 4 * 1024 * 1024;
export const OUTPUT_WINDOW_CROWDED_BYTES = 64 * 1024;

/** TAKEN waits for this many bytes, so short replies cause none. It must be below both windows of output. */
export const TAKEN_MIN_BYTES = 32 * 1024;
