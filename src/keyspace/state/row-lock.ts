/**
 * The lock of a transaction on a row (docs/design/transactions.md). A node that wants to change a locked row must first
 * find out the transaction's outcome. The lock is stored in the row's state and head. It has 24 bytes, big-endian:
 *
 * ```
 * u64 stamp  u32 actor     the transaction
 * u16 slot   u16 lane      where its transaction record is: see `transactionRecordRow`
 * u64 deadline in ms since 1970, after which other nodes may abort it; or INSTALLED
 * ```
 *
 * A **lane** is the register that holds a transaction record. It belongs to the node that runs the transaction, which
 * reuses it for one transaction after another. For a transaction T:
 * - If the lane is absent, or holds an earlier transaction, T is undecided.
 * - If it holds T, it has T's decision.
 * - If it holds a later transaction, T is over. A remaining lock of T arrived too late, and is void.
 *
 * A node reuses a lane only when its last transaction is certainly over: aborted, or committed with every row written.
 * After a restart it does not know that for the lanes of its previous run, so it takes only lanes that are absent.
 */

import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { RowName } from '../rows/row-name.ts';
import { readStamp, SYSTEM_DATABASE, writeStamp } from '../rows/row-key.ts';
import { compareVersions, type Version } from '../versions/version.ts';

export const LOCK_BYTES = 24;

/**
 * The deadline in the lock of a row that already has the value which its transaction uploaded (row-upload.ts). The
 * transaction has committed, so nobody needs to wait for it.
 */
export const INSTALLED = 0;

export interface RowLock {
  readonly id: Version;
  readonly slot: number;
  readonly lane: number;
  readonly deadlineMs: number;
}

/** Writes it to target[at, at + LOCK_BYTES). */
export function writeLock(target: Uint8Array, at: number, { id, slot, lane, deadlineMs }: RowLock): void {
  writeStamp(target, at, id.stamp);
  writeU32(target, at + 8, id.actor);
  writeU32(target, at + 12, ((slot << 16) | lane) >>> 0);
  writeStamp(target, at + 16, deadlineMs);
}

/** Requires: LOCK_BYTES from `at` on. */
export function readLock(source: Uint8Array, at: number): RowLock {
  const place = readU32(source, at + 12);
  return {
    id: { stamp: readStamp(source, at), actor: readU32(source, at + 8) },
    slot: place >>> 16,
    lane: place & 0xffff,
    deadlineMs: readStamp(source, at + 16),
  };
}

/** Returns the row of the lock's transaction record: database 255 of its slot, key `tx:actor:lane`. */
export function transactionRecordRow({ id, slot, lane }: Pick<RowLock, 'id' | 'slot' | 'lane'>): RowName {
  const place = String.fromCharCode(slot >>> 8, slot & 0xff, SYSTEM_DATABASE);
  return `${place}tx:${id.actor.toString(16)}:${lane.toString(16)}\0`;
}

export function isSameLock(a: RowLock, b: RowLock): boolean {
  return compareVersions(a.id, b.id) === 0;
}
