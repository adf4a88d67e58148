/**
 * Sorts the records of an arena by key, and those of one key newest first: for the flush and for the ordered part of
 * a memtable.
 *
 * A radix-like sort: four bytes of every key and the record's rank are packed into one 64-bit word, the words are
 * sorted by the runtime's native sort of a BigUint64Array (read and written through a Uint32Array, so no BigInt is
 * made), and runs of equal words are sorted by their next four bytes. Against a merge sort that compares keys in the
 * arena, 500,000 random 16-byte keys took 0.25 s instead of 1.4 s.
 *
 * Requires of all functions: offsets of put and delete records; of two records with one key the newer comes first.
 * That order of equal keys is kept.
 */

import { compareRanges } from '../../util/bytes.ts';
import { FILE_HEADER_BYTES, GROUP_HEADER_BYTES } from '../log/arena.ts';
import { kind, KEY_LENGTH_MASK, KIND_SHIFT, RECORD_HEADER_BYTES, recordBytes } from '../log/record.ts';
import { stripeOf } from '../compaction/record-sieve.ts';

/** Up to this many records an insertion sort that compares whole keys is quicker. */
const INSERTION_RECORDS = 16;

const RADIX_BYTES = 4;

const FIRST_COMMON_BYTES = 16;

/** Sorts `offsets` in place. */
export function sortByKey(bytes: Uint8Array, words: Uint32Array, offsets: Uint32Array): void {
  if (offsets.length < 2) return;
  const packed = new BigUint64Array(offsets.length);
  new Sorter(bytes, words, offsets, packed, new Uint32Array(offsets.length)).sort(0, offsets.length, 0);
}

class Sorter {
  readonly #bytes: Uint8Array;
  readonly #words: Uint32Array;
  readonly #offsets: Uint32Array;
  readonly #packed: BigUint64Array;
  /** Pairs: rank, key bytes; the same memory as `#packed`. */
  readonly #pairs: Uint32Array;
  readonly #copy: Uint32Array;

  constructor(bytes: Uint8Array, words: Uint32Array, offsets: Uint32Array, packed: BigUint64Array, copy: Uint32Array) {
    this.#bytes = bytes;
    this.#words = words;
    this.#offsets = offsets;
    this.#packed = packed;
    this.#pairs = new Uint32Array(packed.buffer);
    this.#copy = copy;
  }

  /** Sorts offsets[from, to), whose keys agree in their first `depth` bytes and are at least as long. */
  sort(from: number, to: number, depth: number): void {
    let at = depth;
    let start = from;
    let end = to;
    while (end - start > INSERTION_RECORDS) {
      at += this.#commonBytes(start, end, at);
      this.#sortByFour(start, end, at);
      const rest = this.#sortRuns(start, end, at);
      // The loop continues with a run that holds most records, so the depth of the stack is logarithmic for any keys.
      if (rest === undefined) return;
      [start, end] = rest;
      at += RADIX_BYTES;
    }
    this.#insertionSort(start, end, at);
  }

  #length(offset: number): number {
    return (this.#words[offset >> 2] as number) & KEY_LENGTH_MASK;
  }

