/**
 * The manifest: the durable record of which tables make up the store, plus a few small named values (node identity,
 * highest stamp, clock ceiling, topology epoch). This file has the contract and the encoding of its records;
 * manifest/lmdb.ts and manifest/file.ts store them. test/engine/manifest-contract.ts is the contract as a test suite.
 *
 * ```
 * table     level | number | bytes | tail bytes | records | tombstones | smallest, largest sequence | created ms |
 *           lower | upper | n, n × range tombstone { start | end | sequence } | bytes in blob files, if any
 * counters  next file number | oldest WAL | flushed sequence | number of tables | sum of the checksums of the tables mod 2^32
 * ```
 *
 * Numbers are varints, byte strings have their length before them (varint.ts). The last two counters prove that no
 * table record is missing or left over. A blob file has the record of a table, at `BLOB_LEVEL`.
 */

import { crc32c } from '@node-rs/crc32';
import { textOf } from '../../util/bytes.ts';
import { EngineError } from '../engine-error.ts';
import { RangeTombstones } from '../table/range-tombstones.ts';
import type { TableMeta } from '../table/format.ts';
import { VarintReader, VarintWriter } from '../varint.ts';
import { BLOB_LEVEL, Version, type Placed, type VersionEdit } from './version.ts';

/** The named value that lists the features that the data uses (keyspace/rows/features.ts). */
export const FEATURES_VALUE = 'features';

/** The feature that covers the engine's formats for large stores (format-switch.ts). */
export const LARGE_STORE = 'large-store';
export const LARGE_STORE_FORMAT = 3;

/**
 * The format version of a manifest with this `FEATURES_VALUE`. Version 2 marks a directory whose data uses a feature,
 * so that releases which do not know that value refuse to open it. Version 3 marks one with `LARGE_STORE`: release
 * 9acbb08 looks at the features only after its engine has begun to change the files.
 */
export function manifestFormat(features: Uint8Array | undefined): number {
  if (features === undefined) return 1;
  return textOf(features).split(' ').includes(LARGE_STORE) ? LARGE_STORE_FORMAT : 2;
}

export function isKnownFormat(format: number | undefined): boolean {
  return format !== undefined && format >= 1 && format <= LARGE_STORE_FORMAT;
}

export function isLargeStore(values: ReadonlyMap<string, Uint8Array>): boolean {
  return manifestFormat(values.get(FEATURES_VALUE)) >= LARGE_STORE_FORMAT;
}

/** Largest named value: they are read at open and kept in memory. */
export const MAX_NAMED_VALUE_BYTES = 1 << 20;

export interface ManifestState {
  readonly version: Version;
  readonly nextFileNumber: number;
  readonly oldestWal: number;
  readonly flushedSequence: number;
}

export const emptyManifestState: ManifestState = {
  version: Version.EMPTY,
  nextFileNumber: 1,
  oldestWal: 0,
  flushedSequence: 0,
};

/**
 * Opening one rejects with `corruption` when what is there is damaged; an absent manifest is an empty one.
 */
export interface ManifestStore {
  /** As of the last commit that is durable. */
  readonly state: ManifestState;
  /**
   * Makes an edit durable as a whole; commits take effect in the order of their calls. Rejects with a `DiskError`
   * ENOSPC when the disk is full: then nothing has changed, and it may be tried again. After any other rejection it may
   * or may not have taken effect, and nothing can be changed any more: the caller must stop writing.
   */
  commit(edit: VersionEdit): Promise<void>;
  /** All named values as of the last durable change. */
  readonly values: ReadonlyMap<string, Uint8Array>;
  /** A named value as of the last durable change. */
  getValue(name: string): Uint8Array | undefined;
  /** Sets a named value, durable once resolved; rejects as `commit` does. Requires: at most 1 MiB. */
  setValue(name: string, value: Uint8Array): Promise<void>;
  /**
   * Sets a named value and blocks until it is durable. Returns false if another change is running or the disk has failed; `setValue`
   * then waits, or reports the failure.
   */
  setValueNow(name: string, value: Uint8Array): boolean;
  /** Waits for what is running. */
  close(): Promise<void>;
}

