/** Socket files that a process has left behind: after a crash the file is there, and nobody can listen on it. */

import { messageOf } from './env.ts';
import { lstatSync, mkdirSync, unlinkSync } from 'node:fs';
import { connect } from 'node:net';
import { dirname } from 'node:path';

/**
 * Makes the directory of the file if need be, and removes the file if nobody listens on it. Rejects, with a message for the
 * operator, if somebody does, or it is no socket.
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
