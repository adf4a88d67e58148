/**
 * Reads the values that a compaction or a salvage moves out of their blob files, with synchronous calls in a thread.
 *
 * The values of a blob file are in the order of their keys, so a job reads each file forwards, through a small window.
 * No file stays open, since a job may read thousands of them.
 */

import type { Disk } from '../../env/env.ts';
import { EMPTY } from '../../util/bytes.ts';
import { isCorruption } from '../engine-error.ts';
import { openPiece } from '../table/format.ts';
import { openTable } from '../table/scan.ts';
import type { Reference } from './reference.ts';

const ALL_WINDOWS_BYTES = 16 << 20;
const MAX_WINDOW_BYTES = 256 * 1024;

/** One bad transfer does not mean a bad value. */
const READ_ATTEMPTS = 3;

export interface FileSet {
  has(file: number): boolean;
  /** Absent if it is unknown. */
  readonly size?: number;
}

interface Window {
  readonly memory: Uint8Array;
  offset: number;
  length: number;
}

export class Relocation {
  /** The blob files that are being emptied. */
  readonly files: FileSet;
  /** Those in which a value could not be read, each with the reason. */
  readonly damaged = new Map<number, string>();
  bytesRead = 0;
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #windowBytes: number;
  readonly #windows = new Map<number, Window>();

  constructor(disk: Disk, directory: string, files: FileSet) {
    this.#disk = disk;
    this.#directory = directory;
    this.files = files;
    this.#windowBytes = Math.min(MAX_WINDOW_BYTES, Math.ceil(ALL_WINDOWS_BYTES / (files.size ?? 1)));
  }

  /** Returns the value, which is valid until the next call, or undefined if it is damaged. Throws a `DiskError`. */
  read(reference: Reference): Uint8Array | undefined {
    const { file, offset, length } = reference;
    this.bytesRead += length;
    for (let attempt = 1; ; attempt++) {
      try {
        const piece = this.#piece(reference);
        return openPiece(piece, 0, piece.length, file, offset);
      } catch (error) {
        if (!isCorruption(error)) throw error;
        const window = this.#windows.get(file);
        if (window !== undefined) window.length = 0;
        if (attempt < READ_ATTEMPTS) continue;
        this.damaged.set(file, error.message);
        return undefined;
      }
    }
  }

  /** Returns no bytes if the file ends before the piece does. */
  #piece({ file, offset, length }: Reference): Uint8Array {
    const window = length > this.#windowBytes ? newWindow(length) : this.#windowOf(file);
    if (offset < window.offset || offset + length > window.offset + window.length) {
      const opened = openTable(this.#disk, this.#directory, file);
      try {
        window.length = opened.readSync(window.memory, offset);
        window.offset = offset;
      } finally {
        opened.close();
      }
    }
    const start = offset - window.offset;
    return start + length > window.length ? EMPTY : window.memory.subarray(start, start + length);
  }

  #windowOf(file: number): Window {
    let window = this.#windows.get(file);
    if (window === undefined) this.#windows.set(file, (window = newWindow(this.#windowBytes)));
    return window;
  }
}

function newWindow(bytes: number): Window {
  return { memory: new Uint8Array(bytes), offset: 0, length: 0 };
}
