/**
 * The table cache: a `Table` for every live table, and the loading of the parts that readers have missed.
 *
 * Data blocks and values go into the block cache. Summaries and the pages of filters and indexes go into the index cache, so that
 * reads of cold data do not evict them. A part is read on the event loop only if the operating system has it in its
 * page cache, and in the background otherwise.
 *
 * Invariants: there is one `Table` per number; concurrent loads of the same part are one read; nothing enters a cache
 * before its checksum has been verified.
 */

import { Lifetime } from '../../background/lifetime.ts';
import type { Disk, Timers } from '../../env/env.ts';
import { DiskError, tickEnd } from '../../env/env.ts';
import { copyOf, EMPTY } from '../../util/bytes.ts';
import { BlockCache } from './block-cache.ts';
import type { Frame } from './block-frames.ts';
import { EngineError, isCorruption } from '../engine-error.ts';
import { KeyIndex } from './key-index.ts';
import { openPiece, tableDamage, type Handle, type TableMeta } from './format.ts';
import { MAX_BYTES_NOW, MAX_DEVICE_READS, OpenFiles } from './open-files.ts';
import type { KeyPrefix } from './writer.ts';
import { filterPart, indexPart, pageOfPart, SUMMARY_PART, Table } from './reader.ts';
import { filterPages, TableSummary } from './summary.ts';
import { parseTail } from './tail.ts';

export interface TableCacheOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly timers: Pick<Timers, 'atTickEnd'>;
  readonly blockCacheBytes: number;
  readonly indexCacheBytes: number;
  readonly maxOpenFiles: number;
  /** The prefixes that filters of new tables hold. */
  readonly prefix?: KeyPrefix | undefined;
  /** Called once for each table found to be damaged. */
  readonly onDamage: (meta: TableMeta, error: EngineError) => void;
  /** Called each time that a reader follows a reference in `table` to a damaged value in `file`. */
  readonly onDamagedValue?: (table: TableMeta, file: number, error: EngineError) => void;
}

/** How often data that looks damaged is read again before its table counts as damaged. */
const READ_ATTEMPTS = 3;

export const defaultTableCacheOptions = { blockCacheBytes: 128 << 20, indexCacheBytes: 192 << 20, maxOpenFiles: 512 };

/** Buffers kept for blocks that are read ahead: with new memory for each read a scan would set off one full garbage collection after another. */
const SPARE_BUFFERS = 8;

/** The reads of one tick copy at most this much from the page cache, which takes a few milliseconds. */
const MAX_TICK_BYTES = 4 << 20;

/** A damaged value that has been forgotten is only read once more. */
const MAX_DAMAGED_VALUES = 1024;

/**
 * How much to read. In an SSTable it is a limit for the bytes of a block and those that follow it. In a blob file, which
 * has no index, it lists where the value and those that follow it end.
 */
export type Extent = number | readonly number[];

/** One read from a table's file. */
interface Read extends Handle {
  readonly part: number;
  /** If the read has several data blocks: where each of them ends in the file. */
  readonly ends?: readonly number[];
  /** For a page of the filter: the summary that has its checksum. */
  readonly summary?: TableSummary;
}

