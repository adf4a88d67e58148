/**
 * Caches the keys of a collection that grows at its upper end and is trimmed at the lower one, such as a capped stream.
 * Finding its oldest elements in the store would sort all keys written in the meantime, and read every block of the old
 * ones. It may be dropped at any time.
 *
 * Invariant: unless `isSpoilt`, it has exactly the stored keys from `from` on, in order. All have the length of `from`.
 */

import { compareBytes, compareRanges, copyInto, copyOf, pooledCopy } from '../../util/bytes.ts';

const FIRST_KEYS = 256;

/** A megabyte of a stream's ids. */
export const MAX_QUEUED = 65_536;

export class KeyQueue {
  private readonly from: Uint8Array;
  /** The keys are keys[start, end). */
  private keys: Uint8Array;
  private start = 0;
  private end = 0;
  /** Set when the collection has changed in a way that the queue cannot follow. */
  isSpoilt = false;

  /** Requires: no stored key is at or above `from`. */
  constructor(from: Uint8Array) {
    this.from = copyOf(from);
    this.keys = new Uint8Array(FIRST_KEYS * from.length);
  }

  /** Memory in use. */
  get bytes(): number {
    return this.keys.length;
  }

  /** Applies a committed change. */
  changed(key: Uint8Array, isThere: boolean): void {
    const { from, keys, start, end } = this;
    const { length } = from;
    if (this.isSpoilt || compareBytes(key, from) < 0) return;
    if (end > start && compareRanges(key, 0, key.length, keys, end - length, end) <= 0) {
      if (!isThere && compareRanges(key, 0, key.length, keys, start, start + length) === 0) this.start += length;
      else this.isSpoilt = true;
    } else if (isThere) this.add(key);
  }

  /** Returns copies of the first `count` stored keys from `lower` on, or undefined if they are not cached. */
  first(count: number, lower: Uint8Array): Uint8Array[] | undefined {
    const { from, keys, start } = this;
    const { length } = from;
    if (this.isSpoilt || compareBytes(lower, from) < 0) return undefined;
    // Keys before `lower` have been deleted by changes that are not committed yet.
    let at = start;
    while (at < this.end && compareRanges(keys, at, at + length, lower, 0, lower.length) < 0) at += length;
    if (at + count * length > this.end) return undefined;
    const found: Uint8Array[] = [];
    for (; found.length < count; at += length) found.push(pooledCopy(keys, at, at + length));
    return found;
  }

  private add(key: Uint8Array): void {
    const { length } = this.from;
    const used = this.end - this.start;
    this.isSpoilt = key.length !== length || used === MAX_QUEUED * length;
    if (this.isSpoilt) return;
    if (this.end === this.keys.length) {
      const keys = 2 * used > this.keys.length ? new Uint8Array(2 * this.keys.length) : this.keys;
      keys.set(this.keys.subarray(this.start, this.end));
      this.keys = keys;
      this.start = 0;
      this.end = used;
    }
    this.end = copyInto(this.keys, this.end, key);
  }
}
