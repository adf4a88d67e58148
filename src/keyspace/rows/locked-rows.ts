/**
 * The rows of this node that carry the lock of a transaction. Lists and counts need them, because a committed transaction
 * may not have written these rows yet (repl/reads/slot-quorums.ts).
 *
 * Like the row counts, the set is written when a memtable is frozen and follows the log during replay. After a restart it may
 * name rows that are no longer locked; such an entry costs one no-op write, which removes it.
 *
 * ```
 * locks   u32 rows, each: u32 length, name | 24 bytes lock (keyspace/state/row-lock.ts)        big-endian
 * ```
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import type { Batch } from '../../engine/store.ts';
import type { RowName } from './row-name.ts';
import { isSameLock, LOCK_BYTES, readLock, type RowLock, writeLock } from '../state/row-lock.ts';
import type { Head } from './head.ts';
import { localKey } from './row-key.ts';

export const LOCKS_KEY: Uint8Array = localKey('locks');

export type Locks = ReadonlyMap<RowName, RowLock>;

export class LockedRows {
  private readonly locks = new Map<RowName, RowLock>();
  /** Whether the stored record names any row. */
  private isStored = false;
  /** The lock that was noted last. The rows of one transaction share the object. */
  private last: RowLock = readLock(new Uint8Array(LOCK_BYTES), 0);

  /** Records that the row with the head key key[start, end) now has this head. */
  note(key: Bytes, start: number, end: number, { lock }: Head): void {
    if (lock !== undefined) this.locks.set(latin1(key, start, end), this.shared(readLock(lock, 0)));
    else if (this.locks.size > 0) this.locks.delete(latin1(key, start, end));
  }

  /** Returns a copy of the entries whose rows are wanted. */
  select(isWanted: (row: RowName) => boolean): Locks {
    return new Map([...this.locks].filter(([row]) => isWanted(row)));
  }

  /** Removes the entries of rows that have left this node. */
  forget(isGone: (row: RowName) => boolean): void {
    for (const row of this.locks.keys()) if (isGone(row)) this.locks.delete(row);
  }

  /** Adds the record to a batch. A node that has never had a lock writes none. */
  put(batch: Batch): void {
    if (this.locks.size === 0 && !this.isStored) return;
    this.isStored = this.locks.size > 0;
    let length = 4;
    for (const row of this.locks.keys()) length += 4 + row.length + LOCK_BYTES;
    // The record is written in place, because that of a DEL of very many keys has tens of megabytes.
    const at = batch.reservePut(LOCKS_KEY.length, length);
    batch.bytes.set(LOCKS_KEY, at);
    writeLocks(new ByteWriter(batch.bytes.subarray(at + LOCKS_KEY.length)), this.locks);
  }

  /** Adds the stored entries to those that replay has found. Throws `DamagedError`. */
  load(stored: Uint8Array): void {
    const locks = readLocks(new ByteReader(stored));
    this.isStored = locks.size > 0;
    for (const [row, lock] of locks) if (!this.locks.has(row)) this.locks.set(row, this.shared(lock));
  }

  private shared(lock: RowLock): RowLock {
    if (!isSameLock(lock, this.last) || lock.deadlineMs !== this.last.deadlineMs) this.last = lock;
    return this.last;
  }
}

export function writeLocks(writer: ByteWriter, locks: Locks): ByteWriter {
  const bytes = new Uint8Array(LOCK_BYTES);
  writer.u32(locks.size);
  let encoded: RowLock | undefined;
  for (const [row, lock] of locks) {
    if (lock !== encoded) writeLock(bytes, 0, lock);
    encoded = lock;
    writer.name(row).raw(bytes);
  }
  return writer;
}

/** Throws `DamagedError`. */
export function readLocks(reader: ByteReader): Locks {
  const locks = new Map<RowName, RowLock>();
  for (let left = reader.u32(); left > 0; left--) locks.set(reader.name(), readLock(reader.raw(LOCK_BYTES), 0));
  return locks;
}
