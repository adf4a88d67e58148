/**
 * Adds sorted runs to the store as SSTables of the last level, past the WAL, the memtable and compaction.
 *
 * ```
 * prepare  find the conflicts; write the files; list the SSTable (pending-tables.ts); add it to the manifest, hidden
 * commit   write an ordinary batch with the commit record, from whose sequence on readers see the SSTable
 * settle   fsync the WAL, and take the SSTable off the list
 * ```
 *
 * So a run appears together with the caller's batch, for readers and after a crash.
 *
 * Invariant: an SSTable leaves the list after its commit record is fsynced, and before that record's memtable is flushed.
 * One that is abandoned leaves the manifest first.
 */

import { Lifetime } from '../../background/lifetime.ts';
import { assert, must } from '../../util/assert.ts';
import { type Clock, isDiskFull, type Log, type Timer, type Timers } from '../../env/env.ts';
import { fromWire } from '../compaction/table-wire.ts';
import type { Tree } from '../compaction/tree.ts';
import type { CursorState } from '../cursor/cursor-state.ts';
import { EngineError } from '../engine-error.ts';
import type { FormatSwitch } from '../format-switch.ts';
import type { WriteBatch } from '../log/write-batch.ts';
import { LAST_LEVEL, totalBytes } from '../manifest/version.ts';
import { type Batch, type Store, whenDurable } from '../store.ts';
import type { TableMeta } from '../table/format.ts';
import { Conflicts } from './conflicts.ts';
import { commitKey, encodeListed, INGESTING_VALUE, type PendingTable } from './pending-tables.ts';
import { RUN_NUMBERS } from './run-job.ts';
import { SortedRun } from './sorted-run.ts';

/** So many runs may exist at once, and together they take the memory of one memtable. */
const MAX_RUNS = 4;

/** The memory of unused runs is kept this long. */
const SPARE_MS = 10_000;

/** A run whose files are durable, but that no reader sees yet. It must be closed. */
export interface PreparedRun {
  /**
   * The indexes of the run's keys that have, or had, a put or a delete in the store. The set grows with later writes. A key
   * that has a value keeps it. The caller must put or delete each of the others, at the latest in the commit, because
   * compaction may already be dropping its tombstone.
   */
  readonly conflicts: ReadonlySet<number>;
  /** Adds the commit record to the batch, and calls `write`, which must write that batch or throw. */
  commit(batch: Batch, write: () => void): void;
  /** Abandons the run unless it was committed. */
  close(): void;
}

export interface IngestionOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly directory: string;
  readonly memtableBytes: number;
  readonly minIngestBytes: number;
  readonly store: Store & { setValue(name: string, value: Uint8Array): Promise<void> };
  readonly tree: Tree;
  readonly wal: { readonly liveBytes: number };
  readonly formats: FormatSwitch;
  /** A reader of the WAL would miss a run, so there are none while it is retained. */
  readonly retention: { readonly isOn: boolean };
  /** Returns the present state of the store, which must be released. */
  present(): CursorState;
  /** The keys of this SSTable have appeared. */
  onCommit(table: TableMeta): void;
  onFull(error: unknown): void;
}

export class Ingestion {
  committedRuns = 0;
  committedBytes = 0;
  readonly #options: IngestionOptions;
  readonly #watched = new Set<Conflicts>();
  readonly #spareRuns: SortedRun[] = [];
  #runsInUse = 0;
  #spareTimer: Timer | undefined;
  /** The last change of the list or of the last level. They run one at a time. */
  #lastChange: Promise<unknown> = Promise.resolve();
  #compacting: Promise<void> | undefined;
  readonly #life = new Lifetime();

  constructor(options: IngestionOptions) {
    this.#options = options;
  }

