/**
 * The records of the key order. They follow those of the secondary indexes. Numbers are big-endian.
 *
 * ```
 * entry    u16 0xd000 | database u8 | key, escaped | 0x00     u16 slot
 * prefix   u16 0xd001 | 0x00 | prefix                         the physical key at which its backfill goes on; empty if built
 * stale    u16 0xd001 | 0x01 | u16 slot                       empty
 * ```
 *
 * So an entry is the key of a head (rows/row-key.ts) whose slot has moved into the value.
 */

import { type Bytes, bytesOf, concatBytes, copyInto, pooledBytes, pooledCopy } from '../../util/bytes.ts';
import { readU16, writeU16 } from '../../util/big-endian.ts';
import type { Batch } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { databaseEnd, databaseStart, maxHeadLength, ORDER_PREFIX } from '../rows/row-key.ts';
import type { KeyRange } from './key-range.ts';

const SLOT_BYTES = 2;

/** The first keys of the three kinds of records, and the end of all. */
export const ENTRIES = databaseStart(ORDER_PREFIX, 0);
export const PREFIXES = databaseStart(ORDER_PREFIX + 1, 0);
export const STALE_SLOTS = databaseStart(ORDER_PREFIX + 1, 1);
export const ORDER_END = databaseStart(ORDER_PREFIX + 1, 2);

export function prefixKey(prefix: ByteText): Uint8Array {
  return concatBytes(PREFIXES, bytesOf(prefix));
}

export function staleKey(slot: number): Uint8Array {
  return concatBytes(STALE_SLOTS, Uint8Array.of(slot >>> 8, slot & 0xff));
}

/** Returns the key of an entry, in `pooledBytes`. */
export function entryKey(database: number, key: ByteText): Uint8Array {
  const entry = pooledBytes(maxHeadLength(key.length));
  let at = writeU16(entry, 0, ORDER_PREFIX);
  entry[at++] = database;
  for (let i = 0; i < key.length; i++) {
    const byte = key.charCodeAt(i);
    entry[at++] = byte;
    if (byte === 0) entry[at++] = 0xff;
  }
  return entry.subarray(0, at + 1);
}

export function entryBounds(database: number, { from, to }: KeyRange): { lower: Uint8Array; upper: Uint8Array } {
  const upper = to === undefined ? databaseEnd(ORDER_PREFIX, database) : entryKey(database, to);
  return { lower: entryKey(database, from), upper };
}

/** Adds the entry of the row head[start, end) to the batch if `isLive`, and otherwise deletes it. */
export function putEntry(batch: Batch, head: Bytes, start: number, end: number, isLive: boolean): void {
  const offset = isLive ? batch.reservePut(end - start, SLOT_BYTES) : batch.reserveDelete(end - start);
  const { bytes } = batch;
  const at = copyInto(bytes, writeU16(bytes, offset, ORDER_PREFIX), head, start + SLOT_BYTES, end);
  if (isLive) writeU16(bytes, at, readU16(head, start));
}

/** Returns the head key of an entry's row, in `pooledBytes`. */
export function headOfEntry(entry: Bytes, slot: number): Uint8Array {
  const head = pooledCopy(entry);
  writeU16(head, 0, slot);
  return head;
}
