/**
 * The state of a node's keyspace as a whole: row counts, flush markers and the map of databases. It is kept in memory,
 * and rebuilt at startup from the WAL and from these local rows:
 *
 * ```
 * "flush"      256 × u64 BE: flush marker (stamp) of each physical database; rows at or below it do not exist
 * "databases"  256 × u8: physical database of each logical one
 * "counts"     see row-counts.ts
 * "expiring"   see expiring-counts.ts
 * "ingested"   see ingested-counts.ts
 * "locks"      see locked-rows.ts
 * "mark…"      flush markers of a slot: see slot-marks.ts
 * "cells…"     cells that no head refers to any more: see cell-garbage.ts
 * "fields…"    hashes whose fields have deadlines: see deadline-index.ts
 * "unsent…"    linked rows that a peer lacks, and "cuts…", those with garbage: see linked/link-index.ts
 * "change…"    the change log: see features/change-feed/log/change-entry.ts
 * "dropped"    u16 BE each: slots whose rows the same batch has removed from this node
 * ```
 */

import { type Bytes, copyOf, EMPTY } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { isStorageError } from '../../engine/engine-error.ts';
import { Found, lookup, type Batch, type Store, type StoreHooks } from '../../engine/store.ts';
import { type FirstDue, rowDeadlines } from './deadline-index.ts';
import { countExpiring } from './expiring-counts.ts';
import { Head, headFlag, isDeletedHead, readHead, rowType } from './head.ts';
import { INGESTED_KEY, replayIngested } from './ingested-counts.ts';
import { LockedRows, LOCKS_KEY } from './locked-rows.ts';
import { readNow } from './read-now.ts';
import {
  databaseOfHead,
  EXPIRY_PREFIX,
  headEnd,
  LOCAL_PREFIX,
  localKey,
  readStamp,
  slotOfHead,
  writeStamp,
} from './row-key.ts';
import { RowCounts } from './row-counts.ts';
import type { ChangeHook, DerivedEntries, IndexHook, OrderHook } from './row-writer.ts';
import {
  decodeMarkRecord,
  encodeMarkRecord,
  EVERY_DATABASE,
  type RowsLeft,
  SlotMarks,
  slotMarkKey,
  slotOfMarkKey,
} from '../state/slot-marks.ts';
import type { UnsentListener } from '../linked/link-index.ts';
import { Emitter } from '../../util/emitter.ts';
import { FlushedHeads } from '../state/flushed-heads.ts';

export const FLUSH_KEY: Uint8Array = localKey('flush');
export const DATABASES_KEY: Uint8Array = localKey('databases');
const COUNTS_KEY = localKey('counts');
const EXPIRING_KEY = localKey('expiring');

/** A tombstone with one of these flags still carries information, and must not be purged. */
const HELD_FLAGS = headFlag.LOCKED | headFlag.EXPIRES;
export const DROPPED_KEY: Uint8Array = localKey('dropped');

/** Is notified right after each write of a row, from any source. Client-side caching and the Merkle trees use it. */
export interface RowListener {
  /** Checked before each call of `wrote`. */
  readonly isListening: boolean;
  /**
   * Reports that the row with the head key key[start, end) changed from `before` to `after`. Both heads are valid only
   * during the call. `before` is undefined if the row had no head, or a flushed one. Rows that are flushed, or dropped
   * with their slot, are not reported individually. The listener must not read or write rows, even indirectly, because
   * the next listener gets the same memory.
   */
  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void;
  /** Reports that rows of the slot were flushed or dropped without a call of `wrote`. */
  changedInBulk?(slot: number): void;
  /** Reports that the slot has no record, because it was emptied for a move to this node. */
  emptied?(slot: number): void;
}

