/**
 * The memtable: an index over the records of one arena.
 *
 * Look-ups use an open-addressing hash table (linear probing) whose slots hold 32 bits of hash and the offset of the
 * key's newest record; older versions are linked through the record headers. Keys are sorted only on demand: a new
 * key joins the pending list of its first two bytes (Kvorum's slot), and the first ordered read of such a prefix
 * moves its pending keys into `SortedKeys`. A server that never scans never sorts; the flush thread sorts for itself.
 * A pending key that has been deleted by then is *omitted* instead, so scans neither sort it nor step over it.
 *
 * Invariants:
 * - `sequence` of a record = `arena.firstSequence` + the number of records before it in the arena.
 * - Every key has exactly one hash slot; the chain behind it descends in sequence.
 * - `#lastOffset` is 0 or what slot `#lastSlot` holds.
 * - A record is overwritten only while its group is open, if it is the newest of its key, and if every reader that sees
 *   it would also see its replacement: so the new record may have the old one's sequence.
 * - Every key is either pending, omitted or in `SortedKeys`. The newest record of an omitted key is a deletion, and no
 *   reader sees one of its puts.
 * - The hash table is at most seven eighths full.
 */

import { assert } from '../../util/assert.ts';
import { compareRanges, copyShared } from '../../util/bytes.ts';
import { Arena, FILE_HEADER_BYTES, GROUP_HEADER_BYTES } from '../log/arena.ts';
import { stripeOf } from '../compaction/record-sieve.ts';
import type { ExpectedHashes } from './expected-hashes.ts';
import { type HashSecret, KeyHash } from './key-hash.ts';
import { kind, KEY_LENGTH_MASK, KIND_SHIFT, RECORD_HEADER_BYTES, recordBytes } from '../log/record.ts';
import type { StoredRecord } from '../log/record.ts';
import { BitSet } from './bit-set.ts';
import { sortByKey } from './record-order.ts';
import { SortedKeys } from './sorted-keys.ts';
import type { Found } from '../store.ts';
import type { WriteBatch } from '../log/write-batch.ts';

/** What a memtable says of a key. The first two agree with `lookup`. */
export const answer = { DELETED: 0, FOUND: 1, UNKNOWN: 3 } as const;
export type Answer = (typeof answer)[keyof typeof answer];

/** Up to this length words are copied one by one: cheaper than `set` and the view that it needs. */
const WORD_COPY_BYTES = 256;

/** A memtable with more range deletes is frozen, since each look-up compares with all of them. */
export const MAX_RANGE_DELETES = 128;

/**
 * A record's header and key usually begin in one cache line, and end, with the next record's start, in the next one.
 */
const TOUCH_WORDS = 12;

const MIN_SLOTS = 1024;

/** Bytes of arena for each hash slot, at most: 64 MiB get 2^20 slots, enough for records of 75 bytes and more. */
const BYTES_PER_SLOT = 64;

/** Load factors of the hash table: at which a memtable is frozen, and at which the table grows. */
const SOFT_LOAD = 0.7;
const HARD_LOAD = 0.875;

/** Room above the soft limit for the records that the caller adds when the memtable is frozen. */
const FREEZE_RESERVE = 1.25;

export const PREFIXES = 0x1_0000;

/** The share of a sort's budget that an omitted key takes. */
const OMITTED_COST = 1 / 8;

/** Buffer of `sortPending`, as long as it is large enough: a walk after each write would otherwise allocate one. */
const pendingOffsets = new Uint32Array(1024);

/** The arrays of a hash index, reused for the next memtable after a flush (arena-pool.ts). */
export class IndexMemory {
  /** Pairs: hash, offset of the newest record (0: free). */
  readonly slots: Uint32Array;
  /**
   * By ordinal (the order in which keys were added): offset of the first record, and next pending key of the prefix
   * (ordinal + 1).
   */
  readonly keyOffsets: Uint32Array;
  readonly pendingNext: Uint32Array;

