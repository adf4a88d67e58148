/**
 * A walk over tables that do not overlap, in the order of their keys: one table of level 0, or a whole level.
 *
 * Invariants: between calls the source is on a record (`#standing`), at its end, or waits for the part of
 * a table in `#missed`. A record shown is the newest of its key up to the source's sequence, tombstones included.
 */

import { compareRanges } from '../../util/bytes.ts';
import type { CachedBlock } from './block-cache.ts';
import { BlockCursor } from './block-reader.ts';
import type { Level } from '../manifest/level.ts';
import type { Kind } from '../log/record.ts';
import type { Source } from '../cursor/source.ts';
import { SUMMARY_PART, type Table } from './reader.ts';
import type { TableSummary } from './summary.ts';
import { lookup, type Lookup } from '../store.ts';
import type { TableCache } from './cache.ts';
import { type BlobFiles, ValueLoader } from '../blob/value-loader.ts';

/** Read-ahead starts with this at the second block and doubles up to the limit. */
const FIRST_READ_AHEAD_BYTES = 16 * 1024;
const MAX_READ_AHEAD_BYTES = 512 * 1024;

/** The limit for reads on the event loop. */
const MAX_READ_AHEAD_NOW_BYTES = 32 * 1024;

/** Where to start in a block once it is loaded. */
const entry = { STANDING: 0, FIRST: 1, LAST: 2 } as const;
type Entry = (typeof entry)[keyof typeof entry];

export interface TableSourceOptions {
  readonly cache: TableCache;
  readonly blobFiles: BlobFiles;
  /** Ascending, not overlapping. */
  readonly tables: Level;
  /** The walk stays within the tables [from, to). */
  readonly from: number;
  readonly to: number;
  readonly sequence: number;
  readonly reverse: boolean;
  /** Hash of the one prefix to which all keys of the walk belong. Undefined if there is none. */
  readonly prefixHash: number | undefined;
}

export class TableSource implements Source {
  readonly #cache: TableCache;
  readonly #blobFiles: BlobFiles;
  #values: ValueLoader | undefined;
  #missesValue = false;
  readonly #tables: Level;
  readonly #from: number;
  readonly #to: number;
  readonly #sequence: number;
  readonly #reverse: boolean;
  readonly #prefixHash: number | undefined;
  readonly #cursor = new BlockCursor();
  #table = 0;
  #ordinal = 0;
  #entry: Entry = entry.FIRST;
  #ended = false;
  /** Forwards: the newest visible record of the current key has been shown. */
  #shown = false;
  #missedTable: Table | undefined;
  #missed = SUMMARY_PART;
  /**
   * Releases the summaries and pages that were loaded since the source was last on a record. A walk over many sources
   * waits for the slowest of their loads, and a step may need several; a small cache would evict the first ones meanwhile.
   */
  readonly #heldPages: (() => void)[] = [];
  /** Whether the filter of the table that `#summaryOf` returned last excludes all keys with the prefix of this walk. */
  #isLeftOut = false;
  /** The last seek, to `#seekKey`, missed while walking from block to block; if it is repeated, it resumes there. */
  #resumable = false;
  #seekKey: Uint8Array | undefined;
  #walking = false;
  /** The cursor's block, and the last one loaded; both stay in the cache meanwhile. */
  #standing: CachedBlock | undefined;
  #brought: CachedBlock | undefined;
  #readAheadBytes = 0;

  constructor(options: TableSourceOptions) {
    this.#cache = options.cache;
    this.#blobFiles = options.blobFiles;
    this.#tables = options.tables;
    this.#from = options.from;
    this.#to = options.to;
    this.#sequence = options.sequence;
    this.#reverse = options.reverse;
    this.#prefixHash = options.prefixHash;
  }

  get keyBytes(): Uint8Array {
    return this.#cursor.keyBytes;
  }
  get keyStart(): number {
    return this.#cursor.keyStart;
  }
  get keyEnd(): number {
    return this.#cursor.keyEnd;
  }
  get kind(): Kind {
    return this.#cursor.kind;
  }
  get sequence(): number {
    return this.#cursor.sequence;
  }
  get valueBytes(): Uint8Array {
    return this.#cursor.block;
  }
  get valueStart(): number {
    return this.#cursor.valueStart;
  }
  get valueEnd(): number {
    return this.#cursor.valueEnd;
  }

  seek(key: Uint8Array | undefined): Lookup {
    return key === undefined ? this.seekRange(undefined, 0, 0) : this.seekRange(key, 0, key.length);
  }

