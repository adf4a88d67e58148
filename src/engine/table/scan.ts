/**
 * Reads whole tables in order with synchronous calls: for compaction, verification and tools, in a thread. The caches
 * are not used, and every checksum is verified.
 */

import { crc32c } from '@node-rs/crc32';
import { compareBytes, compareRanges, EMPTY, equalBytes, textOf } from '../../util/bytes.ts';
import type { Disk, DiskFile } from '../../env/env.ts';
import { DiskError } from '../../env/env.ts';
import { BlockCursor } from './block-reader.ts';
import { hashKey, mayContain } from './bloom-filter.ts';
import { KeyIndex } from './key-index.ts';
import { kind } from '../log/record.ts';
import {
  decodeFooter,
  decodeRangeTombstones,
  FOOTER_BYTES,
  PARTITION_BLOCKS,
  VALUES_CHECKSUM,
  openPiece,
  tableDamage,
  tablePath,
  type Handle,
  type TableMeta,
} from './format.ts';
import { parseTail, type TableTail } from './tail.ts';
import { ReferenceTotals } from '../blob/reference.ts';
import { endLoan } from '../../util/loans.ts';

/** Bytes read at a time; a larger block is read on its own. */
const READ_BYTES = 256 * 1024;

/**
 * Memory of closed scans, reused by the next ones: a compaction opens dozens of tables in one job, and a busy thread
 * is slow to collect garbage.
 */
const spareChunks: Uint8Array[] = [];
const MAX_SPARE_CHUNKS = 16;

/** What must be known of a table to read it. */
export type ScannedTable = Pick<TableMeta, 'number' | 'bytes' | 'tailBytes'>;

/**
 * A walk over all records of one table. What it shows is valid until its next step. Throws `corruption` naming the
 * table, or a `DiskError`.
 */
export class TableScan {
  readonly cursor = new BlockCursor();
  readonly tail: TableTail;
  /** Ordinal of the current block and its key in the index. */
  ordinal = -1;
  readonly #table: ScannedTable;
  readonly #file: DiskFile;
  /** The flat index, or the current partition and its number. */
  #index: KeyIndex;
  #partition = 0;
  /** Position of the next block in `#index`. */
  #next = 0;
  /** Bytes of the file from `#chunkOffset` on, in a reused buffer. */
  #chunk: Uint8Array = EMPTY;
  #memory: Uint8Array = EMPTY;
  #chunkOffset = 0;

