/**
 * Watches the keys that a cursor merges, and reports the stretches in which tombstones outnumber live keys as sparse
 * ranges (sparse-ranges.ts).
 *
 * A stretch begins where the merge begins, or where tombstones become frequent. It ends where they become rare, or where
 * the merge ends. So a scan over dense data copies only its first few keys.
 *
 * Invariant: while `#start` is defined, `#keys` holds every live key that the cursor has met since that position.
 */

import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import type { ArenaPlace } from '../log/arena.ts';
import type { StoredRecord } from '../log/record.ts';
import { positionAfter, positionBefore } from './position.ts';
import { type SparseRanges, TOMBSTONES_PER_KEY } from './sparse-ranges.ts';

/** A long stretch is reported in parts of this many tombstones, so that a cursor that is closed early loses little. */
const PART_TOMBSTONES = 4096;

/** The same for the bytes of its live keys, which may be very long. */
const PART_BYTES = 256 * 1024;

export class Survey {
  readonly #ranges: SparseRanges;
  readonly #opened: ArenaPlace;
  readonly #reverse: boolean;
  #start: Bytes | undefined;
  /** In the order of the walk. */
  #keys: Bytes[] = [];
  #keyBytes = 0;
  #tombstones = 0;
  /** The number of keys in front of the last tombstone. */
  #leading = 0;
  /** Each tombstone adds to it, and each live key takes from it. It tells whether tombstones have been frequent lately. */
  #credit = 0;

  /** `start` is the position at which the merge begins; `opened` is where the log ended when its cursor was opened. */
  constructor(ranges: SparseRanges, opened: ArenaPlace, reverse: boolean, start: Bytes | undefined) {
    this.#ranges = ranges;
    this.#opened = opened;
    this.#reverse = reverse;
    if (start !== undefined) this.#begin(start);
  }

  /** Whether a stretch has begun that has not been reported yet. */
  get isOpen(): boolean {
    return this.#start !== undefined;
  }

  /** The number of live keys in that stretch. */
  get keyCount(): number {
    return this.#keys.length;
  }

  /** The cursor has passed a dead key, which had `records` records. */
  passed({ keyBytes, keyStart, keyEnd }: StoredRecord, records: number): void {
    this.#credit += records;
    if (this.#start === undefined) {
      if (2 * this.#credit < this.#ranges.limits.minTombstones) return;
      this.#begin(positionBefore(pooledCopy(keyBytes, keyStart, keyEnd), this.#reverse));
    }
    this.#tombstones += records;
    this.#leading = this.#keys.length;
    if (this.#tombstones >= PART_TOMBSTONES) this.#reportPart(pooledCopy(keyBytes, keyStart, keyEnd));
  }

  /** The cursor has found a live key. */
  found({ keyBytes, keyStart, keyEnd }: StoredRecord): void {
    this.#credit = Math.max(0, this.#credit - TOMBSTONES_PER_KEY);
    if (this.#start === undefined) return;
    const { aheadKeys, maxKeys } = this.#ranges.limits;
    const key = pooledCopy(keyBytes, keyStart, keyEnd);
    const count = this.#keys.push(key);
    this.#keyBytes += key.length;
    if (this.#credit === 0 || count - this.#leading > aheadKeys) {
      this.#reportSparsePart();
      this.#start = undefined;
      this.#credit = 0;
    } else if (count >= maxKeys || this.#keyBytes > PART_BYTES) this.#reportPart(key);
  }

  /** The merge has ended: at the position `end`, or without one at its last live key. */
  finish(end?: Bytes): void {
    if (this.#start === undefined) return;
    const last = this.#keys.at(-1);
    const reached = end ?? (last === undefined ? undefined : positionAfter(last, this.#reverse));
    if (reached !== undefined && !this.#report(reached, this.#keys)) this.#reportSparsePart();
    this.#start = undefined;
  }

  #begin(start: Bytes): void {
    this.#start = start;
    this.#keys = [];
    this.#keyBytes = 0;
    this.#tombstones = 0;
    this.#leading = 0;
    this.#credit = TOMBSTONES_PER_KEY * (this.#ranges.limits.aheadKeys + 1);
  }

  /** Reports the stretch up to and including this key, and begins the next one. */
  #reportPart(key: Bytes): void {
    const end = positionAfter(key, this.#reverse);
    this.#report(end, this.#keys);
    this.#begin(end);
  }

  /** Reports the stretch without the live keys that follow its last tombstone. */
  #reportSparsePart(): void {
    const next = this.#keys[this.#leading];
    if (next === undefined || this.#tombstones === 0) return;
    this.#report(positionBefore(next, this.#reverse), this.#keys.slice(0, this.#leading));
  }

  #report(end: Bytes, keys: readonly Bytes[]): boolean {
    const start = this.#start as Bytes;
    const tombstones = this.#tombstones;
    const finding = this.#reverse
      ? { lower: end, upper: start, keys: keys.toReversed(), tombstones }
      : { lower: start, upper: end, keys, tombstones };
    return this.#ranges.add(finding, this.#opened);
  }
}
