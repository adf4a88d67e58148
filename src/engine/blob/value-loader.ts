/**
 * Loads values from blob files for a walk over SSTables. Only the values at which a cursor stops are asked for.
 *
 * Neighbouring keys usually have their values in different files. So a walk that has to wait for one value loads those
 * of the next records in its block at the same time, and values that follow each other in a file take one read. It
 * reads as many values ahead as it has already shown, so a short walk reads little in vain.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { EMPTY } from '../../util/bytes.ts';
import { kind } from '../log/record.ts';
import type { CachedBlock } from '../table/block-cache.ts';
import { BlockCursor } from '../table/block-reader.ts';
import type { TableCache } from '../table/cache.ts';
import { MAX_BYTES_NOW } from '../table/open-files.ts';
import type { Table } from '../table/reader.ts';
import { Reference } from './reference.ts';
import { ValueWindows } from './value-windows.ts';

const MAX_AHEAD_BYTES = 512 * 1024;

/** A walk that has shown so many values will probably need the next ones of each file too, for later blocks. */
const LONG_WALK_VALUES = 256;
const PREFETCH_BYTES = 16 * 1024;

/** Returns the blob file with this number. */
export type BlobFiles = (number: number) => Table;

const current = new Reference();
const records = new BlockCursor();

export class ValueLoader {
  readonly #cache: TableCache;
  readonly #fileOf: BlobFiles;
  readonly #reverse: boolean;
  /** The last block in which a value was missing, its references in the order of the walk, and the missing one. */
  #block: Uint8Array = EMPTY;
  #references: Reference[] = [];
  #missed = 0;
  #shownCount = 0;
  /** The value that was last shown or loaded, which stays in the cache. */
  #held: CachedBlock | undefined;
  #windows: ValueWindows | undefined;
  readonly #life = new Lifetime();

  constructor(cache: TableCache, fileOf: BlobFiles, reverse: boolean) {
    this.#cache = cache;
    this.#fileOf = fileOf;
    this.#reverse = reverse;
  }

  /**
   * Returns the value for the reference at block[start] of `table`. It is valid until the next call. After undefined:
   * `await load()`, and call this again. Throws `corruption`.
   */
  valueAt(table: Table, block: Uint8Array, start: number, isBulk: boolean): Uint8Array | undefined {
    const { file: number, offset, headerStart } = current.read(block, start);
    const file = this.#fileOf(number);
    let value = file.block(offset);
    if (value === undefined) {
      this.#cache.checkValue(table, file, offset);
      if (isBulk && !this.#reverse) {
        const bytes = (this.#windows ??= new ValueWindows(this.#cache)).read(file, current);
        if (bytes !== undefined) return bytes;
      }
      this.#locate(block, headerStart);
      if (!this.#cache.loadNow(file, offset, this.#runFrom(this.#missed, this.#aheadEnd()))) return undefined;
      value = file.block(offset);
    }
    this.#shownCount++;
    this.#hold(value);
    return value?.bytes;
  }

  async load(): Promise<void> {
    if (this.#life.isOver) return;
    const end = this.#aheadEnd();
    const loads: Promise<void>[] = [];
    /** The ends of the values that are being loaded, by file. */
    const runs = new Map<Table, readonly number[]>();
    for (let i = this.#missed, bytes = 0; i < end && bytes < MAX_AHEAD_BYTES; i++) {
      const { file: number, offset, length } = this.#references[i] as Reference;
      const file = this.#fileOf(number);
      bytes += length;
      if (file.peek(offset) !== undefined || runs.get(file)?.includes(offset + length) === true) continue;
      const run = this.#runFrom(i, end);
      runs.set(file, run);
      const isNeeded = i === this.#missed;
      if (!isNeeded && this.#cache.loadNow(file, offset, run)) continue;
      if (this.#shownCount >= LONG_WALK_VALUES && !this.#reverse) this.#cache.prefetch(file, offset, PREFETCH_BYTES);
      const load = this.#cache.load(file, offset, run);
      // The failure of a read ahead is reported if the walk comes to that value.
      loads.push(isNeeded ? load.then(() => this.#hold(file.peek(offset))) : load.catch(() => {}));
    }
    await Promise.all(loads);
  }

  close(): void {
    this.#hold(undefined);
    this.#life.end();
  }

  #hold(value: CachedBlock | undefined): void {
    if (this.#life.isOver) return;
    if (value !== undefined) this.#cache.blocks.hold(value);
    if (this.#held !== undefined) this.#cache.blocks.leave(this.#held);
    this.#held = value;
  }

  #locate(block: Uint8Array, headerStart: number): void {
    if (block !== this.#block) {
      this.#block = block;
      this.#references = [];
      for (records.open(block); records.next();) {
        if (records.kind === kind.REFERENCE) this.#references.push(new Reference().read(block, records.valueStart));
      }
      if (this.#reverse) this.#references.reverse();
    }
    this.#missed = this.#references.findIndex((each) => each.headerStart === headerStart);
  }

  #aheadEnd(): number {
    return Math.min(this.#references.length, this.#missed + 1 + this.#shownCount);
  }

  /** Returns where value `first` ends in its file, and where those before `end` do that follow it there without a gap. */
  #runFrom(first: number, end: number): number[] {
    const { file, offset, length } = this.#references[first] as Reference;
    let reached = offset + length;
    const ends = [reached];
    for (let i = first + 1; i < end; i++) {
      const next = this.#references[i] as Reference;
      if (next.file !== file) continue;
      if (next.offset !== reached || reached + next.length - offset > MAX_BYTES_NOW) break;
      ends.push((reached += next.length));
    }
    return ends;
  }
}