export class TableCache {
  readonly blocks: BlockCache;
  readonly indexes: BlockCache;
  /** The numbers of reads on the event loop, of reads in the background, and of tails that were read. */
  readsNow = 0;
  backgroundReads = 0;
  tailLoads = 0;
  /** Uses of blocks that only load them for other readers. */
  #looks = 0;
  readonly #options: TableCacheOptions;
  readonly #tables = new Map<number, Table>();
  readonly #files: OpenFiles;
  readonly #loading = new Map<string, Promise<void>>();
  readonly #spare: ArrayBufferLike[] = [];
  readonly #uses = { count: 0 };
  readonly #life = new Lifetime();
  #turnBytes = 0;
  readonly #newTurn = (): void => {
    this.#turnBytes = 0;
  };

  constructor(options: TableCacheOptions) {
    this.#options = options;
    this.blocks = new BlockCache(options.blockCacheBytes, options.timers);
    this.indexes = new BlockCache(options.indexCacheBytes, options.timers);
    this.#files = new OpenFiles(options.disk, options.directory, options.maxOpenFiles);
  }

  get prefix(): KeyPrefix | undefined {
    return this.#options.prefix;
  }

  get openFiles(): number {
    return this.#files.count;
  }

  get oldestRead(): number | undefined {
    return this.#files.oldestRead;
  }

  /** The number of loads in the background. */
  get loadCount(): number {
    return this.#loading.size;
  }

  /** Reads of blocks that found them in memory. Reading a block again after loading it is not a hit. */
  get blockHits(): number {
    return Math.max(0, this.#uses.count - this.blocks.misses - this.#looks);
  }

  /** The table with this description. */
  table(meta: TableMeta): Table {
    const known = this.#tables.get(meta.number);
    if (known !== undefined) return known;
    const table = new Table(meta, this.#uses);
    table.isForgotten = this.#life.isOver;
    this.#tables.set(meta.number, table);
    return table;
  }

  /** Returns the table with this number if `table` has been called for it. */
  known(number: number): Table | undefined {
    return this.#tables.get(number);
  }

  /**
   * Throws `corruption` if the value to which `table` refers is known to be damaged. The `load` of such a value resolves
   * without loading it, so a reader must call this whenever it misses one.
   */
  checkValue(table: Table, file: Table, offset: number): void {
    const damage = file.damagedValues?.get(offset);
    if (damage === undefined) return;
    this.#options.onDamagedValue?.(table.meta, file.meta.number, damage);
    throw withRemedy(damage);
  }

  /** Fills `target` from the page cache, and neither verifies nor keeps it. Returns false if that needs the device. */
  readCached(table: Table, target: Uint8Array, offset: number): boolean {
    const isRead = this.#files.readCached(table, target, offset, this.loadCount < MAX_DEVICE_READS);
    if (isRead) this.readsNow++;
    return isRead;
  }

  /** Asks the operating system to read a range into its page cache, unless the device is busy. */
  prefetch(table: Table, offset: number, length: number): void {
    if (this.loadCount < MAX_DEVICE_READS) this.#files.prefetch(table, offset, length);
  }

  /** Forgets a table that no version names any more, and its cached data. */
  forget(number: number): void {
    const table = this.#tables.get(number);
    if (table === undefined) return;
    this.#tables.delete(number);
    table.isForgotten = true;
    this.blocks.drop(table.blocks);
    this.indexes.drop(table.pages);
    this.#files.close(table);
  }

  close(): void {
    this.#life.end();
    for (const number of this.#tables.keys()) this.forget(number);
  }

  /**
   * Loads a part (`Table.missing`) in the background. Rejects
   * with `corruption` if it is damaged, with a `DiskError` if it cannot be read, and with `closed` after `close`.
   */
  load(table: Table, part: number, extent: Extent = 0): Promise<void> {
    // Readers load until they no longer miss, so a load that succeeded without loading would block the event loop.
    if (this.#life.isOver) return Promise.reject(new EngineError('closed', 'the engine is closed'));
    if (table.damage !== undefined) return Promise.reject(table.damage);
    const name = loadName(table, part);
    const running = this.#loading.get(name);
    if (running !== undefined) return running;
    const load = this.#loadInBackground(table, part, extent).finally(() => this.#loading.delete(name));
    this.#loading.set(name, load);
    return load;
  }

  /** Keeps a part in its cache until the returned function is called, for a reader that needs several loads. */
  hold(table: Table, part: number): () => void {
    const cached = table.peek(part);
    if (cached === undefined) return () => {};
    const cache = this.#cacheOf(part);
    cache.hold(cached);
    return () => cache.letGo(cached);
  }

  /** The next use of this block only checks that it is loaded: it is neither a hit nor a reason to keep the block. */
  discountUse(table: Table, ordinal: number): void {
    this.#looks++;
    const block = table.peek(ordinal);
    if (block !== undefined) block.frequency--;
  }

  async #loadInBackground(table: Table, part: number, extent: Extent): Promise<void> {
    // The attempt that missed has started the device. A busy tick takes longer than that read, and if the page cache has
    // the part by its end, the trip through the thread pool is saved.
    if (this.#files.offersReadCached(table)) {
      await tickEnd(this.#options.timers);
      if (table.peek(part) !== undefined || this.#loadCached(table, part, extent)) return;
    }
    let failures = 0;
    let letGo: (() => void) | undefined;
    try {
      while (!table.isForgotten && table.peek(part) === undefined && table.damagedValues?.has(part) !== true) {
        // A value must not count as damaged because of one that follows it.
        const read = nextRead(table, part, failures > 0 && typeof extent !== 'number' ? extent.slice(0, 1) : extent);
        const frame = this.#frameFor(read);
        const bytes = frame?.bytes ?? this.#memoryFor(read);
        try {
          this.backgroundReads++;
          const count = await this.#files.read(table, bytes, read.offset);
          if (count < bytes.length)
            throw tableDamage(table.meta.number, read.offset, `the file ends after ${count} of ${bytes.length} bytes`);
          this.#insertRead(table, read, bytes, frame);
          // The summary must not be evicted while the page of the index is read, or the load might never end.
          if (read.part === SUMMARY_PART && part >= 0) letGo ??= this.hold(table, SUMMARY_PART);
        } catch (error) {
          this.#judge(table, part, error, ++failures);
        } finally {
          this.#release(table, read, bytes, frame);
        }
      }
    } finally {
      letGo?.();
    }
  }

  /**
   * Like `load`, but on the event loop, if that needs no device. Returns false if the caller must use `load`, which
   * also deals with any failure. Throws `corruption` if the table is known to be damaged.
   */
  loadNow(table: Table, part: number, extent: Extent = 0): boolean {
    const isLoading = this.loadCount > 0 && this.#loading.has(loadName(table, part));
    return !isLoading && this.#loadCached(table, part, extent);
  }

  #loadCached(table: Table, part: number, extent: Extent): boolean {
    if (table.isForgotten) return false;
    if (table.damage !== undefined) throw table.damage;
    for (;;) {
      const read = nextRead(table, part, extent);
      if (read.length > MAX_BYTES_NOW || this.#turnBytes >= MAX_TICK_BYTES) return false;
      const frame = this.#frameFor(read);
      const bytes = frame?.bytes ?? this.#memoryFor(read);
      try {
        if (!this.#files.readCached(table, bytes, read.offset, this.loadCount < MAX_DEVICE_READS)) return false;
        this.#insertRead(table, read, bytes, frame);
      } catch (error) {
        if (error instanceof DiskError || isCorruption(error)) return false;
        throw error;
      } finally {
        this.#release(table, read, bytes, frame);
      }
      this.readsNow++;
      if (this.#turnBytes === 0) this.#options.timers.atTickEnd(this.#newTurn);
      this.#turnBytes += read.length;
      if (read.part === part) return true;
    }
  }

  #cacheOf(part: number): BlockCache {
    return part < 0 ? this.indexes : this.blocks;
  }

  /** A part that is cached as it was read is read straight into a frame of its cache. */
  #frameFor({ part, length, ends }: Read): Frame | undefined {
    return part === SUMMARY_PART || ends !== undefined ? undefined : this.#cacheOf(part).frameFor(length);
  }

  #memoryFor({ length, ends }: Read): Uint8Array {
    const spare = ends === undefined ? undefined : this.#spare.pop();
    return spare !== undefined && spare.byteLength >= length
      ? new Uint8Array(spare, 0, length)
      : new Uint8Array(length);
  }

  /** Gives back the memory of a read that has ended, unless a cache has kept it. */
  #release(table: Table, { part, ends }: Read, bytes: Uint8Array, frame: Frame | undefined): void {
    if (frame !== undefined && table.peek(part)?.frame !== frame) this.#cacheOf(part).giveBack(frame);
    if (ends !== undefined && this.#spare.length < SPARE_BUFFERS) this.#spare.push(bytes.buffer);
  }

  /** Verifies what was read and caches it. `frame`: the memory of `bytes`, if it is a frame. Throws `corruption`. */
  #insertRead(table: Table, read: Read, bytes: Uint8Array, frame: Frame | undefined): void {
    const { part, offset, ends, summary } = read;
    const { number } = table.meta;
    if (table.isForgotten || table.peek(part) !== undefined) return;
    if (part === SUMMARY_PART) {
      this.#insertTail(table, bytes);
    } else if (ends !== undefined) {
      this.#insertBlocks(table, read, ends, bytes);
    } else if (summary !== undefined) {
      if (!summary.isFilterPage(pageOfPart(part).page, bytes))
        throw tableDamage(number, offset, 'checksum mismatch in a page of the bloom filter');
      this.indexes.insert(table.pages, part, bytes, frame);
    } else {
      const payload = openPiece(bytes, 0, bytes.length, number, offset);
      // A compressed payload has been unpacked into memory of its own.
      const kept = payload.buffer === bytes.buffer ? frame : undefined;
      if (part >= 0) this.blocks.insert(table.blocks, part, payload, kept);
      else this.indexes.insert(table.pages, part, payload, kept, KeyIndex.parse(payload));
    }
  }

  /** Caches the summary of a table. The pages that were read with it are cached too, unless they would evict others. */
  #insertTail(table: Table, bytes: Uint8Array): void {
    const { indexes } = this;
    const tail = parseTail(bytes, table.meta.number, table.meta.bytes);
    indexes.insert(table.pages, SUMMARY_PART, EMPTY, undefined, new TableSummary(tail));
    this.tailLoads++;
    if (indexes.bytes + 2 * bytes.length > indexes.budgetBytes) return;
    for (const [page, content] of filterPages(tail.filter).entries())
      this.#insertCopy(table, filterPart(page), content);
    if (tail.twoLevel || table.peek(indexPart(0)) !== undefined) return;
    const index = copyOf(tail.indexBytes);
    indexes.insert(table.pages, indexPart(0), index, undefined, KeyIndex.parse(index));
  }

  #insertBlocks(table: Table, { part, offset }: Read, ends: readonly number[], bytes: Uint8Array): void {
    let start = offset;
    for (const [i, end] of ends.entries()) {
      const each = table.meta.isBlobFile ? start : part + i;
      if (table.peek(each) === undefined)
        this.#insertCopy(table, each, openPiece(bytes, start - offset, end - offset, table.meta.number, start));
      start = end;
    }
  }

  /** Caches a part that was read together with others, as a copy: a view would keep all of them in memory. */
  #insertCopy(table: Table, part: number, content: Uint8Array): void {
    if (table.peek(part) !== undefined) return;
    const cache = this.#cacheOf(part);
    const frame = cache.frameFor(content.length);
    frame?.bytes.set(content);
    cache.insert(part < 0 ? table.pages : table.blocks, part, frame?.bytes ?? copyOf(content), frame);
  }

  /** After a failed load: returns if it should be tried again, since one bad transfer does not mean a bad table. */
  #judge(table: Table, part: number, error: unknown, failures: number): void {
    const damage = damageOf(error, table.meta.number);
    if (damage === undefined) throw error;
    if (failures < READ_ATTEMPTS) return;
    if (table.meta.isBlobFile) {
      const damaged = (table.damagedValues ??= new Map<number, EngineError>()).set(part, damage);
      if (damaged.size > MAX_DAMAGED_VALUES) damaged.delete(damaged.keys().next().value as number);
      return;
    }
    this.#quarantine(table, damage);
    throw table.damage ?? damage;
  }

  /** Marks a table as damaged. It is also used for damage that another thread has found. */
  quarantine(number: number, damage: EngineError): void {
    const table = this.#tables.get(number);
    if (table !== undefined) this.#quarantine(table, damage);
  }

  #quarantine(table: Table, damage: EngineError): void {
    if (table.damage !== undefined) return;
    table.damage = withRemedy(damage);
    this.#options.onDamage(table.meta, damage);
  }
}

