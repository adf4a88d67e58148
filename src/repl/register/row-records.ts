/**
 * Numeric records for rows: what an owner or a coordinator remembers of hundreds of thousands of them. A record is
 * found by a 53-bit hash of the row's name; the name itself is not kept. A map of names costs four or five cache
 * misses for each look-up, and objects that are replaced with every change live just long enough to be moved by the
 * garbage collector, twice. Together that was a third of the cost of a change.
 *
 * Two rows may have the same hash (one chance in 2^53 for each pair), and then share a record. Each user of these
 * records must say why that is harmless.
 *
 * Invariants: a row keeps its record until it is evicted; records begin at 0, width, 2 × width, …, and no new one is
 * added while an old one is free. At the limit the oldest is evicted, but records in use (`use`) get a second chance.
 */

import { assert } from '../../util/assert.ts';
import type { Random } from '../../env/env.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';

/** Records that a new table has room for. */
export const FIRST_RECORDS = 1_024;

/** Offset of the first field: before it are the row's hash and slot. */
export const FIRST_FIELD = 2;

const SLOT_FIELD = 1;

/** Added to the slot of a record that is in use. */
const USED = 0x1_0000;

/** Records in use that are skipped at most to find one to evict: some 20 µs. */
const MAX_PASSED = 4_096;

/** Fewer look-ups are not worth announcing (`expect`). */
export const EXPECTED_MIN = 4;

/** Rows worth announcing at a time: the memory of more would have left the nearest cache before it is used. */
export const EXPECTED_ROWS = 32;

/** Rows announced at a time; more are looked up as if they had not been. */
const MAX_EXPECTED = 512;

/** Bits of an entry of the index that say which record it is. The others are those of its hash, so that few wrong ones are fetched. */
const PLACE_MASK = 0x1f_ffff;

/** The name that was hashed last: look-ups of one row come together, and in several tables. */
let lastName: RowName = '';
/** Its print: 32 bits, and 21 more. (As one number it would be allocated anew for each name: it is no small integer.) */
const last = new Int32Array(2);

/** Secret parameters of the hash, so that clients cannot choose names that collide: two first values, two odd factors. */
const secret = Int32Array.of(0x9e3779b9, 0x85ebca6b, 0x27d4eb2d, 0x165667b1);

/** Draws the secret parameters. Requires: no records yet. Simulations do without, since they must be reproducible. */
export function keepPrintsSecret(random: Random): void {
  const drawn = new DataView(random.bytes(16).slice().buffer);
  for (let i = 0; i < secret.length; i++) secret[i] = drawn.getInt32(4 * i) | Number(i >= 2);
}

/** Names are hashed two bytes a step; this stands for the second of a last step that has one. */
const ODD = 0x1_0000;

/** Sets `last` for the name. */
function hash(name: RowName): void {
  let a = secret[0] as number;
  let b = secret[1] as number;
  const end = name.length;
  for (let i = 0; i < end; i += 2) {
    const code = name.charCodeAt(i) | (i + 1 < end ? name.charCodeAt(i + 1) << 8 : ODD);
    a = mixA(a, code);
    b = mixB(b, code);
  }
  lastName = name;
  finish(a, b);
}

/** The same for the name in bytes[start, end). */
function hashBytes(bytes: Uint8Array, start: number, end: number): void {
  let a = secret[0] as number;
  let b = secret[1] as number;
  for (let i = start; i < end; i += 2) {
    const code = (bytes[i] as number) | (i + 1 < end ? (bytes[i + 1] as number) << 8 : ODD);
    a = mixA(a, code);
    b = mixB(b, code);
  }
  lastName = '';
  finish(a, b);
}

function mixA(a: number, code: number): number {
  return Math.imul(((a << 5) | (a >>> 27)) ^ code, secret[2] as number);
}

function mixB(b: number, code: number): number {
  return Math.imul(((b << 13) | (b >>> 19)) ^ code, secret[3] as number);
}