/** Pass `hooks` to the store before it opens, so that this state follows the replay of the WAL. */
export class KeyspaceState {
  readonly counts = new RowCounts();
  readonly locked = new LockedRows();
  readonly flushMarks = new Float64Array(256);
  /** Counts the calls of `changedInBulk` for each slot. */
  readonly bulkChanges = new Uint16Array(SLOT_COUNT);
  /** Flush markers of slots, used in a cluster. */
  readonly slotMarks = new SlotMarks();
  readonly flushedHeads = new FlushedHeads();
  /** Slots whose flush markers may not be in an SSTable yet. */
  readonly freshMarks = new Set<number>();
  /**
   * The pairs (as slot × 256 + database) whose flush marker arrived after newer rows. Those rows' collections may have
   * cells that are older than the marker, so compaction must not apply it.
   */
  readonly lateMarks = new Set<number>();
  readonly databases = Uint8Array.from({ length: 256 }, (_, i) => i);
  readonly firstDue: FirstDue = { rows: 0, fields: 0, garbage: 0 };
  readonly suspendedDue: number[] = [];
  /** Is called after each write that changes an unsent mark of a linked row. */
  readonly onUnsent = new Emitter<Parameters<UnsentListener>>();
  /** Undefined while the node has no secondary index. */
  indexes: IndexHook | undefined = undefined;
  /** Undefined while the node has no ordered prefix. */
  order: OrderHook | undefined = undefined;
  /** Undefined while no policy turns the change feed on. */
  changes: ChangeHook | undefined = undefined;
  /** The entries of both indexes and ordered prefixes. */
  readonly derived: DerivedEntries = {
    markStale: (slots) => {
      for (const entries of [this.indexes, this.order]) entries?.markStale(slots);
    },
    rebuild: () => {
      for (const entries of [this.indexes, this.order]) entries?.rebuild();
    },
  };
  private readonly listeners: RowListener[] = [];
  /**
   * The purge watermark of each slot. All replicas have the tombstones up to this stamp, and no older write can come
   * back (repl/purge/purge.ts).
   */
  readonly floors = new Float64Array(SLOT_COUNT);
  /**
   * Whether every row is counted. It is false once this node has written the system database as a replica, for example
   * the users and functions of a cluster that has since shrunk to one node.
   */
  countsAll = true;
  private readonly head = new Head();
  /** Key of the head that was replayed last. */
  private replayed: Uint8Array = EMPTY;
  private readonly durableMarks = new Float64Array(256);
  /** The flush markers that compaction may apply: by database (or EVERY_DATABASE), the stamp for each slot. */
  private readonly durableSlots = new Map<number, Float64Array>();
  private store: Store | undefined = undefined;

  readonly hooks: StoreHooks = {
    onReplay: (key, value) => this.replay(key, value),
    onFreeze: (batch) => this.putCounts(batch),
    isTombstone: isDeletedHead,
  };

  listen(listener: RowListener): void {
    this.listeners.push(listener);
  }

  /** Notifies the listeners that rows of the slot have changed without a call of `wrote`. */
  changedInBulk(slot: number): void {
    this.bulkChanges[slot] = (this.bulkChanges[slot] as number) + 1;
    for (const listener of this.listeners) listener.changedInBulk?.(slot);
  }

  emptied(slot: number): void {
    for (const listener of this.listeners) listener.emptied?.(slot);
  }

  /** Counts a row that was just written, and notifies the listeners. The arguments are those of `RowListener.wrote`. */
  wrote(key: Bytes, start: number, end: number, before: Head | undefined, after: Head): void {
    if ((after.flags & (headFlag.BORN | headFlag.DIED)) !== 0) {
      const slot = ((key[start] as number) << 8) | (key[start + 1] as number);
      this.counts.note(key[start + 2] as number, slot, after.flags);
    }
    const oldDeadline = before === undefined ? 0 : before.expiresAtMs;
    if (oldDeadline !== after.expiresAtMs) {
      this.counts.expiring.note(key[start + 2] as number, oldDeadline, after.expiresAtMs);
    }
    this.locked.note(key, start, end, after);
    const { listeners } = this;
    for (let i = 0; i < listeners.length; i++) {
      const listener = listeners[i] as RowListener;
      if (listener.isListening) listener.wrote(key, start, end, before, after);
    }
  }

  /** Whether the head is a tombstone at or below the purge watermark, which may be removed. */
  isGone(slot: number, head: Head): boolean {
    return (
      head.type === rowType.DELETED && head.stamp <= (this.floors[slot] as number) && (head.flags & HELD_FLAGS) === 0
    );
  }

  /**
   * Whether the head is a tombstone at or below the purge watermark that a transaction's lock keeps from being removed.
   */
  isLeftLocked(slot: number, head: Head): boolean {
    return head.type === rowType.DELETED && head.stamp <= (this.floors[slot] as number) && head.lock !== undefined;
  }

