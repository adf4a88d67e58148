/**
 * What modules of Redis 8 attach to keys of any type, before the key's first byte: opcode 243, length classes, each: 4
 * bytes name and flags, then parts as in a module's value (foreign.ts). Kvorum cannot use it.
 */

import { skipModuleParts } from './foreign.ts';
import type { RdbReader } from './reader.ts';

export const KEY_META_OPCODE = 243;

/** Reads over it, if it is there. Throws `DamagedError`. */
export function skipKeyMeta(from: RdbReader): boolean {
  if (from.isAtEnd || from.bytes[from.at] !== KEY_META_OPCODE) return false;
  from.at++;
  for (let left = from.count(); left > 0; left--) {
    from.skip(4);
    skipModuleParts(from);
  }
  return true;
}