  /**
   * Returns an empty run, which must be given back, or undefined if there is no memory for one that could be ingested. A
   * caller's second run leaves enough for the first runs of others.
   */
  takeRun(isSecond = false): SortedRun | undefined {
    const { memtableBytes, minIngestBytes, retention } = this.#options;
    const capacity = Math.floor(memtableBytes / MAX_RUNS);
    if (minIngestBytes === 0 || capacity <= minIngestBytes || retention.isOn) return undefined;
    if (this.#runsInUse >= (isSecond ? MAX_RUNS / 2 : MAX_RUNS)) return undefined;
    this.#runsInUse++;
    return this.#spareRuns.pop() ?? new SortedRun(capacity);
  }

  giveBack(run: SortedRun): void {
    this.#runsInUse--;
    if (this.#life.isOver) return;
    run.count = 0;
    this.#spareRuns.push(run);
    this.#spareTimer?.cancel();
    this.#spareTimer = this.#life.after(this.#options.timers, SPARE_MS, () => void this.#spareRuns.splice(0));
  }

  /**
   * Resolves to undefined if the run cannot be ingested, or is not worth it. The caller then writes it in batches. Rejects
   * with an `EngineError` or a `DiskError`. Requires: the run does not change until the result is closed.
   */
  async prepare(run: SortedRun): Promise<PreparedRun | undefined> {
    const { store, tree, formats, minIngestBytes } = this.#options;
    if (run.byteLength < minIngestBytes || store.isFull || store.refusal !== undefined) return undefined;
    if (!tree.isLastLevelFree(run.bounds) || !formats.request()) return undefined;
    try {
      const prepared = await this.#attempt(run);
      if (prepared !== undefined || !this.#isNearlyEmpty) return prepared;
      // A store that was emptied has little but the tombstones of that, and they would hide every run.
      await (this.#compacting ??= store.compact().finally(() => (this.#compacting = undefined)));
      return await this.#attempt(run);
    } catch (error) {
      this.#checkOpen();
      if (isDiskFull(error)) this.#options.onFull(error);
      throw error;
    }
  }

  /** Must be called with each batch that is written. */
  wrote(batch: WriteBatch): void {
    if (this.#watched.size > 0) for (const conflicts of this.#watched) conflicts.wrote(batch);
  }

  /**
   * Settles the commits up to `sequence`, and removes abandoned SSTables. Their blob files are left to the collector.
   * Requires: the WAL is written up to `sequence`.
   */
  async settle(sequence: number): Promise<void> {
    const { store, tree } = this.#options;
    const isDue = ({ isAbandoned, visibleFrom }: PendingTable): boolean => isAbandoned || visibleFrom <= sequence;
    if (!tree.pending.listed.some(isDue)) return;
    await store.log.sync();
    await this.#inTurn(async () => {
      const due = tree.pending.listed.filter(isDue);
      if (due.length === 0) return;
      const abandoned = due.filter(({ isAbandoned, table }) => isAbandoned && tree.find(table.number) !== undefined);
      if (abandoned.length > 0) await tree.drop(abandoned.map(({ table }) => table.number));
      await this.#list(tree.pending.listed.filter((each) => !due.includes(each)));
      for (const each of due) each.isListed = false;
    });
  }

  /** If this fails, the next flush tries again. */
  settleInBackground(): void {
    const { store, log } = this.#options;
    const sequence = store.lastSequence;
    whenDurable(store, sequence)
      .then(() => (this.#life.isOver ? undefined : this.settle(sequence)))
      .catch((error: unknown) => log.debug('failed to settle an ingested SSTable', { cause: String(error) }));
  }

  async close(): Promise<void> {
    this.#life.end();
    await this.#lastChange;
  }

  /** Whether compacting everything costs less than writing one run. */
  get #isNearlyEmpty(): boolean {
    const { store, tree, wal, memtableBytes } = this.#options;
    return (
      store.refusal === undefined &&
      tree.versions.current.version.tables.bytes + wal.liveBytes < memtableBytes / MAX_RUNS
    );
  }

  async #attempt(run: SortedRun): Promise<PreparedRun | undefined> {
    this.#checkOpen();
    const { version } = this.#options.tree.versions.current;
    const state = this.#options.present();
    const conflicts = new Conflicts(run);
    let pending: PendingTable | undefined;
    this.#watched.add(conflicts);
    try {
      if (!(await conflicts.scan(state, version).finally(() => state.release()))) return undefined;
      const files = await this.#writeFiles(run);
      pending = await this.#inTurn(() => this.#place(files));
      return pending && this.#prepared(pending, conflicts, totalBytes(files));
    } finally {
      if (pending === undefined) this.#watched.delete(conflicts);
    }
  }

  async #writeFiles({ bytes, offsets, count }: SortedRun): Promise<TableMeta[]> {
    const { tree, directory, clock } = this.#options;
    this.#checkOpen();
    const { added } = await tree.runInFlushThread({
      kind: 'run',
      directory,
      bytes,
      offsets,
      count,
      firstNumber: tree.takeNumbers(RUN_NUMBERS),
      format: tree.formatOf(LAST_LEVEL),
      createdMs: clock.wallMs(),
    });
    return added.map(fromWire);
  }

  async #place(files: readonly TableMeta[]): Promise<PendingTable | undefined> {
    const { tree } = this.#options;
    const table = must(
      files.find(({ isBlobFile }) => isBlobFile !== true),
      'a run must have an SSTable',
    );
    const pending = tree.pending.add(table);
    let isPlaced = false;
    try {
      await this.#list(tree.pending.listed).catch((error: unknown) => {
        tree.unlink(files.map(({ number }) => number));
        throw error;
      });
      isPlaced = await tree.placeInLastLevel(files, table);
      return isPlaced ? pending : undefined;
    } finally {
      pending.isAbandoned = !isPlaced;
      if (!isPlaced) this.settleInBackground();
    }
  }

  #prepared(pending: PendingTable, conflicts: Conflicts, bytes: number): PreparedRun {
    return {
      conflicts: conflicts.indexes,
      commit: (batch, write) => {
        assert(this.#watched.delete(conflicts), 'a run must be committed at most once, and before it is closed');
        batch.delete(commitKey(pending.table.number));
        write();
        pending.visibleFrom = this.#options.store.lastSequence;
        this.committedRuns++;
        this.committedBytes += bytes;
        this.#options.onCommit(pending.table);
      },
      close: () => {
        this.#watched.delete(conflicts);
        pending.isAbandoned = pending.visibleFrom === Infinity;
        this.settleInBackground();
      },
    };
  }

  #list(tables: readonly PendingTable[]): Promise<void> {
    return this.#options.store.setValue(INGESTING_VALUE, encodeListed(tables.map(({ table }) => table.number)));
  }

  #inTurn<T>(change: () => Promise<T>): Promise<T> {
    const result = this.#lastChange.then(() => this.#checkOpen()).then(change);
    this.#lastChange = result.catch(() => {});
    return result;
  }

  #checkOpen(): void {
    if (this.#life.isOver) throw new EngineError('closed', 'the store was closed');
  }
}
