/**
 * The tables of the store and the work on them: flushes make tables of level 0, compactions move them down. Both run
 * in threads on files; this module decides what runs next, and makes a version of the results.
 *
 * Invariants:
 * - What readers see (`versions.current`) is what the manifest has durably, or older by edits in progress.
 * - A file number is used once; the manifest has a larger one before a table with that number counts.
 * - At most one flush and one compaction run at a time; the tables of the compaction are in `busy`.
 * - After a failed change of the manifest nothing is changed any more, unless the disk was only full.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { Backoff } from '../../background/retry.ts';
import { must } from '../../util/assert.ts';
import { isDiskFull } from '../../env/env.ts';
import type { Clock, Disk, Log, Threads, Timers } from '../../env/env.ts';
import type { CompactJob } from './compaction.ts';
import { CompactionThreads, type JobThread, runJob } from './compaction-threads.ts';
import { pacingOf, type PacingLimits } from './pacing.ts';
import {
  boundsOf,
  debtBytes,
  deadTables,
  level0Backlog,
  pickCompaction,
  pickInPlace,
  pickWholeLevel,
  stallingBacklog,
} from './picker.ts';
import type { Choice, PickerInput, PickerOptions } from './picker.ts';
import { EngineError } from '../engine-error.ts';
import type { EngineJob, EngineResult, ResultOf } from '../engine-thread.ts';
import type { FormatSwitch } from '../format-switch.ts';
import { flushNumbers } from './flush.ts';
import { manifestFailure } from '../manifest/manifest.ts';
import type { ManifestStore } from '../manifest/manifest.ts';
import type { TouchJob } from '../memtable/memory-ahead.ts';
import type { Memtable } from '../memtable/memtable.ts';
import { tablePath } from '../table/format.ts';
import { formatOfLevel } from '../table/writer.ts';
import type { KeyPrefix, TableFormat } from '../table/writer.ts';
import { TableCache } from '../table/cache.ts';
import { fromWire, toWire } from './table-wire.ts';
import { LAST_LEVEL, LEVELS, overlaps, placeAt } from '../manifest/version.ts';
import type { Placed, VersionEdit } from '../manifest/version.ts';
import { VersionSet } from '../manifest/version-set.ts';
import type { TableMeta } from '../table/format.ts';
import { firstFreeNumber, type PendingTable, PendingTables } from '../ingest/pending-tables.ts';
import type { SampledRecord } from './sample.ts';
import { Scrub } from './scrub.ts';
import type { CensusJob, CensusResult } from '../blob/census.ts';
import { BlobCollector, type CollectorOptions } from '../blob/collector.ts';
import { outputSizesOf } from './output-sizes.ts';

/** From so many tables on, the manifest's copy should be a log of edits (manifest/copy.ts). */
const MANY_TABLES = 256;

/** Blob files are asked for when a flush has large values of this part of level 1, which is an eighth of a memtable. */
const MANY_VALUES_PART = 1 / 32;

/** How often to check for compactions that are due because of time: age, released snapshots. */
const LOOK_INTERVAL_MS = 1000;

type KeyRange = Pick<TableMeta, 'lower' | 'upper'>;

export type TreeOptions = PacingLimits & {
  readonly disk: Disk;
  readonly threads: Threads;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly directory: string;
  readonly manifest: ManifestStore;
  readonly formats: FormatSwitch;
  readonly pendingTables: readonly PendingTable[];
  /** Module that the threads run (engine-thread.ts). */
  readonly threadModule: string;
  /** State for the caller's filter, requested before each compaction. */
  readonly filterState: () => unknown;
  readonly format: TableFormat;
  readonly picker: PickerOptions;
  readonly collector: CollectorOptions;
  readonly compactionBytesPerSecond: number;
  readonly blockCacheBytes: number;
  readonly indexCacheBytes: number;
  readonly maxOpenFiles: number;
  readonly prefix: KeyPrefix | undefined;
  /** Sequences that live snapshots and cursors use, ascending. */
  readonly pinned: () => readonly number[];
  /** The set of tables has changed, or what works on it. */
  readonly onChange: () => void;
  /** The disk space that a compaction may take. */
  readonly roomBytes: () => number;
  readonly onFull: (error: unknown) => void;
  /** The manifest cannot be changed any more. */
  readonly onFatal: (error: EngineError) => void;
};

