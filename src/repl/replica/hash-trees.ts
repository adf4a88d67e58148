/**
 * Merkle trees over the rows of this node's slots. Two replicas compare them to find their differences without listing
 * all rows.
 *
 * ```
 * slot ─ digest of its leaves ─ 16 leaves of 64 bits, each the XOR of hash(name, version) over a sixteenth of the rows
 * ```
 *
 * A row's name determines its leaf. XOR is its own inverse, so a write updates one leaf from the row's old and new hash
 * and reads nothing. Tombstones are included until they are purged (purge/purge.ts). Rows that a flush marker has
 * deleted are left out. Tombstones are also counted, which shows where there is something to purge.
 *
 * A slot's leaves are valid (*known*) once a scan has built them (repair/tree-builder.ts). They become invalid when a
 * flush marker or the deletion of the slot changes its rows in bulk.
 *
 * A clean shutdown saves the trees:
 * ```
 * local rows "trees", one per SLOTS_IN_CHUNK slots   u64 shutdown id | one "known" bit per slot | leaves, as u32 words
 *                                                    | u32 number of tombstones per slot
 * durable value "trees"                              u64 shutdown id; empty while the node runs
 * ```
 * The saved trees are valid only if the local rows and the durable value have the same shutdown id, which proves that
 * no row was written after the trees were saved. After any other kind of stop, the trees are rebuilt.
 *
 * Invariant: the leaves of a known slot match the slot's rows in the store.
 */

import type { Bytes } from '../../util/bytes.ts';
import { readU32, readU64, writeU32, writeU64 } from '../../util/big-endian.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { BlockRevisions } from '../../schema/slot-blocks.ts';
import type { Store } from '../../engine/store.ts';
import { type Head, rowType } from '../../keyspace/rows/head.ts';
import type { KeyspaceState, RowListener } from '../../keyspace/rows/keyspace-state.ts';
import { readNow } from '../../keyspace/rows/read-now.ts';
import { localKey } from '../../keyspace/rows/row-key.ts';

/** The number of leaves per slot. */
export const LEAVES = 16;

const LEAF_SHIFT = 28;

/** The number of 32-bit words per slot. */
export const SLOT_WORDS: number = 2 * LEAVES;

const TREES = 'trees';
const SLOTS_IN_CHUNK = 1_024;
const KNOWN_BYTES = SLOTS_IN_CHUNK / 8;
const DELETED_AT = 8 + KNOWN_BYTES + SLOTS_IN_CHUNK * SLOT_WORDS * 4;
const CHUNK_BYTES = DELETED_AT + SLOTS_IN_CHUNK * 4;

/** Leaf updates are buffered and applied this many at a time, so that their CPU cache misses overlap. */
const BUFFERED_CHANGES = 128;

/** The last two are known too: their digest is cached. An untouched slot has had no write since it was emptied. */
const slotState = { UNKNOWN: 0, BUILDING: 1, KNOWN: 2, DIGESTED: 3, UNTOUCHED: 4 } as const;

/**
 * Maintains the Merkle leaves for a set of rows. A leaf is the XOR of its rows' hashes, so adding a row and removing it
 * are the same operation.
 */
export class RowHasher {
  private readonly leaves: Uint32Array;
  /** The buffered leaf updates, three numbers each: the index of a leaf, and the two 32-bit words to XOR into it. */
  private readonly changes = new Int32Array(3 * BUFFERED_CHANGES);
  private end = 0;

  constructor(words: Uint32Array) {
    this.leaves = words;
  }

  /** The leaves, including all buffered updates. */
  get words(): Uint32Array {
    this.applyChanges();
    return this.leaves;
  }

  private applyChanges(): void {
    const { leaves, changes, end } = this;
    for (let i = 0; i < end; i += 3) {
      const at = changes[i] as number;
      leaves[at] = (leaves[at] as number) ^ (changes[i + 1] as number);
      leaves[at + 1] = (leaves[at + 1] as number) ^ (changes[i + 2] as number);
    }
    this.end = 0;
  }

  /** Returns which of its slot's Merkle leaves a row belongs to. key[start, end) is the row's name. */
  static leafOf(key: Bytes, start: number, end: number): number {
    return nameHash(key, start, end) >>> LEAF_SHIFT;
  }