function finish(afterA: number, afterB: number): void {
  let a = afterA;
  let b = afterB;
  // The final mix of murmur3: every bit depends on all others.
  a = Math.imul(a ^ (a >>> 16), 0x85ebca6b);
  a = Math.imul(a ^ (a >>> 13), 0xc2b2ae35);
  b = Math.imul(b ^ (b >>> 15), 0x2c1b3c6d);
  b = Math.imul(b ^ (b >>> 12), 0x297a2d39);
  last[0] = a ^ (a >>> 16);
  last[1] = (b ^ (b >>> 15)) >>> 11;
}

function lastHash(): number {
  return last[0] as number;
}

/** 32 bits that no client can foresee; at no cost for the row that was looked up last. */
export function hashOfRow(row: RowName): number {
  if (row !== lastName) hash(row);
  return lastHash();
}

function lastPrint(): number {
  return (lastHash() >>> 0) * 2 ** 21 + (last[1] as number);
}

function placeOf(entry: number): number {
  return (entry & PLACE_MASK) - 1;
}

/** Whether an entry of the index may be that of a name with this hash. */
function mayBe(entry: number, hashed: number): boolean {
  return ((entry ^ hashed) & ~PLACE_MASK) === 0;
}

export class RowRecords {
  /** All records. The array is replaced when it grows. */
  numbers: Float64Array;
  /** Slot of the row whose record the last `add` has reused; -1: none. Its fields are as they were. */
  evictedSlot = -1;
  private readonly width: number;
  private readonly limit: number;
  /** Open addressing by the hash: number of a record plus 1, see PLACE_MASK; 0: free. At least twice as many entries as records. */
  private index = new Int32Array(2 * FIRST_RECORDS);
  private count = 0;
  /** At the limit: the next record to consider for eviction. */
  private oldest = 0;
  private readonly expected = new Int32Array(MAX_EXPECTED);
  private expectedCount = 0;
  /** A result of the touches, so that the compiler cannot remove them. */
  seen = 0;
  private lastFound: RowName = '';
  private lastAt = -1;

  /** `fields`: numbers in a record, not counting hash and slot. */
  constructor(options: { limit: number; fields: number }) {
    assert(options.limit < PLACE_MASK, 'the index has room for the number of each record');
    this.limit = options.limit;
    this.width = FIRST_FIELD + options.fields;
    this.numbers = new Float64Array(Math.min(FIRST_RECORDS, this.limit) * this.width);
  }

  get size(): number {
    return this.count;
  }

  /** Where the row's record begins; -1: it has none. */
  find(row: RowName): number {
    if (row === this.lastFound) return this.lastAt;
    if (row !== lastName) hash(row);
    const at = this.findHashed();
    this.lastFound = row;
    this.lastAt = at;
    return at;
  }

  /** As `find`, for the row whose name is bytes[start, end). */
  findBytes(bytes: Uint8Array, start: number, end: number): number {
    hashBytes(bytes, start, end);
    return this.findHashed();
  }

  /** Announces a look-up of the row whose name is bytes[start, end): see `touchExpected`. */
  expect(bytes: Uint8Array, start: number, end: number): void {
    if (this.expectedCount === MAX_EXPECTED) return;
    hashBytes(bytes, start, end);
    this.expected[this.expectedCount++] = lastHash();
  }

  /** Touches the memory of all announced look-ups in parallel, where each look-up would wait for memory by itself. */
  touchExpected(): void {
    const { expected, expectedCount, index, numbers, width } = this;
    const mask = index.length - 1;
    let sum = 0;
    // First without a branch, as in `Memtable.touch`.
    for (let i = 0; i < expectedCount; i++) sum += index[(expected[i] as number) & mask] as number;
    for (let i = 0; i < expectedCount; i++) {
      const wanted = expected[i] as number;
      let at = wanted & mask;
      while (index[at] !== 0 && !mayBe(index[at] as number, wanted)) at = (at + 1) & mask;
      expected[i] = (index[at] as number) & PLACE_MASK;
    }
    for (let i = 0; i < expectedCount; i++) {
      const place = expected[i] as number;
      if (place !== 0) sum += (numbers[(place - 1) * width] as number) + (numbers[place * width - 1] as number);
    }
    this.seen = sum;
    this.expectedCount = 0;
  }

