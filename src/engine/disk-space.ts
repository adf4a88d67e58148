/**
 * Whether the disk has room for writes. A reserve is kept, with which tables can still be flushed and merged.
 *
 * ```
 * full        less is free than the reserve: the caller takes no more data, but may still make the writes that
 *             deleting needs, such as locks, shortened lists and repairs
 * exhausted   less is free than the part of the reserve that is not lent for those, or a write has failed for lack of
 *             space: only writes that say that they free space are taken, up to an allowance
 * ```
 *
 * Invariant: an exhausted disk is full.
 */

import { DiskError, type Env, type Timer } from '../env/env.ts';
import { DiskTrend } from './disk-trend.ts';

/** How often free disk space is checked. */
const SPACE_INTERVAL_MS = 1000;

/**
 * A quota can be exhausted while the disk has space, which only a failed write reveals. Retries then back off, up to
 * this delay.
 */
const MAX_RETRY_MS = 60_000;

/** A full disk accepts writes again at this many times the reserve, so that single tables do not toggle it. */
const RESUME_FACTOR = 1.25;

/** Part of the reserve that deletions may use on an exhausted disk. It is renewed while twice as much is free. */
const FREEING_PART = 1 / 8;

/** With less than this part of the reserve, even a small write is likely to fail. */
const LAST_PART = 1 / 32;

/** The space is also checked after writes of this part of the reserve, since a second's writes could use all of it. */
const UNCHECKED_PART = 1 / 16;

/** Each flush adds a table to level 0, so a disk that is only full flushes at every so many checks. */
const CHECKS_PER_FLUSH = 5;

interface DiskSpaceOptions extends Pick<Env, 'clock' | 'disk' | 'log' | 'timers'> {
  readonly directory: string;
  readonly reserveBytes: number;
  /** The part of the reserve that any write may use. */
  readonly lentPart: number;
  /** Writes something that is needed anyway. Throws a `DiskError` if there is no space for it. */
  keepSpare(): void;
  /** Brings into tables what was written. */
  flush(): Promise<void>;
  isFlushing(): boolean;
  onChange(): void;
}

export class DiskSpace {
  isFull = false;
  isExhausted = false;
  readonly trend = new DiskTrend();
  readonly #options: DiskSpaceOptions;
  #timer: Timer | undefined;
  /** When writes are tried again although a quota was used up, and the pause before that. */
  #retryUs = 0;
  #retryMs = 0;
  #freeBytes = Infinity;
  /** The same, or 0 if a write has failed since the last check or a quota is used up. */
  #usableBytes = 0;
  /** Bytes written while the disk is exhausted. */
  #reserveUsed = 0;
  /** The bytes of all batches: now, at the last check, and at the last flush of a full disk. */
  readonly #written = { now: 0, checked: 0, flushed: 0 };
  #checks = 0;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /** The disk is not full while so many bytes are free. */
  get neededBytes(): number {
    return this.#options.reserveBytes * (this.isFull ? RESUME_FACTOR : 1);
  }

  /** The space that a compaction may take, so that deletions can go on meanwhile. */
  get roomBytes(): number {
    return this.#freeBytes - this.#options.reserveBytes * FREEING_PART;
  }

  /** Whether an exhausted disk can begin a deletion. Half of the allowance is left for reclaiming the space. */
  get takesDeletions(): boolean {
    const { reserveBytes } = this.#options;
    return this.#usableBytes >= reserveBytes * LAST_PART && this.#reserveUsed < (reserveBytes * FREEING_PART) / 2;
  }

  /**
   * Checks now, and then periodically. The first check matters because a node that refuses writes must not be assigned
   * slots.
   */
  start(): void {
    this.#timer = this.#options.timers.every(SPACE_INTERVAL_MS, () => {
      this.#check();
      if (this.isExhausted || (this.isFull && ++this.#checks % CHECKS_PER_FLUSH === 0)) this.#flushWhatFrees();
    });
    this.#check();
  }

  close(): void {
    this.#timer?.cancel();
    this.#timer = undefined;
  }

