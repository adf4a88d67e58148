/**
 * Compaction: tables of one or two levels become tables of the deeper one, in the thread, on files only.
 *
 * Invariants: inputs are only read, and stay until a version edit drops them, so a compaction that fails or is
 * stopped leaves nothing but files that no manifest names. Every block of every input is checked; outputs are read
 * back before they are reported. record-sieve.ts decides which records survive.
 */

import { compareRanges, EMPTY } from '../../util/bytes.ts';
import type { Disk } from '../../env/env.ts';
import { isCorruption } from '../engine-error.ts';
import { RangeTombstones } from '../table/range-tombstones.ts';
import { kind, type Kind, type StoredRecord } from '../log/record.ts';
import { RecordSieve, sieveTombstones, type Filter } from './record-sieve.ts';
import type { KeyPrefix, TableFormat } from '../table/writer.ts';
import { control } from './pacing.ts';
import { TableOutput } from './table-output.ts';
import { TableScan } from '../table/scan.ts';
import { toWire, type WireTable } from './table-wire.ts';
import { Heap } from '../../util/heap.ts';
import { type HeaderRule, Reference, refersToAny } from '../blob/reference.ts';
import { Relocation } from '../blob/relocation.ts';
import { readProperties } from '../table/describe.ts';

/** A run of tables that do not overlap, ascending: one table of level 0, or the chosen part of a deeper level. */
export type InputRun = readonly WireTable[];

export interface CompactJob {
  readonly kind: 'compact';
  readonly directory: string;
  /** Newest first. */
  readonly runs: readonly InputRun[];
  /** Whether no deeper level has records in the key range of the inputs. */
  readonly bottommost: boolean;
  readonly snapshots: readonly number[];
  /** The tables below those that will be written: where they end and how large they are, ascending. */
  readonly grandparents: readonly { readonly upper: Uint8Array; readonly bytes: number }[];
  /** A table is closed before it overlaps more than this of its grandparents. */
  readonly grandparentBytes: number;
  readonly tableBytes: number;
  readonly firstNumber: number;
  readonly numbers: number;
  readonly format: TableFormat;
  readonly createdMs: number;
  /** State for the caller's filter, cloned into the thread. Undefined if nothing is filtered. */
  readonly filterState: unknown;
  /** The blob files whose values are written anew. References to all others are copied. */
  readonly emptiedFiles?: readonly number[];
  /** Bytes written per second at most; 0: no limit. */
  readonly bytesPerSecond: number;
  /** Shared with the event loop: see pacing.ts. */
  readonly control: Int32Array | undefined;
}

export interface CompactResult {
  readonly kind: 'compact';
  /** `damaged`: the input `damagedTable` could not be read; nothing was written. */
  readonly outcome: 'done' | 'stopped' | 'damaged';
  readonly added: readonly WireTable[];
  readonly damagedTable: number;
  readonly message: string;
  readonly bytesRead: number;
  readonly bytesWritten: number;
  readonly recordsRead: number;
  readonly recordsDropped: number;
  readonly recordsFiltered: number;
  /** The bytes that were read from `emptiedFiles`. */
  readonly relocatedBytes: number;
  /** Those of them that have damaged values, with the reason, and the new tables that still refer to such values. */
  readonly damagedFiles: ReadonlyMap<number, string>;
  readonly incompleteTables: readonly number[];
}

/** Bytes and records read between two checks of `stopped` and the rate limit. */
const SLICE_BYTES = 1 << 18;
const SLICE_RECORDS = 4096;

/** How many file numbers a compaction may need. */
export function compactionNumbers(inputBytes: number, tableBytes: number, grandparents: number): number {
  return 2 * Math.ceil(inputBytes / tableBytes) + grandparents + 3;
}

/** One run of the merge: walks its tables one after another. */
class RunScan implements StoredRecord {
  readonly #disk: Disk;
  readonly #directory: string;
  readonly #run: InputRun;
  #scan: TableScan | undefined;
  #next = 0;
  records = 0;

  constructor(disk: Disk, directory: string, run: InputRun) {
    this.#disk = disk;
    this.#directory = directory;
    this.#run = run;
  }

  keyBytes: Uint8Array = EMPTY;
  keyStart = 0;
  keyEnd = 0;
  kind: Kind = 0;
  sequence = 0;
  valueBytes: Uint8Array = EMPTY;
  valueStart = 0;
  valueEnd = 0;

