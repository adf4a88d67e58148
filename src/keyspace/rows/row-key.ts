/**
 * Physical keys: the keys under which the engine stores a row's records.
 *
 * ```
 * head of a row      slot u16 BE | database u8 | key, escaped | 0x00
 * element of a row   head | element tag u8 (1..0xfe) | element bytes
 * expiry index       0x4000 u16 BE | see deadline-index.ts
 * rows of this node  0x4001 u16 BE | name                                            (flush markers, counts, …)
 * secondary indexes  from 0x5000 u16 BE | see search/index/index-keys.ts
 * key order          from 0xd000 u16 BE | see order/order-keys.ts
 * ```
 *
 * A zero byte in the key is escaped as 0x00 0xff, as in FoundationDB's tuple encoding. So rows are in key order within
 * a slot and database, and the records of a row are adjacent, head first. Database 255 holds Kvorum's own rows. The
 * expiry index sorts after all slots. It is derived from the heads, and never sent to another node.
 */

import { type Bytes, bytesOf, copyInto, latin1 } from '../../util/bytes.ts';
import { crc16, OPEN_BRACE, SLOT_MASK, slotOf } from '../../schema/slot.ts';

export const SYSTEM_DATABASE = 255;

/** The keys of the system database that describe a cluster's nodes and their work, so that a restore leaves them out. */
export const CLUSTER_STATE_KEYS: readonly string[] = [
  'following',
  'weak-writes',
  'deletions',
  'settings',
  'replaced',
  'followers',
];

/** First two bytes of the expiry index: one more than the last slot. */
export const EXPIRY_PREFIX = 0x4000;

/** First two bytes of the rows that belong to this node alone. */
export const LOCAL_PREFIX = 0x4001;

/** First two bytes of the first secondary index. All later keys belong to indexes. */
export const FIRST_INDEX_PREFIX = 0x5000;

/** First two bytes of the entries of ordered prefixes, which follow the last secondary index. */
export const ORDER_PREFIX = 0xd000;

/** Element tag of a string's bytes when they do not fit into the head. */
const STRING_ELEMENT = 0x01;

/** Element tag of the cells of a large collection: see element-cells.ts. */
export const CELL_ELEMENT = 0x02;

/** Where the user's key begins in a head key. */
export const KEY_AT = 3;

/** Bytes of a head key besides the escaped key. */
export const HEAD_OVERHEAD = 4;

/** Upper bound of the length of a head key for a key of `keyLength` bytes. */
export function maxHeadLength(keyLength: number): number {
  return HEAD_OVERHEAD + 2 * keyLength;
}

/**
 * Writes the head key of `key` at target[at…] and returns where it ends.
 * Requires: room for maxHeadLength(key.length).
 */
function writeHeadKey(target: Uint8Array, at: number, database: number, key: Uint8Array): number {
  return writeHeadKeyOf(target, at, database, key, 0, key.length);
}

/** Like `writeHeadKey`, but for the key bytes[start, keyEnd). */
export function writeHeadKeyOf(
  target: Uint8Array,
  at: number,
  database: number,
  bytes: Uint8Array,
  start: number,
  keyEnd: number,
): number {
  let crc = 0;
  let mayHaveTag = false;
  let end = at + 3;
  // Copy, escape and hash in one loop, since iterating costs more than the work on each byte.
  for (let i = start; i < keyEnd; i++) {
    const byte = bytes[i] as number;
    target[end++] = byte;
    crc = crc16(crc, byte);
    if (byte === 0) target[end++] = 0xff;
    else if (byte === OPEN_BRACE) mayHaveTag = true;
  }
  target[end++] = 0;
  const slot = mayHaveTag ? slotOf(bytes, start, keyEnd) : crc & SLOT_MASK;
  target[at] = slot >>> 8;
  target[at + 1] = slot & 0xff;
  target[at + 2] = database;
  return end;
}

/** The head key of `key`, in a new array. */
export function headKey(database: number, key: Uint8Array): Uint8Array {
  const whole = new Uint8Array(maxHeadLength(key.length));
  return whole.slice(0, writeHeadKey(whole, 0, database, key));
}

/** Slot of a physical key. */
export function slotOfHead(physical: Uint8Array): number {
  return ((physical[0] as number) << 8) | (physical[1] as number);
}

export function databaseOfHead(physical: Uint8Array): number {
  return physical[2] as number;
}

/** Where the head part of a physical key ends: after its terminator. */
export function headEnd(physical: Uint8Array, start = 0, end = physical.length): number {
  for (let at = start + KEY_AT; ;) {
    const zero = nextZero(physical, at, end);
    if (zero + 1 >= end) return end;
    if (physical[zero + 1] !== 0xff) return zero + 1;
    at = zero + 2;
  }
}

