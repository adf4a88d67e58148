/**
 * Whether the disk has room for writes. It is full when less is free than the reserve, with which tables can still be
 * merged, or when a write has failed for lack of space.
 *
 * A full disk takes a few more writes that only delete: they free space once they are in tables.
 */

import { DiskError, type Env, type Timer } from '../env/env.ts';

/** How often free disk space is checked. */
const SPACE_INTERVAL_MS = 1000;

/**
 * A quota can be exhausted while the disk has space, which only a failed write reveals. Retries then back off, up to
 * this delay.
 */
const MAX_RETRY_MS = 60_000;

/** A full disk accepts writes again at this many times the reserve, so that single tables do not toggle it. */
const RESUME_FACTOR = 1.25;

/** Part of the reserve that deletions may use on a full disk. */
const FREEING_PART = 1 / 8;

interface DiskSpaceOptions extends Pick<Env, 'clock' | 'disk' | 'log' | 'timers'> {
  readonly directory: string;
  readonly reserveBytes: number;
  /** Writes something that is needed anyway. Throws a `DiskError` if there is no space for it. */
  keepSpare(): void;
  /** Brings into tables what was written. */
  flush(): Promise<void>;
  onChange(isFull: boolean): void;
}

export class DiskSpace {
  isFull = false;
  readonly #options: DiskSpaceOptions;
  #timer: Timer | undefined;
  /** When writes are tried again although a quota was used up, and the pause before that. */
  #retryUs = 0;
  #retryMs = 0;
  /** Bytes written while the disk is full, and whether some of them are not being flushed yet. */
  #reserveUsed = 0;
  #freesAwaitFlush = false;

  constructor(options: DiskSpaceOptions) {
    this.#options = options;
  }

  /** Writes are taken while so many bytes are free. */
  get neededBytes(): number {
    return this.#options.reserveBytes * (this.isFull ? RESUME_FACTOR : 1);
  }

  /**
   * Checks now, and then periodically. The first check matters because a node that refuses writes must not be assigned
   * slots.
   */
  start(): void {
    this.#timer = this.#options.timers.every(SPACE_INTERVAL_MS, () => this.#check());
    this.#check();
  }

  close(): void {
    this.#timer?.cancel();
  }

  /** On a full disk: whether this many bytes may be written to free space. */
  takesFromReserve(bytes: number): boolean {
    if (this.#reserveUsed + bytes > this.#options.reserveBytes * FREEING_PART) return false;
    this.#reserveUsed += bytes;
    this.#freesAwaitFlush = true;
    return true;
  }

  /** A write has failed. If that was for lack of space, writes wait until the next check. */
  noteFull(error: unknown): void {
    if (!(error instanceof DiskError) || error.code !== 'ENOSPC' || this.isFull) return;
    this.isFull = true;
    this.#retryLater();
    this.#options.log.warn('the disk is full: writes are refused', { cause: error.message });
    this.#options.onChange(true);
  }

  #check(): void {
    const { disk, directory, log } = this.#options;
    let free: number;
    try {
      free = disk.freeBytes(directory);
    } catch (error) {
      log.warn('failed to determine the free disk space', { cause: String(error) });
      return;
    }
    const isFull = free < this.neededBytes || this.#isQuotaUsed();
    if (isFull && this.#freesAwaitFlush) this.#flushWhatFrees();
    if (isFull === this.isFull) return;
    this.isFull = isFull;
    this.#reserveUsed = 0;
    if (isFull) {
      const needed = this.neededBytes;
      log.warn('the disk is full: writes are refused until the needed space is free', { free, needed });
    } else log.warn('the disk has space again: writes are accepted', { free });
    this.#options.onChange(isFull);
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
    this.#freesAwaitFlush = false;
    this.#options.flush().catch((error: unknown) => {
      this.#options.log.warn('failed to flush deletions; their disk space is not reclaimed yet', {
        cause: String(error),
      });
    });
  }
}
