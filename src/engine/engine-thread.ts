/**
 * What the engine's threads run: flushes and compactions.
 *
 * The default export knows no filter and no key prefixes. A caller with rules of its own gives the engine the URL of a
 * module whose default export is `engineThread({ createFilter, prefix })`.
 */

import type { Disk, DiskFile } from '../env/env.ts';
import { runCompaction, type CompactJob, type CompactResult } from './compaction/compaction.ts';
import { runFlush, type FlushJob, type FlushResult } from './compaction/flush.ts';
import { runTouch, type TouchJob, type TouchResult } from './memtable/memory-ahead.ts';
import type { Filter } from './compaction/record-sieve.ts';
import { runSample, type SampleJob, type SampleResult } from './compaction/sample.ts';
import { fromWire, toWire, type WireTable } from './compaction/table-wire.ts';
import { isCorruption } from './engine-error.ts';
import { type LostKeys, salvageTable } from './table/salvage.ts';
import { verifyTable } from './table/scan.ts';
import type { KeyPrefix, TableFormat } from './table/writer.ts';
import { type CensusJob, type CensusResult, runCensus } from './blob/census.ts';
import { type RunJob, type RunResult, writeRun } from './ingest/run-job.ts';
import type { HeaderRule } from './blob/reference.ts';

/** Most blocks are about so large. */
const BLOCK_BYTES = 4_096;

/** Shorter rests of a slow job are put together. */
const MIN_REST_MS = 50;

/** Removes obsolete tables: the file system may take tens of milliseconds for a large one. */
export interface RemoveJob {
  readonly kind: 'remove';
  readonly paths: readonly string[];
}

export interface RemoveResult {
  readonly kind: 'remove';
  /** What could not be removed. */
  readonly left: readonly string[];
}

/** Copies what can be read of a damaged table to a new one. */
export interface SalvageJob {
  readonly kind: 'salvage';
  readonly directory: string;
  readonly number: number;
  readonly newNumber: number;
  readonly createdMs: number;
  readonly format: TableFormat;
  readonly damagedFiles: ReadonlySet<number>;
}

export interface SalvageResult {
  readonly kind: 'salvage';
  /** Undefined if nothing could be read. */
  readonly added: WireTable | undefined;
  readonly lost: readonly LostKeys[];
}

/** Reads a whole table, slowly. */
export interface VerifyJob {
  readonly kind: 'verify';
  readonly directory: string;
  readonly table: WireTable;
  readonly bytesPerSecond: number;
}

export interface VerifyResult {
  readonly kind: 'verify';
  /** What is wrong with it; empty: nothing. */
  readonly damage: string;
}

export type EngineJob =
  | FlushJob
  | CompactJob
  | RemoveJob
  | TouchJob
  | SalvageJob
  | VerifyJob
  | SampleJob
  | CensusJob
  | RunJob;
export type EngineResult =
  | FlushResult
  | CompactResult
  | RemoveResult
  | TouchResult
  | SalvageResult
  | VerifyResult
  | SampleResult
  | CensusResult
  | RunResult;

export interface EngineThreadRules {
  /** Makes the filter for one compaction from the job's `filterState`. */
  readonly createFilter?: (state: unknown) => Filter;
  readonly prefix?: KeyPrefix;
  /** Without it, no value is written to a blob file. */
  readonly headerBytes?: HeaderRule;
}

/** The result of a job has its kind. */
export type ResultOf<Job extends EngineJob> = Extract<EngineResult, { readonly kind: Job['kind'] }>;

export type EngineThread = <Job extends EngineJob>(job: Job, disk: Disk, stopped: () => boolean) => ResultOf<Job>;

/** A thread function with the caller's rules. */
export function engineThread(rules: EngineThreadRules): EngineThread {
  const run = (job: EngineJob, disk: Disk, stopped: () => boolean): EngineResult => {
    if (job.kind === 'flush') return runFlush(job, disk, stopped, rules.prefix, rules.headerBytes);
    if (job.kind === 'run') return writeRun(job, disk, rules);
    if (job.kind === 'remove') return runRemove(job, disk);
    if (job.kind === 'touch') return runTouch(job);
    if (job.kind === 'salvage') return runSalvage(job, disk, rules.prefix);
    if (job.kind === 'verify') return runVerify(job, disk, stopped);
    if (job.kind === 'census') return runCensus(job, disk, stopped);
    const filter = job.filterState === undefined ? undefined : rules.createFilter?.(job.filterState);
    if (job.kind === 'sample') return runSample(job, disk, filter);
    return runCompaction(job, disk, stopped, filter, rules.prefix, rules.headerBytes);
  };
  return run as EngineThread;
}

function runRemove({ paths }: RemoveJob, disk: Disk): RemoveResult {
  const left = paths.filter((path) => {
    try {
      disk.unlink(path);
      return false;
    } catch {
      return true;
    }
  });
  return { kind: 'remove', left };
}

function runSalvage(job: SalvageJob, disk: Disk, prefix: KeyPrefix | undefined): SalvageResult {
  const { meta, lost } = salvageTable({ ...job, disk, prefix });
  return { kind: 'salvage', added: meta === undefined ? undefined : toWire(meta), lost };
}

function runVerify({ directory, table, bytesPerSecond }: VerifyJob, disk: Disk, stopped: () => boolean): VerifyResult {
  const sleeper = new Int32Array(new SharedArrayBuffer(4));
  let owedMs = 0;
  /** Called before each block. */
  const rest = (bytes = BLOCK_BYTES): boolean => {
    if (bytesPerSecond > 0) owedMs += (1_000 * bytes) / bytesPerSecond;
    if (owedMs >= MIN_REST_MS) {
      Atomics.wait(sleeper, 0, 0, owedMs);
      owedMs = 0;
    }
    return stopped();
  };
  // The page cache would hide damage on the device, and the scrub would evict data that clients read.
  const open = (path: string): DiskFile => disk.openUncached?.(path) ?? disk.open(path, 'read');
  try {
    verifyTable({ open }, directory, fromWire(table), rest);
    return { kind: 'verify', damage: '' };
  } catch (error) {
    if (!isCorruption(error)) throw error;
    return { kind: 'verify', damage: error.message };
  }
}

export default engineThread({ headerBytes: () => 0 });
