/**
 * The ordered part of a memtable: for each key the offset of its first record, in the order of the keys, in blocks of
 * at most 256.
 *
 * A list of blocks instead of a skiplist. A search is a binary search over the first keys of the blocks, then within
 * a block: about log2(n) comparisons, where a skiplist needs 1.5 to 2 times as many. An insert moves at most 3 KiB,
 * and walking backwards costs the same as forwards. Next to each offset are eight bytes of the key, after the prefix
 * shared by the block, so a search reads flat arrays and rarely a key in the arena; that halved the time to sort
 * 500,000 random decimal keys, to 1 µs per key.
 *
 * Invariants: no block is empty; keys ascend strictly within and across blocks; all keys of a block share its first
 * `skip` bytes, and the first keys of all blocks those of the directory; `changes` grows with every insert, so that a
 * walk knows when its position is stale.
 */

import { compareRanges } from '../../util/bytes.ts';
import type { Arena } from '../log/arena.ts';
import { KEY_LENGTH_MASK, RECORD_HEADER_BYTES } from '../log/record.ts';

const BLOCK_KEYS = 256;

const FIRST_DIRECTORY_BLOCKS = 16;

/**
 * The words of a digest. The directory needs more: its keys share no prefix, but long runs of them do, such as the entries
 * of an index.
 */
const BLOCK_WORDS = 2;
const DIRECTORY_WORDS = 7;

/** The digest of the key that is being searched for. */
const sought = new Int32Array(DIRECTORY_WORDS);

/** A list of keys in order, by the offsets of their records. */
class KeyList {
  /** For each key its offset, and then its digest: the bytes from `skip` on, as `fourBytes` gives them. */
  entries: Int32Array;
  /** The words of an entry. */
  readonly width: number;
  count = 0;
  skip = 0;

  constructor(capacity = BLOCK_KEYS, digestWords = BLOCK_WORDS) {
    this.width = 1 + digestWords;
    this.entries = new Int32Array(capacity * this.width);
  }

  offset(at: number): number {
    return (this.entries[at * this.width] as number) >>> 0;
  }

  /** Makes room at index `at`; the caller fills it. */
  open(at: number): void {
    const { entries, width, count } = this;
    if (count * width === entries.length) {
      this.entries = new Int32Array(2 * entries.length);
      this.entries.set(entries);
    }
    if (at < count) this.entries.copyWithin((at + 1) * width, at * width, count * width);
    this.count++;
  }
}

export class SortedKeys {
  changes = 0;
  readonly #arena: Arena;
  readonly #blocks: KeyList[] = [];
  /** The first key of each block. */
  readonly #directory = new KeyList(FIRST_DIRECTORY_BLOCKS, DIRECTORY_WORDS);
  /** The place in its block behind the key that was inserted last. */
  #next = 0;

  constructor(arena: Arena) {
    this.#arena = arena;
  }

  get blockCount(): number {
    return this.#blocks.length;
  }

  countIn(block: number): number {
    return this.#blocks[block]?.count ?? 0;
  }

  offsetAt(block: number, index: number): number {
    return (this.#blocks[block] as KeyList).offset(index);
  }

  /** Adds the keys of these records. Requires: they ascend, and none of them is there. */
  insertSorted(offsets: Uint32Array): void {
    if (offsets.length === 0) return;
    this.changes++;
    const { bytes } = this.#arena;
    let from = 0;
    if (this.#blocks.length === 0) {
      const first = offsets[0] as number;
      this.#addBlock(0, new KeyList(), first);
      this.#insertInto(this.#blocks[0] as KeyList, 0, first);
      from = 1;
    }
    let block = 0;
    this.#next = from;
    for (let i = from; i < offsets.length; i++) {
      const offset = offsets[i] as number;
      const start = offset + RECORD_HEADER_BYTES;
      const end = start + this.#length(offset);
      // New keys mostly are neighbours.
      if (this.#isNext(block, bytes, start, end)) block = this.#insert(block, this.#next, offset);
      else {
        block = this.#blockFrom(block, bytes, start, end);
        block = this.#insert(block, this.indexIn(block, bytes, start, end), offset);
      }
    }
  }

  /** Whether a key that is above the last one inserted comes right behind it, at `#next` of its block. */
  #isNext(block: number, bytes: Uint8Array, start: number, end: number): boolean {
    const list = this.#blocks[block] as KeyList;
    if (this.#next < list.count) return this.#order(list, this.#next, bytes, start, end) > 0;
    return block + 1 === this.#blocks.length || this.#order(this.#directory, block + 1, bytes, start, end) > 0;
  }

  /** Inserts the offset at this place and returns the block that it is in then. */
  #insert(index: number, at: number, offset: number): number {
    const block = this.#blocks[index] as KeyList;
    this.#next = at + 1;
    if (block.count < BLOCK_KEYS) {
      this.#insertInto(block, at, offset);
      if (at === 0) this.#setFirst(index, offset);
      return index;
    }
    const half = this.#split(index, at === BLOCK_KEYS && index === this.#blocks.length - 1);
    if (at > half) {
      this.#next = at - half + 1;
      this.#insertInto(this.#blocks[index + 1] as KeyList, at - half, offset);
      return index + 1;
    }
    this.#insertInto(block, at, offset);
    if (at === 0) this.#setFirst(index, offset);
    return index;
  }

  #insertInto(list: KeyList, at: number, offset: number): void {
    list.open(at);
    this.#fill(list, at, offset);
  }