/** The error names the remedy, since clients see it. */
function withRemedy(damage: EngineError): EngineError {
  return new EngineError('corruption', `${damage.message}; stop the server and run \`kvorum repair\``, damage);
}

function loadName(table: Table, part: number): string {
  return `${table.meta.number}:${part}`;
}

/** The read that loads a part, or the summary or page of the index that is needed to find the part. */
function nextRead(table: Table, part: number, extent: Extent): Read {
  if (typeof extent !== 'number') {
    const length = (extent.at(-1) as number) - part;
    return extent.length === 1 ? { part, offset: part, length } : { part, offset: part, length, ends: extent };
  }
  const summary = table.peek(SUMMARY_PART)?.decoded as TableSummary | undefined;
  if (summary === undefined || part === SUMMARY_PART) {
    const { bytes, tailBytes } = table.meta;
    return { part: SUMMARY_PART, offset: bytes - tailBytes, length: tailBytes };
  }
  if (part < 0) {
    const { isFilter, page } = pageOfPart(part);
    return isFilter ? { part, ...summary.filterPage(page), summary } : { part, ...summary.indexPage(page) };
  }
  const indexPage = indexPart(Math.floor(part / summary.blocksPerPage));
  const index = table.peek(indexPage)?.decoded as KeyIndex | undefined;
  if (index === undefined) return nextRead(table, indexPage, 0);
  const first = part % summary.blocksPerPage;
  const offset = index.offset(first);
  let end = first + 1;
  while (end < index.count && index.offset(end + 1) - offset <= extent) end++;
  const length = index.offset(end) - offset;
  if (end === first + 1) return { part, offset, length };
  // The page of the index may be evicted, and its memory reused, before the read ends.
  return { part, offset, length, ends: Array.from({ length: end - first }, (_, i) => index.offset(first + i + 1)) };
}

/** What a failed load means for the table: a missing file is damage, a disk that refuses is not. */
function damageOf(error: unknown, number: number): EngineError | undefined {
  if (isCorruption(error)) return error;
  if (error instanceof DiskError && error.code === 'ENOENT') return tableDamage(number, 0, 'the file is missing');
  return undefined;
}
