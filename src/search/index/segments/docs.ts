/** Sets of the documents of one part. They are lists and not bitsets, so that the work of a search follows its matches. */

/** Document numbers in ascending order. A list is never changed once it is made. */
export type Docs = Int32Array;

export const NO_DOCS: Docs = new Int32Array(0);

let naturals = NO_DOCS;

/** The numbers below `size`. */
export function everyDoc(size: number): Docs {
  if (size > naturals.length) {
    naturals = new Int32Array(Math.max(size, 2 * naturals.length));
    for (let doc = 0; doc < naturals.length; doc++) naturals[doc] = doc;
  }
  return naturals.subarray(0, size);
}

/** Stepping over this many documents is faster than a binary search, whose branches cannot be predicted. */
const NEARBY = 12;

/** The first place from `from` on whose document is at least `doc`, or else the length of the list. */
export function seek(docs: Docs, from: number, doc: number): number {
  if (from >= docs.length || (docs[from] as number) >= doc) return from;
  // The numbers are distinct, so the place is no further away than the number. In a list without gaps it is right there.
  let high = Math.min(docs.length, from + doc - (docs[from] as number));
  if ((docs[high - 1] as number) < doc) return high;
  let low = from + 1;
  if (low + NEARBY < high && (docs[low + NEARBY] as number) >= doc) high = low + NEARBY;
  while (high - low > NEARBY) {
    const middle = (low + high) >>> 1;
    if ((docs[middle] as number) < doc) low = middle + 1;
    else high = middle;
  }
  while ((docs[low] as number) < doc) low++;
  return low;
}

/** The documents at the places that `keeps` accepts. */
export function select(docs: Docs, keeps: (place: number) => boolean): Docs {
  const kept = new Int32Array(docs.length);
  let count = 0;
  for (let i = 0; i < docs.length; i++) if (keeps(i)) kept[count++] = docs[i] as number;
  return kept.subarray(0, count);
}

/** The documents whose value, at the same place, is in [min, max]. NaN is in no range. */
export function selectRange(docs: Docs, values: Float64Array, min: number, max: number): Docs {
  const kept = new Int32Array(docs.length);
  let count = 0;
  for (let i = 0; i < docs.length; i++) {
    const value = values[i] as number;
    if (value >= min && value <= max) kept[count++] = docs[i] as number;
  }
  return kept.subarray(0, count);
}

export function difference(docs: Docs, excluded: Docs): Docs {
  if (excluded.length === 0 || docs.length === 0) return docs;
  const kept = new Int32Array(docs.length);
  let count = 0;
  for (let i = 0, at = 0; i < docs.length; i++) {
    const doc = docs[i] as number;
    at = seek(excluded, at, doc);
    if (at === excluded.length || excluded[at] !== doc) kept[count++] = doc;
  }
  return kept.subarray(0, count);
}

/** A bitset has document d in bit d % 32 of element d / 32. Missing elements count as 0. */
export function bitsOf(docs: ArrayLike<number>, size: number): Int32Array {
  const bits = new Int32Array((size + 31) >>> 5);
  for (let i = 0; i < docs.length; i++) setBit(bits, docs[i] as number);
  return bits;
}

export function setBit(bits: Int32Array, doc: number): void {
  bits[doc >>> 5] = (bits[doc >>> 5] as number) | (1 << doc);
}

export function hasBit(bits: Int32Array, doc: number): boolean {
  return doc >>> 5 < bits.length && ((bits[doc >>> 5] as number) & (1 << doc)) !== 0;
}

export function withoutBits(docs: Docs, bits: Int32Array): Docs {
  if (bits.length === 0 || docs.length === 0) return docs;
  if (docs[docs.length - 1] === docs.length - 1) return allWithout(docs.length, bits);
  const kept = new Int32Array(docs.length);
  let count = 0;
  for (let i = 0; i < docs.length; i++) if (!hasBit(bits, docs[i] as number)) kept[count++] = docs[i] as number;
  return kept.subarray(0, count);
}

/** It passes the bitset word by word, which is faster than testing each number. */
function allWithout(size: number, bits: Int32Array): Docs {
  const kept = new Int32Array(size);
  let count = 0;
  for (let doc = 0, i = 0; doc < size; i++) {
    const word = i < bits.length ? (bits[i] as number) : 0;
    for (const end = Math.min(size, doc + 32); doc < end; doc++) if (((word >> doc) & 1) === 0) kept[count++] = doc;
  }
  return kept.subarray(0, count);
}

/** Sorting a document costs as much as passing this many bits of a bitset. */
const BITS_PER_SORTED = 1024;

/** Collects documents in any order, and any number of times. */
export class DocUnion {
  /** How often `add` was called. */
  added = 0;
  private readonly size: number;
  private readonly few: number[] = [];
  private bits: Int32Array | undefined = undefined;

  constructor(size: number) {
    this.size = size;
  }

  add(doc: number): void {
    this.added++;
    if (this.bits !== undefined) setBit(this.bits, doc);
    else if (this.few.push(doc) * BITS_PER_SORTED > this.size) this.bits = bitsOf(this.few, this.size);
  }

  /** Adds the documents at the first `count` places. */
  addAt(docs: Docs, places: Int32Array, count: number): void {
    const { bits } = this;
    if (bits === undefined) for (let i = 0; i < count; i++) this.add(docs[places[i] as number] as number);
    else {
      this.added += count;
      // A list without gaps from 0 on need not be read.
      const isPlain = docs[docs.length - 1] === docs.length - 1;
      for (let i = 0; i < count; i++) setBit(bits, (isPlain ? places[i] : docs[places[i] as number]) as number);
    }
  }

  addAll(docs: Docs): void {
    for (let i = 0; i < docs.length; i++) this.add(docs[i] as number);
  }

  result(): Docs {
    const { bits, added } = this;
    if (added === 0) return NO_DOCS;
    if (bits === undefined)
      return new Int32Array(this.few).sort().filter((doc, i, all) => i === 0 || doc !== all[i - 1]);
    const docs = new Int32Array(Math.min(added, this.size));
    let count = 0;
    for (let i = 0; i < bits.length; i++) {
      for (let word = bits[i] as number; word !== 0; word ^= word & -word) {
        docs[count++] = (i << 5) + 31 - Math.clz32(word & -word);
      }
    }
    return docs.subarray(0, count);
  }
}