  /** The filter is most of the tail, so a caller that wants only a few blocks leaves it out. */
  constructor(disk: Pick<Disk, 'open'>, directory: string, table: ScannedTable, { readsFilter = true } = {}) {
    this.#table = table;
    this.#file = openTable(disk, directory, table.number);
    try {
      const { bytes, tailBytes, number } = table;
      const length = readsFilter
        ? tailBytes
        : tailBytes - decodeFooter(this.#readBytes(bytes - FOOTER_BYTES, FOOTER_BYTES), number, bytes).filter.length;
      this.tail = parseTail(this.#readBytes(bytes - length, length), number, bytes, readsFilter);
      this.#index = this.tail.twoLevel ? this.#readPartition(0) : this.tail.index;
    } catch (error) {
      this.#file.close();
      throw error;
    }
  }

  /** Steps to the next record: `cursor` describes it. */
  next(): boolean {
    while (this.ordinal < 0 || !this.cursor.next()) if (!this.#nextBlock()) return false;
    return true;
  }

  /**
   * Finds the block that contains this offset of the file, without reading it. Returns undefined beyond the last
   * block. Requires: the offsets ascend from call to call, and `next` is not used.
   */
  skipTo(offset: number): (Handle & { readonly indexKey: Uint8Array }) | undefined {
    while (offset >= this.#index.offset(this.#index.count)) if (!this.#nextPartition()) return undefined;
    const index = this.#index;
    while (offset >= index.offset(this.#next + 1)) this.#next++;
    const start = index.offset(this.#next);
    return { offset: start, length: index.offset(this.#next + 1) - start, indexKey: index.key(this.#next) };
  }

  /** Finds a block by its ordinal, without reading it. Requires: `next` and `skipTo` are not used afterwards. */
  blockAt(ordinal: number): Handle {
    const partition = this.tail.twoLevel ? Math.floor(ordinal / PARTITION_BLOCKS) : 0;
    if (partition !== this.#partition) this.#index = this.#readPartition((this.#partition = partition));
    const at = ordinal - partition * PARTITION_BLOCKS;
    return { offset: this.#index.offset(at), length: this.#index.offset(at + 1) - this.#index.offset(at) };
  }

  /** Checks all values of a blob file against their common checksum. `stopped` is told the size of each read. */
  verifyValues(stopped: (bytes: number) => boolean): void {
    const { number, bytes, tailBytes } = this.#table;
    let checksum = 0;
    for (let offset = 0; offset < bytes - tailBytes; offset += this.#chunk.length) {
      if (stopped(READ_BYTES)) return;
      this.#readChunk(offset, offset);
      checksum = crc32c(this.#chunk, checksum);
    }
    if (String(checksum) !== textOf(this.tail.properties.get(VALUES_CHECKSUM) ?? EMPTY))
      throw tableDamage(number, 0, 'checksum mismatch in the values of a blob file');
  }

  /** Reads one block without the blocks after it, and returns `cursor`, which is before its first record. */
  readAlone({ offset, length }: Handle): BlockCursor {
    this.cursor.open(openPiece(this.#readBytes(offset, length), 0, length, this.#table.number, offset));
    return this.cursor;
  }

  close(): void {
    this.#file.close();
    endLoan(this.#chunk);
    if (this.#memory.length === READ_BYTES && spareChunks.length < MAX_SPARE_CHUNKS) spareChunks.push(this.#memory);
    this.#memory = EMPTY;
    this.#chunk = EMPTY;
  }

  /** Key of the current block in the index. */
  indexKey(): Uint8Array {
    return this.#index.key(this.#next - 1);
  }

  #nextBlock(): boolean {
    if (this.#next === this.#index.count && !this.#nextPartition()) return false;
    const offset = this.#index.offset(this.#next);
    const end = this.#index.offset(this.#next + 1);
    if (offset < this.#chunkOffset || end > this.#chunkOffset + this.#chunk.length) this.#readChunk(offset, end);
    const start = offset - this.#chunkOffset;
    this.cursor.open(openPiece(this.#chunk, start, start + end - offset, this.#table.number, offset));
    this.#next++;
    this.ordinal++;
    return true;
  }

  #nextPartition(): boolean {
    if (!this.tail.twoLevel || this.#partition + 1 >= this.tail.index.count) return false;
    this.#index = this.#readPartition(++this.#partition);
    this.#next = 0;
    return true;
  }

  #readPartition(partition: number): KeyIndex {
    const offset = this.tail.index.offset(partition);
    const length = this.tail.index.offset(partition + 1) - offset;
    return KeyIndex.parse(openPiece(this.#readBytes(offset, length), 0, length, this.#table.number, offset));
  }

  #readChunk(offset: number, end: number): void {
    const limit = this.#table.bytes - this.#table.tailBytes;
    const length = Math.min(Math.max(end - offset, READ_BYTES), limit - offset);
    if (length <= 0) throw tableDamage(this.#table.number, offset, 'inconsistent lengths');
    if (length > this.#memory.length) {
      this.#memory = length > READ_BYTES ? new Uint8Array(length) : (spareChunks.pop() ?? new Uint8Array(READ_BYTES));
    }
    this.#chunk = this.#readInto(this.#memory.subarray(0, length), offset);
    this.#chunkOffset = offset;
    if (offset + this.#chunk.length < end)
      throw tableDamage(this.#table.number, offset, 'a block extends past the end of the data');
  }

  #readBytes(offset: number, length: number): Uint8Array {
    if (offset < 0 || length < 0) throw tableDamage(this.#table.number, offset, 'inconsistent lengths');
    return this.#readInto(new Uint8Array(length), offset);
  }

  #readInto(bytes: Uint8Array, offset: number): Uint8Array {
    const count = this.#file.readSync(bytes, offset);
    if (count === bytes.length) return bytes;
    throw tableDamage(this.#table.number, offset, `the file ends after ${count} of ${bytes.length} bytes`);
  }
}

/** Throws `corruption` if the file is missing. */
export function openTable(disk: Pick<Disk, 'open'>, directory: string, number: number): DiskFile {
  try {
    return disk.open(tablePath(directory, number), 'read');
  } catch (error) {
    if (error instanceof DiskError && error.code === 'ENOENT') throw tableDamage(number, 0, 'the file is missing');
    throw error;
  }
}

const OUT_OF_BOUNDS = 'a record is outside the key range of the table';

/**
 * Reads a whole table and checks every checksum, the order of its records, that index and filter lead to them, and
 * that they match `meta`. Throws `corruption` with the first error.
 */
export function verifyTable(
  disk: Pick<Disk, 'open'>,
  directory: string,
  meta: TableMeta,
  stopped: (bytes?: number) => boolean = () => false,
): void {
  const scan = new TableScan(disk, directory, meta);
  try {
    if (meta.isBlobFile) scan.verifyValues(stopped);
    else new Verification(meta, scan).run(stopped);
  } finally {
    scan.close();
  }
}

/**
 * Each key is compared with the one before. So only the first can be below the table's bounds, and only the last of a
 * block above the block's key in the index.
 */
class Verification {
  readonly #meta: TableMeta;
  readonly #scan: TableScan;
  readonly #references = new ReferenceTotals();
  #lastKey = new Uint8Array(256);
  #lastLength = 0;
  #lastSequence = 0;
  #records = 0;
  #tombstones = 0;
  #minSequence = Number.MAX_SAFE_INTEGER;
  #maxSequence = 0;

  constructor(meta: TableMeta, scan: TableScan) {
    this.#meta = meta;
    this.#scan = scan;
  }

  run(stopped: () => boolean): void {
    const scan = this.#scan;
    let ordinal = -1;
    let indexKey: Uint8Array = EMPTY;
    while (scan.next()) {
      if (scan.ordinal !== ordinal) {
        if (stopped()) return;
        if (ordinal >= 0) this.#checkBlockEnd(indexKey);
        ordinal = scan.ordinal;
        indexKey = scan.indexKey();
      }
      this.#checkRecord();
    }
    if (ordinal >= 0) this.#checkTableEnd(indexKey);
    this.#checkTotals(ordinal + 1);
  }

  #checkRecord(): void {
    const { keyBytes, keyStart, keyEnd, sequence } = this.#scan.cursor;
    const order =
      this.#records === 0 ? 1 : compareRanges(keyBytes, keyStart, keyEnd, this.#lastKey, 0, this.#lastLength);
    if (order < 0 || (order === 0 && sequence >= this.#lastSequence)) throw this.#damage('records are out of order');
    if (order > 0) {
      const { lower } = this.#meta;
      if (this.#records === 0 && compareRanges(keyBytes, keyStart, keyEnd, lower, 0, lower.length) < 0) {
        throw this.#damage(OUT_OF_BOUNDS);
      }
      const { filter } = this.#scan.tail;
      if (filter !== undefined && !mayContain(filter, hashKey(keyBytes, keyStart, keyEnd))) {
        throw this.#damage('a record is missing from the bloom filter');
      }
      this.#remember(keyBytes, keyStart, keyEnd);
    }
    this.#lastSequence = sequence;
    this.#minSequence = Math.min(this.#minSequence, sequence);
    this.#maxSequence = Math.max(this.#maxSequence, sequence);
    this.#records++;
    const { cursor } = this.#scan;
    if (cursor.kind === kind.DELETE) this.#tombstones++;
    else if (cursor.kind === kind.REFERENCE) this.#references.add(cursor.block, cursor.valueStart);
  }

  #checkBlockEnd(indexKey: Uint8Array): void {
    this.#references.endBlock();
    if (compareRanges(this.#lastKey, 0, this.#lastLength, indexKey, 0, indexKey.length) > 0) {
      throw this.#damage('a record cannot be found through the index');
    }
  }

  #checkTableEnd(indexKey: Uint8Array): void {
    this.#checkBlockEnd(indexKey);
    const { upper } = this.#meta;
    if (compareRanges(this.#lastKey, 0, this.#lastLength, upper, 0, upper.length) >= 0) {
      throw this.#damage(OUT_OF_BOUNDS);
    }
  }

  #checkTotals(blocks: number): void {
    const meta = this.#meta;
    this.#checkRangeTombstones();
    this.#checkReferences();
    if (blocks !== this.#scan.tail.blockCount) throw this.#damage('the number of blocks is wrong');
    if (this.#records !== meta.records || this.#tombstones !== meta.tombstones) {
      throw this.#damage(`it has ${this.#records} records, but ${meta.records} were written`);
    }
    if (this.#minSequence !== meta.minSequence || this.#maxSequence !== meta.maxSequence) {
      throw this.#damage('its sequence numbers differ from those that were written');
    }
  }

  /** Blob files are deleted on the strength of these properties. */
  #checkReferences(): void {
    const { properties } = this.#scan.tail;
    const same = [...this.#references.properties()].every(([name, value]) =>
      equalBytes(value, properties.get(name) ?? EMPTY),
    );
    if (!same || this.#references.bytes !== (this.#meta.blobBytes ?? 0))
      throw this.#damage('its references to blob files differ from those that were written');
  }

  #checkRangeTombstones(): void {
    const { rangeTombstones } = this.#scan.tail;
    const written = rangeTombstones === undefined ? [] : decodeRangeTombstones(rangeTombstones).list();
    const expected = this.#meta.rangeTombstones.list();
    const same = written.every((each, i) => {
      const other = expected[i];
      if (other === undefined || other.sequence !== each.sequence) return false;
      return compareBytes(other.start, each.start) === 0 && compareBytes(other.end, each.end) === 0;
    });
    if (!same || written.length !== expected.length)
      throw this.#damage('its range tombstones differ from those that were written');
    for (const { sequence } of written) {
      this.#minSequence = Math.min(this.#minSequence, sequence);
      this.#maxSequence = Math.max(this.#maxSequence, sequence);
    }
  }

  #remember(keyBytes: Uint8Array, keyStart: number, keyEnd: number): void {
    const length = keyEnd - keyStart;
    if (length > this.#lastKey.length) this.#lastKey = new Uint8Array(length * 2);
    for (let i = 0; i < length; i++) this.#lastKey[i] = keyBytes[keyStart + i] as number;
    this.#lastLength = length;
  }

  #damage(what: string): Error {
    return tableDamage(this.#meta.number, 0, `${what} (block ${this.#scan.ordinal})`);
  }
}
