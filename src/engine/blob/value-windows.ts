/**
 * Reads values for a long forward walk, past the block cache. Such a walk reads each blob file in order, so one read from
 * the page cache serves the next dozen values of that file. Whatever cannot be had in this way is left to the block cache,
 * which also judges damage. The device is asked ahead of the walk, so that the page cache rarely misses.
 */

import { DiskError } from '../../env/env.ts';
import { pooledCopy } from '../../util/bytes.ts';
import { isCorruption } from '../engine-error.ts';
import type { TableCache } from '../table/cache.ts';
import { type Handle, openPiece } from '../table/format.ts';
import type { Table } from '../table/reader.ts';

const WINDOW_BYTES = 16 * 1024;

/** The values of further files are read one by one. */
const MAX_WINDOWS = 512;

/** The read-ahead in a file doubles from the first size to the second, so a short walk reads little in vain. */
const MIN_AHEAD_BYTES = 4 * WINDOW_BYTES;
const MAX_AHEAD_BYTES = 256 * 1024;

interface Window {
  readonly memory: Uint8Array;
  start: number;
  end: number;
  /** The offset up to which the device has been asked, and the size of the next request. */
  asked: number;
  aheadBytes: number;
}

export class ValueWindows {
  readonly #cache: Pick<TableCache, 'readCached' | 'prefetch'>;
  readonly #windows = new Map<Table, Window>();

  constructor(cache: Pick<TableCache, 'readCached' | 'prefetch'>) {
    this.#cache = cache;
  }

  /** Returns a verified copy of the value, or undefined. */
  read(file: Table, { offset, length }: Handle): Uint8Array | undefined {
    if (length > WINDOW_BYTES / 2) return undefined;
    let window = this.#windows.get(file);
    if (window === undefined) {
      if (this.#windows.size === MAX_WINDOWS) return undefined;
      window = { memory: new Uint8Array(WINDOW_BYTES), start: 0, end: 0, asked: 0, aheadBytes: MIN_AHEAD_BYTES };
      this.#windows.set(file, window);
    }
    try {
      if (offset < window.start || offset + length > window.end) {
        this.#askAhead(file, window, offset);
        const target = window.memory.subarray(0, file.meta.bytes - offset);
        window.start = window.end = offset;
        if (!this.#cache.readCached(file, target, offset)) return undefined;
        window.end += target.length;
      }
      const start = offset - window.start;
      return pooledCopy(openPiece(window.memory, start, start + length, file.meta.number, offset));
    } catch (error) {
      if (error instanceof DiskError || isCorruption(error)) return undefined;
      throw error;
    }
  }

  #askAhead(file: Table, window: Window, offset: number): void {
    if (window.asked > offset + window.aheadBytes / 2) return;
    const from = Math.max(offset, window.asked);
    this.#cache.prefetch(file, from, window.aheadBytes);
    window.asked = from + window.aheadBytes;
    window.aheadBytes = Math.min(MAX_AHEAD_BYTES, 2 * window.aheadBytes);
  }
}
