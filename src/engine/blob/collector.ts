/**
 * Collects the garbage in blob files, which is the values whose references compaction has dropped. The manifest tells
 * how much garbage there is in all, and a census (census.ts) tells where it is. One round has these steps:
 *
 * ```
 * census   delete the files that nothing refers to; if too much garbage remains, choose victims
 * sweep    rewrite the SSTables that refer to a victim, and move those values to new blob files
 * ```
 *
 * The next census finds the victims unused. A damaged file is emptied in the same way. Nothing of this is stored, so
 * after a crash the next census simply finds more garbage.
 *
 * Invariants:
 * - A blob file enters the version together with its first references, and references are only copied from there on. So
 *   if no SSTable of a version refers to a file, none of a later version does.
 * - Each step runs in place of a compaction, and all compactions during a sweep empty the victims too.
 */

import { type Clock, type Disk, type Log, monotonicMs, tickEnd, type Timers } from '../../env/env.ts';
import type { CompactResult } from '../compaction/compaction.ts';
import type { Placed, Version } from '../manifest/version.ts';
import { tablePath } from '../table/format.ts';
import type { CensusJob, CensusResult } from './census.ts';

export interface CollectorOptions {
  /** The part of garbage at which values are moved. See `VictimLimits`. */
  readonly garbagePart: number;
  /** The same for a store that has not flushed for `idleMs`, or has less free space than garbage. */
  readonly idleGarbagePart: number;
  readonly idleMs: number;
  readonly minGarbageBytes: number;
  /** After small changes, a census waits until the version has stayed the same for this long. */
  readonly settleMs: number;
  readonly smallBytes: number;
  /** So many small files are tolerated, besides two for each SSTable: a sweep writes a file for each SSTable. */
  readonly smallFiles: number;
  /** One round moves at most this much, or `ROUND_PART` of the store if that is more. */
  readonly roundBytes: number;
}

export const defaultCollectorOptions: CollectorOptions = {
  garbagePart: 0.3,
  idleGarbagePart: 0.15,
  idleMs: 300_000,
  minGarbageBytes: 4 << 20,
  settleMs: 15_000,
  smallBytes: 1 << 20,
  smallFiles: 64,
  roundBytes: 256 << 20,
};

/** A sweep may have to rewrite all SSTables, so its cost per byte stays the same only if rounds grow with the store. */
const ROUND_PART = 0.1;

/** A census is due at once when the garbage has grown by this part of the blob files. */
const CENSUS_PART = 0.01;

/** A sweep alone raises the garbage by up to `ROUND_PART`, so only a larger part means that it does not keep up. */
const BEHIND_PART = 0.4;

/** What a manual compaction leaves. */
const THOROUGH_GARBAGE_PART = 0.02;

/** A larger edit of the manifest would hold up the event loop. */
const FILES_PER_EDIT = 32;

/** So would listing more files than this for a census in one tick. */
const FILES_PER_TICK = 1_024;

export interface CollectorDeps {
  readonly clock: Clock;
  readonly timers: Pick<Timers, 'atTickEnd'>;
  readonly disk: Pick<Disk, 'freeBytes'>;
  readonly log: Log;
  readonly directory: string;
  readonly collector: CollectorOptions;
  version(): Version;
  /** Rejects if an SSTable cannot be read. */
  census(job: CensusJob): Promise<CensusResult>;
  drop(files: readonly number[]): Promise<void>;
  /** Compacts one SSTable within its level. */
  rewrite(placed: Placed): Promise<void>;
}

export class BlobCollector {
  /** The blob files that are known to be damaged, and the SSTables that refer to a value that cannot be read. */
  readonly damagedFiles = new Set<number>();
  readonly incompleteTables = new Set<number>();
  relocatedBytes = 0;
  readonly #deps: CollectorDeps;
  #victims: readonly number[] = [];
  /** The SSTables that the sweep has still to rewrite. */
  #pending: number[] = [];
  #unused: number[] = [];
  #mustCount = false;
  /** The state that the last census has left. */
  #counted: { readonly version: Version; readonly isIdle: boolean } | undefined;
  #changedMs: number;
  #flushedMs: number;

