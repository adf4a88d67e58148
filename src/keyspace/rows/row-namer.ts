/** Builds row names (`RowName`) from the keys in requests. */

import { JOINED_TEXT, latin1, type Latin1Buffer } from '../../util/bytes.ts';
import { recurringText } from '../../util/recurring-text.ts';
import { HEAD_OVERHEAD, maxHeadLength, writeHeadKeyOf } from './row-key.ts';
import type { RowName } from './row-name.ts';

/** Longest key whose name is made in a reused buffer. */
const KEPT_KEY_BYTES = 1024;

const scratch = Buffer.allocUnsafeSlow(HEAD_OVERHEAD + 2 * KEPT_KEY_BYTES) as Latin1Buffer;
let lastName: RowName = '';

/** The name of the row with the key bytes[start, end) in a physical database. */
export function rowNameOf(database: number, bytes: Uint8Array, start: number, end: number): RowName {
  const length = end - start;
  const target = length <= KEPT_KEY_BYTES ? scratch : Buffer.allocUnsafe(maxHeadLength(length));
  return recurringText(target, 0, writeHeadKeyOf(target, 0, database, bytes, start, end));
}

/**
 * Like `rowNameOf`, but for the only key of a command. It reuses the previous command's name if the key is the same,
 * and skips the cache of recent names, which rarely helps here.
 */
export function loneRowNameOf(database: number, bytes: Uint8Array, start: number, end: number): RowName {
  if (end - start > KEPT_KEY_BYTES) return rowNameOf(database, bytes, start, end);
  const length = writeHeadKeyOf(scratch, 0, database, bytes, start, end);
  if (!isNameOf(lastName, scratch, length))
    lastName = length <= JOINED_TEXT ? latin1(scratch, 0, length) : scratch.latin1Slice(0, length);
  return lastName;
}

/** Whether head[0, headLength) is the row with this name. */
export function isNameOf(name: RowName, head: Uint8Array, headLength: number): boolean {
  if (name.length !== headLength) return false;
  // Compare from the end, where names differ more often than in their slot and database.
  for (let i = headLength - 1; i >= 0; i--) if (name.charCodeAt(i) !== head[i]) return false;
  return true;
}