  /** `seek` to key[start, end). After MISS the same seek resumes where it missed, if it was past its first block. */
  seekRange(key: Uint8Array | undefined, start: number, end: number): Lookup {
    let found = this.#seekOnce(key, start, end);
    while (found === lookup.MISS && this.#loadNow()) found = this.#seekOnce(key, start, end);
    return found;
  }

  #seekOnce(key: Uint8Array | undefined, start: number, end: number): Lookup {
    let found: Lookup;
    if (this.#resumable && isSame(this.#seekKey, key, start, end)) {
      found = this.#reverse ? this.#walkBack() : this.#walkForth();
    } else {
      this.#ended = false;
      this.#shown = false;
      this.#readAheadBytes = 0;
      this.#walking = false;
      found = this.#reverse ? this.#seekBack(key, start, end) : this.#seekForth(key, start, end);
      this.#resumable = found === lookup.MISS && this.#walking;
      if (this.#resumable) this.#seekKey = key?.slice(start, end);
    }
    if (found !== lookup.MISS) {
      this.#resumable = false;
      this.#letGo();
    }
    return found;
  }

  step(): Lookup {
    this.#resumable = false;
    if (this.#ended) return lookup.ABSENT;
    let found = this.#reverse ? this.#walkBack() : this.#walkForth();
    while (found === lookup.MISS && this.#loadNow()) found = this.#reverse ? this.#walkBack() : this.#walkForth();
    if (found !== lookup.MISS) this.#letGo();
    return found;
  }

  resolve(isBulk: boolean): Uint8Array | undefined {
    this.#values ??= new ValueLoader(this.#cache, this.#blobFiles, this.#reverse);
    const value = this.#values.valueAt(
      this.#currentTable() as Table,
      this.#cursor.block,
      this.#cursor.valueStart,
      isBulk,
    );
    this.#missesValue = value === undefined;
    return value;
  }

  load(): Promise<void> {
    if (this.#missesValue) return (this.#values as ValueLoader).load();
    const table = this.#missedTable;
    if (table === undefined) return Promise.resolve();
    this.#missedTable = undefined;
    return this.#loadAndHold(table, this.#missed);
  }

  async #loadAndHold(table: Table, missed: number): Promise<void> {
    await this.#cache.load(table, missed, this.#reverse ? 0 : this.#readAheadBytes);
    this.#hold(table, missed);
  }

  /** Loads what was missing from the page cache. Returns false if it must be awaited. */
  #loadNow(): boolean {
    const table = this.#missedTable;
    if (table === undefined) return false;
    const readAheadBytes = this.#reverse ? 0 : Math.min(this.#readAheadBytes, MAX_READ_AHEAD_NOW_BYTES);
    if (!this.#cache.loadNow(table, this.#missed, readAheadBytes)) return false;
    this.#missedTable = undefined;
    this.#hold(table, this.#missed);
    return true;
  }

  #hold(table: Table, missed: number): void {
    if (this.#ended) return;
    if (missed < 0) {
      this.#heldPages.push(this.#cache.hold(table, missed));
      return;
    }
    const block = table.peek(missed);
    if (block !== undefined) this.#cache.blocks.hold(block);
    if (this.#brought !== undefined) this.#cache.blocks.leave(this.#brought);
    this.#brought = block;
  }

  close(): void {
    this.#values?.close();
    this.#ended = true;
    this.#letGo();
    if (this.#standing !== undefined) this.#cache.blocks.leave(this.#standing);
    this.#standing = undefined;
  }

  #letGo(): void {
    if (this.#brought !== undefined) this.#cache.blocks.leave(this.#brought);
    this.#brought = undefined;
    while (this.#heldPages.length > 0) this.#heldPages.pop()?.();
  }

  #currentTable(): Table | undefined {
    const meta = this.#table >= this.#from && this.#table < this.#to ? this.#tables.get(this.#table) : undefined;
    return meta === undefined ? undefined : this.#cache.table(meta);
  }

  #seekForth(key: Uint8Array | undefined, start: number, end: number): Lookup {
    this.#table = Math.max(this.#from, key === undefined ? 0 : this.#tables.firstAbove(key, start, end));
    this.#ordinal = 0;
    this.#entry = entry.FIRST;
    const table = this.#currentTable();
    if (key === undefined || table === undefined) return this.#walkForth();
    if (compareRanges(key, start, end, table.meta.lower, 0, table.meta.lower.length) <= 0) return this.#walkForth();
    const summary = this.#summaryOf(table);
    if (summary === undefined) return lookup.MISS;
    if (this.#isLeftOut) return this.#walkForth();
    const ordinal = table.locate(summary, key, start, end);
    if (ordinal < 0) return this.#miss(table, table.missing);
    this.#ordinal = ordinal;
    if (ordinal < summary.blockCount) {
      if (!this.#openBlock(table)) return lookup.MISS;
      this.#entry = entry.STANDING;
      if (this.#cursor.seek(key, start, end) && this.#showForth()) return lookup.FOUND;
    }
    return this.#walkForth();
  }

  /** Moves to the next record to be shown, across blocks and tables. */
  #walkForth(): Lookup {
    this.#walking = true;
    for (;;) {
      if (this.#entry === entry.STANDING) {
        while (this.#cursor.next()) if (this.#showForth()) return lookup.FOUND;
        this.#ordinal++;
        this.#entry = entry.FIRST;
        this.#growReadAhead();
      }
      const table = this.#currentTable();
      if (table === undefined) return this.#end();
      const summary = this.#summaryOf(table);
      if (summary === undefined) return lookup.MISS;
      if (this.#ordinal >= summary.blockCount || this.#isLeftOut) {
        this.#table++;
        this.#ordinal = 0;
        continue;
      }
      if (!this.#openBlock(table)) return lookup.MISS;
      this.#shown = false;
      this.#entry = entry.STANDING;
    }
  }

  /** Whether the current record is the newest visible one of its key. */
  #showForth(): boolean {
    const cursor = this.#cursor;
    if (!cursor.sameKey) this.#shown = false;
    else if (this.#shown) return false;
    this.#shown = cursor.sequence <= this.#sequence;
    return this.#shown;
  }

  #seekBack(key: Uint8Array | undefined, start: number, end: number): Lookup {
    // The key is in the last table that begins at or before it, if anywhere.
    this.#table = this.#to - 1;
    if (key !== undefined) this.#table = Math.min(this.#table, this.#tables.firstAbove(key, start, end));
    this.#entry = entry.LAST;
    this.#ordinal = -1;
    const table = this.#currentTable();
    if (key === undefined || table === undefined) return this.#walkBack();
    if (compareRanges(key, start, end, table.meta.upper, 0, table.meta.upper.length) >= 0) return this.#walkBack();
    if (compareRanges(key, start, end, table.meta.lower, 0, table.meta.lower.length) < 0) {
      this.#table--;
      return this.#walkBack();
    }
    const summary = this.#summaryOf(table);
    if (summary === undefined) return lookup.MISS;
    if (this.#isLeftOut) return this.#walkBack();
    const ordinal = table.locate(summary, key, start, end);
    if (ordinal < 0) return this.#miss(table, table.missing);
    if (ordinal >= summary.blockCount) return this.#walkBack();
    this.#ordinal = ordinal;
    if (!this.#openBlock(table)) return lookup.MISS;
    if (!this.#cursor.seekBack(key, start, end)) {
      this.#leaveBlockBack();
      return this.#walkBack();
    }
    this.#entry = entry.STANDING;
    return this.#cursor.newestOfKey(this.#sequence) ? lookup.FOUND : this.#walkBack();
  }

  #walkBack(): Lookup {
    this.#walking = true;
    for (;;) {
      if (this.#entry === entry.STANDING) {
        while (this.#cursor.previous()) if (this.#cursor.newestOfKey(this.#sequence)) return lookup.FOUND;
        this.#leaveBlockBack();
      }
      const table = this.#currentTable();
      if (table === undefined) return this.#end();
      const summary = this.#summaryOf(table);
      if (summary === undefined) return lookup.MISS;
      if (this.#ordinal < 0 && !this.#isLeftOut) this.#ordinal = summary.blockCount - 1;
      if (this.#ordinal < 0) {
        this.#table--;
        continue;
      }
      if (!this.#openBlock(table)) return lookup.MISS;
      this.#entry = entry.STANDING;
      this.#cursor.last();
      if (this.#cursor.newestOfKey(this.#sequence)) return lookup.FOUND;
    }
  }

  /** Moves to the previous block; ordinal -1 in the previous table if this one has none. */
  #leaveBlockBack(): void {
    this.#ordinal--;
    this.#entry = entry.LAST;
    if (this.#ordinal < 0) this.#table--;
    this.#growReadAhead();
  }

  /** Opens block `#ordinal` of this table. Returns false if it is missing, which has been noted. */
  #openBlock(table: Table): boolean {
    const block = table.block(this.#ordinal);
    const bytes = block?.bytes;
    if (block === undefined || bytes === undefined) {
      this.#miss(table, table.missing);
      return false;
    }
    if (block !== this.#standing) {
      this.#cache.blocks.hold(block);
      if (this.#standing !== undefined) this.#cache.blocks.leave(this.#standing);
      this.#standing = block;
    }
    this.#cursor.open(bytes);
    return true;
  }

  /** Also sets `#isLeftOut`. Returns undefined if something is missing, which has been noted. */
  #summaryOf(table: Table): TableSummary | undefined {
    if (table.damage !== undefined) throw table.damage;
    const summary = table.summary();
    const hash = summary?.prefix === this.#cache.prefix?.name ? this.#prefixHash : undefined;
    const mayContain = hash === undefined || table.mayContain(hash);
    this.#isLeftOut = mayContain === false;
    if (summary !== undefined && mayContain !== undefined) return summary;
    this.#miss(table, table.missing);
    return undefined;
  }

  #miss(table: Table, missing: number): Lookup {
    this.#missedTable = table;
    this.#missesValue = false;
    this.#missed = missing;
    return lookup.MISS;
  }

  #growReadAhead(): void {
    this.#readAheadBytes = Math.min(MAX_READ_AHEAD_BYTES, Math.max(FIRST_READ_AHEAD_BYTES, this.#readAheadBytes * 2));
  }

  #end(): Lookup {
    this.#ended = true;
    return lookup.ABSENT;
  }
}

function isSame(seekKey: Uint8Array | undefined, key: Uint8Array | undefined, start: number, end: number): boolean {
  if (seekKey === undefined || key === undefined) return seekKey === key;
  return compareRanges(seekKey, 0, seekKey.length, key, start, end) === 0;
}
