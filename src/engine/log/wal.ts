/**
 * The WAL: writes the groups of the arenas to files, and knows up to which sequence writes may be acknowledged. The
 * format of a file is that of the arena (arena.ts).
 *
 * Files are reused under the same name (`wal-0000.log`, …): once its memtable is flushed, the next memtable
 * overwrites the file from the start. So usually a write changes neither the length nor the blocks of a file, and an
 * fdatasync has no journal to wait for (measured: ten times faster). A file that is still growing is extended with
 * zeros a chunk ahead, which also detects a full disk before anything is applied.
 *
 * `always`: one commit at a time writes and syncs everything that has gathered; meanwhile the next group grows.
 * `everysec`: the group is written when the tick ends, and synced in the background every second. A sync that takes
 * more than two seconds is late, and the caller delays writers until it is done. `no`: only written.
 *
 * Invariants:
 * - Bytes are written to a file in order; `durable ≤ written ≤ secured`.
 * - `durableSequence` never exceeds what is written (synced, under `always`), and grows in order.
 * - After a failed write or sync nothing is written, synced or acknowledged any more.
 */

import { assert, must } from '../../util/assert.ts';
import type { Clock, Disk, DiskFile, Log, Timer, Timers } from '../../env/env.ts';
import { DiskError } from '../../env/env.ts';
import type { Arena } from './arena.ts';
import { groupFlag } from './arena.ts';
import { EngineError } from '../engine-error.ts';
import type { FsyncPolicy } from '../store.ts';
import { Emitter } from '../../util/emitter.ts';

/** Zeros written ahead of the groups, at most; for small memtables less. */
const EXTENSION_BYTES = 1 << 20;
const MIN_EXTENSION_BYTES = 1 << 12;
const FULL_EXTENSION_BYTES = 1 << 16;

const PAGE_BYTES = 4096;

/**
 * A write to a part of a page that is not in the page cache waits until the device has read that page. So the old
 * contents of a reused file are prefetched, between one and two steps ahead of the writes.
 */
const PREFETCH_STEP_BYTES = 256 * 1024;

/** Unused files kept for later memtables; more are deleted. */
const MAX_FREE_FILES = 3;

/**
 * A memtable that was flushed with less than this part of its room in use says that little is written now. Then no room is
 * kept: after much was deleted the files would be larger than the data.
 */
const IDLE_PART = 1 / 16;

const SYNC_INTERVAL_MS = 1000;

/**
 * Writers wait for a background sync that takes longer, as in Redis, so that the loss in a power failure is bounded.
 */
const LATE_SYNC_US = 2_000_000;

export class WalFile {
  readonly file: DiskFile;
  readonly arena: Arena;
  /** Offset up to which the file was written to the operating system. */
  written = 0;
  /** Offset up to which it was synced. */
  durable = 0;
  /** Length of the file, all of it allocated on the disk. */
  secured: number;
  /** Offset up to which it was prefetched. */
  prefetched = 0;

  constructor(file: DiskFile, arena: Arena, secured: number) {
    this.file = file;
    this.arena = arena;
    this.secured = secured;
  }
}

/** A closed group on its way to the disk. */
type Segment = { readonly walFile: WalFile; readonly end: number; readonly lastSequence: number };

export type WalOptions = {
  readonly disk: Disk;
  readonly clock: Clock;
  readonly timers: Timers;
  readonly log: Log;
  readonly directory: string;
  readonly policy: FsyncPolicy;
  /** A longer file is cut to this length when it is freed. */
  readonly fileBytes: number;
  /** Called once, when the disk has failed for good. */
  readonly onFatal: (error: EngineError) => void;
};

export class Wal {
  durableSequence: number;
  /** Called whenever `durableSequence` has grown. */
  readonly onDurable = new Emitter();
  /** `everysec`: the running sync takes too long. */
  isLate = false;
  /** Called whenever `isLate` has changed. */
  readonly onLate = new Emitter();
  #keepsLittle = false;
  /** A group was written with the last of the space. */
  readonly onFull = new Emitter<[error: DiskError]>();
  /** Set once the disk has failed for good. */
  failure: EngineError | undefined = undefined;
  /** Counters for metrics. */
  groupCount = 0;
  writtenBytes = 0;
  syncCount = 0;
  syncMicroseconds = 0;
  syncMaxMicroseconds = 0;
  lateSyncCount = 0;

