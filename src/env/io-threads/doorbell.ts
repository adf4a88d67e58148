/**
 * A pipe by which one thread wakes another. A MessagePort would cost the main thread more: it holds a lock while it wakes
 * the receiver, which then waits for that lock.
 */

import { writeSync } from 'node:fs';
import type { Socket } from 'node:net';
import { newPlainSocket } from '../connection.ts';
import type { Pipe } from '../linux.ts';

const SIGNAL = Buffer.alloc(1);

export function ringDoorbell({ writeEnd }: Pipe): void {
  try {
    writeSync(writeEnd, SIGNAL);
  } catch (error) {
    // The other thread has ended, which its worker is about to report.
    if ((error as NodeJS.ErrnoException).code !== 'EPIPE') throw error;
  }
}

/** The socket that it returns owns the reading end. */
export function answerDoorbell({ readEnd }: Pipe, onRing: () => void): Socket {
  const { socket, connection } = newPlainSocket({ fd: readEnd });
  connection.open(() => ({ onData: onRing, onDrain: () => {}, onClose: () => {} }));
  return socket;
}
