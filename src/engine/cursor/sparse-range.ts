/**
 * A sparse range: a range of keys in which tombstones far outnumber the live keys, with a list of those keys. A cursor
 * looks the listed keys up, instead of merging its way through the tombstones.
 *
 * Invariants:
 * - Every key in [lower, upper) that is live at any sequence from `since` on is listed. A listed key need not be live.
 * - The listed keys ascend, and their bytes are never overwritten.
 * - `changes` grows whenever the bounds or the position of a key change, so that a cursor knows when to find its place
 *   again.
 */

import { type Bytes, compareRanges, copyInto, copyOf, equalBytes } from '../../util/bytes.ts';

/** Estimated memory of a range, and of a listed key, besides the bytes of the keys. */
const RANGE_OVERHEAD_BYTES = 900;
const KEY_OVERHEAD_BYTES = 30;

const FIRST_CAPACITY_BYTES = 256;

/** As the sequence of a deletion: the key has not been deleted. */
const NEVER = Infinity;

export class SparseRange {
  lower: Uint8Array;
  /** Exclusive. */
  upper: Uint8Array;
  since: number;
  /** The estimated number of tombstones in the range, which is the work that it saves a cursor. */
  tombstones: number;
  changes = 0;
  usedAt = 0;
  /** The number of listed keys that have been deleted. They stay listed for a while, for older snapshots. */
  deletedCount = 0;
  /** The keys in the order in which they were added, which numbers them. Key n is at [offsets[n], offsets[n + 1]). */
  #memory = new ArrayBuffer(FIRST_CAPACITY_BYTES);
  #bytes = new Uint8Array(this.#memory);
  #offsets = [0];
  /** By number: the sequence from which the key is dead. */
  #deletedAt: number[] = [];
  /** The numbers of the listed keys, in key order. */
  #order: number[] = [];

  constructor(options: { lower: Bytes; upper: Bytes; since: number; tombstones: number }) {
    this.lower = copyOf(options.lower);
    this.upper = copyOf(options.upper);
    this.since = options.since;
    this.tombstones = options.tombstones;
  }

  get count(): number {
    return this.#order.length;
  }

  get liveCount(): number {
    return this.#order.length - this.deletedCount;
  }

  /** Memory in use, estimated. */
  get bytes(): number {
    const keys = this.#bytes.length + this.#offsets.length * KEY_OVERHEAD_BYTES;
    return RANGE_OVERHEAD_BYTES + this.lower.length + this.upper.length + keys;
  }