  /** `bytes`: of all batches since the store was opened. */
  noteWritten(bytes: number): void {
    const written = this.#written;
    written.now = bytes;
    if (bytes - written.checked <= this.#options.reserveBytes * UNCHECKED_PART || this.#timer === undefined) return;
    // The WAL, a flush and a compaction each store these writes once, so a disk with much space is still not full.
    if (this.#freeBytes - 3 * (bytes - written.checked) > 2 * this.neededBytes) return;
    this.#check();
    // The WAL of a whole memtable would use up what is lent, especially if shards share the disk.
    if (this.isFull) this.#options.timers.atTickEnd(() => this.#flushWhatFrees());
  }

  /** On an exhausted disk: whether this many bytes may be written to free space. */
  takesFromReserve(bytes: number): boolean {
    if (this.#reserveUsed + bytes > this.#options.reserveBytes * FREEING_PART) return false;
    this.#reserveUsed += bytes;
    return true;
  }

  /** A write has failed. If that was for lack of space, writes wait until the next check. */
  noteFull(error: unknown): void {
    if (!(error instanceof DiskError) || error.code !== 'ENOSPC' || this.isFull) return;
    this.#retryLater();
    this.#options.log.warn('the disk is full: writes are refused', { cause: error.message });
    this.isFull = true;
    this.isExhausted = true;
    this.#usableBytes = 0;
    this.#options.onChange();
  }

  #check(): void {
    const { clock, disk, directory, log, reserveBytes, lentPart } = this.#options;
    this.#written.checked = this.#written.now;
    let free: number;
    try {
      free = disk.freeBytes(directory);
    } catch (error) {
      log.warn('failed to determine the free disk space', { cause: String(error) });
      return;
    }
    this.#freeBytes = free;
    this.trend.note(clock.monotonicUs() / 1000, free);
    const usable = (this.#usableBytes = free >= this.neededBytes && this.#isQuotaUsed() ? 0 : free);
    const isFull = usable < this.neededBytes;
    const isExhausted = isFull && usable < reserveBytes * (1 - lentPart) * (this.isExhausted ? RESUME_FACTOR : 1);
    if (!isExhausted || (lentPart > 0 && usable >= 2 * FREEING_PART * reserveBytes)) this.#reserveUsed = 0;
    const wasFull = this.isFull;
    if (isFull === wasFull && isExhausted === this.isExhausted) return;
    this.isFull = isFull;
    this.isExhausted = isExhausted;
    if (isFull && !wasFull) {
      const needed = this.neededBytes;
      log.warn('the disk is full: writes are refused until the needed space is free', { free, needed });
    } else if (!isFull) log.warn('the disk has space again: writes are accepted', { free });
    this.#options.onChange();
  }

  /** Requires: the disk has space. */
  #isQuotaUsed(): boolean {
    if (this.isFull && this.#options.clock.monotonicUs() < this.#retryUs) return true;
    try {
      this.#options.keepSpare();
      return false;
    } catch (error) {
      if (!(error instanceof DiskError)) throw error;
      // The next write will report any other error.
      if (error.code !== 'ENOSPC') return false;
      this.#retryLater();
      return true;
    }
  }

  #retryLater(): void {
    const nowUs = this.#options.clock.monotonicUs();
    const isOften = nowUs - this.#retryUs < 2 * MAX_RETRY_MS * 1000;
    this.#retryMs = isOften ? Math.min(MAX_RETRY_MS, Math.max(SPACE_INTERVAL_MS, 2 * this.#retryMs)) : 0;
    this.#retryUs = nowUs + this.#retryMs * 1000;
  }

  /** Deletions free space only once they are in tables, and on a full disk the memtable might never fill up. */
  #flushWhatFrees(): void {
    const written = this.#written;
    // Another memtable would need another WAL file.
    if (written.now === written.flushed || this.#options.isFlushing() || this.#timer === undefined) return;
    // On a copy-on-write file system without any space, even the end of the WAL could not be written.
    if (this.#reserveUsed === 0 && !this.takesDeletions) return;
    written.flushed = written.now;
    this.#options.flush().catch((error: unknown) => {
      this.#options.log.warn('failed to flush deletions; their disk space is not reclaimed yet', {
        cause: String(error),
      });
    });
  }
}
