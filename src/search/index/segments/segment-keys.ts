/**
 * The physical keys of the segments and the log of index n. They have the prefix that entries have in the older format
 * (search/index/index-keys.ts). Numbers are big-endian.
 *
 * ```
 * summary    u16 0x5000 + 2n | 0x00 | u64 segment                                  segment.ts; empty while it is written
 * change     u16 0x5000 + 2n | 0x01 | u64 serial                                   segment-set.ts
 * blob       u16 0x5000 + 2n | 0x02 | u64 segment | u16 file | u32 number | u16 i  its ith chunk; the last one is not full
 * ```
 */

import { writeU16, writeU32 } from '../../../util/big-endian.ts';
import { writeEntryPrefix } from '../index-keys.ts';
import { readStamp, writeStamp } from '../../../keyspace/rows/row-key.ts';

export const area = { SUMMARY: 0, LOG: 1, BLOB: 2 } as const;
export type Area = (typeof area)[keyof typeof area];

export const CHUNK_BYTES = 32 * 1024;

const AREA_AT = 2;
const SHORT_KEY_BYTES = 11;
const BLOB_KEY_BYTES = 19;

export function areaKey(index: number, kind: Area, number: number, length = SHORT_KEY_BYTES): Uint8Array {
  const key = new Uint8Array(length);
  key[writeEntryPrefix(key, 0, index)] = kind;
  writeStamp(key, AREA_AT + 1, number);
  return key;
}

export function chunkKey(index: number, segment: number, file: number, number: number, chunk: number): Uint8Array {
  const key = areaKey(index, area.BLOB, segment, BLOB_KEY_BYTES);
  writeU32(key, writeU16(key, SHORT_KEY_BYTES, file), number);
  writeU16(key, BLOB_KEY_BYTES - 2, chunk);
  return key;
}

export function parseKey(key: Uint8Array): { kind: number; number: number } {
  return { kind: key[AREA_AT] as number, number: readStamp(key, AREA_AT + 1) };
}