/** The state after an edit. */
export function applyEdit(state: ManifestState, edit: VersionEdit): ManifestState {
  return {
    version: state.version.with(edit),
    nextFileNumber: edit.nextFileNumber ?? state.nextFileNumber,
    oldestWal: edit.oldestWal ?? state.oldestWal,
    flushedSequence: edit.flushedSequence ?? state.flushedSequence,
  };
}

export function manifestDamage(path: string, what: string, cause?: unknown): EngineError {
  return new EngineError('corruption', `the manifest ${path} is damaged: ${what}`, cause);
}

/** What a change that was rejected for another reason than a full disk means to the store: it is final. */
export function manifestFailure(cause: unknown): EngineError {
  return new EngineError('io', `failed to update the manifest: ${String(cause)}`, cause);
}

export function writeTable(writer: VarintWriter, { level, table }: Placed): void {
  const tombstones = table.rangeTombstones.list();
  writer.number(level).number(table.number).number(table.bytes).number(table.tailBytes);
  writer.number(table.records).number(table.tombstones);
  writer.number(table.minSequence).number(table.maxSequence).number(table.createdMs);
  writer.string(table.lower).string(table.upper).number(tombstones.length);
  for (const { start, end, sequence } of tombstones) writer.string(start).string(end).number(sequence);
  if (table.blobBytes !== undefined) writer.number(table.blobBytes);
}

/** Allocating a writer takes longer than encoding a table. */
const tableWriter = new VarintWriter();

export function encodeTable(placed: Placed): Uint8Array {
  tableWriter.length = 0;
  writeTable(tableWriter, placed);
  return tableWriter.finish();
}

/** Reads a table record that ends where the reader does. Throws when the bytes are none. */
export function readTable(reader: VarintReader): Placed {
  const level = reader.number();
  if (level > BLOB_LEVEL) throw new RangeError(`level ${level}`);
  const numbers = {
    number: reader.number(),
    bytes: reader.number(),
    tailBytes: reader.number(),
    records: reader.number(),
    tombstones: reader.number(),
    minSequence: reader.number(),
    maxSequence: reader.number(),
    createdMs: reader.number(),
  };
  const lower = reader.string();
  const upper = reader.string();
  const list = [];
  for (let count = reader.number(); count > 0; count--) {
    list.push({ start: reader.string(), end: reader.string(), sequence: reader.number() });
  }
  const table: TableMeta = {
    ...numbers,
    lower,
    upper,
    rangeTombstones: RangeTombstones.of(list),
    ...(reader.at < reader.end && { blobBytes: reader.number() }),
    ...(level === BLOB_LEVEL && { isBlobFile: true }),
  };
  return { level, table };
}

/** The part of the sum over table records that one record adds. */
export function tableWord(record: Uint8Array): number {
  return crc32c(record) >>> 0;
}

export interface Counters {
  readonly nextFileNumber: number;
  readonly oldestWal: number;
  readonly flushedSequence: number;
  readonly tables: number;
  readonly tableSum: number;
}

export function countersOf(state: ManifestState, tableSum: number): Counters {
  const { nextFileNumber, oldestWal, flushedSequence } = state;
  return { nextFileNumber, oldestWal, flushedSequence, tables: state.version.tableCount, tableSum };
}

export function encodeCounters(counters: Counters): Uint8Array {
  const { nextFileNumber, oldestWal, flushedSequence, tables, tableSum } = counters;
  const writer = new VarintWriter();
  return writer
    .number(nextFileNumber)
    .number(oldestWal)
    .number(flushedSequence)
    .number(tables)
    .number(tableSum)
    .finish();
}

export function readCounters(reader: VarintReader): Counters {
  return {
    nextFileNumber: reader.number(),
    oldestWal: reader.number(),
    flushedSequence: reader.number(),
    tables: reader.number(),
    tableSum: reader.number(),
  };
}

/** The state that counters and tables make up, or what is wrong with them. */
export function stateOf(counters: Counters, tables: readonly Placed[], tableSum: number): ManifestState | string {
  if (tables.length !== counters.tables)
    return `it lists ${tables.length} SSTables, but ${counters.tables} were written`;
  if (tableSum !== counters.tableSum) return 'its SSTables differ from those that were written';
  const { nextFileNumber, oldestWal, flushedSequence } = counters;
  return { version: Version.of(tables), nextFileNumber, oldestWal, flushedSequence };
}