export class Tree {
  readonly versions: VersionSet;
  readonly cache: TableCache;
  readonly blobs: BlobCollector;
  readonly compactors: CompactionThreads;
  readonly pending: PendingTables;
  /** The tables that a compaction or a salvage is about to replace. */
  readonly busy = new Set<number>();
  /** Counters for metrics. */
  flushCount = 0;
  flushedBytes = 0;
  compactionCount = 0;
  compactionReadBytes = 0;
  compactionWrittenBytes = 0;
  compactionMicroseconds = 0;
  movedTables = 0;

  readonly #options: TreeOptions;
  readonly #manifest: ManifestStore;
  readonly #cursors: (Uint8Array | undefined)[] = new Array<Uint8Array | undefined>(LEVELS).fill(undefined);
  readonly #damaged = new Set<number>();
  readonly #suspects = new Set<number>();
  #marked: ReadonlySet<number> = new Set();
  #nextFileNumber: number;
  #flushThread: JobThread | undefined;
  #compacting: Promise<void> | undefined;
  /** The range of the last level that a compaction is writing, and the edit by which an ingestion is adding to it. */
  #lastLevelOutput: KeyRange | undefined;
  #placing: Promise<void> | undefined;
  /** Whether the last piece of work was a step of `blobs`, which takes turns with the compactions. */
  #hasCollected = false;
  #retryAtUs = 0;
  readonly #backoff = new Backoff({ firstMs: 1_000, maxMs: 60_000 });
  /** A manual compaction runs: nothing else is picked. */
  #manual = false;
  readonly #life = new Lifetime();
  #failure: EngineError | undefined;
  readonly scrub: Scrub;

  constructor(options: TreeOptions) {
    this.#options = options;
    this.#manifest = options.manifest;
    this.compactors = new CompactionThreads(options.threads, options.threadModule);
    this.cache = new TableCache({
      ...options,
      onDamage: (meta, error) => this.#noteDamage(meta.number, error),
      onDamagedValue: (table, file, error) => this.blobs.noteDamage(file, error.message, table.number),
    });
    this.blobs = new BlobCollector({
      ...options,
      version: () => this.#manifest.state.version,
      census: (job) => this.#census(job),
      drop: (files) => this.drop(files),
      rewrite: (placed) => this.#compact(pickInPlace(this.#manifest.state.version, placed)),
    });
    this.pending = new PendingTables(options.pendingTables, options.pinned);
    this.versions = new VersionSet(
      options.manifest.state.version,
      this.cache,
      (numbers) => this.unlink(numbers),
      this.pending,
    );
    this.#nextFileNumber = firstFreeNumber(options.manifest);
    this.#life.own(options.timers.every(LOOK_INTERVAL_MS, () => this.compactIfDue()));
    this.scrub = new Scrub({
      ...options,
      tables: () => this.#manifest.state.version.tables,
      isDamaged: ({ number }) => this.#damaged.has(number) || this.blobs.damagedFiles.has(number),
      onDamage: ({ number, isBlobFile }, message) =>
        isBlobFile
          ? this.blobs.noteDamage(number, message)
          : this.cache.quarantine(number, new EngineError('corruption', message)),
    });
  }

  find(number: number): Placed | undefined {
    return this.#manifest.state.version.find(number);
  }

  /** The tables that may not leave the version now. */
  get reserved(): Set<number> {
    return new Set([...this.busy, ...this.pending.all.map(({ table }) => table.number)]);
  }