  constructor(slots: number) {
    this.slots = new Uint32Array(slots * 2);
    this.keyOffsets = new Uint32Array(Math.floor(slots * HARD_LOAD));
    this.pendingNext = new Uint32Array(Math.floor(slots * HARD_LOAD));
  }

  get slotCount(): number {
    return this.slots.length >> 1;
  }
}

const NO_INDEX = new IndexMemory(0);

/** Makes cleared memory for so many slots. */
export type IndexSupply = (slots: number) => IndexMemory;

/** A delete of all keys in [bytes[fromStart, fromEnd), bytes[toStart, toEnd)). */
export type RangeDelete = {
  readonly fromStart: number;
  readonly fromEnd: number;
  readonly toStart: number;
  readonly toEnd: number;
  readonly sequence: number;
};

export class Memtable {
  readonly arena: Arena;
  readonly firstSequence: number;
  /** Number of distinct keys. An omitted key counts again when it is written again. */
  keyCount = 0;
  /** Number of open cursors that use it. */
  readers = 0;
  readonly rangeDeletes: RangeDelete[] = [];
  readonly sorted: SortedKeys;

  readonly #softBytes: number;
  readonly #softKeys: number;
  #hardKeys = 0;
  readonly #hashes: KeyHash;
  readonly #supply: IndexSupply;
  #memory = NO_INDEX;
  /** The arrays of `#memory`. */
  #slots = NO_INDEX.slots;
  #keyOffsets = NO_INDEX.keyOffsets;
  #pendingNext = NO_INDEX.pendingNext;
  #slotMask = 0;
  /** The last look-up: slot of the key, and offset of its newest record (0: not found). */
  #lastSlot = 0;
  #lastOffset = 0;
  /** By prefix: the pending key added last (ordinal + 1; 0: none). */
  readonly #pendingHeads = new Uint32Array(PREFIXES);
  #pendingCount = 0;
  /** The first records of keys that have been written again, by `placeOf`. A scan finds the others without a lookup. */
  readonly #rewritten = new BitSet();
  /** The deletions of omitted keys, by `placeOf`, and the prefixes of these keys. */
  readonly #omitted = new BitSet();
  readonly #omittedPrefixes = new BitSet();

  /**
   * `softBytes`: see `hasRoom`. `expectedKeys`: initial size of the hash table. It should be no larger than needed,
   * since look-ups are quick if it stays in the processor's cache.
   */
  constructor(
    arena: Arena,
    softBytes: number,
    secret: HashSecret,
    expectedKeys = 0,
    supply: IndexSupply = (slots) => new IndexMemory(slots),
  ) {
    this.arena = arena;
    this.#supply = supply;
    this.firstSequence = arena.firstSequence;
    this.#softBytes = softBytes;
    this.#hashes = new KeyHash(secret);
    let most = MIN_SLOTS;
    while (most * BYTES_PER_SLOT < softBytes) most *= 2;
    this.#softKeys = Math.floor(most * SOFT_LOAD);
    let slots = MIN_SLOTS;
    while (slots < most && slots * SOFT_LOAD < expectedKeys) slots *= 2;
    this.#allocate(slots);
    this.sorted = new SortedKeys(arena);
  }

  get pendingCount(): number {
    return this.#pendingCount;
  }

  /** Whether a batch of this size still fits, or has to go into the next memtable. */
  hasRoom(byteLength: number, count: number): boolean {
    return (
      this.arena.end + GROUP_HEADER_BYTES + byteLength <= this.#softBytes &&
      this.keyCount + count <= this.#softKeys &&
      this.rangeDeletes.length < MAX_RANGE_DELETES
    );
  }

  /**
   * Appends the records of the batch to the open group and indexes them. Returns their number, without those that have
   * replaced older records. `pinned`: the newest sequence that a snapshot or cursor can see, -1: none.
   */
  append(batch: WriteBatch, pinned = -1): number {
    const { arena } = this;
    const { byteLength, count, replacing } = batch;
    if (arena.end + GROUP_HEADER_BYTES + byteLength > arena.bytes.length || this.keyCount + count > this.#hardKeys) {
      this.#grow(byteLength, count);
    }
    const before = arena.recordCount;
    let from = 0;
    for (let i = 0; i < batch.replacingCount; i++) {
      const start = replacing[i] as number;
      const length = this.#replace(batch, start, pinned);
      if (length === 0) continue;
      this.#appendPart(batch, from, start);
      from = start + length;
    }
    this.#appendPart(batch, from, byteLength);
    return arena.recordCount - before;
  }