  /** How many bytes from `depth` on all keys share. Looks ever further, because a few keys may share far more than all do. */
  #commonBytes(from: number, to: number, depth: number): number {
    for (let common = 0, limit = FIRST_COMMON_BYTES; ; limit *= 2) {
      const more = this.#commonBytesUpTo(from, to, depth + common, limit);
      common += more;
      if (more < limit) return common;
    }
  }

  #commonBytesUpTo(from: number, to: number, depth: number, limit: number): number {
    const bytes = this.#bytes;
    const first = (this.#offsets[from] as number) + RECORD_HEADER_BYTES;
    let common = Math.min(limit, this.#length(this.#offsets[from] as number) - depth);
    for (let i = from + 1; i < to && common > 0; i++) {
      const offset = this.#offsets[i] as number;
      const start = offset + RECORD_HEADER_BYTES;
      const most = Math.min(common, this.#length(offset) - depth);
      common = 0;
      while (common < most && bytes[first + depth + common] === bytes[start + depth + common]) common++;
    }
    return common;
  }

  #sortByFour(from: number, to: number, depth: number): void {
    this.#pack(from, to, depth);
    this.#packed.subarray(from, to).sort();
    this.#copy.set(this.#offsets.subarray(from, to), from);
    this.#gather(from, to);
  }

  /**
   * A function of its own, like the other loops: V8 would compile a loop of the first, long call alone, and go back to its interpreter
   * behind that loop in each later call.
   */
  #pack(from: number, to: number, depth: number): void {
    const bytes = this.#bytes;
    const pairs = this.#pairs;
    const offsets = this.#offsets;
    for (let i = from; i < to; i++) {
      const offset = offsets[i] as number;
      const at = offset + RECORD_HEADER_BYTES + depth;
      const left = this.#length(offset) - depth;
      let word = 0;
      if (left > 0) word = (bytes[at] as number) << 24;
      if (left > 1) word |= (bytes[at + 1] as number) << 16;
      if (left > 2) word |= (bytes[at + 2] as number) << 8;
      if (left > 3) word |= bytes[at + 3] as number;
      pairs[i * 2] = i;
      pairs[i * 2 + 1] = word;
    }
  }

  /** Puts the offsets in the order of the sorted pairs. */
  #gather(from: number, to: number): void {
    const pairs = this.#pairs;
    const offsets = this.#offsets;
    const copy = this.#copy;
    for (let i = from; i < to; i++) offsets[i] = copy[pairs[i * 2] as number] as number;
  }

  /** Sorts each run of equal words further. A run with more than half of the records is returned instead. */
  #sortRuns(from: number, to: number, depth: number): readonly [start: number, end: number] | undefined {
    const pairs = this.#pairs;
    let rest: [number, number] | undefined;
    let start = from;
    while (start < to) {
      const word = pairs[start * 2 + 1] as number;
      let end = start + 1;
      while (end < to && pairs[end * 2 + 1] === word) end++;
      if (end - start > 1) {
        const longer = this.#putEndedFirst(start, end, depth + RADIX_BYTES);
        if (2 * (end - longer) > to - from) rest = [longer, end];
        else if (longer < end - 1) this.sort(longer, end, depth + RADIX_BYTES);
      }
      start = end;
    }
    return rest;
  }

  /**
   * In a run of equal words, moves keys that end within them to the front, shorter ones first (missing bytes count as
   * zeros). Returns where the longer keys begin.
   */
  #putEndedFirst(from: number, to: number, end: number): number {
    const ended = this.#countEnded(from, to, end);
    if (ended === 0) return from;
    const offsets = this.#offsets;
    const copy = this.#copy;
    copy.set(offsets.subarray(from, to), from);
    let at = from;
    for (let length = end - RADIX_BYTES; length <= end; length++) {
      for (let i = from; i < to; i++) {
        if (this.#length(copy[i] as number) === length) offsets[at++] = copy[i] as number;
      }
    }
    for (let i = from; i < to; i++) {
      if (this.#length(copy[i] as number) > end) offsets[at++] = copy[i] as number;
    }
    return from + ended;
  }

  #countEnded(from: number, to: number, end: number): number {
    const offsets = this.#offsets;
    let ended = 0;
    for (let i = from; i < to; i++) if (this.#length(offsets[i] as number) <= end) ended++;
    return ended;
  }

  #insertionSort(from: number, to: number, depth: number): void {
    const offsets = this.#offsets;
    for (let i = from + 1; i < to; i++) {
      const offset = offsets[i] as number;
      let at = i;
      while (at > from && this.#compare(offsets[at - 1] as number, offset, depth) > 0) {
        offsets[at] = offsets[at - 1] as number;
        at--;
      }
      offsets[at] = offset;
    }
  }

  #compare(a: number, b: number, depth: number): number {
    const aStart = a + RECORD_HEADER_BYTES;
    const bStart = b + RECORD_HEADER_BYTES;
    const bytes = this.#bytes;
    return compareRanges(
      bytes,
      aStart + depth,
      aStart + this.#length(a),
      bytes,
      bStart + depth,
      bStart + this.#length(b),
    );
  }
}