  constructor(deps: CollectorDeps) {
    this.#deps = deps;
    this.#changedMs = this.#flushedMs = monotonicMs(deps.clock);
  }

  /** The files out of which a compaction must move the values. */
  get emptiedFiles(): readonly number[] {
    return [...this.#victims, ...this.damagedFiles];
  }

  get isSweeping(): boolean {
    return this.#victims.length > 0;
  }

  /** Whether writers go on while a sweep has much garbage to collect. */
  get isBehind(): boolean {
    const { clock, collector } = this.#deps;
    const version = this.#deps.version();
    const isWritten = monotonicMs(clock) - this.#flushedMs < collector.settleMs;
    const limit = Math.max(collector.roundBytes, BEHIND_PART * version.tables.bytes);
    return this.isSweeping && isWritten && garbageBytes(version) > limit;
  }

  /** Called after each change of the version. */
  noteEdit(removed: readonly number[], isFlush: boolean): void {
    this.#changedMs = monotonicMs(this.#deps.clock);
    if (isFlush) this.#flushedMs = this.#changedMs;
    for (const number of removed) {
      if (this.#deps.version().find(number) !== undefined) continue;
      this.damagedFiles.delete(number);
      if (this.incompleteTables.delete(number)) this.#mustCount = true;
    }
  }

  noteCompaction({ relocatedBytes, damagedFiles, incompleteTables }: CompactResult): void {
    this.relocatedBytes += relocatedBytes;
    for (const [file, cause] of damagedFiles) this.noteDamage(file, cause);
    for (const table of incompleteTables) this.incompleteTables.add(table);
  }

  /** `table` refers to a damaged value. The scrub does not know whether any table does. */
  noteDamage(file: number, cause: string, table?: number): void {
    const { log, directory } = this.#deps;
    const version = this.#deps.version();
    if (version.blobFile(file) === undefined) return;
    if (table !== undefined && version.find(table) !== undefined) this.incompleteTables.add(table);
    if (this.damagedFiles.has(file)) return;
    this.damagedFiles.add(file);
    this.#mustCount = true;
    log.error('a blob file is damaged; until it is repaired, this node returns an error for its damaged values', {
      table: tablePath(directory, file),
      cause,
    });
  }

  requestCensus(): void {
    this.#mustCount = true;
  }

  /** Starts the next step, if one is due. It leaves the `excluded` SSTables alone. Requires: no compaction runs. */
  step(excluded: ReadonlySet<number>, isThorough = false): Promise<void> | undefined {
    if (this.#unused.length > 0) return this.#guard(this.#dropUnused());
    const version = this.#deps.version();
    for (let number = this.#pending.pop(); number !== undefined; number = this.#pending.pop()) {
      const placed = version.find(number);
      if (placed !== undefined && !excluded.has(number)) return this.#guard(this.#deps.rewrite(placed));
    }
    this.#victims = [];
    return this.#isCensusDue(version) ? this.#guard(this.#count(version, excluded, isThorough)) : undefined;
  }

  /** After a failure the round starts over, since the disk may no longer have room for it. */
  async #guard(step: Promise<void>): Promise<void> {
    try {
      await step;
    } catch (error) {
      this.#pending = [];
      this.#victims = [];
      this.#mustCount = true;
      throw error;
    }
  }

  get #isIdle(): boolean {
    return monotonicMs(this.#deps.clock) - this.#flushedMs >= this.#deps.collector.idleMs;
  }

  #isCensusDue(version: Version): boolean {
    const { clock, collector } = this.#deps;
    const { length, bytes } = version.blobFiles;
    if (length === 0) return false;
    if (this.#mustCount) return true;
    const counted = this.#counted?.version;
    if (counted === version) return this.#isIdle && this.#counted?.isIdle === false;
    const grownBytes = garbageBytes(version) - (counted === undefined ? 0 : garbageBytes(counted));
    return (
      grownBytes >= Math.max(collector.minGarbageBytes, CENSUS_PART * bytes) ||
      length - (counted?.blobFiles.length ?? 0) > collector.smallFiles ||
      monotonicMs(clock) - this.#changedMs >= collector.settleMs
    );
  }

  async #count(version: Version, excluded: ReadonlySet<number>, isThorough: boolean): Promise<void> {
    this.#mustCount = false;
    this.#counted = { version, isIdle: this.#isIdle };
    // Victims to which an excluded SSTable refers would stay, so moving their other values would only take more space.
    const job = await this.#censusJob(version, excluded.size === 0, isThorough);
    const { unused, victims, referrers, endangered } = await this.#deps.census(job);
    const unchecked = endangered.filter((number) => !this.incompleteTables.has(number) && !excluded.has(number));
    this.#unused = [...unused];
    this.#victims = victims;
    this.#pending = [...referrers, ...unchecked];
    if (this.#pending.length > 0) this.#mustCount = true;
  }

  async #dropUnused(): Promise<void> {
    await this.#deps.drop(this.#unused.splice(-FILES_PER_EDIT));
    // Later growth of the garbage is measured from the state without these files.
    this.#mustCount = true;
  }

  async #censusJob(version: Version, mayMove: boolean, isThorough: boolean): Promise<CensusJob> {
    const { disk, directory, timers, collector } = this.#deps;
    const { tableBytes, ...lists } = await listFiles(version, timers);
    const freeBytes = disk.freeBytes(directory);
    const isEager = this.#isIdle || freeBytes < garbageBytes(version);
    const garbagePart = isEager ? collector.idleGarbagePart : collector.garbagePart;
    const roundBytes = Math.max(collector.roundBytes, ROUND_PART * version.tables.bytes);
    return {
      kind: 'census',
      directory,
      ...lists,
      damagedFiles: [...this.damagedFiles],
      limits: {
        garbagePart: isThorough ? THOROUGH_GARBAGE_PART : garbagePart,
        minGarbageBytes: isThorough ? 0 : collector.minGarbageBytes,
        tableBytes,
        smallBytes: collector.smallBytes,
        maxSmallFiles: collector.smallFiles + 2 * lists.tables.length,
        maxMovedBytes: mayMove ? Math.min(roundBytes, freeBytes / 2) : 0,
      },
    };
  }
}

