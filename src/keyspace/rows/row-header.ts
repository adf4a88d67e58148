/**
 * Decides what stays in the SSTable when the engine moves a large record to a blob file. That header must be enough for
 * the compaction filter, and for scans of versions, deadlines and sizes.
 */

import { readCollectionHead } from '../cells/element-pack.ts';
import { ELEMENT_HEADER, FLAGS_AT, hasElements, headFlag, headLength, isLinkedType, type RowType } from './head.ts';
import { databaseOfHead, EXPIRY_PREFIX, headEnd, slotOfHead, SYSTEM_DATABASE } from './row-key.ts';

/**
 * The header of a cell is its version. That of a head is its fixed fields, with the count and meta bytes of a packed
 * collection. Returns undefined for the records that are always read whole, or are soon deleted, as hints are.
 */
export function headerBytes(key: Uint8Array, value: Uint8Array): number | undefined {
  if (slotOfHead(key) >= EXPIRY_PREFIX || databaseOfHead(key) === SYSTEM_DATABASE) return undefined;
  if (headEnd(key) !== key.length) return ELEMENT_HEADER;
  const type = value[1] as RowType;
  const flags = value[FLAGS_AT] as number;
  if (isLinkedType(type) || (flags & (headFlag.CELLS | headFlag.APART | headFlag.SIBLINGS)) !== 0) return undefined;
  const fixed = headLength(flags, 0);
  return hasElements(type) ? readCollectionHead(value, fixed).end : fixed;
}
