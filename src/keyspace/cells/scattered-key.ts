/**
 * The element keys of fields and members in hashes and sets (commands/collections/member-key.ts explains their use).
 *
 * ```
 * u24 BE  scatter: the upper bits of a hash of the member      the member
 * ```
 *
 * The hash is part of the stored format and must never change: FNV-1a over the bytes, then the finalizer of MurmurHash3.
 */

import type { ByteText } from '../../util/byte-text.ts';
import { copyInto, bytesOf } from '../../util/bytes.ts';

/** Bytes before the member. */
export const SCATTER_BYTES = 3;

export function scatterHash(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0x811c9dc5;
  for (let i = start; i < end; i++) hash = Math.imul(hash ^ (bytes[i] as number), 0x01000193);
  hash = Math.imul(hash ^ (hash >>> 16), 0x85ebca6b);
  hash = Math.imul(hash ^ (hash >>> 13), 0xc2b2ae35);
  return hash ^ (hash >>> 16);
}

/** The key of the member bytes[start, end), whose `scatterHash` is `hash`, in a new array. */
export function scatteredKey(hash: number, bytes: Uint8Array, start: number, end: number): Uint8Array {
  const key = new Uint8Array(SCATTER_BYTES + end - start);
  key[0] = hash >>> 24;
  key[1] = hash >>> 16;
  key[2] = hash >>> 8;
  copyInto(key, SCATTER_BYTES, bytes, start, end);
  return key;
}

export function fieldKey(name: ByteText): Uint8Array {
  const bytes = bytesOf(name);
  return scatteredKey(scatterHash(bytes, 0, bytes.length), bytes, 0, bytes.length);
}