  /** Writes the entry at index `at`, after which all keys of the list must share `skip` bytes. */
  #fill(list: KeyList, at: number, offset: number): void {
    list.entries[at * list.width] = offset;
    const shared = this.#shared(list, at, offset);
    if (shared < list.skip || list.count === 1) {
      list.skip = list.count === 1 ? this.#length(offset) : shared;
      for (let i = 0; i < list.count; i++) this.#digest(list, i);
    } else {
      this.#digest(list, at);
    }
  }

  /** How many of the first `skip` bytes this key shares with the others of the list. */
  #shared(list: KeyList, at: number, offset: number): number {
    if (list.count === 1) return 0;
    if (at > 0 && at < list.count - 1) return list.skip;
    const other = list.offset(at === 0 ? 1 : 0) + RECORD_HEADER_BYTES;
    const own = offset + RECORD_HEADER_BYTES;
    const { bytes } = this.#arena;
    const most = Math.min(list.skip, this.#length(offset));
    let shared = 0;
    while (shared < most && bytes[own + shared] === bytes[other + shared]) shared++;
    return shared;
  }

  #digest(list: KeyList, at: number): void {
    const offset = list.offset(at);
    const start = offset + RECORD_HEADER_BYTES + list.skip;
    const end = offset + RECORD_HEADER_BYTES + this.#length(offset);
    const { entries, width } = list;
    for (let i = 0; i < width - 1; i++) entries[at * width + 1 + i] = fourBytes(this.#arena.bytes, start + 4 * i, end);
  }

  /** Splits a full block and returns how many keys stay in it. Keys that arrive in order leave full blocks. */
  #split(index: number, append: boolean): number {
    const block = this.#blocks[index] as KeyList;
    const half = append ? BLOCK_KEYS - 1 : BLOCK_KEYS >> 1;
    const right = new KeyList();
    right.count = BLOCK_KEYS - half;
    right.skip = block.skip;
    right.entries.set(block.entries.subarray(half * block.width));
    block.count = half;
    this.#tighten(block);
    this.#tighten(right);
    this.#addBlock(index + 1, right, right.offset(0));
    return half;
  }

  /** Skips the prefix that all keys of the block share: that of its first and last one. */
  #tighten(list: KeyList): void {
    const { bytes } = this.#arena;
    const first = list.offset(0);
    const last = list.offset(list.count - 1);
    const most = Math.min(this.#length(first), this.#length(last));
    let shared = 0;
    while (
      shared < most &&
      bytes[first + RECORD_HEADER_BYTES + shared] === bytes[last + RECORD_HEADER_BYTES + shared]
    ) {
      shared++;
    }
    // New digests read every key in the arena, which one more byte is not worth.
    if (shared <= list.skip + 1) return;
    list.skip = shared;
    for (let i = 0; i < list.count; i++) this.#digest(list, i);
  }

  #addBlock(index: number, block: KeyList, firstOffset: number): void {
    this.#blocks.splice(index, 0, block);
    this.#insertInto(this.#directory, index, firstOffset);
  }

  /** The block has a new first key. */
  #setFirst(index: number, offset: number): void {
    this.#fill(this.#directory, index, offset);
  }

  /** Like `blockFor`, for a key that is not below block `from`. */
  #blockFrom(from: number, bytes: Uint8Array, start: number, end: number): number {
    const next = from + 1;
    if (next >= this.#blocks.length) return from;
    if (this.#order(this.#directory, next, bytes, start, end) > 0) return from;
    return this.#lastAtMost(next, bytes, start, end);
  }

  /** The last block whose first key is ≤ bytes[start, end); 0 when there is none. */
  blockFor(bytes: Uint8Array, start: number, end: number): number {
    return this.#lastAtMost(0, bytes, start, end);
  }

  #lastAtMost(from: number, bytes: Uint8Array, start: number, end: number): number {
    const directory = this.#directory;
    const index = this.#firstNotBelow(directory, from, bytes, start, end);
    if (index < directory.count && this.#order(directory, index, bytes, start, end) === 0) return index;
    return Math.max(from, index - 1);
  }

  /** Compares the key at `index` with bytes[start, end). */
  #order(list: KeyList, index: number, bytes: Uint8Array, start: number, end: number): number {
    const { skip, entries, width } = list;
    let order = skip > 0 ? 0 - this.#orderOfPrefix(list.offset(0), skip, bytes, start, end) : 0;
    for (let i = 0; order === 0 && i < width - 1; i++)
      order = orderOf(entries[index * width + 1 + i] as number, fourBytes(bytes, start + skip + 4 * i, end));
    return order === 0 ? this.#compare(list.offset(index), bytes, start, end) : order;
  }

  /** Index in the block of the first key ≥ bytes[start, end); the block's count when there is none. */
  indexIn(block: number, bytes: Uint8Array, start: number, end: number): number {
    return this.#firstNotBelow(this.#blocks[block] as KeyList, 0, bytes, start, end);
  }

  #firstNotBelow(list: KeyList, from: number, bytes: Uint8Array, start: number, end: number): number {
    const { skip, entries, width, count } = list;
    if (skip > 0) {
      const order = this.#orderOfPrefix(list.offset(0), skip, bytes, start, end);
      if (order !== 0) return order < 0 ? from : count;
    }
    for (let i = 0; i < width - 1; i++) sought[i] = fourBytes(bytes, start + skip + 4 * i, end);
    let first = from;
    let last = count;
    while (first < last) {
      const middle = (first + last) >> 1;
      let order = 0;
      for (let i = 0; order === 0 && i < width - 1; i++)
        order = orderOf(entries[middle * width + 1 + i] as number, sought[i] as number);
      if (order === 0) order = this.#compare(list.offset(middle), bytes, start, end);
      if (order < 0) first = middle + 1;
      else last = middle;
    }
    return first;
  }

  /**
   * Compares the first `skip` bytes of bytes[start, end) with those of the key at `offset`; a shorter key is smaller.
   */
  #orderOfPrefix(offset: number, skip: number, bytes: Uint8Array, start: number, end: number): number {
    const keyStart = offset + RECORD_HEADER_BYTES;
    const prefixEnd = Math.min(start + skip, end);
    return compareRanges(bytes, start, prefixEnd, this.#arena.bytes, keyStart, keyStart + skip);
  }

  #length(offset: number): number {
    return (this.#arena.words[offset >> 2] as number) & KEY_LENGTH_MASK;
  }

  #compare(offset: number, bytes: Uint8Array, start: number, end: number): number {
    const keyStart = offset + RECORD_HEADER_BYTES;
    return compareRanges(this.#arena.bytes, keyStart, keyStart + this.#length(offset), bytes, start, end);
  }
}

const SIGN = 1 << 31;

/** bytes[start, start + 4) as a big-endian word, zeros from `end` on; less 2^31, which keeps the order and makes it a small integer. */
function fourBytes(bytes: Uint8Array, start: number, end: number): number {
  if (start + 4 <= end) {
    const word =
      ((bytes[start] as number) << 24) |
      ((bytes[start + 1] as number) << 16) |
      ((bytes[start + 2] as number) << 8) |
      (bytes[start + 3] as number);
    return word ^ SIGN;
  }
  let word = 0;
  for (let i = 0; i < 4; i++) word = (word << 8) | (start + i < end ? (bytes[start + i] as number) : 0);
  return word ^ SIGN;
}

/** Their difference might be no small integer. */
function orderOf(a: number, b: number): number {
  return a < b ? -1 : Number(a > b);
}
