/**
 * The real disk: node:fs behind `Disk`.
 *
 * Invariants: a file descriptor is closed only after all asynchronous operations on it have ended, so that no late
 * write goes to another file with the same descriptor. Every failure is thrown as a `DiskError`.
 */

import {
  close,
  closeSync,
  constants,
  existsSync,
  fdatasync,
  fdatasyncSync,
  fstatSync,
  fsyncSync,
  ftruncateSync,
  linkSync,
  mkdirSync,
  open,
  openSync,
  promises,
  read,
  readSync,
  readdirSync,
  renameSync,
  rmdirSync,
  statSync,
  statfsSync,
  unlinkSync,
  write,
  writeSync,
} from 'node:fs';
import { constants as systemConstants } from 'node:os';
import { dirname, resolve } from 'node:path';
import { getSystemErrorName } from 'node:util';
import { assert } from '../util/assert.ts';
import { DiskError, type Disk, type DiskFile, messageOf } from './env.ts';
import { linux, PAGE_BYTES } from './linux.ts';

/** The owner reads and writes, the group reads, others have no access: data may contain secrets. */
const FILE_MODE = 0o640;
const DIRECTORY_MODE = 0o750;

/**
 * `mkdirSync` can do it alone, but tries for ever where a directory that exists takes no new ones, as /proc does
 * (seen with Node.js 20).
 */
function makeWithParents(path: string): void {
  const isThere = (of: string): boolean => statSync(of, { throwIfNoEntry: false })?.isDirectory() === true;
  if (isThere(path)) return;
  const parent = dirname(resolve(path));
  if (!isThere(parent)) makeWithParents(parent);
  try {
    mkdirSync(path, { mode: DIRECTORY_MODE });
  } catch (error) {
    // Another process may have created it meanwhile.
    if (!isThere(path)) throw error;
  }
}

const codes: Readonly<Record<string, DiskError['code']>> = {
  ENOENT: 'ENOENT',
  ENOTDIR: 'ENOENT',
  EEXIST: 'EEXIST',
  ENOSPC: 'ENOSPC',
  EDQUOT: 'ENOSPC',
  EIO: 'EIO',
  EMFILE: 'EMFILE',
  ENFILE: 'EMFILE',
  EACCES: 'EACCES',
  EPERM: 'EACCES',
  EROFS: 'EACCES',
};

function systemCode(error: unknown): string {
  // Node.js has no name for an exhausted quota.
  if (error instanceof Error && 'errno' in error && error.errno === -systemConstants.errno.EDQUOT) return 'EDQUOT';
  const code = error instanceof Error && 'code' in error ? error.code : undefined;
  return typeof code === 'string' ? code : 'unknown error';
}

/** `verb`: what could not be done to `path`. */
export function diskError(error: unknown, path: string, verb: string): DiskError {
  const code = systemCode(error);
  const reason = code === 'EDQUOT' ? 'the disk quota is exceeded' : messageOf(error);
  return new DiskError(codes[code] ?? 'OTHER', path, `cannot ${verb} ${path}: ${reason}`);
}

/** Runs `call` and turns what it throws into a `DiskError`. Not for hot paths: it takes a closure. */
function guarded<T>(path: string, verb: string, call: () => T): T {
  try {
    return call();
  } catch (error) {
    throw diskError(error, path, verb);
  }
}

class NodeDiskFile implements DiskFile {
  readonly path: string;
  readonly #descriptor: number;
  #running = 0;
  #closed = false;
  #supportsNoWait = true;

  constructor(path: string, descriptor: number) {
    this.path = path;
    this.#descriptor = descriptor;
  }

