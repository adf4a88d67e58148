/**
 * Reads values for a long forward walk, past the block cache. Such a walk reads each blob file in order, so one read from
 * the page cache serves the next dozen values of that file. Whatever cannot be had in this way is left to the block cache,
 * which also judges damage.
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

export class ValueWindows {
  readonly #cache: Pick<TableCache, 'readCached'>;
  readonly #windows = new Map<Table, { readonly memory: Uint8Array; start: number; end: number }>();

  constructor(cache: Pick<TableCache, 'readCached'>) {
    this.#cache = cache;
  }

  /** Returns a verified copy of the value, or undefined. */
  read(file: Table, { offset, length }: Handle): Uint8Array | undefined {
    if (length > WINDOW_BYTES / 2) return undefined;
    let window = this.#windows.get(file);
    if (window === undefined) {
      if (this.#windows.size === MAX_WINDOWS) return undefined;
      this.#windows.set(file, (window = { memory: new Uint8Array(WINDOW_BYTES), start: 0, end: 0 }));
    }
    try {
      if (offset < window.start || offset + length > window.end) {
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
}