  #appendPart(batch: WriteBatch, start: number, end: number): void {
    if (start === end) return;
    const { arena } = this;
    if (arena.groupStart === 0) arena.openGroup();
    let { end: at } = arena;
    this.#copy(batch, start, end, at);
    arena.end = at + end - start;
    while (at < arena.end) at = this.#index(at);
    assert(at === arena.end, 'the records of a batch must fill it exactly');
  }

  #copy({ bytes, words }: WriteBatch, start: number, end: number, at: number): void {
    if (end - start > WORD_COPY_BYTES) {
      copyShared(this.arena.bytes, at, bytes, start, end);
      return;
    }
    const to = this.arena.words;
    const shift = (at - start) >> 2;
    for (let i = start >> 2; i < end >> 2; i++) to[shift + i] = words[i] as number;
  }

  /** Overwrites the newest record of its key with the record at `start` of the batch, and returns its length; 0: that is not allowed. */
  #replace(batch: WriteBatch, start: number, pinned: number): number {
    const { arena } = this;
    if (arena.groupStart === 0) return 0;
    const from = batch.words;
    const fromWord = start >> 2;
    const keyLength = (from[fromWord] as number) & KEY_LENGTH_MASK;
    const keyStart = start + RECORD_HEADER_BYTES;
    // A key that is written was usually just looked up.
    let offset = this.#lastOffset;
    if (offset === 0 || !this.#sameKeyWords(offset, from, fromWord)) {
      offset = this.#newest(this.#hashes.ofWords(from, keyStart >> 2, keyLength), batch.bytes, keyStart, keyLength);
    }
    if (offset < arena.groupStart) return 0;
    const to = arena.words;
    const word = offset >> 2;
    const valueLength = from[fromWord + 1] as number;
    const length = recordBytes(keyLength, valueLength);
    // Both are puts with one key.
    if (to[word] !== from[fromWord] || recordBytes(keyLength, to[word + 1] as number) !== length) return 0;
    const sequence = this.firstSequence + (to[word + 2] as number);
    const range = this.rangeDeletes.at(-1);
    if (sequence <= pinned || (range !== undefined && range.sequence > sequence)) return 0;
    to[word + 1] = valueLength;
    const kept = (RECORD_HEADER_BYTES + keyLength) & ~3;
    this.#copy(batch, start + kept, start + length, offset + kept);
    return length;
  }

  /**
   * Indexes the records that recovery has found in the arena, and passes the offset of each to `onRecord`. The record
   * count set by recovery is calculated again.
   */
  indexReplayed(onRecord: (offset: number) => void): void {
    const arena = this.arena;
    arena.recordCount = 0;
    let group = FILE_HEADER_BYTES;
    while (group < arena.end) {
      const end = group + GROUP_HEADER_BYTES + (arena.words[(group >> 2) + 1] as number);
      let at = group + GROUP_HEADER_BYTES;
      while (at < end) {
        if (this.keyCount === this.#hardKeys) this.#grow(0, 1);
        const next = this.#index(at);
        onRecord(at);
        at = next;
      }
      group = end;
    }
  }

  /** Indexes the record at `at` and returns where the next one starts. */
  #index(at: number): number {
    const arena = this.arena;
    const words = arena.words;
    const word = at >> 2;
    const first = words[word] as number;
    const keyLength = first & KEY_LENGTH_MASK;
    const valueLength = words[word + 1] as number;
    words[word + 2] = arena.recordCount++;
    words[word + 3] = 0;
    const keyStart = at + RECORD_HEADER_BYTES;
    const end = at + recordBytes(keyLength, valueLength);
    if (first >>> KIND_SHIFT === kind.DELETE_RANGE) {
      const fromEnd = keyStart + keyLength;
      this.rangeDeletes.push({
        fromStart: keyStart,
        fromEnd,
        toStart: fromEnd,
        toEnd: fromEnd + valueLength,
        sequence: arena.lastSequence,
      });
      return end;
    }
    const last = this.#lastOffset;
    // A key that is written was usually just looked up.
    if (last !== 0 && this.#sameKeyWords(last, words, word)) {
      this.#link(at, last);
      this.#slots[this.#lastSlot + 1] = at;
      this.#lastOffset = at;
      return end;
    }
    const hash = this.#hashes.ofWords(words, keyStart >> 2, keyLength);
    const slots = this.#slots;
    let slot = (hash & this.#slotMask) << 1;
    for (;;) {
      const offset = slots[slot + 1] as number;
      if (offset === 0) break;
      if (slots[slot] === hash && this.#sameKeyWords(offset, words, word)) {
        this.#link(at, offset);
        slots[slot + 1] = at;
        return end;
      }
      slot = (slot + 2) & ((this.#slotMask << 1) | 1);
    }
    slots[slot] = hash;
    slots[slot + 1] = at;
    this.#addPending(at, keyStart, keyLength);
    return end;
  }

  /** Makes the record at `at` the successor of `older`, the newest record of its key so far. */
  #link(at: number, older: number): void {
    const { words } = this.arena;
    words[(at >> 2) + 3] = older;
    if (words[(older >> 2) + 3] === 0) this.#rewritten.add(placeOf(older));
    const first = words[older >> 2] as number;
    if (first >>> KIND_SHIFT === kind.DELETE && this.#omitted.has(placeOf(older))) {
      this.#addPending(at, at + RECORD_HEADER_BYTES, first & KEY_LENGTH_MASK);
    }
  }

  #addPending(at: number, keyStart: number, keyLength: number): void {
    const ordinal = this.keyCount++;
    this.#keyOffsets[ordinal] = at;
    const prefix = prefixOf(this.arena.bytes, keyStart, keyLength);
    this.#pendingNext[ordinal] = this.#pendingHeads[prefix] as number;
    this.#pendingHeads[prefix] = ordinal + 1;
    this.#pendingCount++;
  }

  /** Looks for the newest record of key[0, keyLength). On FOUND and DELETED `found.sequence` is the record's. */
  get(key: Uint8Array, keyLength: number, found: Found): Answer {
    return this.getHashed(this.hash(key, 0, keyLength), key, keyLength, found);
  }

  /** Like `get`, for a key whose `hash` is known. */
  getHashed(hash: number, key: Uint8Array, keyLength: number, found: Found): Answer {
    const offset = this.#newest(hash, key, 0, keyLength);
    if (offset === 0 && this.rangeDeletes.length === 0) return answer.UNKNOWN;
    return this.#answer(offset, key, 0, keyLength, Infinity, found);
  }

  /**
   * Touches the memory that look-ups of these hashes will read. The reads do not depend on each other, so the processor
   * does them in parallel. Returns true if some keys are not here; those are left in `expected`.
   */
  touch(expected: ExpectedHashes): boolean {
    const { hashes, places, count } = expected;
    const slots = this.#slots;
    const mask = this.#slotMask;
    const wrap = (mask << 1) | 1;
    const words = this.arena.words;
    let sum = 0;
    // First without a branch on what is read: each wrong guess of the processor would end the reads that it has begun.
    for (let i = 0; i < count; i++) sum ^= slots[((hashes[i] as number) & mask) << 1] as number;
    for (let i = 0; i < count; i++) {
      const hash = hashes[i] as number;
      let slot = (hash & mask) << 1;
      while (slots[slot] !== hash && slots[slot + 1] !== 0) slot = (slot + 2) & wrap;
      places[i] = (slots[slot + 1] as number) >>> 2;
    }
    const last = words.length - 1;
    let absent = 0;
    for (let i = 0; i < count; i++) {
      const place = places[i] as number;
      if (place === 0) hashes[absent++] = hashes[i] as number;
      sum ^= (words[place] as number) ^ (words[Math.min(place + TOUCH_WORDS, last)] as number);
    }
    expected.count = absent;
    expected.seen = sum;
    return absent > 0;
  }

  /** Whether it has a put or a delete of exactly this key. */
  has(key: Uint8Array): boolean {
    return this.#newest(this.hash(key, 0, key.length), key, 0, key.length) !== 0;
  }

  /** Like `get`, seeing only records up to `limit`. */
  getAt(limit: number, key: Uint8Array, keyLength: number, found: Found): Answer {
    const offset = this.#visible(this.#newest(this.hash(key, 0, keyLength), key, 0, keyLength), limit);
    return this.#answer(offset, key, 0, keyLength, limit, found);
  }

  #answer(offset: number, key: Uint8Array, start: number, end: number, limit: number, found: Found): Answer {
    const words = this.arena.words;
    const word = offset >> 2;
    const sequence = offset === 0 ? -1 : this.firstSequence + (words[word + 2] as number);
    if (this.rangeDeletes.length > 0) {
      const covering = this.coveringSequence(key, start, end, limit, sequence);
      if (covering > sequence) {
        found.sequence = covering;
        return answer.DELETED;
      }
    }
    if (offset === 0) return answer.UNKNOWN;
    found.sequence = sequence;
    const first = words[word] as number;
    if (first >>> KIND_SHIFT === kind.DELETE) return answer.DELETED;
    const valueStart = offset + RECORD_HEADER_BYTES + (first & KEY_LENGTH_MASK);
    found.bytes = this.arena.bytes;
    found.start = valueStart;
    found.end = valueStart + (words[word + 1] as number);
    return answer.FOUND;
  }

  /** Sequence of the newest range delete, above `above` and up to `limit`, that covers bytes[start, end); -1: none. */
  coveringSequence(bytes: Uint8Array, start: number, end: number, limit: number, above = -1): number {
    const ranges = this.rangeDeletes;
    const arena = this.arena.bytes;
    for (let i = ranges.length - 1; i >= 0; i--) {
      const range = ranges[i] as RangeDelete;
      if (range.sequence <= above) break;
      if (
        range.sequence <= limit &&
        compareRanges(bytes, start, end, arena, range.fromStart, range.fromEnd) >= 0 &&
        compareRanges(bytes, start, end, arena, range.toStart, range.toEnd) < 0
      ) {
        return range.sequence;
      }
    }
    return -1;
  }

  /** Whether a range delete or the deletion of an omitted key, up to `limit`, hides this record of any source. */
  hides(
    { keyBytes, keyStart, keyEnd, sequence }: Pick<StoredRecord, 'keyBytes' | 'keyStart' | 'keyEnd' | 'sequence'>,
    limit: number,
  ): boolean {
    if (this.rangeDeletes.length > 0 && this.coveringSequence(keyBytes, keyStart, keyEnd, limit, sequence) >= 0)
      return true;
    const length = keyEnd - keyStart;
    if (sequence >= this.firstSequence || !this.#omittedPrefixes.has(prefixOf(keyBytes, keyStart, length)))
      return false;
    const offset = this.#visible(
      this.#newest(this.hash(keyBytes, keyStart, length), keyBytes, keyStart, length),
      limit,
    );
    return offset !== 0 && (this.arena.words[offset >> 2] as number) >>> KIND_SHIFT === kind.DELETE;
  }

  /** Offset of the newest record, up to `limit`, of the key of the record at `offset`; 0: none. */
  visibleOf(offset: number, limit: number): number {
    const { bytes, words } = this.arena;
    if (words[(offset >> 2) + 3] === 0 && !this.#rewritten.has(placeOf(offset))) return this.#visible(offset, limit);
    const keyLength = (words[offset >> 2] as number) & KEY_LENGTH_MASK;
    const start = offset + RECORD_HEADER_BYTES;
    return this.#visible(this.#newest(this.hash(bytes, start, keyLength), bytes, start, keyLength), limit);
  }

  #visible(newest: number, limit: number): number {
    const words = this.arena.words;
    let offset = newest;
    while (offset !== 0 && this.firstSequence + (words[(offset >> 2) + 2] as number) > limit) {
      offset = words[(offset >> 2) + 3] as number;
    }
    return offset;
  }

  /** Offset of the newest record of the key; 0: none. */
  #newest(hash: number, key: Uint8Array, start: number, keyLength: number): number {
    const slots = this.#slots;
    const wrap = (this.#slotMask << 1) | 1;
    let slot = (hash & this.#slotMask) << 1;
    for (;;) {
      const offset = slots[slot + 1] as number;
      if (offset === 0) return 0;
      if (slots[slot] === hash && this.#sameKey(offset, key, start, keyLength)) {
        this.#lastSlot = slot;
        this.#lastOffset = offset;
        return offset;
      }
      slot = (slot + 2) & wrap;
    }
  }

  /** Whether the key of the record at `offset` is bytes[start, start + length). */
  hasKeyAt(offset: number, bytes: Uint8Array, start: number, length: number): boolean {
    return this.#sameKey(offset, bytes, start, length);
  }

  #sameKey(offset: number, key: Uint8Array, start: number, keyLength: number): boolean {
    const arena = this.arena;
    if (((arena.words[offset >> 2] as number) & KEY_LENGTH_MASK) !== keyLength) return false;
    const bytes = arena.bytes;
    const own = offset + RECORD_HEADER_BYTES;
    for (let i = 0; i < keyLength; i++) {
      if (bytes[own + i] !== key[start + i]) return false;
    }
    return true;
  }

  /** Whether the record at `offset` has the key of the one that begins at words[word]. */
  #sameKeyWords(offset: number, words: Uint32Array, word: number): boolean {
    const own = this.arena.words;
    const keyLength = (words[word] as number) & KEY_LENGTH_MASK;
    if (((own[offset >> 2] as number) & KEY_LENGTH_MASK) !== keyLength) return false;
    const a = (offset + RECORD_HEADER_BYTES) >> 2;
    const b = word + (RECORD_HEADER_BYTES >> 2);
    const whole = keyLength >> 2;
    for (let i = 0; i < whole; i++) if (own[a + i] !== words[b + i]) return false;
    const restMask = (1 << ((keyLength & 3) * 8)) - 1;
    return restMask === 0 || (((own[a + whole] as number) ^ (words[b + whole] as number)) & restMask) === 0;
  }

  /** The hash used by the slots: see key-hash.ts. */
  hash(bytes: Uint8Array, start: number, length: number): number {
    return this.#hashes.of(bytes, start, length);
  }

  /**
   * Sorts up to `budget` pending keys with prefixes in [from, to]. Returns true if all are sorted. Cursors opened
   * earlier are not affected, since newer keys are beyond their sequence. `pinned` returns the sequences of all open
   * snapshots and cursors, ascending.
   */
  sortPending(from: number, to: number, budget: number, pinned: () => readonly number[] = () => []): boolean {
    if (this.#pendingCount === 0) return true;
    const first = this.#firstPending(from, to);
    if (first > to) return true;
    let offsets = pendingOffsets;
    const most = Math.min(budget, this.#pendingCount);
    if (most > offsets.length) offsets = new Uint32Array(most);
    let count = 0;
    let omitted = 0;
    let done = true;
    let snapshots: readonly number[] | undefined;
    for (let prefix = first; prefix <= to; prefix++) {
      let head = this.#pendingHeads[prefix] as number;
      while (head !== 0 && count + omitted * OMITTED_COST < budget) {
        const offset = this.#keyOffsets[head - 1] as number;
        const newest = this.visibleOf(offset, Infinity);
        const isDeleted = (this.arena.words[newest >> 2] as number) >>> KIND_SHIFT === kind.DELETE;
        if (isDeleted && this.#omit(prefix, offset, newest, (snapshots ??= pinned()))) omitted++;
        else offsets[count++] = offset;
        head = this.#pendingNext[head - 1] as number;
      }
      this.#pendingHeads[prefix] = head;
      if (head !== 0) {
        done = false;
        break;
      }
      if (count + omitted === this.#pendingCount) break;
    }
    this.#pendingCount -= count + omitted;
    const found = offsets.subarray(0, count);
    sortByKey(this.arena.bytes, this.arena.words, found);
    this.sorted.insertSorted(found);
    return done;
  }

  /** Omits the key whose records reach from `first` to the deletion `newest`, unless a snapshot lies between them. */
  #omit(prefix: number, first: number, newest: number, snapshots: readonly number[]): boolean {
    const { words } = this.arena;
    const number = words[(newest >> 2) + 2] as number;
    const firstStripe = stripeOf(snapshots, this.firstSequence + (words[(first >> 2) + 2] as number));
    if (firstStripe !== stripeOf(snapshots, this.firstSequence + number)) return false;
    this.#omitted.add(placeOf(newest));
    this.#omittedPrefixes.add(prefix);
    return true;
  }

  /** The first prefix in [from, to] with pending keys; to + 1: there is none. */
  #firstPending(from: number, to: number): number {
    const heads = this.#pendingHeads;
    let prefix = from;
    while (prefix <= to && heads[prefix] === 0) prefix++;
    return prefix;
  }

  /** Makes room the slow way: a larger hash table, or more memory for a batch larger than a memtable. */
  #grow(byteLength: number, count: number): void {
    const needed = this.arena.end + GROUP_HEADER_BYTES + byteLength;
    if (needed > this.arena.bytes.length) this.arena.grow(needed + (needed >> 3));
    if (this.keyCount + count <= this.#hardKeys) return;
    let slots = this.#slotMask + 1;
    while (Math.floor(slots * HARD_LOAD) < this.keyCount + count) slots *= 2;
    this.#rehash(slots);
  }

  #allocate(slots: number): void {
    const memory = this.#supply(slots);
    this.#memory = memory;
    this.#slots = memory.slots;
    this.#keyOffsets = memory.keyOffsets;
    this.#pendingNext = memory.pendingNext;
    this.#slotMask = slots - 1;
    this.#hardKeys = memory.keyOffsets.length;
    this.#lastOffset = 0;
  }

  #rehash(slots: number): void {
    const { slots: old, keyOffsets, pendingNext } = this.#memory;
    this.#allocate(slots);
    this.#keyOffsets.set(keyOffsets);
    this.#pendingNext.set(pendingNext);
    const { slots: table } = this.#memory;
    const wrap = table.length - 1;
    for (let from = 0; from < old.length; from += 2) {
      const offset = old[from + 1] as number;
      if (offset === 0) continue;
      let slot = ((old[from] as number) << 1) & wrap;
      while (table[slot + 1] !== 0) slot = (slot + 2) & wrap;
      table[slot] = old[from] as number;
      table[slot + 1] = offset;
    }
  }

  /** Gives up its memory for another memtable; this one cannot be read any more. */
  release(): { readonly arena: SharedArrayBuffer; readonly index: IndexMemory } {
    const index = this.#memory;
    this.#memory = NO_INDEX;
    this.#slots = NO_INDEX.slots;
    this.#keyOffsets = NO_INDEX.keyOffsets;
    this.#pendingNext = NO_INDEX.pendingNext;
    return { arena: this.arena.release(), index };
  }
}

/** A small number that differs for all records of an arena. */
function placeOf(offset: number): number {
  return (offset / RECORD_HEADER_BYTES) | 0;
}

/** First two bytes of a key as a number; a missing one counts as zero. */
export function prefixOf(bytes: Uint8Array, start: number, length: number): number {
  if (length === 0) return 0;
  return ((bytes[start] as number) << 8) | (length > 1 ? (bytes[start + 1] as number) : 0);
}

/** Capacity of the arena of a memtable that must take a first batch of `batchBytes`. */
export function arenaCapacity(softBytes: number, batchBytes: number): number {
  return Math.max(Math.ceil(softBytes * FREEZE_RESERVE), FILE_HEADER_BYTES + GROUP_HEADER_BYTES + batchBytes);
}
