/**
 * Values that exist only in Redis or in its modules. They are read over, so that what follows them is found, and named,
 * so that the user can be told what was not imported.
 *
 * ```
 *  7 value of a module   length: its type, nine letters of six bits and ten bits of version | parts
 *    part                length 1, 2: length   3: f32   4: f64   5: string     0: the end
 * 28 array of Redis 8.8  length elements | length 1 and length: where it goes on, or length 0
 *                        each: length index | length 0, 3: string   1: i64 LE   2: f64
 * ```
 */

import { DamagedError } from '../cluster/byte-cursor.ts';
import type { Dialect } from './format.ts';
import type { RdbReader } from './reader.ts';

/** The letters of a module's type, by their six bits. */
const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

const MODULE_BEFORE_4_0 = 6;
const MODULE = 7;
const ARRAY = 28;

/** What names a value of this form. Returns undefined if it is not known. Throws `DamagedError`. */
export function skipForeign(form: number, from: RdbReader, dialect: Dialect): string | undefined {
  if (form === MODULE_BEFORE_4_0) {
    throw new DamagedError('a module value in the format of Redis 4.0 RC, which cannot be skipped');
  }
  if (form === MODULE) {
    const name = moduleName(from.length64());
    skipModuleParts(from);
    return `a value of the module type ${name}`;
  }
  if (form !== ARRAY || dialect === 'valkey') return undefined;
  skipArray(from);
  return 'a Redis 8.8 array';
}

/** The type that a module gave its values. */
export function moduleName(id: Uint8Array): string {
  let bits = new DataView(id.buffer, id.byteOffset, id.length).getBigUint64(0) >> 10n;
  let name = '';
  for (let i = 0; i < 9; i++, bits >>= 6n) name = (LETTERS[Number(bits & 63n)] ?? '') + name;
  return name;
}

/** Reads over what a module has written. Throws `DamagedError`. */
export function skipModuleParts(from: RdbReader): void {
  for (;;) {
    const part = from.length();
    if (part === 0) return;
    if (part === 1 || part === 2) from.length();
    else if (part === 3) from.skip(4);
    else if (part === 4) from.skip(8);
    else if (part === 5) from.string();
    else throw new DamagedError('a module value has an unknown opcode');
  }
}

function skipArray(from: RdbReader): void {
  let left = from.count();
  if (from.length() === 1) from.length();
  for (; left > 0; left--) {
    from.length();
    const kind = from.length();
    if (kind === 0 || kind === 3) from.string();
    else if (kind === 1 || kind === 2) from.skip(8);
    else throw new DamagedError('an array has an element of unknown type');
  }
}