  private findHashed(): number {
    const { index, numbers, width } = this;
    const mask = index.length - 1;
    const print = lastPrint();
    for (let i = lastHash() & mask; index[i] !== 0; i = (i + 1) & mask) {
      const entry = index[i] as number;
      const candidate = placeOf(entry) * width;
      if (mayBe(entry, lastHash()) && numbers[candidate] === print) return candidate;
    }
    return -1;
  }

  /**
   * Adds a record for a row that has none. Its fields are zero, or, if it reuses an evicted one (see `evictedSlot`),
   * as they were, for the caller to overwrite.
   */
  add(row: RowName): number {
    let place = this.count;
    this.evictedSlot = -1;
    if (place < this.limit) {
      this.count++;
      this.grow();
    } else {
      place = this.nextToGo();
      this.evictedSlot = this.numbers[place * this.width + SLOT_FIELD] as number;
      this.remove(place);
    }
    if (row !== lastName) hash(row);
    const at = place * this.width;
    this.numbers[at] = lastPrint();
    this.numbers[at + SLOT_FIELD] = slotOfRow(row);
    this.enter(place, lastHash());
    this.lastFound = row;
    this.lastAt = at;
    return at;
  }

  /** Marks the row's record as in use: it is skipped once when it would be evicted. */
  use(at: number): void {
    const { numbers } = this;
    const slot = numbers[at + SLOT_FIELD] as number;
    if (slot < USED) numbers[at + SLOT_FIELD] = slot + USED;
  }

  /** The record to evict, by second chance: the oldest one that was not used since it was last considered. */
  private nextToGo(): number {
    const { numbers, width, limit } = this;
    for (let passed = 0; ; passed++) {
      const place = this.oldest;
      this.oldest = place + 1 === limit ? 0 : place + 1;
      const at = place * width + SLOT_FIELD;
      const slot = numbers[at] as number;
      if (slot < USED) return place;
      numbers[at] = slot - USED;
      if (passed === MAX_PASSED) return place;
    }
  }

  clear(): void {
    this.index.fill(0);
    this.numbers.fill(0, 0, this.count * this.width);
    this.count = 0;
    this.oldest = 0;
    this.lastFound = '';
    this.lastAt = -1;
  }

  private enter(place: number, at: number): void {
    const { index } = this;
    const mask = index.length - 1;
    let i = at & mask;
    while (index[i] !== 0) i = (i + 1) & mask;
    index[i] = (at & ~PLACE_MASK) | (place + 1);
  }

  /** Makes room for one more record than are filled. */
  private grow(): void {
    const { width, count } = this;
    if (count * width > this.numbers.length) {
      const larger = new Float64Array(Math.min(this.limit, 2 * count) * width);
      larger.set(this.numbers);
      this.numbers = larger;
    }
    if (2 * count <= this.index.length) return;
    this.index = new Int32Array(2 * this.index.length);
    for (let place = 0; place < count - 1; place++) this.enter(place, this.hashOf(place));
  }

  /** Removes the record from the index, and moves up displaced entries behind it. */
  private remove(place: number): void {
    const { index } = this;
    const mask = index.length - 1;
    let hole = this.hashOf(place) & mask;
    while (placeOf(index[hole] as number) !== place) hole = (hole + 1) & mask;
    index[hole] = 0;
    for (let i = (hole + 1) & mask; index[i] !== 0; i = (i + 1) & mask) {
      const home = this.hashOf(placeOf(index[i] as number)) & mask;
      if (((i - home) & mask) < ((i - hole) & mask)) continue;
      index[hole] = index[i] as number;
      index[i] = 0;
      hole = i;
    }
  }

  private hashOf(place: number): number {
    return Math.floor((this.numbers[place * this.width] as number) / 2 ** 21) | 0;
  }
}