  /** Those of these tables that the store still has. */
  #tablesOf(numbers: ReadonlySet<number>): TableMeta[] {
    return [...numbers].flatMap((number) => this.find(number)?.table ?? []);
  }

  get level0Tables(): number {
    return this.#manifest.state.version.level0.length;
  }

  /** Tables of level 0 that compaction could move down. */
  get level0Backlog(): number {
    return level0Backlog(this.#manifest.state.version, this.#damaged);
  }

  get stallingBacklog(): number {
    return stallingBacklog(this.#manifest.state.version, this.#damaged);
  }

  /** Damaged tables that the store still has, and those that refer to a damaged value. */
  get damagedTables(): readonly TableMeta[] {
    return this.#tablesOf(new Set([...this.#damaged, ...this.blobs.incompleteTables]));
  }

  get debtBytes(): number {
    return debtBytes(this.#manifest.state.version, this.#options.picker);
  }

  get isCompacting(): boolean {
    return this.#compacting !== undefined;
  }

  bytesIn(level: number): number {
    return this.#manifest.state.version.bytesIn(level);
  }

  /** Turns a frozen memtable into tables, durably. Rejects with a `DiskError` if the disk refuses: try again later. */
  async flush(memtable: Memtable): Promise<void> {
    const { directory, formats, picker, clock, pinned } = this.#options;
    const { arena } = memtable;
    const numbers = flushNumbers(arena.end);
    const result = await this.runInFlushThread({
      kind: 'flush',
      directory,
      buffer: arena.buffer,
      end: arena.end,
      recordCount: arena.recordCount,
      firstSequence: arena.firstSequence,
      snapshots: pinned(),
      firstNumber: this.takeNumbers(numbers),
      numbers,
      format: this.formatOf(0),
      createdMs: clock.wallMs(),
    });
    if (result.outcome === 'stopped') throw new EngineError('closed', 'the flush was stopped');
    const added = result.added.map((wire) => placeAt(0, fromWire(wire)));
    await this.commit({ added, removed: [], oldestWal: arena.number + 1, flushedSequence: arena.lastSequence });
    if (result.largeValueBytes >= MANY_VALUES_PART * picker.level1Bytes) formats.request();
    this.flushCount++;
    for (const { table } of added) this.flushedBytes += table.bytes;
    this.compactIfDue();
  }

  /** Lets the flush thread take the page faults of new memory. If that fails, they happen at first use. */
  touch(job: TouchJob): void {
    this.runInFlushThread(job).catch(() => {});
  }

  runInFlushThread<Job extends EngineJob>(job: Job): Promise<ResultOf<Job>> {
    const { threads, threadModule } = this.#options;
    return runJob((this.#flushThread ??= threads.start<EngineJob, EngineResult>(threadModule, 'flush')), job);
  }

  isLastLevelFree({ lower, upper }: KeyRange): boolean {
    if (this.#lastLevelOutput !== undefined && overlaps(this.#lastLevelOutput, lower, upper)) return false;
    return this.#manifest.state.version.isBottommost(LAST_LEVEL - 1, lower, upper);
  }

  /** Adds ingested files. If their range is not free, it deletes them and returns false. Requires: one call at a time. */
  async placeInLastLevel(files: readonly TableMeta[], range: KeyRange): Promise<boolean> {
    if (!this.isLastLevelFree(range)) {
      this.unlink(files.map(({ number }) => number));
      return false;
    }
    this.#placing = this.commit({ added: files.map((file) => placeAt(LAST_LEVEL, file)), removed: [] });
    await this.#placing.finally(() => (this.#placing = undefined));
    return true;
  }

  formatOf(level: number): TableFormat {
    const format = formatOfLevel(this.#options.format, level);
    if (format.blobs === undefined || this.#options.formats.isOn) return format;
    return { ...format, blobs: { ...format.blobs, isDryRun: true } };
  }

  takeNumbers(count: number): number {
    const first = this.#nextFileNumber;
    this.#nextFileNumber += count;
    return first;
  }

  /**
   * Makes an edit durable, then visible. If the disk is full it rejects, nothing has changed, and the tables made for
   * the edit are deleted; any other failure is final.
   */
  async commit(edit: VersionEdit): Promise<void> {
    if (this.#failure !== undefined) throw this.#failure;
    try {
      await this.#manifest.commit({ ...edit, nextFileNumber: this.#nextFileNumber });
    } catch (error) {
      if (isDiskFull(error)) {
        const leaving = new Set(edit.removed);
        this.unlink(edit.added.map(({ table }) => table.number).filter((number) => !leaving.has(number)));
        throw error;
      }
      this.#failure ??= manifestFailure(error);
      this.#options.onFatal(this.#failure);
      throw this.#failure;
    }
    for (const number of edit.removed) this.#damaged.delete(number);
    this.versions.install(this.#manifest.state.version);
    this.blobs.noteEdit(edit.removed, edit.oldestWal !== undefined);
    if (this.#manifest.state.version.tableCount >= MANY_TABLES) this.#options.formats.request();
    this.#pace();
    this.#options.onChange();
  }

  #pace(): void {
    // A sweep of the blob files goes at least at the pace of a level 0 that is due.
    const backlog = Math.max(this.level0Backlog, this.blobs.isSweeping ? this.#options.picker.level0Tables : 0);
    const usual = pacingOf(backlog, this.debtBytes, this.#options, this.stallingBacklog);
    const pacing = this.blobs.isBehind ? { ...usual, bytesPerSecond: 0, isUrgent: true } : usual;
    // A client waits for a manual compaction.
    this.compactors.pace(this.#manual ? { ...pacing, bytesPerSecond: 0 } : pacing);
  }

  /** Starts the most urgent compaction unless one runs. */
  compactIfDue(): void {
    if (this.#compacting !== undefined || this.#life.isOver || this.#manual || this.#failure !== undefined) return;
    if (this.#options.clock.monotonicUs() < this.#retryAtUs) return;
    const input = this.#pickerInput();
    // A damaged table may be dropped unread if everything it may have contained is dead.
    const dead = deadTables({ ...input, excluded: this.reserved });
    if (dead.length > 0) {
      this.#run(this.drop(dead));
      return;
    }
    const choice = pickCompaction(input);
    const step = choice === undefined || !this.#hasCollected ? this.blobs.step(input.excluded) : undefined;
    this.#hasCollected = step !== undefined;
    if (step !== undefined) this.#run(step);
    else if (choice !== undefined) this.#run(this.#compact(choice));
  }

  async #census(job: CensusJob): Promise<CensusResult> {
    const result = await runJob(this.compactors.yielding(), job);
    const { unreadable } = result;
    if (unreadable !== undefined) this.#judge(unreadable.table, new EngineError('corruption', unreadable.message));
    return result;
  }

  #pickerInput(): PickerInput {
    const pinned = this.#options.pinned();
    return {
      version: this.#manifest.state.version,
      options: this.#options.picker,
      cursors: this.#cursors,
      excluded: new Set([...this.reserved, ...this.#damaged]),
      marked: this.#marked,
      roomBytes: this.#options.roomBytes(),
      nowMs: this.#options.clock.wallMs(),
      oldestSnapshot: pinned[0],
    };
  }

  /** Runs one piece of compaction, then looks for the next. Never rejects. */
  #run(work: Promise<void>): void {
    this.#compacting = work
      .then(
        () => {
          this.#backoff.reset();
        },
        (error: unknown) => this.#noteFailure(error),
      )
      .finally(() => {
        this.#compacting = undefined;
        this.#options.onChange();
        this.compactIfDue();
      });
    this.#options.onChange();
  }

  #noteFailure(error: unknown): void {
    if (this.#life.isOver || this.#failure !== undefined) return;
    this.#retryAtUs = this.#options.clock.monotonicUs() + this.#backoff.next() * 1000;
    this.#options.log.error('a compaction failed; will retry', { cause: String(error) });
    this.#options.onFull(error);
  }

  /** Drops tables whose records are all dead, without reading them. */
  async drop(numbers: readonly number[]): Promise<void> {
    await this.commit({ added: [], removed: numbers });
  }

  async #compact(choice: Choice): Promise<void> {
    const tables = choice.runs.flat();
    const last = tables.at(-1);
    if (choice.inputLevel > 0 && choice.reason !== 'blob-files' && last !== undefined)
      this.#cursors[choice.inputLevel] = must(choice.runs[0], 'a compaction must have an input run').at(-1)?.upper;
    if (choice.outputLevel === LAST_LEVEL) {
      // The choice was made without the table that is being placed, so it has to be made again.
      if (this.#placing !== undefined) {
        await this.#placing;
        return;
      }
      this.#lastLevelOutput = boundsOf(tables);
    }
    for (const table of tables) this.busy.add(table.number);
    try {
      await (choice.move ? this.#move(choice) : this.#merge(choice));
    } finally {
      this.#lastLevelOutput = undefined;
      for (const table of tables) this.busy.delete(table.number);
    }
  }

  async #move({ runs, outputLevel }: Choice): Promise<void> {
    const table = must(runs[0]?.[0], 'a trivial move must have an SSTable');
    await this.commit({ added: [{ level: outputLevel, table }], removed: [table.number] });
    this.movedTables++;
  }

  async #merge(choice: Choice): Promise<void> {
    const { clock, log } = this.#options;
    const startUs = clock.monotonicUs();
    const records = choice.runs.flat().reduce((sum, table) => sum + table.records, 0);
    this.#pace();
    const result = await this.compactors.run(records, (thread) => runJob(thread, this.#jobFor(choice)));
    if (result.outcome === 'stopped') throw new EngineError('closed', 'the compaction was stopped');
    if (result.outcome === 'damaged') {
      this.#judge(result.damagedTable, new EngineError('corruption', result.message));
      return;
    }
    const removed = choice.runs.flat().map((table) => table.number);
    const added = result.added.map((wire) => placeAt(choice.outputLevel, fromWire(wire)));
    await this.commit({ added, removed });
    this.blobs.noteCompaction(result);
    const tookUs = clock.monotonicUs() - startUs;
    this.compactionCount++;
    this.compactionReadBytes += result.bytesRead;
    this.compactionWrittenBytes += result.bytesWritten;
    this.compactionMicroseconds += tookUs;
    log.debug('compacted', {
      reason: choice.reason,
      from: choice.inputLevel,
      to: choice.outputLevel,
      bytesRead: result.bytesRead,
      bytesWritten: result.bytesWritten,
      ms: Math.round(tookUs / 1000),
    });
  }

  /**
   * A compaction could not read this table: the second time it counts as damaged, since one bad transfer may happen.
   */
  #judge(number: number, error: EngineError): void {
    if (!this.#suspects.has(number)) {
      this.#suspects.add(number);
      throw error;
    }
    this.cache.quarantine(number, error);
    this.#noteDamage(number, error);
  }

  #jobFor(choice: Choice): CompactJob {
    const { directory, picker, clock, pinned, filterState, compactionBytesPerSecond } = this.#options;
    const sizes = outputSizesOf(choice, picker);
    return {
      kind: 'compact',
      directory,
      runs: choice.runs.map((run) => run.map(toWire)),
      bottommost: choice.bottommost,
      snapshots: pinned(),
      grandparents: choice.grandparents,
      ...sizes,
      firstNumber: this.takeNumbers(sizes.numbers),
      format: this.formatOf(choice.outputLevel),
      createdMs: clock.wallMs(),
      filterState: filterState(),
      emptiedFiles: this.blobs.emptiedFiles,
      bytesPerSecond: compactionBytesPerSecond,
      control: this.compactors.control,
    };
  }

  /**
   * Has these tables compacted when nothing is more urgent. Resolves when they are gone, or when no compaction can
   * start. Requires: one call at a time.
   */
  async compactTables(numbers: ReadonlySet<number>): Promise<void> {
    if (numbers.size === 0) return;
    this.#marked = numbers;
    this.compactIfDue();
    while (this.#compacting !== undefined && this.#tablesOf(numbers).length > 0) {
      await this.#compacting;
    }
    this.#marked = new Set();
  }

  /** Reads the records at these offsets of each table. Requires: a version with these tables is retained. */
  async sample(
    tables: readonly { readonly table: TableMeta; readonly offsets: readonly number[] }[],
  ): Promise<readonly (readonly SampledRecord[])[]> {
    const { directory, pinned, filterState } = this.#options;
    const { records } = await runJob(this.compactors.yielding(), {
      kind: 'sample',
      directory,
      tables: tables.map(({ table, offsets }) => ({ table: toWire(table), offsets })),
      snapshots: pinned(),
      filterState: filterState(),
    });
    return records;
  }

  /** Compacts everything, level by level. Rejects when a compaction fails. */
  async compactAll(): Promise<void> {
    this.#manual = true;
    this.#pace();
    try {
      for (let level = 0; level < LEVELS - 1; level++) {
        while (this.#compacting !== undefined) await this.#compacting;
        if (this.#life.isOver) return;
        const isLast = this.#manifest.state.version.levels.slice(level + 1).every((tables) => tables.length === 0);
        if (isLast && level > 0) break;
        const choice = pickWholeLevel(this.#pickerInput(), level);
        if (choice === undefined) continue;
        const work = this.#compact(choice);
        this.#run(work);
        await work;
      }
      await this.#collectAll();
    } finally {
      this.#manual = false;
      this.compactIfDue();
    }
  }

  async #collectAll(): Promise<void> {
    this.blobs.requestCensus();
    for (;;) {
      while (this.#compacting !== undefined) await this.#compacting;
      const step = this.#life.isOver ? undefined : this.blobs.step(this.#pickerInput().excluded, true);
      if (step === undefined) return;
      this.#run(step);
      await step;
    }
  }

  #noteDamage(number: number, error: EngineError): void {
    if (this.#damaged.has(number)) return;
    // Only readers of an old state can still meet a table that was dropped meanwhile.
    const isNamed = this.find(number) !== undefined;
    if (isNamed) this.#damaged.add(number);
    this.#options.log.error(
      'an SSTable is damaged; until it is repaired, this node returns an error for keys that it may contain',
      {
        table: tablePath(this.#options.directory, number),
        cause: error.message,
      },
    );
  }

  /** Deletes the files of tables that have no readers left; the next open deletes what remains. */
  unlink(numbers: readonly number[]): void {
    if (this.#life.isOver || numbers.length === 0) return;
    const { directory, log } = this.#options;
    const paths = numbers.map((number) => tablePath(directory, number));
    runJob(this.compactors.yielding(), { kind: 'remove', paths }).then(
      ({ left }) => {
        if (left.length > 0) log.warn('failed to remove some obsolete SSTables', { paths: left });
      },
      (error: unknown) =>
        log.debug('the job that removes obsolete SSTables did not complete', { cause: String(error) }),
    );
  }

  /** Cancels a running compaction, waits for running work, and closes threads, files and manifest. */
  async close(): Promise<void> {
    this.#life.end();
    this.compactors.cancel();
    await this.scrub.close();
    await this.#compacting;
    await Promise.all([this.#flushThread?.close(), this.compactors.close()]);
    this.cache.close();
    await this.#manifest.close();
  }
}
