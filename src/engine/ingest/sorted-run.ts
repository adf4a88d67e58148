/** Puts in ascending order of their keys, in shared memory, from which a thread writes an SSTable (ingestion.ts). */

import { type Bytes, compareRanges, copyInto, copyShared, Viewer } from '../../util/bytes.ts';

/** The caller of a commit works on every record in one tick, so their number is limited too. */
const MAX_RECORDS = 32 * 1024;

export class SortedRun {
  count = 0;
  readonly #viewer = new Viewer();
  readonly bytes: Uint8Array;
  /** Record i has its key from offsets[2i] on, and its value in [offsets[2i + 1], offsets[2i + 2]). */
  readonly offsets = new Uint32Array(new SharedArrayBuffer(4 * (2 * MAX_RECORDS + 1)));

  constructor(capacityBytes: number) {
    this.bytes = new Uint8Array(new SharedArrayBuffer(capacityBytes));
  }

  get byteLength(): number {
    return this.keyStart(this.count);
  }

  /** The keys lie in [lower, upper). Requires: the run is not empty. */
  get bounds(): { readonly lower: Uint8Array; readonly upper: Uint8Array } {
    const last = this.key(this.count - 1);
    const upper = new Uint8Array(last.length + 1);
    upper.set(last);
    return { lower: this.key(0).slice(), upper };
  }

  /** Whether so many more records fit, and may follow the last one if the first of them has this key. */
  accepts(key: Bytes, records: number, bytes: number): boolean {
    if (this.count + records > MAX_RECORDS || this.byteLength + bytes > this.bytes.length) return false;
    return this.count === 0 || this.#compare(this.count - 1, key, 0, key.length) < 0;
  }

  /**
   * Adds a put, and returns where its value begins. The caller fills in the `headerBytes` that precede `value`.
   * Requires: `accepts`.
   */
  add(key: Bytes, value: Bytes, headerBytes = 0): number {
    const { bytes, offsets } = this;
    const valueStart = copyInto(bytes, this.byteLength, key);
    copyShared(bytes, valueStart + headerBytes, value);
    offsets[2 * this.count + 1] = valueStart;
    offsets[2 * ++this.count] = valueStart + headerBytes + value.length;
    return valueStart;
  }

  keyStart(index: number): number {
    return this.offsets[2 * index] as number;
  }

  valueStart(index: number): number {
    return this.offsets[2 * index + 1] as number;
  }

  valueEnd(index: number): number {
    return this.keyStart(index + 1);
  }

  key(index: number): Uint8Array {
    return this.#viewer.view(this.bytes, this.keyStart(index), this.valueStart(index));
  }

  /** Returns the number of keys below key[start, end). */
  rankOf(key: Bytes, start: number, end: number): number {
    let low = 0;
    for (let high = this.count; low < high;) {
      const middle = (low + high) >> 1;
      if (this.#compare(middle, key, start, end) < 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Returns -1 if the run lacks key[start, end). */
  indexOf(key: Bytes, start: number, end: number): number {
    if (this.#compare(0, key, start, end) > 0 || this.#compare(this.count - 1, key, start, end) < 0) return -1;
    const index = this.rankOf(key, start, end);
    return this.#compare(index, key, start, end) === 0 ? index : -1;
  }

  #compare(index: number, key: Bytes, start: number, end: number): number {
    return compareRanges(this.bytes, this.keyStart(index), this.valueStart(index), key, start, end);
  }
}