  readonly #options: WalOptions;
  readonly #zeros: Uint8Array;
  #policy: FsyncPolicy;
  /** Files of memtables that are not tables yet, oldest first; the last one is written to. */
  readonly #live: WalFile[] = [];
  readonly #free: DiskFile[] = [];
  readonly #taken = new Set<string>();
  /** The file that was created last, as long as its name is not durable. */
  #newFile: DiskFile | undefined;
  #queue: Segment[] = [];
  #writeWaiters: { walFile: WalFile; resolve: () => void; reject: (error: unknown) => void }[] = [];
  #commit: Promise<void> | undefined;
  #sync: Promise<void> | undefined;
  #syncStartUs = 0;
  #timer: Timer | undefined;

  constructor(options: WalOptions, lastSequence: number) {
    this.#options = options;
    const extension = Math.min(EXTENSION_BYTES, Math.max(MIN_EXTENSION_BYTES, options.fileBytes));
    this.#zeros = new Uint8Array(extension & ~3);
    this.#policy = options.policy;
    this.durableSequence = lastSequence;
    this.#timer = options.timers.every(SYNC_INTERVAL_MS, () => this.#eachSecond());
  }

  get liveBytes(): number {
    let bytes = 0;
    for (const walFile of this.#live) bytes += walFile.arena.end;
    return bytes;
  }

  /** Adds a file that recovery has read; its records are already durable. */
  adopt(file: DiskFile, arena: Arena): WalFile {
    const walFile = new WalFile(file, arena, file.size());
    walFile.written = arena.end;
    walFile.durable = arena.end;
    this.#live.push(walFile);
    this.#taken.add(file.path);
    return walFile;
  }

  /** Adds a file without live records. */
  adoptFree(file: DiskFile): void {
    this.#taken.add(file.path);
    this.#free.push(file);
  }

  /** Makes sure that there is a file for `start`. Throws a `DiskError`; then nothing has changed. */
  prepare(): void {
    const { disk, directory } = this.#options;
    if (this.#free.length === 0) this.#createFree();
    const current = this.#live.at(-1);
    if (current !== undefined && this.#isIdle(current)) {
      this.#free.sort((a, b) => b.size() - a.size());
      this.#shorten(must(this.#free.at(-1), 'a free WAL file must exist'));
    }
    if (this.#newFile !== undefined) disk.syncDirectory(directory);
    this.#newFile = undefined;
  }

  #createFree(): DiskFile {
    const { disk, directory } = this.#options;
    let slot = 0;
    while (this.#taken.has(walPath(directory, slot))) slot++;
    const file = disk.open(walPath(directory, slot), 'create');
    this.#free.push(file);
    this.#taken.add(file.path);
    this.#newFile = file;
    return file;
  }

  /** Makes the name of a spare file durable before it is needed. If that fails or takes too long, `prepare` does it. */
  async #syncName(file: DiskFile): Promise<void> {
    const { disk, directory, log } = this.#options;
    try {
      if (disk.syncDirectoryInBackground === undefined) disk.syncDirectory(directory);
      else await disk.syncDirectoryInBackground(directory);
      if (this.#newFile === file) this.#newFile = undefined;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      log.debug('failed to sync the directory after creating a spare WAL file', { cause: String(error) });
    }
  }

  /** Starts the file of a new memtable. Requires: `prepare` before. */
  start(arena: Arena): WalFile {
    const file = must(this.#free.pop(), 'the next WAL file must have been prepared');
    arena.writeHeader();
    const walFile = new WalFile(file, arena, file.size());
    this.#live.push(walFile);
    return walFile;
  }

  /** Makes sure that the file is allocated up to `end`. Throws a `DiskError`; then nothing has changed. */
  secure(walFile: WalFile, end: number): void {
    const zeros = this.#extension;
    while (walFile.secured < end) {
      walFile.file.writeSync(zeros, walFile.secured);
      walFile.secured += zeros.length;
    }
  }

  /** The memtable of this file is flushed, durably: the file may be overwritten. */
  release(walFile: WalFile): void {
    assert(
      this.#live[0] === walFile && this.#live.length > 1,
      'WAL files must be released in order, and never the current one',
    );
    this.#live.shift();
    const { fileBytes, log } = this.#options;
    const file = walFile.file;
    try {
      if (this.#keepsLittle || this.#isIdle(walFile)) {
        this.#keepShortest(file);
        return;
      }
      if (this.#free.length < MAX_FREE_FILES) {
        if (walFile.secured > fileBytes + this.#zeros.length) file.truncate(fileBytes);
        this.#free.push(file);
        return;
      }
      this.#removeInBackground(file);
    } catch (error) {
      // The file remains, without live records; the next open finds and reuses it.
      log.warn('failed to recycle or remove an obsolete WAL file', { path: file.path, cause: String(error) });
    }
  }

  /** On a full disk, flushes need the space that is otherwise kept for later groups. */
  keepLittle(isOn: boolean): void {
    this.#keepsLittle = isOn;
  }

  get #extension(): Uint8Array {
    return this.#keepsLittle ? this.#zeros.subarray(0, FULL_EXTENSION_BYTES) : this.#zeros;
  }

  /** Keeps one free file. Cutting a long one would hold up the event loop, and removing it does not. */
  #keepShortest(released: DiskFile): void {
    const files = [released, ...this.#free.splice(0)].sort((a, b) => a.size() - b.size());
    const shortest = must(files.shift(), 'there is at least the released file');
    this.#free.push(shortest);
    for (const file of files) this.#removeInBackground(file);
    this.#shorten(shortest);
  }

  #isIdle({ arena }: WalFile): boolean {
    return arena.end < IDLE_PART * this.#options.fileBytes;
  }

  /** Requires: the file has no live records. */
  #shorten(file: DiskFile): void {
    const { length } = this.#extension;
    if (file.size() > length) file.truncate(length);
  }

  /** Closes the open group and passes it on. Called at the end of a tick. */
  endGroup(): void {
    if (this.#commit !== undefined) return;
    this.#closeGroup(0);
    if (this.#queue.length === 0 || this.failure !== undefined) return;
    if (this.#policy === 'always') {
      const commit = this.#commitAll();
      // If its first write failed, the commit has already ended.
      if (this.failure === undefined) this.#commit = commit;
    } else if (this.#writeQueue()) {
      this.onDurable.emit();
    }
  }

  /** The current file gets no more groups; the last one is written at the end of the tick. */
  endFile(): void {
    this.#closeGroup(0);
  }

  /** Resolves when all groups of this file, which gets no more, are written. Rejects if the disk has failed. */
  written(walFile: WalFile): Promise<void> {
    if (this.failure !== undefined) return Promise.reject(this.failure);
    if (walFile.written === walFile.arena.end) return Promise.resolve();
    return new Promise((resolve, reject) => this.#writeWaiters.push({ walFile, resolve, reject }));
  }

  #wakeWriteWaiters(): void {
    const waiters = this.#writeWaiters;
    if (waiters.length === 0) return;
    this.#writeWaiters = [];
    for (const { walFile, resolve, reject } of waiters) this.written(walFile).then(resolve, reject);
  }

  setPolicy(policy: FsyncPolicy): void {
    this.#policy = policy;
  }

  get isSynced(): boolean {
    return this.#live.every(({ durable, written }) => durable >= written);
  }

  /** Resolves when what is written now is synced. Unlike `syncAll` it does not wait for later writes. */
  async sync(): Promise<void> {
    for (const [walFile, target] of this.#live.map((each) => [each, each.written] as const)) {
      while (walFile.durable < target && this.#live.includes(walFile)) {
        if (this.failure !== undefined) throw this.failure;
        await (this.#sync ?? this.#startSync());
      }
    }
  }

  /** Resolves when everything up to now is synced, whatever the policy. */
  async syncAll(): Promise<void> {
    this.endGroup();
    while (this.#commit !== undefined) await this.#commit;
    while (this.#sync !== undefined) await this.#sync;
    await this.#syncWritten();
    if (this.failure !== undefined) throw this.failure;
  }

  /** Marks the end of the current file as a clean shutdown, syncs and closes all files. */
  async close(): Promise<void> {
    this.#timer?.cancel();
    this.#timer = undefined;
    try {
      await this.syncAll();
      const current = this.#live.at(-1);
      if (current !== undefined && current.written > 0) {
        current.arena.openGroup();
        this.#closeGroup(groupFlag.CLEAN_CLOSE);
        this.#writeQueue();
        await this.syncAll();
      }
    } finally {
      this.closeFiles();
    }
  }

  /** Closes the files as they are. */
  closeFiles(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
    for (const walFile of this.#live) walFile.file.close();
    for (const file of this.#free) file.close();
    this.#live.length = 0;
    this.#free.length = 0;
  }

  #closeGroup(flags: number): void {
    const walFile = this.#live.at(-1);
    if (walFile === undefined || walFile.arena.groupStart === 0) return;
    const arena = walFile.arena;
    const olderDurable = this.#live.every((each) => each === walFile || each.durable === each.arena.end);
    arena.closeGroup(walFile.durable, flags | (olderDurable ? groupFlag.OLDER_DURABLE : 0));
    this.groupCount++;
    this.#queue.push({ walFile, end: arena.end, lastSequence: arena.lastSequence });
  }

  /**
   * Writes what is queued, neighbouring groups with one write; without a sync, that is as durable as it gets. Returns
   * false if it failed, for good.
   */
  #writeQueue(): boolean {
    const queue = this.#queue;
    try {
      for (let i = 0; i < queue.length; i++) {
        const { walFile, end, lastSequence } = queue[i] as Segment;
        if (queue[i + 1]?.walFile === walFile) continue;
        const from = walFile.written;
        this.secure(walFile, end);
        this.#writeOver(walFile, from, end);
        walFile.written = end;
        if (walFile.prefetched < end + PREFETCH_STEP_BYTES) this.#prefetch(walFile);
        this.writtenBytes += end - from;
        if (this.#policy !== 'always') this.durableSequence = lastSequence;
      }
    } catch (error) {
      this.#fail(error);
      return false;
    }
    queue.length = 0;
    this.#wakeWriteWaiters();
    return true;
  }

  #prefetch(walFile: WalFile): void {
    const from = Math.max(walFile.prefetched, walFile.written);
    walFile.prefetched = walFile.written + 2 * PREFETCH_STEP_BYTES;
    walFile.file.prefetch?.(from, walFile.prefetched - from);
    // The next file gets its first write in the tick in which it is started.
    this.#free.at(-1)?.prefetch?.(0, PAGE_BYTES);
  }

  /**
   * Some file systems (btrfs, or any with snapshots) write elsewhere what replaces old bytes, so this may fail although
   * the file is allocated. Then the spare files go, and what this one has ahead, which is more than the group needs.
   */
  #writeOver(walFile: WalFile, from: number, end: number): void {
    const bytes = walFile.arena.bytes.subarray(from, end);
    try {
      walFile.file.writeSync(bytes, from);
    } catch (error) {
      if (!(error instanceof DiskError) || error.code !== 'ENOSPC' || this.#free.length === 0) throw error;
      for (const file of this.#free.splice(0)) this.#remove(file);
      // To the end of a page: to cut one would need space.
      walFile.file.truncate(Math.min(walFile.secured, Math.ceil(from / PAGE_BYTES) * PAGE_BYTES));
      walFile.file.writeSync(bytes, from);
      walFile.secured = end;
      this.onFull.emit(error);
    }
  }

  /** Keeps a file whose space the last group can have. Throws a `DiskError` if there is no space for it. */
  keepSpare(): void {
    if (this.#free.length > 0 || this.failure !== undefined) return;
    const file = this.#createFree();
    void this.#syncName(file);
    try {
      file.writeSync(this.#zeros, 0);
    } catch (error) {
      this.#free.length = 0;
      this.#remove(file);
      throw error;
    }
  }

  #remove(file: DiskFile): void {
    file.close();
    this.#options.disk.unlink(file.path);
    this.#taken.delete(file.path);
  }

  /** Like `remove`, when the space is not needed at once: freeing it may take tens of milliseconds. */
  #removeInBackground(file: DiskFile): void {
    if (file.closeInBackground === undefined) {
      this.#remove(file);
      return;
    }
    try {
      this.#options.disk.unlink(file.path);
      this.#taken.delete(file.path);
    } finally {
      file.closeInBackground();
    }
  }

  async #commitAll(): Promise<void> {
    while (this.#queue.length > 0) {
      const lastSequence = (this.#queue.at(-1) as Segment).lastSequence;
      if (!this.#writeQueue()) break;
      await this.#syncWritten();
      if (this.failure !== undefined) break;
      this.durableSequence = lastSequence;
      this.onDurable.emit();
      this.#closeGroup(0);
    }
    this.#commit = undefined;
  }

  /** Syncs every live file that has unsynced bytes, oldest first. A failure is final and does not reject. */
  async #syncWritten(): Promise<void> {
    const files = [...this.#live];
    for (const walFile of files) {
      const target = walFile.written;
      // A file released while another was synced may be closed; its records are in tables, durably.
      if (walFile.durable === target || !this.#live.includes(walFile)) continue;
      const start = this.#options.clock.monotonicUs();
      try {
        await walFile.file.sync();
      } catch (error) {
        this.#fail(error);
        return;
      }
      const took = this.#options.clock.monotonicUs() - start;
      this.syncCount++;
      this.syncMicroseconds += took;
      this.syncMaxMicroseconds = Math.max(this.syncMaxMicroseconds, took);
      walFile.durable = Math.max(walFile.durable, target);
    }
  }

  #eachSecond(): void {
    // Under few writes and many reads, prefetched pages are evicted before the writes reach them.
    for (const walFile of this.#live) walFile.prefetched = 0;
    const nowUs = this.#options.clock.monotonicUs();
    if (this.#policy !== 'everysec' || this.failure !== undefined) {
      this.#setLate(false);
    } else if (this.#sync !== undefined) {
      this.#setLate(nowUs - this.#syncStartUs >= LATE_SYNC_US);
    } else void this.#startSync();
  }

  #startSync(): Promise<void> {
    this.#syncStartUs = this.#options.clock.monotonicUs();
    return (this.#sync = this.#syncWritten().finally(() => {
      this.#sync = undefined;
      this.#setLate(false);
    }));
  }

  #setLate(isLate: boolean): void {
    if (isLate === this.isLate) return;
    this.isLate = isLate;
    const ms = Math.round((this.#options.clock.monotonicUs() - this.#syncStartUs) / 1000);
    if (isLate) {
      this.lateSyncCount++;
      this.#options.log.warn('a WAL fsync is slow: writes are blocked until it completes', { ms });
    } else {
      this.#options.log.warn('the slow WAL fsync has completed: writes resume', { ms });
    }
    this.onLate.emit();
  }

  /** Nothing is written or acknowledged from here on. */
  stop(failure: EngineError): void {
    this.failure ??= failure;
    this.#wakeWriteWaiters();
  }

  #fail(cause: unknown): void {
    if (this.failure !== undefined) return;
    const what = cause instanceof DiskError ? cause.message : String(cause);
    this.failure = new EngineError('io', `failed to write or fsync the WAL: ${what}`, cause);
    this.#options.log.error('failed to write or fsync the WAL; no more writes are acknowledged', { cause: what });
    this.#wakeWriteWaiters();
    this.#options.onFatal(this.failure);
  }
}

function walPath(directory: string, slot: number): string {
  return `${directory}/wal-${String(slot).padStart(4, '0')}.log`;
}

/** Whether a file name is a WAL's. */
export function isWalName(name: string): boolean {
  return /^wal-\d{4,}\.log$/.test(name);
}
