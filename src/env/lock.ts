/**
 * Allows one process per data directory: a unix socket in the directory is the lock.
 *
 * Node has no file locks. A file with a process id is wrong after a crash (another process may have the id by then,
 * and in another container it means nothing). A listening socket is not: the kernel closes it with its process, and
 * connecting to it works from any container that shares the directory.
 *
 * To lock, bind `kvorum.lock`. If it exists, connect to it. If its owner answers, the directory is in use. If the
 * connection is refused, the owner is gone: rename the file, make sure that it still has no listener, delete it, and
 * bind again.
 */

import { accessSync, closeSync, constants, openSync, renameSync, unlinkSync } from 'node:fs';
import { connect, createServer, type Server } from 'node:net';
import { dirname, join, resolve as absolute } from 'node:path';

const LOCK_NAME = 'kvorum.lock';
/** Two processes that clean up after a third one may both have to try again. */
const MAX_ATTEMPTS = 5;
/** A busy owner may answer late; the connection itself is what counts. */
const ANSWER_TIMEOUT_MS = 1_000;
/** Maximum length of a socket's path in the kernel. */
const MAX_SOCKET_PATH_BYTES = 107;

export class DirectoryInUse extends Error {
  override readonly name = 'DirectoryInUse';
}

export interface DirectoryLock {
  release(): void;
}

/**
 * Rejects with `DirectoryInUse` if another process has the directory. `undefined`: this file system has no sockets,
 * so nothing keeps a second process out.
 */
export async function lockDirectory(directory: string): Promise<DirectoryLock | undefined> {
  const real = join(directory, LOCK_NAME);
  // The kernel's limit for socket paths is short; relative to an open directory any path fits.
  const isLong = Buffer.byteLength(real) > MAX_SOCKET_PATH_BYTES;
  const descriptor = isLong ? openSync(directory, 'r') : -1;
  const path = isLong ? `/proc/self/fd/${descriptor}/${LOCK_NAME}` : real;
  try {
    for (let attempt = 0; attempt < MAX_ATTEMPTS; attempt++) {
      const bound = await bind(path);
      if (bound === 'unsupported') return undefined;
      if (bound !== 'taken') return { release: () => bound.close() };
      await refuseIfAlive(path, directory);
      const aside = `${path}.${process.pid}-${attempt}`;
      if (!moved(path, aside)) continue;
      const owner = await ownerOf(aside);
      if (owner !== undefined) {
        // Another process cleaned up and locked between our check and our rename: restore it.
        moved(aside, path);
        throw inUse(directory, owner);
      }
      unlinkSync(aside);
    }
  } finally {
    if (descriptor >= 0) closeSync(descriptor);
  }
  throw new DirectoryInUse(`other processes are trying to lock ${directory} at the same time`);
}

export function isWritable(directory: string): boolean {
  try {
    accessSync(directory, constants.W_OK);
    return true;
  } catch {
    return false;
  }
}

/** Instead of a lock, where this process may not write. Rejects with `DirectoryInUse`. */
export async function refuseIfUsed(directory: string): Promise<void> {
  const path = join(directory, LOCK_NAME);
  try {
    accessSync(path, constants.F_OK);
  } catch {
    return;
  }
  try {
    accessSync(path, constants.W_OK);
  } catch (error) {
    // To ask the server behind it takes the right to write; on a read-only mount it does not.
    if (!isReadOnlyMount(error)) {
      throw new DirectoryInUse(
        `${directory} may be in use: only the user who owns it can check its lock, so run this as that user`,
      );
    }
  }
  await refuseIfAlive(path, directory);
}

function isReadOnlyMount(error: unknown): boolean {
  return error instanceof Error && 'code' in error && error.code === 'EROFS';
}

async function refuseIfAlive(path: string, directory: string): Promise<void> {
  const owner = await ownerOf(path);
  if (owner !== undefined) throw inUse(directory, owner);
}

function inUse(directory: string, owner: string): DirectoryInUse {
  return new DirectoryInUse(`${directory} is in use by another Kvorum (process ${owner}); stop it, or use another dir`);
}

const UNWRITABLE = {
  EACCES: 'cannot be written by this user',
  EROFS: 'is on a read-only file system; under systemd, add it to ReadWritePaths',
} as const;

function bind(path: string): Promise<Server | 'taken' | 'unsupported'> {
  return new Promise((resolve, reject) => {
    const server = createServer((socket) => {
      socket.on('error', () => socket.destroy());
      socket.end(String(process.pid), () => socket.destroy());
    });
    // The listener stays, so that a later failure to accept a connection does not end the process.
    server.on('error', (error: NodeJS.ErrnoException) => {
      if (error.code === 'EADDRINUSE') resolve('taken');
      else if (error.code === 'EPERM' || error.code === 'EOPNOTSUPP' || error.code === 'ENOTSUP')
        resolve('unsupported');
      else if (error.code === 'EACCES' || error.code === 'EROFS')
        reject(new Error(`${absolute(dirname(path))} ${UNWRITABLE[error.code]}`, { cause: error }));
      else reject(error);
    });
    // In a shard, Node.js would otherwise let the supervisor hold the socket.
    server.listen({ path, exclusive: true }, () => {
      server.unref();
      resolve(server);
    });
  });
}

/**
 * Process id of the process that listens at `path`, `unknown` if it does not say. Returns undefined if there is none.
 */
function ownerOf(path: string): Promise<string | undefined> {
  return new Promise((resolve) => {
    let isConnected = false;
    let text = '';
    const socket = connect({ path });
    socket.setTimeout(ANSWER_TIMEOUT_MS, () => socket.destroy());
    socket.on('connect', () => {
      isConnected = true;
    });
    socket.on('data', (chunk) => {
      text += chunk.toString();
    });
    socket.on('error', () => socket.destroy());
    socket.on('close', () => resolve(isConnected ? text || 'unknown' : undefined));
  });
}

function moved(from: string, to: string): boolean {
  try {
    renameSync(from, to);
    return true;
  } catch {
    return false;
  }
}
