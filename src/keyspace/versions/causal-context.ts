/**
 * The causal context that KV.GET hands out and KV.SET and KV.DEL take back: opaque to clients, URL-safe base64. In
 * bytes, big-endian:
 *
 * ```
 * u8 version | u32 CRC32C of the rest | u32 hash of the row's name | u16 entries, each: u64 stamp, u32 actor
 * [u16 explicit dots, each: u64 stamp, u32 actor]        only in version 2, which the releases refuse
 * ```
 *
 * Valid if and only if version, checksum and length fit, the hash is that of the row it is used for, and the actors of
 * the entries ascend. Anything else is refused: a context of another key would hide values that its holder never saw.
 */

import { crc32c } from '@node-rs/crc32';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { type CausalContext, NO_CONTEXT } from './siblings.ts';
import { putVersions, takeVersions } from './version-codec.ts';
import type { Version } from './version.ts';

const format = { VECTOR: 1, WITH_DOTS: 2 } as const;
const CHECKED_FROM = 5;

/** The most entries and dots in a context. There are up to two entries for each node that ever wrote the row. */
const MAX_CONTEXT_ENTRIES = 4_096;

/** `rowName`: the bytes of the row's physical head key. */
export function encodeContext({ vector, dots }: CausalContext, rowName: Uint8Array): string {
  const out = new ByteWriter().u8(dots.length === 0 ? format.VECTOR : format.WITH_DOTS);
  putVersions(out.u32(0).u32(crc32c(rowName)), vector);
  if (dots.length > 0) putVersions(out, dots);
  const bytes = Buffer.from(out.finish());
  bytes.writeUInt32BE(crc32c(bytes.subarray(CHECKED_FROM)), 1);
  return bytes.toString('base64url');
}

/** Returns undefined if the text is not a valid context for this row. The empty text is the empty context. */
export function decodeContext(text: string, rowName: Uint8Array): CausalContext | undefined {
  if (text === '') return NO_CONTEXT;
  const bytes = Buffer.from(text, 'base64url');
  if (bytes.toString('base64url') !== text) return undefined;
  try {
    const from = new ByteReader(bytes);
    const version = from.u8();
    if (version !== format.VECTOR && version !== format.WITH_DOTS) return undefined;
    if (from.u32() !== crc32c(bytes.subarray(CHECKED_FROM)) || from.u32() !== crc32c(rowName)) return undefined;
    const vector = takeVersions(from);
    const dots = version === format.WITH_DOTS ? takeVersions(from) : [];
    from.finish();
    const isAscending = vector.every(({ actor }, i) => i === 0 || (vector[i - 1] as Version).actor < actor);
    return isAscending && vector.length + dots.length <= MAX_CONTEXT_ENTRIES ? { vector, dots } : undefined;
  } catch (error) {
    if (error instanceof DamagedError) return undefined;
    throw error;
  }
}