  /** Whether a record of this version is under a flush marker. */
  isFlushed(database: number, slot: number, stamp: number, actor: number): boolean {
    return stamp <= (this.flushMarks[database] as number) || this.slotMarks.covers(slot, database, stamp, actor);
  }

  putCounts(batch: Batch): void {
    batch.put(COUNTS_KEY, this.counts.encode());
    batch.put(EXPIRING_KEY, this.counts.expiring.encode());
    this.locked.put(batch);
  }

  /** Adds the whole state to the batch, as the local rows that the next start reads. */
  putAll(batch: Batch): void {
    const flush = new Uint8Array(256 * 8);
    for (let database = 0; database < 256; database++) {
      writeStamp(flush, database * 8, this.flushMarks[database] as number);
    }
    batch.put(FLUSH_KEY, flush);
    batch.put(DATABASES_KEY, this.databases.slice());
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const marks = this.slotMarks.list(slot);
      if (marks.length > 0) batch.put(slotMarkKey(slot), encodeMarkRecord(marks, this.rowsLeft(slot)));
    }
    this.putCounts(batch);
  }

  /** Returns the counts of the slot's rows that may have cells older than its flush marker. */
  private rowsLeft(slot: number): RowsLeft[] {
    return this.counts.databases.flatMap((database) => {
      const count = this.counts.inSlot(database, slot);
      return count > 0 && this.lateMarks.has(slot * 256 + database) ? [{ database, count }] : [];
    });
  }

  /** Loads the state that was not in the WAL. `mayTrustCounts` is false if the rows will be recounted (recount.ts). */
  async load(store: Store, mayTrustCounts = true): Promise<void> {
    this.store = store;
    const flush = await readNow(store, FLUSH_KEY);
    if (flush !== undefined) this.readFlushMarks(flush, false);
    const databases = await readNow(store, DATABASES_KEY);
    if (databases !== undefined) this.databases.set(databases);
    await this.loadSlotMarks(store);
    const locks = await readNow(store, LOCKS_KEY);
    if (locks !== undefined) this.locked.load(locks);
    if (!mayTrustCounts) {
      this.counts.reset();
      return;
    }
    const expiring = await readNow(store, EXPIRING_KEY);
    this.counts.endReplay(await readNow(store, COUNTS_KEY), expiring);
    if (expiring === undefined) await countExpiring(store, this);
  }

  private async loadSlotMarks(store: Store): Promise<void> {
    const cursor = store.cursor({ lower: slotMarkKey(0), upper: slotMarkKey(SLOT_COUNT) });
    try {
      for (;;) {
        const step = cursor.next();
        if (step === lookup.ABSENT) return;
        if (step === lookup.MISS) {
          await cursor.load();
          continue;
        }
        const slot = slotOfMarkKey(cursor.key) as number;
        const { marks, left } = decodeMarkRecord(cursor.value);
        this.slotMarks.raise(slot, marks);
        for (const { database, count } of left) if (count > 0) this.lateMarks.add(slot * 256 + database);
        this.freshMarks.add(slot);
      }
    } finally {
      cursor.close();
    }
  }

  private isLate(slot: number, database: number): boolean {
    if (this.lateMarks.size === 0) return false;
    if (database !== EVERY_DATABASE) return this.lateMarks.has(slot * 256 + database);
    for (let each = 0; each < EVERY_DATABASE; each++) if (this.lateMarks.has(slot * 256 + each)) return true;
    return false;
  }

  /**
   * Returns the slot flush markers that compaction may apply: by database (or EVERY_DATABASE), the stamp for each slot.
   * `durableFlushMarks` explains the condition.
   */
  durableSlotMarks(): Map<number, Float64Array> {
    const { durableSlots, store } = this;
    for (const slot of this.freshMarks) {
      if (store === undefined || !isInTable(store, slotMarkKey(slot))) continue;
      this.freshMarks.delete(slot);
      this.flushedHeads.dropping(slot);
      for (const { database, mark } of this.slotMarks.list(slot)) {
        if (this.isLate(slot, database)) continue;
        let stamps = durableSlots.get(database);
        if (stamps === undefined) durableSlots.set(database, (stamps = new Float64Array(SLOT_COUNT)));
        stamps[slot] = mark.stamp;
      }
    }
    return new Map([...durableSlots].map(([database, stamps]) => [database, stamps.slice()]));
  }

  /**
   * Returns a copy of the flush markers that compaction may apply, which are those in SSTables. A power failure could
   * lose a marker that is still in a memtable, and the rows that compaction had dropped would then be missing.
   */
  durableFlushMarks(): Float64Array {
    if (this.store !== undefined && isInTable(this.store, FLUSH_KEY)) this.durableMarks.set(this.flushMarks);
    return this.durableMarks.slice();
  }

  /** Whether a flush marker is still in a memtable, so that compaction may not apply it yet. */
  hasMarksInMemtable(): boolean {
    const { store } = this;
    if (store === undefined) return false;
    return [FLUSH_KEY, ...[...this.freshMarks].map(slotMarkKey)].some((key) => placeOf(store, key) === 'memtable');
  }

  private replay(key: Uint8Array, value: Uint8Array | undefined): void {
    const prefix = slotOfHead(key);
    if (prefix === EXPIRY_PREFIX) this.replayDeadline(key, value !== undefined);
    if (value === undefined) return;
    if (prefix < EXPIRY_PREFIX) {
      if (headEnd(key) !== key.length) return;
      readHead(this.head, value, 0, value.length);
      this.counts.note(databaseOfHead(key), prefix, this.head.flags);
      this.locked.note(key, 0, key.length, this.head);
      this.replayed = copyOf(key);
    } else if (prefix === LOCAL_PREFIX) {
      if (sameKey(key, COUNTS_KEY)) this.counts.replayCounts(value);
      if (sameKey(key, EXPIRING_KEY)) {
        this.counts.expiring.reset();
        this.counts.expiring.addWritten(value);
      }
      if (sameKey(key, FLUSH_KEY)) this.readFlushMarks(value, true);
      if (sameKey(key, INGESTED_KEY)) replayIngested(this.counts, value);
      if (sameKey(key, DROPPED_KEY)) this.replayDropped(value);
      const slot = slotOfMarkKey(key);
      if (slot !== undefined) this.replayMark(slot, value);
    }
  }

  /**
   * Replays the put or delete of an expiry index entry. Right after its row's head, it shows how the row's deadline
   * changed, unless it deletes a stale entry for a newly created row. Anywhere else it only drops a stale entry.
   */
  private replayDeadline(entry: Uint8Array, isPut: boolean): void {
    const at = rowDeadlines.prefix.length;
    const key = entry.subarray(at + 8);
    if (!sameKey(key, this.replayed) || (!isPut && (this.head.flags & headFlag.BORN) !== 0)) return;
    const deadlineMs = readStamp(entry, at);
    this.counts.expiring.note(databaseOfHead(key), isPut ? 0 : deadlineMs, isPut ? deadlineMs : 0);
  }

  private replayMark(slot: number, value: Uint8Array): void {
    for (const { database, count } of decodeMarkRecord(value).left) this.counts.set(database, slot, count);
  }

  private replayDropped(value: Uint8Array): void {
    for (let at = 0; at + 1 < value.length; at += 2) {
      this.counts.clearSlot(((value[at] as number) << 8) | (value[at + 1] as number));
    }
  }

  /** If `replayed`, the record comes from the WAL. The databases with the newest marker were flushed at that point. */
  private readFlushMarks(bytes: Uint8Array, replayed: boolean): void {
    let newest = 0;
    for (let database = 0; database < 256; database++) newest = Math.max(newest, readStamp(bytes, database * 8));
    for (let database = 0; database < 256; database++) {
      const mark = readStamp(bytes, database * 8);
      if (replayed && mark === newest) this.counts.clear(database);
      this.flushMarks[database] = mark;
    }
  }
}

function isInTable(store: Store, key: Uint8Array): boolean {
  return placeOf(store, key) === 'table';
}

/** Where the value of `key` is, as far as is known without reading the disk. Returns undefined if it has none. */
function placeOf(store: Store, key: Uint8Array): 'memtable' | 'table' | undefined {
  const found = new Found();
  try {
    const outcome = store.get(key, key.length, found);
    if (outcome === lookup.ABSENT) return undefined;
    // A miss means that the record is in an SSTable. A record that is found in one has sequence 0.
    return outcome === lookup.MISS || found.sequence === 0 ? 'table' : 'memtable';
  } catch (error) {
    if (isStorageError(error)) return undefined;
    throw error;
  }
}

function sameKey(a: Uint8Array, b: Uint8Array): boolean {
  return Buffer.compare(a, b) === 0;
}
