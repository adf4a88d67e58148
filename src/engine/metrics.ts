/** Numbers of the engine for INFO and metrics, by stable name: bytes, counts and microseconds. */

import { maxOf } from '../util/arrays.ts';
import type { SparseRanges } from './cursor/sparse-ranges.ts';
import type { Generation } from './memtable/flusher.ts';
import type { Memtable } from './memtable/memtable.ts';
import type { Tree } from './compaction/tree.ts';
import { LEVELS } from './manifest/version.ts';
import type { Ingestion } from './ingest/ingestion.ts';
import type { Wal } from './log/wal.ts';
import { garbageBytes } from './blob/collector.ts';

export type MetricParts = {
  readonly tree: Tree;
  readonly ingestion: Ingestion;
  readonly wal: Wal;
  readonly frozen: readonly Generation[];
  readonly memtable: Memtable;
  readonly sparse: readonly SparseRanges[];
  /** Bytes of batches since the open. */
  readonly userBytes: number;
  readonly stallUs: number;
  readonly writeDelayMs: number;
  readonly pins: number;
  readonly lastSequence: number;
  readonly deadBytes: number;
  readonly diskNeededBytes: number;
  /** In bytes a second. */
  readonly diskFillRate: number;
};

export function engineMetrics(parts: MetricParts): Readonly<Record<string, number>> {
  const { tree, wal, frozen, memtable, userBytes } = parts;
  const { blocks } = tree.cache;
  const levels: Record<string, number> = {};
  let tableBytes = 0;
  for (let level = 0; level < LEVELS; level++) {
    const bytes = tree.bytesIn(level);
    levels[`level${level}_bytes`] = bytes;
    tableBytes += bytes;
  }
  const { version } = tree.versions.current;
  const blobBytes = version.blobFiles.bytes;
  const deepest = maxOf(
    version.levels.map((level) => level.bytes + level.blobBytes),
    1,
  );
  const tableWrites = tree.flushedBytes + tree.compactionWrittenBytes;
  return {
    memtable_bytes: memtable.arena.end,
    memtables_frozen: frozen.length,
    memtables_frozen_bytes: frozen.reduce((sum, each) => sum + each.memtable.arena.end, 0),
    memtable_unsorted_keys: memtable.pendingCount,
    user_bytes: userBytes,
    disk_needed_bytes: parts.diskNeededBytes,
    disk_fill_rate: Math.round(parts.diskFillRate),
    wal_bytes: wal.liveBytes,
    wal_written_bytes: wal.writtenBytes,
    wal_groups: wal.groupCount,
    wal_syncs: wal.syncCount,
    wal_sync_us: wal.syncMicroseconds,
    wal_sync_max_us: wal.syncMaxMicroseconds,
    wal_syncs_late: wal.lateSyncCount,
    level0_tables: tree.level0Tables,
    tables_bytes: tableBytes + blobBytes,
    tables_dead_bytes: parts.deadBytes + garbageBytes(version),
    blob_files: version.blobFiles.length,
    blob_files_bytes: blobBytes,
    blob_garbage_bytes: garbageBytes(version),
    blob_relocated_bytes: tree.blobs.relocatedBytes,
    ...levels,
    tables_damaged: tree.damagedTables.length + tree.blobs.damagedFiles.size,
    tables_scrubbed: tree.scrub.counts.tables,
    scrubbed_bytes: tree.scrub.counts.bytes,
    flushes: tree.flushCount,
    flushed_bytes: tree.flushedBytes,
    ingested_tables: parts.ingestion.committedRuns,
    ingested_bytes: parts.ingestion.committedBytes,
    compactions: tree.compactionCount,
    compactions_urgent: tree.compactors.urgentCount,
    compaction_running: tree.isCompacting ? 1 : 0,
    compaction_read_bytes: tree.compactionReadBytes,
    compaction_written_bytes: tree.compactionWrittenBytes,
    compaction_us: tree.compactionMicroseconds,
    compaction_moved_tables: tree.movedTables,
    compaction_debt_bytes: tree.debtBytes,
    // The WAL not counted, as LevelDB and RocksDB report it.
    write_amplification: userBytes === 0 ? 0 : tableWrites / userBytes,
    space_amplification: (tableBytes + blobBytes) / deepest,
    // Places a look-up may have to ask: tables of level 0 and levels.
    read_amplification:
      tree.level0Tables +
      Object.values(levels)
        .slice(1)
        .filter((bytes) => bytes > 0).length,
    stall_us: parts.stallUs,
    write_delay_ms: parts.writeDelayMs,
    block_cache_bytes: blocks.bytes,
    block_cache_hits: tree.cache.blockHits,
    block_cache_misses: blocks.misses,
    block_cache_reserved_bytes: blocks.reservedBytes,
    block_cache_evictions: blocks.evictions,
    block_reads_now: tree.cache.readsNow,
    block_reads_background: tree.cache.backgroundReads,
    index_cache_misses: tree.cache.indexes.misses,
    tail_bytes: tree.cache.indexes.bytes,
    tail_loads: tree.cache.tailLoads,
    open_files: tree.cache.openFiles,
    tombstones_passed: parts.sparse.reduce((sum, each) => sum + each.passedCount, 0),
    sparse_ranges: parts.sparse.reduce((sum, each) => sum + each.count, 0),
    sparse_ranges_bytes: parts.sparse.reduce((sum, each) => sum + each.bytes, 0),
    snapshots: parts.pins,
    last_sequence: parts.lastSequence,
    durable_sequence: wal.durableSequence,
  };
}