  next(): boolean {
    for (;;) {
      if (this.#scan !== undefined) {
        if (this.#read(this.#scan)) return true;
        this.#scan.close();
        this.#scan = undefined;
      }
      const table = this.#run[this.#next];
      if (table === undefined) return false;
      this.#next++;
      this.#guarded(table, () => {
        this.#scan = new TableScan(this.#disk, this.#directory, table);
      });
    }
  }

  close(): void {
    this.#scan?.close();
    this.#scan = undefined;
  }

  #read(scan: TableScan): boolean {
    let found: boolean;
    try {
      found = scan.next();
    } catch (error) {
      throw damagedInput(this.#run[this.#next - 1], error);
    }
    if (!found) return false;
    const { cursor } = scan;
    this.keyBytes = cursor.keyBytes;
    this.keyStart = cursor.keyStart;
    this.keyEnd = cursor.keyEnd;
    this.kind = cursor.kind;
    this.sequence = cursor.sequence;
    this.valueBytes = cursor.block;
    this.valueStart = cursor.valueStart;
    this.valueEnd = cursor.valueEnd;
    this.records++;
    return true;
  }

  #guarded(table: WireTable, action: () => void): void {
    try {
      action();
    } catch (error) {
      throw damagedInput(table, error);
    }
  }
}

/** Damage in an input, as opposed to damage in an output. */
class DamagedInput extends Error {
  override readonly name = 'DamagedInput';
  readonly table: number;
  constructor(table: number, message: string) {
    super(message);
    this.table = table;
  }
}

function damagedInput(table: WireTable | undefined, error: unknown): unknown {
  return isCorruption(error) && table !== undefined ? new DamagedInput(table.number, error.message) : error;
}

/** The runs merged: keys ascending, records of a key newest first. */
class RunMerge {
  readonly #scans: readonly RunScan[];
  readonly #heap = new Heap<RunScan>((a, b) => this.#compare(a, b));
  readonly #ages = new Map<RunScan, number>();

  constructor(scans: readonly RunScan[]) {
    this.#scans = scans;
    for (const [age, scan] of scans.entries()) this.#ages.set(scan, age);
  }

