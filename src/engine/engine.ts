/**
 * The engine: the only entry point of this folder. It appends batches to the memtable, commits them through the WAL,
 * looks keys up, opens cursors, and turns memtables into tables.
 *
 * Invariants:
 * - Every record of a frozen memtable is older than every record of the next; those of tables are older still.
 * - `durableSequence ≤ lastSequence`; both only grow.
 * - A batch is in exactly one group of exactly one WAL, so it is there whole after a crash or not at all.
 * - What a snapshot or cursor can see survives flushes and compactions until it is released.
 */

import { assert, must } from '../util/assert.ts';
import { DiskError, isDiskFull } from '../env/env.ts';
import { GROUP_HEADER_BYTES } from './log/arena.ts';
import type { ArenaPool } from './memtable/arena-pool.ts';
import { writeCheckpoint } from './checkpoint.ts';
import { CursorState } from './cursor/cursor-state.ts';
import { StoreCursor } from './cursor/cursor.ts';
import { SparseRanges } from './cursor/sparse-ranges.ts';
import { DeadSpace } from './compaction/dead-space.ts';
import { DiskSpace } from './disk-space.ts';
import { EngineError } from './engine-error.ts';
import { FormatSwitch } from './format-switch.ts';
import { engineMetrics } from './metrics.ts';
import { openManifestOf, openStore, startGeneration } from './open.ts';
import type { OpenedStore } from './open.ts';
import { engineOptions } from './options.ts';
import type { EngineOpen, EngineOptions } from './options.ts';
import { FlushedMemtables } from './memtable/flushed.ts';
import { ExpectedHashes } from './memtable/expected-hashes.ts';
import { Flusher } from './memtable/flusher.ts';
import type { Generation } from './memtable/flusher.ts';
import { IdleSort } from './memtable/idle-sort.ts';
import type { HashSecret } from './memtable/key-hash.ts';
import { manifestFailure } from './manifest/manifest.ts';
import type { ManifestState, ManifestStore } from './manifest/manifest.ts';
import { MemoryAhead } from './memtable/memory-ahead.ts';
import { answer } from './memtable/memtable.ts';
import type { Memtable } from './memtable/memtable.ts';
import { Pins } from './pins.ts';
import { retain } from './retained-tables.ts';
import type {
  Batch,
  Cursor,
  CursorOptions,
  FsyncPolicy,
  Lookup,
  Refusal,
  RetainedTables,
  Snapshot,
  Store,
} from './store.ts';
import { Found, lookup } from './store.ts';
import { Ingestion } from './ingest/ingestion.ts';
import type { Version } from './manifest/version.ts';
import { discardSaved, replaceDamaged, type SavedTable, saveTable } from './compaction/saved-table.ts';
import { Tree } from './compaction/tree.ts';
import type { TableMeta } from './table/format.ts';
import { MAX_DEVICE_READS } from './table/open-files.ts';
import type { Wal, WalFile } from './log/wal.ts';
import { WriteBatch } from './log/write-batch.ts';
import { WalRetention } from './log/retention.ts';
import { Emitter } from '../util/emitter.ts';
import { stallOf } from './write-stall.ts';
import { loans } from '../util/loans.ts';
import { lendingMethods } from './lent-copies.ts';

/** How full a memtable is when the memory of the last flushed one is prepared for the next. */
const DROP_FLUSHED_PART = 3 / 4;

/** As a limit of sequences: the present. */
const PRESENT = Number.MAX_SAFE_INTEGER;

const CLOSING: Refusal = { code: 'closing', message: 'the store is closing' };
const DISK_FULL: Refusal = { code: 'disk-full', message: 'the disk is full' };
const OVERLOADED: Refusal = { code: 'overloaded', message: 'the disk cannot keep up with the writes' };
const LATE: Refusal = { code: 'overloaded', message: 'the disk has not finished an fsync for two seconds' };

export class Engine implements Store {
  lastSequence: number;
  writeCount = 0;
  writeDelayMs = 0;
  refusal: Refusal | undefined = undefined;
  readonly log: Store['log'];
  readonly formats: FormatSwitch;
  readonly ingestion: Ingestion;
  readonly retention: WalRetention;
  /** A listener may call `writeMark`. If it throws, the write fails. */
  readonly beforeWrite = new Emitter<[frees: boolean]>();
  isFull = false;
  readonly onFullChange = new Emitter();