  keyAt(index: number): Bytes {
    const number = this.#order[index] as number;
    const start = this.#offsets[number] as number;
    return new Uint8Array(this.#memory, start, (this.#offsets[number + 1] as number) - start);
  }

  /** False if the key at `index` is known to be dead at this sequence. */
  mayBeLive(index: number, sequence: number): boolean {
    return (this.#deletedAt[this.#order[index] as number] as number) > sequence;
  }

  /** The number of listed keys below a position (position.ts) within the bounds. That is mostly one of the bounds. */
  indexAt(position: Bytes): number {
    if (position === this.upper) return this.#order.length;
    return equalBytes(position, this.lower) ? 0 : this.indexOf(position, 0, position.length);
  }

  /** Index of the first listed key that is not below bytes[start, end). */
  indexOf(bytes: Bytes, start: number, end: number): number {
    const own = this.#bytes;
    const offsets = this.#offsets;
    let low = 0;
    let high = this.#order.length;
    // The keys of a range mostly have a long prefix in common. What the key shares with its neighbours on both sides, it
    // shares with all keys between them.
    let sharedBelow = 0;
    let sharedAbove = 0;
    while (low < high) {
      const middle = (low + high) >> 1;
      const number = this.#order[middle] as number;
      const at = offsets[number] as number;
      const length = Math.min((offsets[number + 1] as number) - at, end - start);
      let shared = Math.min(sharedBelow, sharedAbove);
      while (shared < length && own[at + shared] === bytes[start + shared]) shared++;
      const isBelow =
        shared < length ? (own[at + shared] as number) < (bytes[start + shared] as number) : length < end - start;
      if (isBelow) {
        low = middle + 1;
        sharedBelow = shared;
      } else {
        high = middle;
        sharedAbove = shared;
      }
    }
    return low;
  }

  /** Lists the key bytes[start, end), which has been put. Requires: it is within the bounds. */
  put(bytes: Bytes, start: number, end: number): void {
    const index = this.indexOf(bytes, start, end);
    if (this.#isAt(index, bytes, start, end)) {
      const number = this.#order[index] as number;
      if (this.#deletedAt[number] !== NEVER) this.deletedCount--;
      this.#deletedAt[number] = NEVER;
      return;
    }
    const number = this.#store(bytes, start, end, NEVER);
    if (index === this.#order.length) this.#order.push(number);
    else this.#order.splice(index, 0, number);
    this.changes++;
  }

  /** Lists a live key. Requires: it is within the bounds, and above all listed keys. */
  append(key: Bytes): void {
    this.#order.push(this.#store(key, 0, key.length, NEVER));
    this.changes++;
  }

  /** Notes that the key bytes[start, end) is dead from `sequence` on. */
  delete(bytes: Bytes, start: number, end: number, sequence: number): void {
    const index = this.indexOf(bytes, start, end);
    if (this.#isAt(index, bytes, start, end)) this.deleteAt(index, sequence);
  }

  deleteAt(index: number, sequence: number): void {
    const number = this.#order[index] as number;
    if (this.#deletedAt[number] !== NEVER) return;
    this.#deletedAt[number] = sequence;
    this.deletedCount++;
    this.tombstones++;
  }

  /** Takes the deleted keys off the list. Snapshots that still see one of them can no longer use the range. */
  purge(): void {
    this.#keepLive(0, this.count);
  }

  /** Takes over a range that begins where this one ends, or ends where this one begins. */
  absorb(other: SparseRange, side: 'below' | 'above'): void {
    const numbers = other.#order.map((number) =>
      this.#storeFrom(other.#bytes, other.#offsets, other.#deletedAt, number),
    );
    if (side === 'above') {
      for (const number of numbers) this.#order.push(number);
      this.upper = other.upper;
    } else {
      if (numbers.length > 0) this.#order = numbers.concat(this.#order);
      this.lower = other.lower;
    }
    this.since = Math.max(this.since, other.since);
    this.tombstones += other.tombstones;
    this.deletedCount += other.deletedCount;
    this.changes++;
  }

  /** Keeps the lower half of the keys, and returns a range with the upper half. Requires: two or more keys. */
  split(): SparseRange {
    const { count, upper, since } = this;
    const half = count >> 1;
    // Where the tombstones lie is not known, so each half is credited with half of them.
    const tombstones = this.tombstones / 2;
    const above = new SparseRange({ lower: this.keyAt(half), upper, since, tombstones });
    above.usedAt = this.usedAt;
    above.#keepLive(half, count, this);
    this.#keepLive(0, half);
    this.upper = above.lower;
    this.tombstones = tombstones;
    return above;
  }

  /** Replaces the list with the keys at [from, to) of `source` that have not been deleted. */
  #keepLive(from: number, to: number, source: SparseRange = this): void {
    const [bytes, offsets, deletedAt] = [source.#bytes, source.#offsets, source.#deletedAt];
    const numbers = source.#order.slice(from, to);
    let length = 0;
    for (const number of numbers) {
      if (deletedAt[number] === NEVER) length += (offsets[number + 1] as number) - (offsets[number] as number);
    }
    this.#allocate(2 * length);
    this.#offsets = [0];
    this.#deletedAt = [];
    this.#order = [];
    for (const number of numbers) {
      const sequence = deletedAt[number] as number;
      if (sequence === NEVER) this.#order.push(this.#storeFrom(bytes, offsets, deletedAt, number));
      else this.since = Math.max(this.since, sequence);
    }
    this.deletedCount = 0;
    this.changes++;
  }

  #storeFrom(bytes: Bytes, offsets: readonly number[], deletedAt: readonly number[], number: number): number {
    return this.#store(bytes, offsets[number] as number, offsets[number + 1] as number, deletedAt[number] as number);
  }

  /** Copies a key, and returns its number. */
  #store(bytes: Bytes, start: number, end: number, deletedAt: number): number {
    const number = this.#deletedAt.length;
    const at = this.#offsets[number] as number;
    if (at + end - start > this.#bytes.length) {
      const old = this.#bytes;
      this.#allocate(2 * (at + end - start));
      this.#bytes.set(old);
    }
    this.#offsets.push(copyInto(this.#bytes, at, bytes, start, end));
    this.#deletedAt.push(deletedAt);
    return number;
  }

  #allocate(capacity: number): void {
    this.#memory = new ArrayBuffer(Math.max(FIRST_CAPACITY_BYTES, capacity));
    this.#bytes = new Uint8Array(this.#memory);
  }

  #isAt(index: number, bytes: Bytes, start: number, end: number): boolean {
    const number = this.#order[index];
    if (number === undefined) return false;
    const at = this.#offsets[number] as number;
    if ((this.#offsets[number + 1] as number) - at !== end - start) return false;
    return compareRanges(this.#bytes, at, at + end - start, bytes, start, end) === 0;
  }
}