  /**
   * Adds the row named key[start, end), with the version in `head`, to its Merkle leaf, or removes the row if the leaf
   * already includes it. `base` is the index in `words` at which the leaves of the row's slot begin.
   */
  toggle(key: Bytes, start: number, end: number, head: Head, base: number): void {
    const name = nameHash(key, start, end);
    const hash = firstWord(name, head);
    this.noteChange(base + 2 * (name >>> LEAF_SHIFT), hash, secondWord(name, hash));
  }

  /** Updates the row's Merkle leaf for a write that replaces the head `before` with the head `after`. */
  replace(key: Bytes, start: number, end: number, before: Head, after: Head, base: number): void {
    const name = nameHash(key, start, end);
    const was = firstWord(name, before);
    const is = firstWord(name, after);
    this.noteChange(base + 2 * (name >>> LEAF_SHIFT), was ^ is, secondWord(name, was) ^ secondWord(name, is));
  }

  private noteChange(at: number, first: number, second: number): void {
    const { changes, end } = this;
    changes[end] = at;
    changes[end + 1] = first;
    changes[end + 2] = second;
    this.end = end + 3;
    if (this.end === changes.length) this.applyChanges();
  }
}

/**
 * Returns the first 32 bits of a row's 64-bit hash. They come from Murmur3's mixing steps over the name's hash and the
 * version.
 */