type FileLists = Pick<CensusJob, 'tables' | 'files' | 'fileBytes'> & { readonly tableBytes: number };

async function listFiles(version: Version, timers: Pick<Timers, 'atTickEnd'>): Promise<FileLists> {
  const files = new Float64Array(version.blobFiles.length);
  const fileBytes = new Float64Array(files.length);
  const tables = new Float64Array(version.tableCount - files.length);
  let [fileCount, tableCount, tableBytes] = [0, 0, 0];
  for (let from = 0; from < version.tableCount; from += FILES_PER_TICK) {
    if (from > 0) await tickEnd(timers);
    for (const { number, bytes, tailBytes, blobBytes, isBlobFile } of version.tables.slice(
      from,
      from + FILES_PER_TICK,
    )) {
      if (isBlobFile) {
        files[fileCount] = number;
        fileBytes[fileCount++] = bytes - tailBytes;
      } else if (blobBytes !== undefined) {
        tables[tableCount++] = number;
        tableBytes += bytes;
      }
    }
  }
  return { files, fileBytes, tables: tables.slice(0, tableCount), tableBytes };
}

/** The bytes of the blob files to which no SSTable refers, including their tails. */
export function garbageBytes(version: Version): number {
  return version.blobFiles.bytes - version.referencedBlobBytes;
}
