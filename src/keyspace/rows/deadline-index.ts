/**
 * The expiry indexes, and the sweep over their due entries. Every write of a head updates them. They are local, and
 * never sent to another node.
 *
 * ```
 * rows      0x4000 u16 BE | u64 BE: the row's deadline, in ms | head key of the row              (value empty)
 * hashes    0x4001 u16 BE "fields" | u64 BE: earliest deadline, from its meta | its head key  (value empty)
 * ```
 *
 * Invariant: each live row with a deadline has its entry, and so has each hash with field deadlines
 * (field-deadlines.ts). Flushed rows may leave stale entries, which the sweep drops when they are due.
 */

import { minOf } from '../../util/arrays.ts';
import { type Bytes, compareBytes, EMPTY } from '../../util/bytes.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import { type Batch, Found, lookup, type Store } from '../../engine/store.ts';
import { readMetaStamp } from '../cells/element-pack.ts';
import { keyAfter } from '../cells/elements.ts';
import { firstKeys } from './first-keys.ts';
import { Head, headFlag, readHead, rowType } from './head.ts';
import { databaseOfHead, EXPIRY_PREFIX, localKey, readStamp, slotOfHead, writeStamp } from './row-key.ts';

/**
 * For each index, a time in ms before which it has no entry. A sweep starts there. Otherwise it would scan, ten times a
 * second, the tombstones that keys leave when they are deleted before their deadline.
 */
export interface FirstDue {
  rows: number;
  fields: number;
  /** For the index of linked rows with garbage (linked/link-index.ts). */
  garbage: number;
}

export interface FlushMarks {
  /** Whether a row with this version is under a flush marker. `database` is a physical database. */
  isFlushed(database: number, slot: number, stamp: number, actor: number): boolean;
}

/** The part of the keyspace that a sweep uses. */
export interface DueState extends FlushMarks {
  /** Undefined if the node has no secondary index. */
  readonly indexes: object | undefined;
  readonly firstDue: FirstDue;
  /** The bounds that running sweeps have taken out of `firstDue` while they read. */
  readonly suspendedDue: number[];
}

export interface DeadlineIndex {
  readonly prefix: Bytes;
  readonly of: keyof FirstDue;
  /** Returns the time at which the row with this head is due, or 0 if it never is. */
  dueMs(head: Head): number;
}

export const rowDeadlines: DeadlineIndex = {
  prefix: Uint8Array.of(EXPIRY_PREFIX >>> 8, EXPIRY_PREFIX & 0xff),
  of: 'rows',
  dueMs: (head) => head.expiresAtMs,
};

export const fieldDeadlines: DeadlineIndex = {
  prefix: localKey('fields'),
  of: 'fields',
  dueMs(head) {
    if (head.type !== rowType.HASH || head.bytes === undefined || (head.flags & headFlag.APART) !== 0) return 0;
    return readMetaStamp(head.bytes, head.valueStart);
  },
};

/** Returns the index entry of a row. */
export function indexEntry(index: DeadlineIndex, dueMs: number, key: Bytes): Uint8Array {
  const entry = new Uint8Array(entryLength(index, key.length));
  writeEntry(entry, 0, index, dueMs, key, key.length);
  return entry;
}

function entryLength({ prefix }: DeadlineIndex, keyLength: number): number {
  return prefix.length + 8 + keyLength;
}

function writeEntry(
  target: Uint8Array,
  start: number,
  { prefix }: DeadlineIndex,
  dueMs: number,
  key: Bytes,
  keyLength: number,
): void {
  const at = start + prefix.length;
  for (let i = 0; i < prefix.length; i++) target[start + i] = prefix[i] as number;
  writeStamp(target, at, dueMs);
  for (let i = 0; i < keyLength; i++) target[at + 8 + i] = key[i] as number;
}

/**
 * Updates the index entries of a row whose head changes from `before` to `after`. Without `before` it only adds
 * entries. The batch must be written within the same tick.
 */
export function indexRow(
  batch: Batch,
  first: FirstDue,
  key: Bytes,
  keyLength: number,
  before: Head | undefined,
  after: Head,
): void {
  // A flush may have deleted the entries of the old head, so a new row cannot rely on those with the same deadline.
  const isNew = (after.flags & headFlag.BORN) !== 0;
  const old = before === undefined ? 0 : before.expiresAtMs;
  const due = after.expiresAtMs;
  if (old !== due || isNew) {
    moveEntry(batch, rowDeadlines, old, due, key, keyLength);
    if (due !== 0 && due < first.rows) first.rows = due;
  }
  const oldFields = before === undefined ? 0 : fieldDeadlines.dueMs(before);
  const fields = fieldDeadlines.dueMs(after);
  if (oldFields !== fields || isNew) {
    moveEntry(batch, fieldDeadlines, oldFields, fields, key, keyLength);
    if (fields !== 0 && fields < first.fields) first.fields = fields;
  }
}

/** Moves a row's entry from the time `old` to `now`. A time of 0 means that it has no entry. */
export function moveEntry(
  batch: Batch,
  index: DeadlineIndex,
  old: number,
  now: number,
  key: Bytes,
  keyLength: number,
): void {
  const length = entryLength(index, keyLength);
  if (old !== 0 && old !== now) {
    const offset = batch.reserveDelete(length);
    writeEntry(batch.bytes, offset, index, old, key, keyLength);
  }
  if (now !== 0) {
    const offset = batch.reservePut(length, 0);
    writeEntry(batch.bytes, offset, index, now, key, keyLength);
  }
}