function firstWord(name: number, { stamp, actor }: Head): number {
  let hash = Math.imul(name ^ stamp, 0xcc9e2d51);
  hash = (hash << 15) | (hash >>> 17);
  hash = Math.imul(hash ^ (stamp * 2 ** -32), 0x85ebca6b);
  hash ^= hash >>> 13;
  hash = Math.imul(hash ^ actor, 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

function secondWord(name: number, first: number): number {
  const hash = Math.imul(first ^ name, 0x1b873593);
  return hash ^ (hash >>> 15);
}

function nameHash(key: Bytes, start: number, end: number): number {
  let hash = 0x811c9dc5;
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ (key[i] as number), 0x01000193);
  hash ^= hash >>> 16;
  hash = Math.imul(hash, 0x85ebca6b);
  return hash ^ (hash >>> 13);
}

export class HashTrees implements RowListener {
  isListening = false;
  /** Shows where `shortDigest` may have changed. */
  readonly revisions = new BlockRevisions();
  /** Two words for each slot. They are signed, because unoptimized code allocates an unsigned word to read it. */
  private readonly digests = new Int32Array(2 * SLOT_COUNT);
  private readonly hasher = new RowHasher(new Uint32Array(SLOT_COUNT * SLOT_WORDS));
  private readonly states = new Uint8Array(SLOT_COUNT);
  private readonly deleted = new Int32Array(SLOT_COUNT);
  private readonly state: Pick<KeyspaceState, 'isGone'>;
  /**
   * Has a 1 for each slot that was written before `load` finished reading the saved Merkle trees. The saved leaves of
   * such a slot are out of date.
   */
  private touched: Uint8Array | undefined = new Uint8Array(SLOT_COUNT);

  constructor(state: Pick<KeyspaceState, 'isGone'>) {
    this.state = state;
  }

  private get words(): Uint32Array {
    return this.hasher.words;
  }

  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
    if (this.states[slot] === slotState.UNKNOWN) {
      if (this.touched !== undefined) this.touched[slot] = 1;
      return;
    }
    if ((this.states[slot] as number) > slotState.KNOWN) this.states[slot] = slotState.KNOWN;
    this.revisions.raise(slot);
    const base = slot * SLOT_WORDS;
    const wasDeleted = before?.type === rowType.DELETED && before.stamp !== 0;
    if ((after.type === rowType.DELETED) !== wasDeleted) {
      this.deleted[slot] = (this.deleted[slot] as number) + (wasDeleted ? -1 : 1);
    }
    if (before === undefined || before.stamp === 0 || (wasDeleted && this.state.isGone(slot, before))) {
      this.hasher.toggle(key, start, end, after, base);
    } else this.hasher.replace(key, start, end, before, after, base);
  }

  /** Returns the number of tombstones that the slot still stores. */
  deletedIn(slot: number): number {
    return this.isKnown(slot) ? Math.max(0, this.deleted[slot] as number) : 0;
  }

  /** The number of tombstones in all slots. */
  get deletedRows(): number {
    let deleted = 0;
    for (let slot = 0; slot < SLOT_COUNT; slot++) deleted += this.deletedIn(slot);
    return deleted;
  }

  /** Records that `count` tombstones of the slot were purged. */
  removed(slot: number, count: number): void {
    this.deleted[slot] = (this.deleted[slot] as number) - count;
  }

  /** Invalidates the slot's leaves, because its rows have changed in bulk. */
  changedInBulk(slot: number): void {
    this.enter(slot, slotState.UNKNOWN);
    if (this.touched !== undefined) this.touched[slot] = 1;
  }

  /** Starts or stops tracking this node's writes. Either change invalidates the Merkle leaves of all slots. */
  follow(follows: boolean): void {
    if (follows === this.isListening) return;
    this.isListening = follows;
    this.states.fill(slotState.UNKNOWN);
    this.revisions.raiseAll();
  }

  private enter(slot: number, state: (typeof slotState)[keyof typeof slotState]): void {
    this.states[slot] = state;
    this.revisions.raise(slot);
  }

  isKnown(slot: number): boolean {
    return (this.states[slot] as number) >= slotState.KNOWN;
  }

  /** Whether the slot is sure to have no row, not even a flushed one. */
  isUntouched(slot: number): boolean {
    return this.states[slot] === slotState.UNTOUCHED;
  }

  /** Whether the leaves of all slots in [from, end) are known. This is much quicker than asking for each. */
  areKnown(from: number, end: number): boolean {
    const states = this.states.subarray(from, end);
    return !states.includes(slotState.UNKNOWN) && !states.includes(slotState.BUILDING);
  }

  /**
   * Starts rebuilding the slot's Merkle leaves, and tracks the slot's writes from now on. The caller must take a
   * snapshot in the same tick, scan it, and pass the result to `built`.
   */
  begin(slot: number): void {
    this.enter(slot, slotState.BUILDING);
    this.words.fill(0, slot * SLOT_WORDS, (slot + 1) * SLOT_WORDS);
    this.digests[2 * slot] = this.digests[2 * slot + 1] = 0;
    this.deleted[slot] = 0;
  }

  /**
   * Completes the rebuild of a slot's Merkle leaves with the leaves (`found`) and the tombstone count (`deleted`) from
   * the scan. Returns false if the slot was invalidated since `begin`.
   */
  built(slot: number, found: Uint32Array, deleted: number): boolean {
    if (this.states[slot] !== slotState.BUILDING) return false;
    this.deleted[slot] = (this.deleted[slot] as number) + deleted;
    const base = slot * SLOT_WORDS;
    const { words } = this;
    for (let i = 0; i < SLOT_WORDS; i++) words[base + i] = (words[base + i] as number) ^ (found[i] as number);
    this.enter(slot, slotState.KNOWN);
    this.cacheDigest(slot);
    return true;
  }

  /** Makes the leaves of a slot valid in which the caller has found no row, in this tick. */
  foundEmpty(slot: number): void {
    this.begin(slot);
    this.enter(slot, slotState.DIGESTED);
  }

  emptied(slot: number): void {
    if (!this.isListening) return;
    this.begin(slot);
    this.enter(slot, slotState.UNTOUCHED);
    if (this.touched !== undefined) this.touched[slot] = 1;
  }

  /** Returns a copy of the leaves of the slots [from, end), two words each. */
  leaves(from: number, end = from + 1): Uint32Array {
    return this.words.slice(from * SLOT_WORDS, end * SLOT_WORDS);
  }

  /** Puts the digest of the slot's leaves into target[at, at + 2). */
  digest(slot: number, target: Uint32Array, at: number): void {
    if ((this.states[slot] as number) < slotState.DIGESTED) this.cacheDigest(slot);
    target[at] = this.digests[2 * slot] as number;
    target[at + 1] = this.digests[2 * slot + 1] as number;
  }

  /** Returns the digests of the slots [from, end), two words each. They are valid until the next write, for known slots. */
  digestsOf(from: number, end: number): Int32Array {
    const states = this.states.subarray(from, end);
    for (let at = states.indexOf(slotState.KNOWN); at >= 0; at = states.indexOf(slotState.KNOWN, at))
      this.cacheDigest(from + at);
    return this.digests.subarray(2 * from, 2 * end);
  }

  private cacheDigest(slot: number): void {
    const { words } = this;
    let one = 0;
    let other = 0;
    const end = (slot + 1) * SLOT_WORDS;
    for (let i = slot * SLOT_WORDS; i < end; i += 2) {
      one = Math.imul(one ^ (words[i] as number), 0x01000193);
      other = Math.imul(other ^ (words[i + 1] as number), 0x01000193);
    }
    this.digests[2 * slot] = one;
    this.digests[2 * slot + 1] = other;
    if (this.states[slot] === slotState.KNOWN) this.states[slot] = slotState.DIGESTED;
  }

  /** Returns 32 bits of the slot's digest. They are 0 if and only if its leaves are not known. */
  shortDigest(slot: number): number {
    if (!this.isKnown(slot)) return 0;
    if (this.states[slot] === slotState.KNOWN) this.cacheDigest(slot);
    return Math.max(1, (this.digests[2 * slot] as number) >>> 0);
  }

  // --- saving and loading ------------------------------------------------------------------------------------------

  /**
   * Loads the Merkle trees that a clean shutdown saved. It also marks the saved trees as invalid on disk, so that a
   * start after a crash does not use them.
   */
  async load(store: Store, values: DurableValues): Promise<void> {
    const value = values.getValue(TREES);
    const touched = this.touched as Uint8Array;
    if (value?.length === 8) {
      await values.setValue(TREES, new Uint8Array(0));
      const stop = readU64(value, 0);
      for (let from = 0; from < SLOT_COUNT; from += SLOTS_IN_CHUNK) {
        const chunk = await readNow(store, chunkKey(from));
        if (chunk?.length === CHUNK_BYTES && readU64(chunk, 0) === stop) this.take(from, chunk, touched);
      }
    }
    this.touched = undefined;
  }

  private take(from: number, chunk: Uint8Array, touched: Uint8Array): void {
    for (let i = 0; i < SLOTS_IN_CHUNK; i++) {
      const isKnown = ((chunk[8 + (i >>> 3)] as number) & (1 << (i & 7))) !== 0;
      if (!isKnown || touched[from + i] === 1 || !this.isListening) continue;
      const base = (from + i) * SLOT_WORDS;
      const at = 8 + KNOWN_BYTES + i * SLOT_WORDS * 4;
      for (let word = 0; word < SLOT_WORDS; word++) this.words[base + word] = readU32(chunk, at + 4 * word);
      this.deleted[from + i] = readU32(chunk, DELETED_AT + 4 * i);
      this.enter(from + i, slotState.KNOWN);
    }
  }

  /**
   * Saves the Merkle trees at shutdown. `stop` identifies this shutdown, and must differ from the ids of all earlier
   * ones. Requires: no row will be written any more.
   */
  async save(store: Store, values: DurableValues, stop: number): Promise<void> {
    if (!this.isListening || this.touched !== undefined) return;
    const batch = store.newBatch();
    for (let from = 0; from < SLOT_COUNT; from += SLOTS_IN_CHUNK) {
      const chunk = new Uint8Array(CHUNK_BYTES);
      writeU64(chunk, 0, stop);
      for (let i = 0; i < SLOTS_IN_CHUNK; i++) {
        if (!this.isKnown(from + i)) continue;
        chunk[8 + (i >>> 3)] = (chunk[8 + (i >>> 3)] as number) | (1 << (i & 7));
        const base = (from + i) * SLOT_WORDS;
        const at = 8 + KNOWN_BYTES + i * SLOT_WORDS * 4;
        for (let word = 0; word < SLOT_WORDS; word++) writeU32(chunk, at + 4 * word, this.words[base + word] as number);
        writeU32(chunk, DELETED_AT + 4 * i, this.deletedIn(from + i));
      }
      batch.put(chunkKey(from), chunk);
    }
    store.write(batch);
    const value = new Uint8Array(8);
    writeU64(value, 0, stop);
    await values.setValue(TREES, value);
  }
}

function chunkKey(from: number): Uint8Array {
  return localKey(`trees${String(from).padStart(5, '0')}`);
}
