/**
 * The value of a row with siblings (flag SIBLINGS of its head and of its state), big-endian:
 *
 * ```
 * u16 entries of the vector | each: u64 stamp, u32 actor, by actor
 * u16 values | each: u64 stamp, u32 actor: dot | u64 deadline in ms, 0 = none | u32 length | value; by dot
 * [u16 explicit dots | each: u64 stamp, u32 actor; ascending]        only in a row that takes merges
 * ```
 *
 * Valid if and only if the lengths fit exactly, and there is at least one value or the row takes merges. Anything else
 * is a `DamagedError`. A set without values belongs to a tombstone, and any other to a string.
 */

import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { Sibling, SiblingRow } from './siblings.ts';
import { putVersion, putVersions, takeVersion, takeVersions } from './version-codec.ts';

/** Returns a new array. Requires: the row has a value, or takes merges. */
export function encodeSiblings(row: SiblingRow): Uint8Array {
  const out = putVersions(new ByteWriter(), row.vector).u16(row.values.length);
  for (const { dot, expiresAtMs, value } of row.values) putVersion(out, dot).u64(expiresAtMs).block(value);
  if (row.takesMerges) putVersions(out, row.dots);
  return out.finish();
}

/** The values are views into `bytes`. Throws `DamagedError`. */
export function decodeSiblings(bytes: Uint8Array): SiblingRow {
  const from = new ByteReader(bytes);
  const vector = takeVersions(from);
  const values: Sibling[] = [];
  for (let left = from.u16(); left > 0; left--)
    values.push({ dot: takeVersion(from), expiresAtMs: from.u64(), value: from.block() });
  const takesMerges = from.left > 0;
  const dots = takesMerges ? takeVersions(from) : [];
  from.finish();
  if (values.length === 0 && !takesMerges) throw new DamagedError('a sibling set has no value');
  return { vector, dots, values, takesMerges };
}

/**
 * Returns the value that a plain GET shows, as a view into `bytes`. It has the highest dot, so all replicas agree on
 * it. Requires: there is a value.
 */
export function visibleSibling(bytes: Uint8Array): Uint8Array {
  return (decodeSiblings(bytes).values.at(-1) as Sibling).value;
}
