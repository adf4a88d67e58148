/**
 * The physical keys of secondary indexes. Each index has a local number n, and two prefixes of its own after all other
 * records, because the memtable sorts the keys of each prefix separately. Numbers are big-endian.
 *
 * ```
 * catalog    local row "search-index" | u16 n                       JSON: the id, the definition and `hasSegments`
 * entry      u16 0x5000 + 2n | term | key                           the term's payload (terms-record.ts)
 * progress   u16 0x5001 + 2n | 0x00 | u16 0                         see stored-index.ts
 * slot       u16 0x5001 + 2n | 0x01 | u16 slot                      see slot-totals.ts
 * stale      u16 0x5001 + 2n | 0x02 | u16 slot                      empty
 * pending    u16 0x5001 + 2n | 0x03 | u16 slot | key                empty
 * terms      u16 0x5001 + 2n | 0x04 | u16 slot | key                see terms-record.ts
 *
 * term       u16 attribute | value, escaped | 0x00
 * ```
 *
 * An index with segments has those in the place of its entries (segments/segment-keys.ts), and shorter records for its keys.
 *
 * In a value, 0x00 is escaped as 0x01 0x01, and 0x01 as 0x01 0x02. So entries sort by attribute, value and key, and the
 * first zero after the attribute ends the term.
 */

import { type Bytes, concatBytes, latin1, writeLatin1 } from '../../util/bytes.ts';
import { readU16, writeU16 } from '../../util/big-endian.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { FIRST_INDEX_PREFIX, localKey } from '../../keyspace/rows/row-key.ts';

/** The prefixes leave room for this many indexes. */
export const INDEX_NUMBERS = 0x4000;

/** An attribute that no definition has. Every document has an entry under it, with an empty value. */
export const EVERY_DOCUMENT = 0xfffe;

/** An attribute that no definition has. Its value is the time from which a key's entries may be outdated by expiry. */
export const DUE = 0xffff;

/** Where the term begins in the key of an entry. */
export const TERM_AT = 2;

export const recordKind = { PROGRESS: 0, SLOT: 1, STALE: 2, PENDING: 3, TERMS: 4 } as const;
export type RecordKind = (typeof recordKind)[keyof typeof recordKind];

/** Where the user's key begins in the key of a pending marker or a terms record. */
export const RECORD_KEY_AT = 5;

const CATALOG = localKey('search-index');

export function catalogKey(number: number): Uint8Array {
  return concatBytes(CATALOG, Uint8Array.of(number >>> 8, number & 0xff));
}

export function numberOfCatalogKey(key: Bytes): number {
  return ((key[CATALOG.length] as number) << 8) | (key[CATALOG.length + 1] as number);
}

/** The first key of an index. Its records end where those of the next number begin. */
export function indexStart(number: number): Uint8Array {
  const key = new Uint8Array(2);
  writeEntryPrefix(key, 0, number);
  return key;
}

export function writeEntryPrefix(target: Uint8Array, at: number, number: number): number {
  return writeU16(target, at, FIRST_INDEX_PREFIX + 2 * number);
}

/** The most bytes that `writeTerm` needs. */
export function maxTermLength(value: ByteText): number {
  return 3 + 2 * value.length;
}

export function writeTerm(target: Uint8Array, start: number, attribute: number, value: ByteText): number {
  let at = writeU16(target, start, attribute);
  for (let i = 0; i < value.length; i++) {
    const byte = value.charCodeAt(i);
    if (byte <= 1) target[at++] = 1;
    target[at++] = byte <= 1 ? byte + 1 : byte;
  }
  target[at] = 0;
  return at + 1;
}

/** Where the term that begins at bytes[start] ends. */
export function termEnd(bytes: Bytes, start: number): number {
  let at = start + 2;
  while (at < bytes.length && bytes[at] !== 0) at++;
  return at + 1;
}

/** The value of the term bytes[start, end). */
export function valueOfTerm(bytes: Bytes, start: number, end: number): ByteText {
  let value = '';
  let from = start + 2;
  for (let at = from; at < end; at++) {
    if (bytes[at] !== 1) continue;
    value += latin1(bytes, from, at) + String.fromCharCode((bytes[++at] as number) - 1);
    from = at + 1;
  }
  return value + latin1(bytes, from, end - 1);
}

/** The key of an entry. With an empty `key`, it is not above any entry of this term, and above all earlier terms. */
export function entryKey(number: number, attribute: number, value: ByteText, key: ByteText = ''): Uint8Array {
  const bytes = new Uint8Array(TERM_AT + maxTermLength(value) + key.length);
  const at = writeTerm(bytes, writeEntryPrefix(bytes, 0, number), attribute, value);
  return bytes.subarray(0, writeLatin1(bytes, at, key));
}

export function writeRecordKey(
  target: Uint8Array,
  start: number,
  number: number,
  kind: RecordKind,
  slot: number,
  key: ByteText,
): number {
  const at = writeU16(target, start, FIRST_INDEX_PREFIX + 2 * number + 1);
  target[at] = kind;
  return writeLatin1(target, writeU16(target, at + 1, slot), key);
}

export function recordKey(number: number, kind: RecordKind, slot = 0, key: ByteText = ''): Uint8Array {
  const bytes = new Uint8Array(RECORD_KEY_AT + key.length);
  writeRecordKey(bytes, 0, number, kind, slot, key);
  return bytes;
}

export function kindOfRecord(key: Bytes): number {
  return key[2] as number;
}

export function slotOfRecord(key: Bytes): number {
  return readU16(key, 3);
}

/** The value of a term under DUE: the time in ms as 6 bytes. They last beyond the year 10,000; later times are cut. */
export function dueValue(dueMs: number): ByteText {
  const ms = Math.min(dueMs, 2 ** 48 - 1);
  const high = Math.floor(ms / 2 ** 32);
  return String.fromCharCode(high >>> 8, high & 0xff, ms >>> 24, (ms >>> 16) & 0xff, (ms >>> 8) & 0xff, ms & 0xff);
}

export function timeOfDueValue(value: ByteText): number {
  let ms = 0;
  for (let i = 0; i < value.length; i++) ms = ms * 256 + value.charCodeAt(i);
  return ms;
}