  read(target: Uint8Array, position: number): Promise<number> {
    this.#begin();
    return new Promise<number>((resolve, reject) => {
      let done = 0;
      const step = (): void => {
        read(this.#descriptor, target, done, target.length - done, position + done, (error, count) => {
          if (error !== null) {
            this.#end();
            reject(diskError(error, this.path, 'read'));
            return;
          }
          done += count;
          if (count > 0 && done < target.length) {
            step();
            return;
          }
          this.#end();
          resolve(done);
        });
      };
      step();
    });
  }

  readSync(target: Uint8Array, position: number): number {
    assert(!this.#closed, 'the file must be open');
    let done = 0;
    try {
      while (done < target.length) {
        const count = readSync(this.#descriptor, target, done, target.length - done, position + done);
        if (count === 0) break;
        done += count;
      }
    } catch (error) {
      throw diskError(error, this.path, 'read');
    }
    return done;
  }

  readCached(target: Uint8Array, position: number, startsRead: boolean): boolean {
    assert(!this.#closed, 'the file must be open');
    const calls = linux();
    if (calls === undefined) return false;
    // Depending on the kernel, a read that does not wait starts the device or does not.
    if (startsRead && this.#supportsNoWait) {
      const isRead = calls.readNoWait(this.#descriptor, target, position);
      if (isRead === true) return true;
      this.#supportsNoWait = isRead !== undefined;
    } else if (calls.isCached(this.#descriptor, position, target.length)) {
      return this.readSync(target, position) === target.length;
    }
    if (startsRead) this.prefetch(position, target.length);
    return false;
  }

  prefetch(position: number, length: number): void {
    assert(!this.#closed, 'the file must be open');
    linux()?.prefetch(this.#descriptor, position, length);
  }

  write(bytes: Uint8Array, position: number): Promise<void> {
    this.#begin();
    return new Promise<void>((resolve, reject) => {
      let done = 0;
      const step = (): void => {
        write(this.#descriptor, bytes, done, bytes.length - done, position + done, (error, count) => {
          if (error !== null) {
            this.#end();
            reject(diskError(error, this.path, 'write'));
            return;
          }
          done += count;
          if (done < bytes.length) {
            step();
            return;
          }
          this.#end();
          resolve();
        });
      };
      step();
    });
  }

  writeSync(bytes: Uint8Array, position: number): void {
    assert(!this.#closed, 'the file must be open');
    let done = 0;
    try {
      while (done < bytes.length) {
        done += writeSync(this.#descriptor, bytes, done, bytes.length - done, position + done);
      }
    } catch (error) {
      throw diskError(error, this.path, 'write');
    }
  }

  startWriteBack(): void {
    assert(!this.#closed, 'the file must be open');
    const errno = linux()?.startWriteBack(this.#descriptor) ?? 0;
    if (errno === 0) return;
    // Linux reports a failed write-back only once, so a later sync would succeed.
    const code = getSystemErrorName(-errno);
    throw diskError(Object.assign(new Error(code), { code, errno: -errno }), this.path, 'write');
  }

  sync(): Promise<void> {
    this.#begin();
    return new Promise<void>((resolve, reject) => {
      fdatasync(this.#descriptor, (error) => {
        this.#end();
        if (error !== null) reject(diskError(error, this.path, 'sync'));
        else resolve();
      });
    });
  }

  syncSync(): void {
    assert(!this.#closed, 'the file must be open');
    guarded(this.path, 'sync', () => fdatasyncSync(this.#descriptor));
  }

  size(): number {
    assert(!this.#closed, 'the file must be open');
    return guarded(this.path, 'stat', () => fstatSync(this.#descriptor).size);
  }

  truncate(length: number): void {
    assert(!this.#closed, 'the file must be open');
    guarded(this.path, 'truncate', () => ftruncateSync(this.#descriptor, length));
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    if (this.#running === 0) guarded(this.path, 'close', () => closeSync(this.#descriptor));
  }

  closeInBackground(): void {
    this.#begin();
    this.#closed = true;
    this.#end();
  }

  #begin(): void {
    assert(!this.#closed, 'the file must be open');
    this.#running++;
  }

  #end(): void {
    this.#running--;
    // No caller is left to handle an error here. Whatever had to be durable was synced before.
    if (this.#closed && this.#running === 0) close(this.#descriptor, () => {});
  }
}

/** How much an `UncachedFile` reads at a time. Clients' reads may have to wait for that much. */
const UNCACHED_READ_BYTES = 256 * 1024;

/** A file that is open for direct I/O, which transfers only whole pages, and only to aligned memory. */
class UncachedFile extends NodeDiskFile {
  readonly #descriptor: number;
  readonly #aligned: Uint8Array;

  constructor(path: string, descriptor: number, aligned: Uint8Array) {
    super(path, descriptor);
    this.#descriptor = descriptor;
    this.#aligned = aligned;
  }

  override readSync(target: Uint8Array, position: number): number {
    const aligned = this.#aligned;
    let done = 0;
    while (done < target.length) {
      const skipped = (position + done) % PAGE_BYTES;
      const start = position + done - skipped;
      const count = guarded(this.path, 'read', () => readSync(this.#descriptor, aligned, 0, aligned.length, start));
      if (count <= skipped) break;
      const bytes = aligned.subarray(skipped, Math.min(count, skipped + target.length - done));
      target.set(bytes, done);
      done += bytes.length;
    }
    return done;
  }
}

const DESCRIPTOR_RETRY_MS = 50;

const flags = {
  read: constants.O_RDONLY,
  create: constants.O_RDWR | constants.O_CREAT | constants.O_EXCL,
  write: constants.O_RDWR,
};

export class NodeDisk implements Disk {
  open(path: string, mode: 'read' | 'create' | 'write'): DiskFile {
    return new NodeDiskFile(
      path,
      guarded(path, mode === 'create' ? 'create' : 'open', () => openSync(path, flags[mode], FILE_MODE)),
    );
  }

  async openWhenPossible(path: string, mode: 'read' | 'create' | 'write'): Promise<DiskFile> {
    for (;;) {
      try {
        return this.open(path, mode);
      } catch (error) {
        if (!(error instanceof DiskError) || error.code !== 'EMFILE') throw error;
      }
      await new Promise((resolve) => setTimeout(resolve, DESCRIPTOR_RETRY_MS));
    }
  }

  openForLookups(path: string): Promise<DiskFile> {
    return new Promise((resolve, reject) => {
      open(path, flags.read, (error, descriptor) => {
        if (error !== null) {
          reject(diskError(error, path, 'open'));
          return;
        }
        linux()?.disableReadAhead(descriptor);
        resolve(new NodeDiskFile(path, descriptor));
      });
    });
  }

  openUncached(path: string): DiskFile {
    const aligned = linux()?.alignedBytes(UNCACHED_READ_BYTES);
    try {
      if (aligned !== undefined)
        return new UncachedFile(path, openSync(path, flags.read | constants.O_DIRECT), aligned);
    } catch {
      // Not every file system offers direct I/O. An ordinary open reports any other failure.
    }
    return this.open(path, 'read');
  }

  exists(path: string): boolean {
    return existsSync(path);
  }

  list(directory: string): string[] {
    return guarded(directory, 'list', () => readdirSync(directory)).sort();
  }

  makeDirectory(path: string): void {
    guarded(path, 'make directory', () => makeWithParents(path));
  }

  removeDirectory(path: string): void {
    guarded(path, 'remove directory', () => rmdirSync(path));
  }

  rename(from: string, to: string): void {
    guarded(from, 'rename', () => renameSync(from, to));
  }

  link(from: string, to: string): void {
    guarded(to, 'link', () => linkSync(from, to));
  }

  unlink(path: string): void {
    guarded(path, 'remove', () => unlinkSync(path));
  }

  syncDirectory(path: string): void {
    guarded(path, 'sync directory', () => {
      const descriptor = openSync(path, constants.O_RDONLY | constants.O_DIRECTORY);
      try {
        fsyncSync(descriptor);
      } finally {
        closeSync(descriptor);
      }
    });
  }

  async syncDirectoryInBackground(path: string): Promise<void> {
    try {
      const directory = await promises.open(path, constants.O_RDONLY | constants.O_DIRECTORY);
      await directory.sync().finally(() => directory.close());
    } catch (error) {
      throw diskError(error, path, 'sync directory');
    }
  }

  freeBytes(path: string): number {
    return guarded(path, 'get the free space of', () => {
      const state = statfsSync(path);
      return state.bavail * state.bsize;
    });
  }
}
