/**
 * The keys of a collection that grows at its upper end and is cut at the lower one, as a stream that is trimmed. Finding its oldest
 * elements in the store would have all keys that were written meanwhile sorted, and each block of the old ones read. Derived; may be
 * dropped at any time.
 *
 * Invariant: unless it is spoilt, it has exactly the stored keys from `from` on, in order; all are as long as `from`.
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
  /** Something else has happened to the collection than it can follow. */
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

  /** Follows a change that is now in the store. */
  changed(key: Uint8Array, isThere: boolean): void {
    const { from, keys, start, end } = this;
    const { length } = from;
    if (this.isSpoilt || compareBytes(key, from) < 0) return;
    if (end > start && compareRanges(key, 0, key.length, keys, end - length, end) <= 0) {
      if (!isThere && compareRanges(key, 0, key.length, keys, start, start + length) === 0) this.start += length;
      else this.isSpoilt = true;
    } else if (isThere) this.add(key);
  }

  /** Copies of the first `count` stored keys, from `lower` on; undefined: they are not known. */
  first(count: number, lower: Uint8Array): Uint8Array[] | undefined {
    const { from, keys, start } = this;
    const { length } = from;
    if (this.isSpoilt || compareBytes(lower, from) < 0) return undefined;
    // Those before `lower` are deleted, but not in the store yet.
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
