/**
 * Reads values for a long forward walk, past the block cache. Such a walk reads each blob file in order, so one read from
 * the page cache serves the next dozen values of that file. Whatever cannot be had in this way is left to the block cache,
 * which also judges damage. The device is asked ahead of the walk, so that the page cache rarely misses.
 */

import { DiskError } from '../../env/env.ts';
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

/** A file that fills so many windows in a row has all values of its key range, as after an ingestion. It gets larger reads. */
const DENSE_WINDOWS = 8;
const DENSE_WINDOW_BYTES = 128 * 1024;
const DENSE_AHEAD_BYTES = 2 * 1024 * 1024;

interface Window {
  memory: Uint8Array;
  start: number;
  end: number;
  /** The offset up to which the device has been asked, and the size of the next request. */
  asked: number;
  aheadBytes: number;
}

export class ValueWindows {
  readonly #cache: Pick<TableCache, 'readCached' | 'prefetch'>;
  readonly #windows = new Map<Table, Window>();
  /** The window that was filled last, and how often in a row. */
  #last: Window | undefined;
  #streak = 0;
  /** The one window that has large memory. */
  #dense: Window | undefined;

  constructor(cache: Pick<TableCache, 'readCached' | 'prefetch'>) {
    this.#cache = cache;
  }

  /** Returns the verified value, which is valid until the next call, or undefined. */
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
        this.#noteFill(window);
        this.#askAhead(file, window, offset);
        const target = window.memory.subarray(0, file.meta.bytes - offset);
        window.start = window.end = offset;
        if (!this.#cache.readCached(file, target, offset)) return undefined;
        window.end += target.length;
      }
      const start = offset - window.start;
      return openPiece(window.memory, start, start + length, file.meta.number, offset);
    } catch (error) {
      if (error instanceof DiskError || isCorruption(error)) return undefined;
      throw error;
    }
  }

  #noteFill(window: Window): void {
    this.#streak = window === this.#last ? this.#streak + 1 : 1;
    this.#last = window;
    const before = this.#dense;
    if (this.#streak < DENSE_WINDOWS || window === before) return;
    this.#dense = window;
    if (before === undefined) window.memory = new Uint8Array(DENSE_WINDOW_BYTES);
    else [window.memory, before.memory, before.end] = [before.memory, window.memory, before.start];
  }

  #askAhead(file: Table, window: Window, offset: number): void {
    if (window.asked > offset + window.aheadBytes / 2) return;
    const from = Math.max(offset, window.asked);
    this.#cache.prefetch(file, from, window.aheadBytes);
    window.asked = from + window.aheadBytes;
    window.aheadBytes = Math.min(window === this.#dense ? DENSE_AHEAD_BYTES : MAX_AHEAD_BYTES, 2 * window.aheadBytes);
  }
}