/** `mayHaveDueRows` gives up after this many deleted entries. */
const MAX_PROBED = 64;

/** Returns false if no stored row has a deadline up to `nowMs`. It never waits for the disk. Throws `EngineError`. */
export function mayHaveDueRows(store: Store, { firstDue, suspendedDue }: DueState, nowMs: number): boolean {
  const fromMs = minOf(suspendedDue, firstDue.rows);
  if (fromMs > nowMs) return false;
  const lower = indexEntry(rowDeadlines, fromMs, EMPTY);
  const cursor = store.cursor({ lower, upper: indexEntry(rowDeadlines, nowMs + 1, EMPTY), mostPassed: MAX_PROBED });
  try {
    return cursor.next() !== lookup.ABSENT;
  } finally {
    cursor.close();
  }
}

/**
 * How the sweep proceeds after a row: go on to the next, revisit this one because more of it is due, or stop for now.
 */
export type Ended = 'on' | 'again' | 'stop';

/**
 * Expires the row with this head key and head, or its due fields. It must do so, or start to, in the tick of the call.
 */
export type DueEnding = (key: Uint8Array, head: Head) => Ended | Promise<Ended>;

export class DueWalk {
  private readonly store: Store;
  private readonly state: DueState;
  private readonly index: DeadlineIndex;
  private readonly most: number;
  private readonly batch: Batch;
  private readonly found = new Found();
  private readonly head = new Head();
  /** The last entry that was processed. If undefined, the sweep starts at the first. */
  private after: Uint8Array | undefined = undefined;

  /** `most` is the maximum number of entries that one `sweep` looks at by default. */
  constructor(options: { store: Store; state: DueState; index: DeadlineIndex; most: number }) {
    this.store = options.store;
    this.state = options.state;
    this.index = options.index;
    this.most = options.most;
    this.batch = options.store.newBatch();
  }

  /**
   * Calls `end` for the next due rows, earliest first. Returns true if there may be more. Rows that may be in a damaged
   * SSTable are skipped until the next pass. `mayWrite` is checked in the same tick as each write. Rejects with an
   * `EngineError`.
   */
  async sweep(nowMs: number, mayWrite: () => boolean, end: DueEnding, most = this.most): Promise<boolean> {
    const { store, index, found, head } = this;
    const entries = await this.dueEntries(nowMs, most);
    for (const entry of entries) {
      const key = entry.subarray(index.prefix.length + 8);
      if (await this.isReadable(key)) {
        if (store.refusal !== undefined || !mayWrite()) return false;
        const outcome = store.get(key, key.length, found, this.skipsValues);
        if (outcome === lookup.MISS) return true;
        // Drop a stale entry in this tick: by the next one the row may exist again with the same deadline, and need it.
        const isDue = outcome === lookup.FOUND && this.isDue(entry, key);
        const ended = isDue ? await end(key, head) : this.drop(entry);
        if (ended !== 'on') return ended === 'again';
      }
      this.after = entry;
    }
    if (entries.length === most) return true;
    this.after = undefined;
    return false;
  }

  private async dueEntries(nowMs: number, most: number): Promise<Uint8Array[]> {
    const { store, index, after } = this;
    const upper = indexEntry(index, nowMs + 1, EMPTY);
    // If the clock was set back, the sweep may already be past `upper`.
    if (after !== undefined && compareBytes(after, upper) < 0) {
      return await firstKeys(store, { lower: keyAfter(after), upper }, most);
    }
    const first = this.state.firstDue;
    const fromMs = first[index.of];
    if (fromMs > nowMs) return [];
    // Writes made while the sweep waits for the disk lower this bound again.
    first[index.of] = Infinity;
    const { suspendedDue } = this.state;
    suspendedDue.push(fromMs);
    let leastMs = fromMs;
    try {
      const entries = await firstKeys(store, { lower: indexEntry(index, fromMs, EMPTY), upper }, most);
      leastMs = entries[0] === undefined ? nowMs + 1 : readStamp(entries[0], index.prefix.length);
      return entries;
    } finally {
      first[index.of] = Math.min(first[index.of], leastMs);
      suspendedDue.splice(suspendedDue.indexOf(fromMs), 1);
    }
  }

  /** Removing a row needs only its header, unless an index looks into the old value. */
  private get skipsValues(): boolean {
    return this.state.indexes === undefined;
  }

  /** Loads a row into memory. Returns false if it may be in a damaged SSTable. */
  private async isReadable(key: Uint8Array): Promise<boolean> {
    const { store, found } = this;
    try {
      while (store.get(key, key.length, found, this.skipsValues) === lookup.MISS)
        await store.fetch(key, this.skipsValues);
      return true;
    } catch (error) {
      if (isCorruption(error)) return false;
      throw error;
    }
  }

  /** Whether the row that was found still has the deadline of this entry. */
  private isDue(entry: Uint8Array, key: Uint8Array): boolean {
    const { found, head, index, state } = this;
    readHead(head, found.bytes, found.start, found.end + found.omitted);
    if (index.dueMs(head) !== readStamp(entry, index.prefix.length)) return false;
    return !state.isFlushed(databaseOfHead(key), slotOfHead(key), head.stamp, head.actor);
  }

  private drop(entry: Uint8Array): Ended {
    this.batch.clear();
    this.batch.delete(entry);
    this.store.write(this.batch);
    return 'on';
  }
}
