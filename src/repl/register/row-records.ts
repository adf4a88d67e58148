/**
 * A hash table of numeric records, in which a replica or a coordinator keeps state for hundreds of thousands of rows. A
 * record is found by a 53-bit hash of the row's name, its fingerprint; the name itself is not stored. A `Map` keyed by
 * name would cost four or five cache misses per lookup, and objects that are replaced on every write would live just
 * long enough for the garbage collector to copy them twice.
 *
 * Two rows may have the same fingerprint (with a probability of 2^-53 per pair), and then share a record. Each user of
 * this table must document why that is harmless.
 *
 * Invariants: a row keeps its record until it is evicted. Records are stored without gaps at 0, width, 2 × width, and
 * so on. A full table evicts the oldest record, but one marked by `use` gets a second chance (the clock algorithm).
 */

import { assert } from '../../util/assert.ts';
import type { Random } from '../../env/env.ts';
import { slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';

/** The initial capacity of a table, in records. */
export const FIRST_RECORDS = 1_024;

/** Offset of the first user field. The hash of the row's name and the row's slot come before it. */
export const FIRST_FIELD = 2;

const SLOT_FIELD = 1;

/** A flag that marks a record as recently used. It is added to the field that holds the row's slot number. */
const USED = 0x1_0000;

/** One eviction skips at most this many recently used records, which takes about 20 µs. */
const MAX_PASSED = 4_096;

/**
 * The bits of a hash index entry that hold the record's number. The other bits hold part of the row name's hash, so
 * that a lookup can skip most non-matching records without reading them.
 */
const PLACE_MASK = 0x1f_ffff;

/** The name that was hashed last. One row is usually looked up several times in succession, in several tables. */
let lastName: RowName = '';
/**
 * The 53-bit hash of `lastName`, split into 32 and 21 bits. V8 would allocate a single 53-bit number on the heap each
 * time.
 */
const last = new Int32Array(2);

/** The hash's secret parameters, which keep clients from choosing colliding names: two seeds and two odd factors. */
const secret = Int32Array.of(0x9e3779b9, 0x85ebca6b, 0x27d4eb2d, 0x165667b1);

/** Randomizes the hash parameters. Simulations skip this to stay reproducible. Requires: no records exist yet. */
export function randomizeRowHash(random: Random): void {
  const drawn = new DataView(random.bytes(16).slice().buffer);
  for (let i = 0; i < secret.length; i++) secret[i] = drawn.getInt32(4 * i) | Number(i >= 2);
}

/** Names are hashed two bytes at a time. This value replaces the missing last byte of a name of odd length. */
const ODD = 0x1_0000;

/** Computes the name's 53-bit hash and stores it in `last`. */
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

/** Computes the 53-bit hash of the name in bytes[start, end) and stores it in `last`. */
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
  // This is the finalizer of MurmurHash3, which makes every bit depend on all others.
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

/**
 * Returns a 32-bit hash of the row's name that clients cannot predict. The hash of the most recently used name is
 * cached.
 */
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

/**
 * Whether the hash bits stored in an index entry match `hashed`. If so, the caller must still compare the record's full
 * hash.
 */
function mayBe(entry: number, hashed: number): boolean {
  return ((entry ^ hashed) & ~PLACE_MASK) === 0;
}

/** What `touch` has read, which the compiler would otherwise not read at all. */
const touched = new Int32Array(512);

export class RowRecords {
  /** All records. The array is replaced when it grows. */
  numbers: Float64Array;
  /**
   * The slot of the row that the last `add` evicted, or -1 if it evicted none. After an eviction, the record that `add`
   * returned still holds the evicted row's fields.
   */
  evictedSlot = -1;
  private readonly width: number;
  private readonly limit: number;
  /**
   * An open-addressing index, at most half full. An entry holds a record's number plus 1 in the bits of PLACE_MASK. An
   * empty entry is 0.
   */
  private index = new Int32Array(2 * FIRST_RECORDS);
  private count = 0;
  /** The next record to consider for eviction once the table is full. */
  private oldest = 0;
  private lastFound: RowName = '';
  private lastAt = -1;

  /** `fields` is how many numbers the caller stores in each record. */
  constructor(options: { limit: number; fields: number }) {
    assert(options.limit < PLACE_MASK, 'the record limit must fit into an index entry');
    this.limit = options.limit;
    this.width = FIRST_FIELD + options.fields;
    this.numbers = new Float64Array(Math.min(FIRST_RECORDS, this.limit) * this.width);
  }

  get size(): number {
    return this.count;
  }

  /** Returns the offset of the row's record, or -1 if it has none. */
  find(row: RowName): number {
    if (row === this.lastFound) return this.lastAt;
    if (row !== lastName) hash(row);
    const at = this.findHashed();
    this.lastFound = row;
    this.lastAt = at;
    return at;
  }

  /** Returns the offset of the record of the row whose name is bytes[start, end), or -1. */
  findBytes(bytes: Uint8Array, start: number, end: number): number {
    hashBytes(bytes, start, end);
    return this.findHashed();
  }

  /**
   * Brings the records of these rows into the processor's cache. The cache misses of one loop overlap, whereas those of
   * separate lookups follow one another.
   */
  touch(rows: readonly { readonly row: RowName }[]): void {
    const { index, numbers, width } = this;
    const count = Math.min(rows.length, touched.length);
    for (let i = 0; i < count; i++) touched[i] = hashOfRow((rows[i] as { row: RowName }).row) & (index.length - 1);
    for (let i = 0; i < count; i++) touched[i] = index[touched[i] as number] as number;
    for (let i = 0; i < count; i++) {
      const at = Math.max(0, placeOf(touched[i] as number)) * width;
      touched[i] = Number(numbers[at] === numbers[at + width - 1]);
    }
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
   * Adds a record for a row that has none, and returns its offset. The record's fields are zero, unless an evicted
   * record is reused (see `evictedSlot`). In that case the caller must overwrite the fields.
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

  /** Marks the record as recently used, so that eviction skips it once. */
  use(at: number): void {
    const { numbers } = this;
    const slot = numbers[at + SLOT_FIELD] as number;
    if (slot < USED) numbers[at + SLOT_FIELD] = slot + USED;
  }

  /** Picks the record to evict: the oldest one that has not been used since it was last considered. */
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

  /** Grows the records and the index, if necessary, after `count` was incremented. */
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

  /** Removes the record from the index, and closes the gap in its probe sequence. */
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
