/**
 * The element keys of fields and members in hashes and sets: scattered by a hash, so that every part of the key space
 * has its share of the elements, whatever their names. keyspace/cells/scattered-key.ts has the format.
 *
 * That makes two things cheap without extra state: random elements (collection-random.ts), and cursors of HSCAN and
 * SSCAN that are valid across restarts and at every node (collection-scan.ts).
 */

import { type Bytes, compareRanges, copyInto } from '../../util/bytes.ts';
import { SCATTER_BYTES, scatteredKey, scatterHash } from '../../keyspace/cells/scattered-key.ts';

/** Number of scatter values. */
export const SCATTER_RANGE = 2 ** (8 * SCATTER_BYTES);

/** The key of the member bytes[start, end), in a new array. */
export function memberKey(bytes: Uint8Array, start = 0, end: number = bytes.length): Uint8Array {
  return scatteredKey(scatterHash(bytes, start, end), bytes, start, end);
}

/** Keys of short names that came twice lately, and the hashes of those that came last. */
const RECURRING = 256;
const RECURRING_BYTES = 32;
const recurring = Array.from<Uint8Array | undefined>({ length: RECURRING });
const lastHashes = new Int32Array(RECURRING);

/**
 * Like `memberKey`, for the name of a field: those mostly come again, and making the array takes longer than the
 * look-up that it is for.
 */
export function recurringKey(bytes: Uint8Array, start: number, end: number): Bytes {
  const hash = scatterHash(bytes, start, end);
  const place = hash & (RECURRING - 1);
  if (lastHashes[place] !== hash || end - start > RECURRING_BYTES) {
    lastHashes[place] = hash;
    return scatteredKey(hash, bytes, start, end);
  }
  const known = recurring[place];
  if (known !== undefined && compareRanges(known, SCATTER_BYTES, known.length, bytes, start, end) === 0) return known;
  return (recurring[place] = scatteredKey(hash, bytes, start, end));
}

/** The member of a key, as a view of it. */
export function memberOf(key: Uint8Array): Uint8Array {
  return key.subarray(SCATTER_BYTES);
}

/** A copy of the member in a key. */
export function memberCopy(key: Uint8Array): Uint8Array {
  const member = new Uint8Array(key.length - SCATTER_BYTES);
  copyInto(member, 0, key, SCATTER_BYTES);
  return member;
}

/** The scatter of a key. */
export function scatterOf(key: Uint8Array): number {
  return ((key[0] as number) << 16) | ((key[1] as number) << 8) | (key[2] as number);
}

/** The lowest key with this scatter. Returns undefined if it is past the last one. */
export function scatterKey(scatter: number): Uint8Array | undefined {
  if (scatter >= SCATTER_RANGE) return undefined;
  return Uint8Array.of(scatter >>> 16, scatter >>> 8, scatter);
}