  readonly #env: EngineOpen;
  readonly #options: EngineOptions;
  readonly #secret: HashSecret;
  readonly #pool: ArenaPool;
  readonly #flushed: FlushedMemtables;
  /** Size at which the memtable will soon need the memory of the one flushed before it. */
  readonly #dropFlushedBytes: number;
  readonly #expected = new ExpectedHashes();
  readonly #manifest: ManifestStore;
  readonly #wal: Wal;
  readonly #tree: Tree;
  readonly #flusher: Flusher;
  readonly #ahead: MemoryAhead;
  readonly #idleSort: IdleSort;
  /** Memtables on their way to tables, oldest first. */
  readonly #frozen: readonly Generation[];
  #memtable: Memtable;
  #walFile: WalFile;
  #turnEndAsked = false;
  /** The sequence of the last mark, or -1. */
  #markSequence = -1;
  readonly #turnEnd = (): void => this.flushGroup();
  readonly #listeners = new Set<() => void>();
  readonly #pins = new Pins();
  readonly #pinned = (): number[] => this.#pins.sequences();
  /** The sparse ranges of ordinary cursors, and of those that skip the caller's tombstones too. */
  readonly #sparse: SparseRanges;
  readonly #sparseOfCaller: SparseRanges;
  /** Sequences at which a `getAt` has missed, for the `fetch` that follows. */
  readonly #missedAt = new Set<number>();
  readonly #space: DiskSpace;
  readonly #deadSpace: DeadSpace;
  #stallStartUs = 0;
  #stallUs = 0;
  #userBytes = 0;
  #closing: Promise<void> | undefined;

  /** Opens the store in `directory`. Rejects with an `EngineError` or a `DiskError`. */
  static async open(env: EngineOpen): Promise<Engine> {
    const options = engineOptions(env.options);
    return new Engine(env, options, await openStore(env, options));
  }