/** For so many bytes a loop is faster than a call of `indexOf`. */
const LOOPED_BYTES = 48;

/** Returns the index of the first zero in bytes[from, end), or `end` if there is none. */
function nextZero(bytes: Uint8Array, from: number, end: number): number {
  const looped = Math.min(end, from + LOOPED_BYTES);
  for (let at = from; at < looped; at++) if (bytes[at] === 0) return at;
  const zero = looped === end ? -1 : bytes.indexOf(0, looped);
  return zero < 0 || zero > end ? end : zero;
}

/** The user's key in a head key that begins at `start`, in a new array. */
export function keyOfHead(physical: Uint8Array, start = 0): Uint8Array {
  const end = headEnd(physical, start) - 1;
  const from = start + KEY_AT;
  const key = new Uint8Array(Math.max(0, end - from));
  if (nextZero(physical, from, end) === end) {
    copyInto(key, 0, physical, from, end);
    return key;
  }
  let length = 0;
  for (let i = from; i < end; i++) {
    const byte = physical[i] as number;
    key[length++] = byte;
    if (byte === 0) i++;
  }
  return key.subarray(0, length);
}

/** Returns the prefix as it appears in head keys. */
export function escapedPrefix(prefix: string): Uint8Array {
  return headKey(0, bytesOf(prefix)).slice(KEY_AT, -1);
}

/** Whether the key of the row head[start, end) begins with an escaped prefix. */
export function hasPrefix(head: Bytes, end: number, prefix: Uint8Array, start = 0): boolean {
  const at = start + KEY_AT;
  if (end <= at + prefix.length) return false;
  for (let i = 0; i < prefix.length; i++) if (head[at + i] !== prefix[i]) return false;
  return true;
}

/** The user's key of the row head[0, length). */
export function keyText(head: Bytes, length: number): string {
  for (let at = KEY_AT; at < length - 1; at++) if (head[at] === 0) return latin1(keyOfHead(head.subarray(0, length)));
  return latin1(head, KEY_AT, length - 1);
}

/** First physical key of a slot and database. */
export function databaseStart(slot: number, database: number): Uint8Array {
  return Uint8Array.of(slot >>> 8, slot & 0xff, database);
}

/** Exclusive end of a slot and database. */
export function databaseEnd(slot: number, database: number): Uint8Array {
  return database < 255 ? databaseStart(slot, database + 1) : Uint8Array.of((slot + 1) >>> 8, (slot + 1) & 0xff);
}

/** A key above every cell of the row with this head key and below every other row: element tags stop at 0xfe. */
export function rowEnd(head: Uint8Array): Uint8Array {
  const end = new Uint8Array(head.length + 1);
  end.set(head);
  end[head.length] = 0xff;
  return end;
}

/** Key of the element that holds the value of the string row head[0, headLength) if it is long. */
export function elementKey(head: Uint8Array, headLength: number): Uint8Array {
  const key = new Uint8Array(headLength + 1);
  key.set(head.subarray(0, headLength));
  key[headLength] = STRING_ELEMENT;
  return key;
}

/** Key of a row that belongs to this node alone. */
export function localKey(name: string): Uint8Array {
  return Uint8Array.from([LOCAL_PREFIX >>> 8, LOCAL_PREFIX & 0xff, ...Buffer.from(name)]);
}

/** Writes a safe integer as u64 BE. */
export function writeStamp(target: Uint8Array, at: number, value: number): void {
  const high = Math.floor(value / 0x1_0000_0000);
  const low = value >>> 0;
  target[at] = high >>> 24;
  target[at + 1] = high >>> 16;
  target[at + 2] = high >>> 8;
  target[at + 3] = high;
  target[at + 4] = low >>> 24;
  target[at + 5] = low >>> 16;
  target[at + 6] = low >>> 8;
  target[at + 7] = low;
}

/** Reads a u64 BE that is a safe integer. */
export function readStamp(source: Uint8Array, at: number): number {
  const high =
    ((source[at] as number) << 24) |
    ((source[at + 1] as number) << 16) |
    ((source[at + 2] as number) << 8) |
    (source[at + 3] as number);
  const low =
    (((source[at + 4] as number) << 24) |
      ((source[at + 5] as number) << 16) |
      ((source[at + 6] as number) << 8) |
      (source[at + 7] as number)) >>>
    0;
  return high * 0x1_0000_0000 + low;
}

/** Indexes cover this logical database, as in Redis. */
export const INDEXED_DATABASE = 0;
