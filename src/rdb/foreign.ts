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

import { DamagedError } from '../util/byte-cursor.ts';
import type { Dialect } from './format.ts';
import type { RdbReader } from './reader.ts';

/** The letters of a module's type, by their six bits. */
const LETTERS = 'ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_';

const MODULE_BEFORE_4_0 = 6;
export const MODULE = 7;
export const ARRAY = 28;

/** The opcode before each part of what a module writes. */
export const modulePart = { END: 0, SIGNED: 1, UNSIGNED: 2, FLOAT: 3, DOUBLE: 4, STRING: 5 } as const;

const VERSION_BITS = 10n;

/** What names a value of this form. Returns undefined if it is not known. Throws `DamagedError`. */
export function skipForeign(form: number, from: RdbReader, dialect: Dialect): string | undefined {
  if (form === MODULE_BEFORE_4_0) {
    throw new DamagedError('a module value in the format of Redis 4.0 RC, which cannot be skipped');
  }
  if (form === MODULE) {
    const id = from.length64();
    skipModuleParts(from);
    return `a value of the module type ${moduleName(id)} (encoding version ${moduleVersion(id)})`;
  }
  if (form !== ARRAY || dialect === 'valkey') return undefined;
  skipArray(from);
  return 'a Redis 8.8 array';
}

/** The type that a module gave its values. */
export function moduleName(id: Uint8Array): string {
  let bits = Buffer.from(id).readBigUInt64BE() >> VERSION_BITS;
  let name = '';
  for (let i = 0; i < 9; i++, bits >>= 6n) name = (LETTERS[Number(bits & 63n)] ?? '') + name;
  return name;
}

/** The version of the encoding that a module has used. */
export function moduleVersion(id: Uint8Array): number {
  return Number(Buffer.from(id).readBigUInt64BE() % (1n << VERSION_BITS));
}

export function moduleId(name: string, version: number): Uint8Array {
  let bits = 0n;
  for (const letter of name) bits = (bits << 6n) | BigInt(LETTERS.indexOf(letter));
  const id = Buffer.alloc(8);
  id.writeBigUInt64BE((bits << VERSION_BITS) | BigInt(version));
  return id;
}

/**
 * Reads over what a module has written. Returns whether that was anything but zeros, which is what a module writes when
 * it has nothing to save. Throws `DamagedError`.
 */
export function skipModuleParts(from: RdbReader): boolean {
  for (let hasContent = false; ;) {
    const part = from.length();
    if (part === modulePart.END) return hasContent;
    if (part === modulePart.SIGNED || part === modulePart.UNSIGNED) {
      if (from.length() === 0) continue;
    } else if (part === modulePart.FLOAT) from.skip(4);
    else if (part === modulePart.DOUBLE) from.skip(8);
    else if (part === modulePart.STRING) from.string();
    else throw new DamagedError('a module value has an unknown opcode');
    hasContent = true;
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
