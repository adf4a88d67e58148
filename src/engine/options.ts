/** What an engine is opened with, and the limits of the engine with their defaults. */

import type { Clock, Disk, Log, Random, Threads, Timers } from '../env/env.ts';
import { defaultReclaimOptions, type ReclaimOptions } from './compaction/dead-space.ts';
import { defaultPickerOptions } from './compaction/picker.ts';
import type { PickerOptions } from './compaction/picker.ts';
import { defaultSparseLimits, type SparseLimits } from './cursor/sparse-ranges.ts';
import type { EngineError } from './engine-error.ts';
import type { ManifestStore } from './manifest/manifest.ts';
import { defaultTableFormat } from './table/writer.ts';
import type { KeyPrefix, TableFormat } from './table/writer.ts';
import type { FsyncPolicy, StoreHooks } from './store.ts';
import { defaultTableCacheOptions } from './table/cache.ts';
import { defaultStallLimits } from './write-stall.ts';
import type { StallLimits } from './write-stall.ts';
import { type CollectorOptions, defaultCollectorOptions } from './blob/collector.ts';

export type EngineOptions = {
  /** Bytes of records after which a memtable is frozen and written out. */
  readonly memtableBytes: number;
  /** The size from which a sorted run is ingested (ingest/ingestion.ts); 0: never. */
  readonly minIngestBytes: number;
  readonly fsync: FsyncPolicy;
  readonly format: TableFormat;
  readonly picker: PickerOptions;
  readonly reclaim: ReclaimOptions;
  readonly collector: CollectorOptions;
  readonly stall: StallLimits;
  readonly sparse: SparseLimits;
  /** Bytes a second that compaction writes at most; 0: no limit. */
  readonly compactionBytesPerSecond: number;
  /** The same while compaction has no backlog (compaction/pacing.ts). */
  readonly pacedBytesPerSecond: number;
  readonly blockCacheBytes: number;
  /** Filters and indexes of tables in memory. */
  readonly indexCacheBytes: number;
  readonly maxOpenFiles: number;
  /** Free space on the disk below which writes are refused; it is reserved for flush and compaction. */
  readonly diskReserveBytes: number;
  /** The part of that reserve that any write may use, if the caller itself takes no more data once the disk is full. */
  readonly lentReservePart: number;
  /** A memtable with more than this is written out on close, so that the next open has little to replay. */
  readonly closeFlushBytes: number;
};

const DEFAULT_MEMTABLE_BYTES = 64 << 20;

/** The default reserve on the disk, in memtables. */
export const RESERVED_MEMTABLES = 3;

/** Fills in missing options; some depend on the size of a memtable. */
export function engineOptions(given: Partial<EngineOptions> = {}): EngineOptions {
  const memtableBytes = given.memtableBytes ?? DEFAULT_MEMTABLE_BYTES;
  return {
    memtableBytes,
    minIngestBytes: 1 << 20,
    fsync: 'everysec',
    format: defaultTableFormat,
    // Level 1 takes about what level 0 has when it is due.
    picker: { ...defaultPickerOptions, level1Bytes: defaultPickerOptions.level0Tables * memtableBytes },
    reclaim: defaultReclaimOptions,
    collector: defaultCollectorOptions,
    stall: defaultStallLimits,
    sparse: defaultSparseLimits,
    compactionBytesPerSecond: 0,
    pacedBytesPerSecond: 64 << 20,
    ...defaultTableCacheOptions,
    diskReserveBytes: RESERVED_MEMTABLES * memtableBytes,
    lentReservePart: 0,
    closeFlushBytes: memtableBytes / 8,
    ...given,
  };
}

/** Rules of the caller that run in the engine's threads. */
export type ThreadRules = {
  /** Module that default-exports `engineThread({ createFilter, prefix })`. */
  readonly moduleUrl: string;
  /** The same as in the thread. */
  readonly prefix?: KeyPrefix;
  /**
   * Returns the structured-cloneable state for `createFilter` before each compaction, or undefined to filter nothing.
   */
  readonly filterState?: () => unknown;
  /** Whether the filter will drop more records once the memtables are flushed. */
  readonly filterAwaitsFlush?: () => boolean;
};

export type EngineOpen = {
  readonly disk: Disk;
  readonly threads: Threads;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly random: Random;
  readonly log: Log;
  /** Made when it is not there. */
  readonly directory: string;
  readonly options?: Partial<EngineOptions>;
  readonly hooks?: StoreHooks;
  readonly rules?: ThreadRules;
  /** Names of the values that belong to the data and so go along with a checkpoint; the others stay behind. */
  readonly copiedValues?: readonly string[];
  /** Names of values that change often, and that a repair can do without: see manifest/copy.ts. */
  readonly frequentValues?: readonly string[];
  /** Opens the manifest in a directory; without it, the one in plain files (manifest/file.ts). */
  readonly openManifest?: (directory: string) => ManifestStore | Promise<ManifestStore>;
  /** Called once when the disk has failed for good: nothing is acknowledged any more, the process should end. */
  readonly onFatal?: (error: EngineError) => void;
};