  private constructor(env: EngineOpen, options: EngineOptions, opened: OpenedStore) {
    const { wal, manifest, generations } = opened;
    if (loans.areOverwritten) Object.assign(this, lendingMethods(this, env.timers));
    this.#env = env;
    this.#options = options;
    this.#secret = opened.secret;
    this.#pool = opened.pool;
    this.#flushed = new FlushedMemtables(opened.pool, env.timers);
    this.#dropFlushedBytes = options.memtableBytes * DROP_FLUSHED_PART;
    this.#manifest = manifest;
    this.formats = new FormatSwitch(manifest);
    const sparse = {
      limits: options.sparse,
      arena: () => this.#memtable.arena,
      hasReaders: () => this.#pins.count > 0,
    };
    this.#sparse = new SparseRanges(sparse);
    this.#sparseOfCaller = new SparseRanges({ ...sparse, isTombstone: env.hooks?.isTombstone });
    this.#wal = this.log = wal;
    wal.onDurable.listen(() => this.#announce());
    wal.onLate.listen(() => this.#weigh());
    this.lastSequence = wal.durableSequence;
    const onChange = (): void => this.#weigh();
    this.retention = new WalRetention({
      ...env,
      reserveBytes: options.diskReserveBytes,
      values: this,
      live: () => [...this.#frozen.map(({ walFile }) => walFile), this.#walFile],
    });
    this.#space = new DiskSpace({
      ...env,
      reserveBytes: options.diskReserveBytes,
      lentPart: options.lentReservePart,
      isFlushing: () => this.#frozen.length > 0,
      keepSpare: () => wal.keepSpare(),
      flush: () => this.flush(),
      onChange: () => {
        const wasFull = this.isFull;
        this.isFull = this.#space.isFull;
        wal.keepLittle(this.isFull);
        if (!this.#space.isExhausted) this.#flusher.retry();
        if (this.isFull && !wasFull) void this.retention.makeRoom(() => this.isFull);
        this.#weigh();
        if (this.isFull !== wasFull) this.onFullChange.emit();
      },
    });
    const onFull = (error: unknown): void => this.#space.noteFull(error);
    wal.onFull.listen(onFull);
    this.#tree = new Tree({
      ...options,
      roomBytes: () => this.#space.roomBytes,
      disk: env.disk,
      threads: env.threads,
      clock: env.clock,
      timers: env.timers,
      log: env.log,
      directory: env.directory,
      manifest,
      formats: this.formats,
      pendingTables: opened.pendingTables,
      threadModule: env.rules?.moduleUrl ?? DEFAULT_THREAD_MODULE,
      filterState: () => env.rules?.filterState?.(),
      prefix: env.rules?.prefix,
      pinned: this.#pinned,
      onChange,
      onFull,
      onFatal: (error) => this.#fail(error),
    });
    this.ingestion = new Ingestion({
      ...env,
      ...options,
      store: this,
      wal,
      tree: this.#tree,
      formats: this.formats,
      retention: this.retention,
      present: () => this.#stateAt(this.lastSequence),
      onCommit: (table) => this.#forgetContent(table),
      onFull,
    });
    this.#flusher = new Flusher({
      beforeFlush: ({ arena }) => {
        const settled = this.ingestion.settle(arena.lastSequence);
        return this.retention.isOn ? settled.then(() => this.retention.save(arena)) : settled;
      },
      tree: this.#tree,
      wal,
      timers: env.timers,
      log: env.log,
      onFlushed: (memtable) => this.#flushed.add(memtable),
      onChange,
      onFull,
    });
    this.#frozen = this.#flusher.queue;
    const active = must(generations.at(-1), 'the engine must have an active memtable');
    this.#memtable = active.memtable;
    this.#walFile = active.walFile;
    this.#ahead = new MemoryAhead((job) => this.#tree.touch(job));
    this.#ahead.begin(active.memtable.arena.buffer, options.memtableBytes, false);
    for (const frozen of generations.slice(0, -1)) this.#flusher.add(frozen);
    this.#deadSpace = new DeadSpace({
      timers: env.timers,
      log: env.log,
      options: options.reclaim,
      tree: this.#tree,
      writtenBytes: () => this.#userBytes,
      oldestSnapshot: () => this.#pins.sequences()[0],
      isInMemtable: (key, limit) =>
        this.#memtablesUpTo(limit).some((each) => each.getAt(limit, key, key.length, new Found()) !== answer.UNKNOWN),
      filterAwaitsFlush: () => env.rules?.filterAwaitsFlush?.() === true,
      flush: () => this.flush(),
    });
    this.#idleSort = new IdleSort({
      timers: env.timers,
      memtable: () => this.#memtable,
      writeCount: () => this.writeCount,
      pinned: this.#pinned,
    });
    this.#idleSort.watch();
    this.#space.start();
    this.ingestion.settleInBackground();
    this.#tree.compactIfDue();
  }

  get durableSequence(): number {
    return this.#wal.durableSequence;
  }

  /** Identifies the lookup's or cursor's read that has been at the device for the longest, if there is one. */
  get oldestRead(): number | undefined {
    return this.#tree.cache.oldestRead;
  }

  /** Whether writes are refused until an overdue fsync of the WAL ends. */
  get isLogBlocked(): boolean {
    return this.#wal.isLate;
  }

  get(key: Uint8Array, keyLength: number, found: Found, headerOnly = false): Lookup {
    found.omitted = 0;
    const memtable = this.#memtable;
    const hash = memtable.hash(key, 0, keyLength);
    const first = memtable.getHashed(hash, key, keyLength, found);
    if (first !== answer.UNKNOWN) return first;
    return this.#getOlder(hash, key, keyLength, found, headerOnly);
  }

  /** Looks the key up where the active memtable has nothing. All memtables use the same hash. */
  #getOlder(hash: number, key: Uint8Array, keyLength: number, found: Found, headerOnly: boolean): Lookup {
    const frozen = this.#frozen;
    for (let i = frozen.length - 1; i >= 0; i--) {
      const older = (frozen[i] as Generation).memtable.getHashed(hash, key, keyLength, found);
      if (older !== answer.UNKNOWN) return older;
    }
    const flushed = this.#flushed.newest;
    const said = flushed === undefined ? answer.UNKNOWN : flushed.getHashed(hash, key, keyLength, found);
    found.sequence = 0;
    if (said !== answer.UNKNOWN) return said;
    return this.#tree.versions.current.get(key, keyLength, PRESENT, found, headerOnly);
  }

  getAt(snapshot: Snapshot, key: Uint8Array, keyLength: number, found: Found, headerOnly = false): Lookup {
    found.omitted = 0;
    const limit = snapshot.sequence;
    const first = this.#memtable.getAt(limit, key, keyLength, found);
    if (first !== answer.UNKNOWN) return first;
    const frozen = this.#frozen;
    for (let i = frozen.length - 1; i >= 0; i--) {
      const older = (frozen[i] as Generation).memtable.getAt(limit, key, keyLength, found);
      if (older !== answer.UNKNOWN) return older;
    }
    found.sequence = 0;
    const said = this.#tree.versions.current.get(key, keyLength, limit, found, headerOnly);
    if (said === lookup.MISS) this.#missedAt.add(limit);
    return said;
  }

  async fetch(key: Uint8Array, headerOnly = false): Promise<void> {
    const limits = [...this.#missedAt];
    // Even an empty set allocates when it is cleared.
    if (limits.length > 0) this.#missedAt.clear();
    const { versions } = this.#tree;
    const reader = versions.retain();
    try {
      await reader.fetch(key, PRESENT, headerOnly);
      for (const limit of limits) await reader.fetch(key, limit, headerOnly);
    } finally {
      versions.release(reader);
    }
  }

  /** Whether a few reads wait for the device, so that it has room for many more. Reading ahead is then worthwhile. */
  get wantsReadAhead(): boolean {
    const loads = this.#tree.cache.loadCount;
    return loads > 0 && loads < MAX_DEVICE_READS / 4;
  }

  /** The part of the index cache's present limit that holds nothing. */
  get spareIndexCacheBytes(): number {
    const { budgetBytes, bytes } = this.#tree.cache.indexes;
    return Math.max(0, budgetBytes - bytes);
  }

  /** Limits the block cache and the index cache to this part of their configured sizes. */
  scaleCaches(part: number): void {
    const { blocks, indexes } = this.#tree.cache;
    blocks.resize(part * this.#options.blockCacheBytes);
    indexes.resize(part * this.#options.indexCacheBytes);
  }

  expect(bytes: Uint8Array, keyLength: number, start = 0): void {
    this.#expected.add(this.#memtable.hash(bytes, start, keyLength));
  }

  touchExpected(): void {
    const expected = this.#expected;
    if (this.#memtable.touch(expected)) {
      const older = this.#frozen.at(-1)?.memtable ?? this.#flushed.newest;
      older?.touch(expected);
    }
    expected.clear();
  }

  keepFound(): () => void {
    const blocks = this.#tree.cache.blocks;
    const flushed = this.#flushed;
    blocks.keep();
    flushed.keep();
    let isKept = true;
    return () => {
      if (!isKept) return;
      isKept = false;
      blocks.unkeep();
      flushed.unkeep();
    };
  }

  get keptBytes(): number {
    return this.#flushed.keptBytes + this.#tree.cache.blocks.keptBytes;
  }

  newBatch(): Batch {
    return new WriteBatch();
  }

  write(batch: Batch, frees = false): number {
    if (this.beforeWrite.isHeard) this.beforeWrite.emit(frees);
    return this.#append(batch, frees);
  }

  /** Puts a record that divides the WAL: no later write replaces a record before it. */
  writeMark(key: Uint8Array, value: Uint8Array, frees: boolean): void {
    const batch = new WriteBatch();
    batch.put(key, value);
    this.#markSequence = this.#append(batch, frees);
  }

  #append(batch: Batch, frees: boolean): number {
    const { refusal } = this;
    if (refusal !== undefined && !(frees && this.#frees(refusal, batch.byteLength))) this.#refuse(refusal);
    assert(batch instanceof WriteBatch, 'the batch must come from newBatch()');
    if (batch.count === 0) return this.lastSequence;
    if (!this.#memtable.hasRoom(batch.byteLength, batch.count)) this.#makeRoom(batch);
    const memtable = this.#memtable;
    const end = memtable.arena.end + GROUP_HEADER_BYTES + batch.byteLength;
    if (end > this.#walFile.secured) this.#secure(end);
    if (end > this.#ahead.due) this.#ahead.goOn(end);
    this.lastSequence += memtable.append(batch, Math.max(this.#pins.newest, this.#markSequence));
    this.#noteWritten(batch);
    this.writeCount++;
    this.#userBytes += batch.byteLength;
    if (!this.#turnEndAsked) {
      this.#turnEndAsked = true;
      this.#env.timers.atTickEnd(this.#turnEnd);
    }
    return this.lastSequence;
  }

  #noteWritten(batch: WriteBatch): void {
    this.ingestion.wrote(batch);
    if (this.#sparse.count > 0) this.#sparse.wrote(batch, this.lastSequence);
    if (this.#sparseOfCaller.count > 0) this.#sparseOfCaller.wrote(batch, this.lastSequence);
  }

  /** Whether this many bytes may be written although the disk is full, since they free space. */
  #frees({ code }: Refusal, bytes: number): boolean {
    return code === 'disk-full' && this.#space.takesFromReserve(bytes);
  }

  #refuse(refusal: Refusal): never {
    throw new EngineError(refusal.code === 'closing' ? 'closed' : 'refused', refusal.message);
  }

  /** Freezes the memtable and starts one that takes this batch. */
  #makeRoom(batch: WriteBatch): void {
    if (this.#memtable.arena.recordCount > 0) this.#freeze(batch.byteLength);
  }

  /** If this throws because the disk is full, nothing has changed. */
  #freeze(nextBatchBytes: number): void {
    this.#onDisk(() => this.#wal.prepare());
    this.#appendFreezeRecords();
    this.#wal.endFile();
    const frozen: Generation = { memtable: this.#memtable, walFile: this.#walFile };
    const isNew = this.#pool.isEmpty;
    const next = startGeneration({
      wal: this.#wal,
      pool: this.#pool,
      options: this.#options,
      secret: this.#secret,
      random: this.#env.random,
      number: this.#memtable.arena.number + 1,
      firstSequence: this.lastSequence + 1,
      firstBatchBytes: nextBatchBytes,
      expectedKeys: this.#memtable.keyCount,
    });
    this.#memtable = next.memtable;
    this.#walFile = next.walFile;
    if (isNew) this.#ahead.begin(next.memtable.arena.buffer, this.#options.memtableBytes, true);
    else this.#ahead.end();
    this.#flusher.add(frozen);
    this.#weigh();
  }

  #appendFreezeRecords(): void {
    const hooks = this.#env.hooks;
    if (hooks?.onFreeze === undefined) return;
    const batch = new WriteBatch();
    hooks.onFreeze(batch);
    if (batch.count === 0) return;
    this.#secure(this.#memtable.arena.end + GROUP_HEADER_BYTES + batch.byteLength);
    this.#memtable.append(batch);
    this.lastSequence += batch.count;
    this.#noteWritten(batch);
  }

  #secure(end: number): void {
    this.#onDisk(() => this.#wal.secure(this.#walFile, end));
  }

  /** Runs the preparation of a write; a lack of space or descriptors becomes a refusal, and any other error the end. */
  #onDisk(prepare: () => void): void {
    try {
      prepare();
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      if (error.code === 'EMFILE') throw new EngineError('refused', `too many open files: ${error.message}`, error);
      const isFull = error.code === 'ENOSPC';
      if (isFull) this.#space.noteFull(error);
      else this.#fail(new EngineError('io', `the WAL cannot be written: ${error.message}`, error));
      throw new EngineError('refused', `the disk ${isFull ? 'is full' : 'has failed'}: ${error.message}`, error);
    }
  }

  /**
   * Writes this tick's WAL group now rather than at the end of the tick. Unless fsync is `always`, its records may be
   * acknowledged when this returns.
   */
  flushGroup(): void {
    this.#turnEndAsked = false;
    this.#wal.endGroup();
    this.#idleSort.watch();
    this.#space.noteWritten(this.#userBytes);
    if (this.#memtable.arena.end > this.#dropFlushedBytes) this.#flushed.dropNewest();
  }

  #announce(): void {
    for (const listener of this.#listeners) listener();
  }

  onDurable(listener: () => void): () => void {
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }

  setFsyncPolicy(policy: FsyncPolicy): void {
    this.#wal.setPolicy(policy);
  }

  cursor(options: CursorOptions): Cursor {
    const limit = options.snapshot?.sequence ?? this.lastSequence;
    return new StoreCursor(this.#stateAt(limit), options, {
      ranges: options.skipsTombstones === true ? this.#sparseOfCaller : this.#sparse,
      opened: limit === this.lastSequence ? this.#memtable.arena.place() : undefined,
    });
  }

  #stateAt(limit: number): CursorState {
    const memtables = this.#memtablesUpTo(limit);
    const { versions } = this.#tree;
    const tables = versions.retain();
    this.#pins.add(limit);
    for (const memtable of memtables) memtable.readers++;
    return new CursorState({
      memtables,
      tables,
      limit,
      pinned: this.#pinned,
      timers: this.#env.timers,
      onRelease: () => {
        this.#pins.remove(limit);
        versions.release(tables);
        for (const memtable of memtables) {
          memtable.readers--;
          this.#flushed.reclaim(memtable);
        }
      },
    });
  }

  /** Memtables with records that `limit` may see, newest first. */
  #memtablesUpTo(limit: number): Memtable[] {
    const memtables = [this.#memtable];
    for (let i = this.#frozen.length - 1; i >= 0; i--) memtables.push((this.#frozen[i] as Generation).memtable);
    return memtables.filter((memtable) => memtable.firstSequence <= limit);
  }

  snapshot(): Snapshot {
    const sequence = this.lastSequence;
    this.#pins.add(sequence);
    let released = false;
    const release = (): void => {
      if (!released) this.#pins.remove(sequence);
      released = true;
    };
    return { sequence, release };
  }

  /** A small named value that survives with the data, as of the last change that is durable. */
  getValue(name: string): Uint8Array | undefined {
    return this.#manifest.getValue(name);
  }

  /**
   * Sets a named value (at most 1 MiB); durable once resolved. Rejects with a `DiskError` ENOSPC when the disk is full: it
   * may be tried again. Any other rejection is final, as for a change of the tables, and `onFatal` is called.
   */
  async setValue(name: string, value: Uint8Array): Promise<void> {
    try {
      await this.#manifest.setValue(name, value);
    } catch (error) {
      if (!isDiskFull(error) && this.#closing === undefined) this.#fail(manifestFailure(error));
      throw error;
    }
  }

  setValueNow(name: string, value: Uint8Array): boolean {
    return this.#closing === undefined && this.#manifest.setValueNow(name, value);
  }

  async flush(): Promise<void> {
    if (this.#memtable.arena.recordCount > 0) this.#freeze(0);
    this.flushGroup();
    await this.#flusher.drained();
    this.#flushed.dropNewest();
  }

  /** Tables that were found to be damaged. Keys that they may hold answer an error. */
  get damagedTables(): readonly TableMeta[] {
    return this.#tree.damagedTables;
  }

  /** Reads every table at once, to find damaged ones; otherwise that takes days (compaction/scrub.ts). */
  scrub(): Promise<void> {
    return this.#tree.scrub.all();
  }

  /** Copies what can be read of a damaged table: see `saveTable`. */
  salvage(table: number): Promise<SavedTable | undefined> {
    return this.#closing === undefined ? saveTable(this.#tree, table, this.#env) : Promise.resolve(undefined);
  }

  /** If `replaces` is false, the salvaged copy is discarded and the table stays as it is. */
  async endSalvage(saved: SavedTable, replaces: boolean): Promise<void> {
    if (!replaces) discardSaved(this.#tree, saved);
    else await replaceDamaged(this.#tree, saved);
    this.#forgetContent();
  }

  /** Drops what is cached about keys that have changed without a write: those in the range of `table`, or any. */
  #forgetContent(table?: TableMeta): void {
    this.#flushed.dropNewest();
    this.#sparse.clear(table);
    this.#sparseOfCaller.clear(table);
  }

  async compact(): Promise<void> {
    await this.flush();
    await this.#tree.compactAll();
  }

  async checkpoint(target: string): Promise<void> {
    const { version, state, release } = await this.#retainFlushed();
    try {
      await writeCheckpoint({
        disk: this.#env.disk,
        timers: this.#env.timers,
        directory: this.#env.directory,
        target,
        version,
        state,
        values: this.#copiedValues(),
        openManifest: openManifestOf(this.#env),
      });
    } finally {
      release();
    }
  }

  async retainTables(): Promise<RetainedTables> {
    const { version, release } = await this.#retainFlushed();
    return retain(this.#env.disk, this.#env.directory, version, release);
  }

  /** Flushes, and retains the tables with exactly what was written before the call. */
  async #retainFlushed(): Promise<{ version: Version; state: ManifestState; release: () => void }> {
    // The snapshot keeps the SSTables that are ingested meanwhile apart from the others.
    const snapshot = this.snapshot();
    try {
      // What is written while the flush runs is in a later memtable, which cannot be a table yet when the flush is over.
      await this.flush();
      const { versions } = this.#tree;
      const { state } = this.#manifest;
      const reader = versions.retain();
      return { version: reader.visibleAt(state.flushedSequence), state, release: () => versions.release(reader) };
    } finally {
      snapshot.release();
    }
  }

  #copiedValues(): Map<string, Uint8Array> {
    const values = new Map<string, Uint8Array>();
    for (const name of this.#env.copiedValues ?? []) {
      const value = this.#manifest.getValue(name);
      if (value !== undefined) values.set(name, value);
    }
    return values;
  }

  /** Decides again whether, and how fast, writes are accepted. */
  #weigh(): void {
    // Next to a damaged table part of level 0 has to stay: holding writers back for that would not help.
    // On a full disk, compaction may be waiting for the very deletions that it would hold back.
    const { stallingBacklog, debtBytes } = this.isFull ? { stallingBacklog: 0, debtBytes: 0 } : this.#tree;
    const { delayMs, stop } = stallOf(this.#frozen.length, stallingBacklog, debtBytes, this.#options.stall);
    const nowUs = this.#env.clock.monotonicUs();
    if (this.#isHeld) this.#stallUs += nowUs - this.#stallStartUs;
    this.#stallStartUs = nowUs;
    this.writeDelayMs = delayMs;
    if (this.#closing !== undefined) this.refusal = CLOSING;
    else if (this.#space.isExhausted) this.refusal = DISK_FULL;
    else if (this.#wal.isLate) this.refusal = LATE;
    else this.refusal = stop ? OVERLOADED : undefined;
  }

  /** Whether writers wait for the disk. */
  get #isHeld(): boolean {
    return this.writeDelayMs > 0 || this.refusal?.code === 'overloaded';
  }

  /** The manifest can no longer be changed: as after a failed WAL write, nothing is acknowledged any more. */
  #fail(error: EngineError): void {
    if (this.#wal.failure !== undefined) return;
    this.#wal.stop(error);
    this.#env.onFatal?.(error);
  }

  close(): Promise<void> {
    this.#closing ??= this.#closeAll();
    return this.#closing;
  }

  async #closeAll(): Promise<void> {
    this.#space.close();
    this.#deadSpace.close();
    this.#idleSort.close();
    this.retention.close();
    this.refusal = CLOSING;
    try {
      await this.#flushForClose();
      await this.#flusher.close();
      await this.ingestion.close();
      await this.#tree.close();
    } finally {
      await this.#wal.close();
    }
  }

  /** Whatever is not flushed is in the WAL, so a failure here only makes the next open slower. */
  async #flushForClose(): Promise<void> {
    if (this.#wal.failure !== undefined || this.#space.isFull) return;
    try {
      if (this.#memtable.arena.end > this.#options.closeFlushBytes) await this.flush();
      else await this.#flusher.drained();
    } catch (error) {
      this.#env.log.warn('failed to flush a memtable at shutdown; the next start recovers it from the WAL', {
        cause: String(error),
      });
    }
  }

  metrics(): Readonly<Record<string, number>> {
    const since = this.#isHeld ? this.#env.clock.monotonicUs() - this.#stallStartUs : 0;
    return engineMetrics({
      tree: this.#tree,
      ingestion: this.ingestion,
      wal: this.#wal,
      frozen: this.#frozen,
      memtable: this.#memtable,
      sparse: [this.#sparse, this.#sparseOfCaller],
      userBytes: this.#userBytes,
      stallUs: this.#stallUs + since,
      writeDelayMs: this.writeDelayMs,
      pins: this.#pins.count,
      lastSequence: this.lastSequence,
      deadBytes: this.#deadSpace.deadBytes,
      diskNeededBytes: this.diskNeededBytes,
      diskFillRate: this.#space.trend.bytesPerSecond,
    });
  }

  get takesOnlyDeletions(): boolean {
    return this.refusal === DISK_FULL && this.#space.takesDeletions;
  }

  /** The disk is not full while this much of it is free. */
  get diskNeededBytes(): number {
    return this.#space.neededBytes;
  }
}

/** The module beside this one, built or not. */
const DEFAULT_THREAD_MODULE = import.meta.url.replace(/engine(\.\w+)$/, 'engine-thread$1');
