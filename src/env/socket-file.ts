/** Removes stale socket files. After a crash the file remains, and prevents a new process from listening on it. */

import { messageOf } from './env.ts';
import { lstatSync, mkdirSync, unlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname } from 'node:path';

/**
 * Creates the file's directory if necessary, and removes the file if it is a stale socket. Rejects with a message for
 * the operator if another process listens on it, or if it is not a socket.
 */
export async function makeWayForSocket(path: string): Promise<void> {
  try {
    mkdirSync(dirname(path), { recursive: true });
  } catch (error) {
    throw new Error(`unixsocket: ${messageOf(error)}`, { cause: error });
  }
  const found = lstatSync(path, { throwIfNoEntry: false });
  if (found === undefined) return;
  if (!found.isSocket()) throw new Error(`${path} exists and is not a socket: set unixsocket to another path`);
  if (await isServed(path))
    throw new Error(`another server listens on ${path}: stop it, or set unixsocket to another path`);
  unlinkSync(path);
}

function isServed(path: string): Promise<boolean> {
  return new Promise((resolve) => {
    const socket = connect({ path });
    socket.once('connect', () => {
      socket.destroy();
      resolve(true);
    });
    socket.once('error', () => resolve(false));
  });
}