  open(): void {
    for (const scan of this.#scans) if (scan.next()) this.#heap.push(scan);
  }

  get first(): RunScan | undefined {
    return this.#heap.top;
  }

  step(): void {
    const first = this.#heap.top as RunScan;
    if (first.next()) this.#heap.replaceTop(first);
    else this.#heap.pop();
  }

  close(): void {
    for (const scan of this.#scans) scan.close();
  }

  #compare(a: RunScan, b: RunScan): number {
    const order = compareRanges(a.keyBytes, a.keyStart, a.keyEnd, b.keyBytes, b.keyStart, b.keyEnd);
    if (order !== 0) return order;
    if (a.sequence !== b.sequence) return b.sequence - a.sequence;
    return (this.#ages.get(a) as number) - (this.#ages.get(b) as number);
  }
}

/** Stops a job when asked to, and limits its write rate. */
class Pace {
  readonly #job: CompactJob;
  readonly #stopped: () => boolean;
  readonly #sleeper = new Int32Array(new SharedArrayBuffer(4));
  #records = 0;
  #bytes = 0;
  #paidBytes = 0;

  constructor(job: CompactJob, stopped: () => boolean) {
    this.#job = job;
    this.#stopped = stopped;
  }

  /** Called for every record, with its length. Returns true if the job should stop. */
  isOver(bytes: number, output: TableOutput): boolean {
    this.#bytes += bytes;
    if (++this.#records < SLICE_RECORDS && this.#bytes < SLICE_BYTES) return false;
    if (this.#job.control !== undefined) Atomics.add(this.#job.control, control.RECORDS, this.#records);
    this.#records = 0;
    this.#bytes = 0;
    return this.isStopped() || this.#pay(output.byteLength);
  }

  isStopped(): boolean {
    return this.#stopped() || this.#shared(control.CANCEL) !== 0;
  }

  #shared(word: number): number {
    return this.#job.control === undefined ? 0 : Atomics.load(this.#job.control, word);
  }

  /** Sleeps in proportion to what was written; the writing itself takes time too, so the limit is an upper bound. */
  #pay(bytes: number): boolean {
    while (bytes - this.#paidBytes >= SLICE_BYTES) {
      const bytesPerSecond = Math.min(
        this.#job.bytesPerSecond || Infinity,
        1024 * this.#shared(control.PACE) || Infinity,
      );
      if (bytesPerSecond < Infinity) Atomics.wait(this.#sleeper, 0, 0, (SLICE_BYTES / bytesPerSecond) * 1000);
      this.#paidBytes += SLICE_BYTES;
      if (this.isStopped()) return true;
    }
    return false;
  }
}

/** Detects when an output table overlaps too much of the level below it. */
class GrandparentLimit {
  readonly #job: CompactJob;
  #next = 0;
  #overlapped = 0;

  constructor(job: CompactJob) {
    this.#job = job;
  }

  /**
   * Skips the grandparent tables that end at or before the key. Returns true if the output should be cut before the
   * key.
   */
  isReached(key: Uint8Array, start: number, end: number): boolean {
    const { grandparents, grandparentBytes } = this.#job;
    for (; this.#next < grandparents.length; this.#next++) {
      const grandparent = grandparents[this.#next];
      if (grandparent === undefined) break;
      const { upper } = grandparent;
      if (compareRanges(upper, 0, upper.length, key, start, end) > 0) break;
      this.#overlapped += grandparent.bytes;
    }
    return this.#overlapped > grandparentBytes;
  }

  reset(): void {
    this.#overlapped = 0;
  }
}

export function runCompaction(
  job: CompactJob,
  disk: Disk,
  stopped: () => boolean,
  filter: Filter | undefined,
  prefix: KeyPrefix | undefined,
  headerBytes?: HeaderRule,
): CompactResult {
  const tombstones = RangeTombstones.of(
    job.runs.flat().flatMap(({ fragments }) => new RangeTombstones(fragments).list()),
  );
  const { snapshots, bottommost } = job;
  const sieve = new RecordSieve({ snapshots, tombstones, bottommost, filter });
  const surviving = sieveTombstones({ snapshots, tombstones, bottommost });
  const output = new TableOutput({ ...job, disk, tombstones: surviving, prefix, headerBytes });
  const relocation = new Relocation(disk, job.directory, new Set(job.emptiedFiles));
  const isIncomplete = (table: number): boolean =>
    relocation.damaged.size > 0 && refersToAny(readProperties(disk, job.directory, table), relocation.damaged);
  const scans = job.runs.map((run) => new RunScan(disk, job.directory, run));
  const merge = new RunMerge(scans);
  const pace = new Pace(job, stopped);
  const report = (outcome: CompactResult['outcome'], added: readonly WireTable[], damaged?: DamagedInput) => ({
    kind: 'compact' as const,
    outcome,
    added,
    damagedTable: damaged?.table ?? 0,
    message: damaged?.message ?? '',
    bytesRead: job.runs.flat().reduce((sum, table) => sum + table.bytes, relocation.bytesRead),
    bytesWritten: added.reduce((sum, table) => sum + table.bytes, 0),
    recordsRead: scans.reduce((sum, scan) => sum + scan.records, 0),
    recordsDropped: sieve.shadowed,
    recordsFiltered: sieve.filteredCount,
    relocatedBytes: relocation.bytesRead,
    damagedFiles: relocation.damaged,
    incompleteTables: added.map(({ number }) => number).filter(isIncomplete),
  });
  try {
    merge.open();
    if (!mergeRecords(merge, sieve, output, new GrandparentLimit(job), pace, relocation)) {
      output.abandon();
      return report('stopped', []);
    }
    const added = output.finish(() => pace.isStopped());
    if (!pace.isStopped()) return report('done', added.map(toWire));
    output.abandon();
    return report('stopped', []);
  } catch (error) {
    output.abandon();
    if (error instanceof DamagedInput) return report('damaged', [], error);
    throw error;
  } finally {
    merge.close();
  }
}

/** Returns false if it was stopped. */
function mergeRecords(
  merge: RunMerge,
  sieve: RecordSieve,
  output: TableOutput,
  limit: GrandparentLimit,
  pace: Pace,
  relocation: Relocation,
): boolean {
  const lastKey = new KeyMemory();
  const reference = new Reference();
  for (let record = merge.first; record !== undefined; record = merge.first) {
    const { keyBytes, keyStart, keyEnd } = record;
    if (pace.isOver(keyEnd - keyStart + record.valueEnd - record.valueStart, output)) return false;
    const sameKey = lastKey.is(keyBytes, keyStart, keyEnd);
    if (!sameKey) lastKey.set(keyBytes, keyStart, keyEnd);
    if (sieve.keeps(record, sameKey)) {
      if (!sameKey && (limit.isReached(keyBytes, keyStart, keyEnd) || output.isFull)) {
        output.cutBefore(keyBytes, keyStart, keyEnd);
        limit.reset();
      }
      const { valueBytes, valueStart } = record;
      const valueEnd = sieve.filtered ? valueStart : record.valueEnd;
      const mayMove = sieve.kind === kind.REFERENCE && relocation.files.size !== 0;
      const moves = mayMove && relocation.files.has(reference.read(valueBytes, valueStart).file);
      // A damaged value keeps its reference, so that its key goes on returning an error.
      const value = moves ? relocation.read(reference) : undefined;
      if (value === undefined) {
        output.add(keyBytes, keyStart, keyEnd, sieve.kind, sieve.sequence, valueBytes, valueStart, valueEnd);
      } else {
        output.add(keyBytes, keyStart, keyEnd, kind.PUT, sieve.sequence, value, 0, value.length);
        if (pace.isOver(value.length, output)) return false;
      }
    }
    merge.step();
  }
  return true;
}

/** A copy of the last key. */
class KeyMemory {
  #bytes = new Uint8Array(256);
  #length = -1;

  is(bytes: Uint8Array, start: number, end: number): boolean {
    return this.#length === end - start && compareRanges(this.#bytes, 0, this.#length, bytes, start, end) === 0;
  }

  set(bytes: Uint8Array, start: number, end: number): void {
    const length = end - start;
    if (length > this.#bytes.length) this.#bytes = new Uint8Array(length * 2);
    for (let i = 0; i < length; i++) this.#bytes[i] = bytes[start + i] as number;
    this.#length = length;
  }
}
