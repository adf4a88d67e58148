/**
 * Writes a run of tables: records arrive in order, tables are cut between keys when they are full, range tombstones
 * are divided among them, and every table is read back before it counts. Large values go to blob files.
 *
 * Invariants: the tables do not overlap; each range tombstone is, clipped, in every table whose key range it touches;
 * all records of a key are in one table.
 */

import { assert } from '../../util/assert.ts';
import { copyInto, copyOf, Viewer } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import type { RangeTombstones } from '../table/range-tombstones.ts';
import { kind, type Kind } from '../log/record.ts';
import { tablePath, type TableMeta } from '../table/format.ts';
import { TableWriter, type KeyPrefix, type TableFormat } from '../table/writer.ts';
import { verifyTable } from '../table/scan.ts';
import { type HeaderRule, MAX_REFERENCE_BYTES, writeReference } from '../blob/reference.ts';

/** A blob file is closed at this size, which is above that of a default memtable. */
export const BLOB_FILE_BYTES = 96 << 20;

/** A value with a longer header stays in the SSTable. */
const MAX_HEADER_BYTES = 256;

export interface OutputOptions {
  readonly disk: Disk;
  readonly directory: string;
  /** The first of `numbers` file numbers that may be used. */
  readonly firstNumber: number;
  readonly numbers: number;
  /** A table of this size is closed at the next new key. */
  readonly tableBytes: number;
  readonly format: TableFormat;
  readonly createdMs: number;
  readonly tombstones: RangeTombstones;
  readonly prefix: KeyPrefix | undefined;
  /** Values are written to blob files only if both this and `format.blobs` are given. */
  readonly headerBytes?: HeaderRule | undefined;
}

export class TableOutput {
  /** The SSTables and blob files that are complete. */
  readonly tables: TableMeta[] = [];
  /** The bytes of the values that belong in blob files. */
  largeValueBytes = 0;
  readonly #minBlobBytes: number;
  readonly #reference = new Uint8Array(MAX_REFERENCE_BYTES + MAX_HEADER_BYTES);
  #blobWriter: TableWriter | undefined;
  readonly #options: OutputOptions;
  #writer: TableWriter | undefined;
  /** First key of the table being written; undefined for the first table. */
  #from: Uint8Array | undefined;
  #used = 0;
  readonly #keys = new Viewer();
  readonly #values = new Viewer();

  constructor(options: OutputOptions) {
    this.#options = options;
    this.#minBlobBytes = options.format.blobs?.minValueBytes ?? Infinity;
  }

  /** Bytes written so far. */
  get byteLength(): number {
    let sum = (this.#writer?.byteLength ?? 0) + (this.#blobWriter?.byteLength ?? 0);
    for (const table of this.tables) sum += table.bytes;
    return sum;
  }

  /** Whether the table should be closed before the next new key. */
  get isFull(): boolean {
    return this.#writer !== undefined && this.#writer.byteLength >= this.#options.tableBytes;
  }

  /**
   * Closes the table being written, if any; the next one begins with keyBytes[keyStart, keyEnd). The last table for
   * which there is a number takes everything left: compressed input may become larger than expected.
   */
  cutBefore(keyBytes: Uint8Array, keyStart: number, keyEnd: number): void {
    if (this.#writer === undefined || this.#used === this.#options.numbers) return;
    const key = copyOf(keyBytes.subarray(keyStart, keyEnd));
    this.#finish(key);
    this.#from = key;
  }

  add(
    keyBytes: Uint8Array,
    keyStart: number,
    keyEnd: number,
    recordKind: Kind,
    sequence: number,
    valueBytes: Uint8Array,
    valueStart: number,
    valueEnd: number,
  ): void {
    this.#writer ??= this.#open();
    if (valueEnd - valueStart >= this.#minBlobBytes && recordKind === kind.PUT) {
      const length = this.#separate(
        this.#keys.view(keyBytes, keyStart, keyEnd),
        this.#values.view(valueBytes, valueStart, valueEnd),
      );
      if (length > 0) {
        this.#writer.add(keyBytes, keyStart, keyEnd, kind.REFERENCE, sequence, this.#reference, 0, length);
        return;
      }
    }
    this.#writer.add(keyBytes, keyStart, keyEnd, recordKind, sequence, valueBytes, valueStart, valueEnd);
  }

  /** Writes a value to a blob file. Returns the length of `#reference`, or 0 if the value stays in the SSTable. */
  #separate(key: Uint8Array, value: Uint8Array): number {
    const { headerBytes, format, numbers } = this.#options;
    const headerLength = headerBytes?.(key, value);
    if (headerLength === undefined || headerLength > MAX_HEADER_BYTES || headerLength >= value.length) return 0;
    this.largeValueBytes += value.length;
    if (format.blobs?.isDryRun === true) return 0;
    if (this.#used < numbers && (this.#blobWriter?.byteLength ?? Infinity) >= BLOB_FILE_BYTES) {
      this.#finishBlobFile();
      this.#blobWriter = this.#open();
    }
    const writer = this.#blobWriter;
    if (writer === undefined) return 0;
    const headerStart = writeReference(this.#reference, writer.number, writer.addValue(value), value.length);
    return copyInto(this.#reference, headerStart, value, 0, headerLength);
  }

  #finishBlobFile(): void {
    if (this.#blobWriter !== undefined) this.tables.push(this.#blobWriter.finish());
    this.#blobWriter = undefined;
  }

  /** Closes the last table and reads all of them back. Throws `corruption` if one is not what was written. */
  finish(stopped: () => boolean): readonly TableMeta[] {
    const { disk, directory, tombstones } = this.#options;
    this.#finishBlobFile();
    if (this.#writer !== undefined || tombstones.clip(this.#from, undefined).count > 0) {
      this.#writer ??= this.#open();
      this.#finish(undefined);
    }
    for (const table of this.tables) verifyTable(disk, directory, table, stopped);
    return this.tables;
  }

  /** Deletes everything written. */
  abandon(): void {
    const { disk, directory } = this.#options;
    try {
      this.#writer?.abandon();
    } finally {
      this.#blobWriter?.abandon();
    }
    this.#writer = this.#blobWriter = undefined;
    for (const { number } of this.tables.splice(0)) {
      const path = tablePath(directory, number);
      if (disk.exists(path)) disk.unlink(path);
    }
  }

  #open(): TableWriter {
    const { disk, directory, firstNumber, numbers, format, createdMs, prefix } = this.#options;
    assert(this.#used < numbers, 'the job must have reserved enough file numbers');
    return new TableWriter({ disk, directory, number: firstNumber + this.#used++, format, createdMs, prefix });
  }

  #finish(next: Uint8Array | undefined): void {
    const writer = this.#writer;
    assert(writer !== undefined, 'an output SSTable must be open');
    writer.setRangeTombstones(this.#options.tombstones.clip(this.#from, next));
    this.tables.push(writer.finish());
    this.#writer = undefined;
  }
}