/** The records of an arena in the order of tables. */
export type OrderedRecords = {
  readonly bytes: Uint8Array;
  readonly words: Uint32Array;
  /** Puts and deletes that may be seen: keys ascending, records of one key newest first. */
  readonly offsets: Uint32Array;
  /** Range deletes, oldest first. */
  readonly rangeDeletes: readonly number[];
};

/** Memory for more records than a memtable has by default is not kept. */
const KEPT_RECORDS = 1 << 20;

/**
 * Memory for sorting, reused: the flush thread makes so little other garbage that its heap would be collected only
 * after a handful of memtables had left theirs.
 */
class SortMemory {
  offsets = new Uint32Array(0);
  copy = new Uint32Array(0);
  packed = new BigUint64Array(0);
  shadowed = new Uint32Array(0);

  /** Makes room for so many records in an arena of so many bytes, with nothing shadowed. */
  prepare(records: number, arenaBytes: number): void {
    if (this.offsets.length < records || this.offsets.length > KEPT_RECORDS) {
      this.offsets = new Uint32Array(records);
      this.copy = new Uint32Array(records);
      this.packed = new BigUint64Array(records);
    }
    const bits = (arenaBytes >>> 7) + 1;
    if (this.shadowed.length < bits || this.shadowed.length > KEPT_RECORDS) this.shadowed = new Uint32Array(bits);
    else this.shadowed.fill(0, 0, bits);
  }
}

const memory = new SortMemory();

/** A finished arena: where its records end, how many there are of all kinds, and the live snapshots, ascending. */
export type ArenaContents = {
  readonly buffer: SharedArrayBuffer;
  readonly end: number;
  readonly recordCount: number;
  readonly firstSequence: number;
  readonly snapshots: readonly number[];
};

/**
 * Sorts the records of an arena (format in arena.ts) that a reader can still see. A record shadowed by a newer one of
 * its key in the same stripe (record-sieve.ts) is left out before the sort: if few keys are written, that is most
 * records, and the chain behind each record shows which. For the flush thread; `offsets` are valid until the next call.
 */
export function orderRecords(contents: ArenaContents): OrderedRecords {
  const { buffer, end, recordCount, firstSequence, snapshots } = contents;
  const bytes = new Uint8Array(buffer);
  const words = new Uint32Array(buffer);
  memory.prepare(recordCount, end);
  const { offsets } = memory;
  const rangeDeletes: number[] = [];
  const stripe = (word: number): number => stripeOf(snapshots, firstSequence + (words[word + 2] as number));
  // A bit for each word of the arena at which a shadowed record starts. The arena itself must not be changed.
  const { shadowed } = memory;
  let first = recordCount;
  let group = FILE_HEADER_BYTES;
  while (group < end) {
    const groupEnd = group + GROUP_HEADER_BYTES + (words[(group >> 2) + 1] as number);
    let at = group + GROUP_HEADER_BYTES;
    while (at < groupEnd) {
      const word = at >> 2;
      const head = words[word] as number;
      if (head >>> KIND_SHIFT === kind.DELETE_RANGE) rangeDeletes.push(at);
      else {
        // Filled from the end, so that newer records come first.
        offsets[--first] = at;
        const older = (words[word + 3] as number) >> 2;
        if (older !== 0 && (snapshots.length === 0 || stripe(older) === stripe(word))) {
          shadowed[older >>> 5] = (shadowed[older >>> 5] as number) | (1 << (older & 31));
        }
      }
      at += recordBytes(head & KEY_LENGTH_MASK, words[word + 1] as number);
    }
    group = groupEnd;
  }
  let kept = first;
  for (let i = first; i < recordCount; i++) {
    const offset = offsets[i] as number;
    if (((shadowed[offset >>> 7] as number) & (1 << ((offset >>> 2) & 31))) === 0) offsets[kept++] = offset;
  }
  const points = offsets.subarray(first, kept);
  if (points.length > 1) new Sorter(bytes, words, points, memory.packed, memory.copy).sort(0, points.length, 0);
  return { bytes, words, offsets: points, rangeDeletes };
}
