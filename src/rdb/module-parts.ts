/** Reads and writes the typed parts of a module's value (foreign.ts). The readers throw `DamagedError`. */

import { createHash } from 'node:crypto';
import { ByteWriter, DamagedError } from '../util/byte-cursor.ts';
import { MODULE, moduleName, modulePart, moduleVersion } from './foreign.ts';
import { RdbReader } from './reader.ts';
import type { RdbWriter } from './writer.ts';

/** Redis writes signed integers with the opcode of unsigned ones, but reads both. */
export function integerPart(from: RdbReader): bigint {
  expectPart(from, modulePart.SIGNED, modulePart.UNSIGNED);
  return Buffer.from(from.length64()).readBigInt64BE();
}

export function doublePart(from: RdbReader): number {
  expectPart(from, modulePart.DOUBLE);
  return from.double();
}

export function stringPart(from: RdbReader): Uint8Array {
  expectPart(from, modulePart.STRING);
  return from.string();
}

export function expectPart(from: RdbReader, ...expected: readonly number[]): void {
  if (!expected.includes(from.length())) throw new DamagedError("a module's value has a part of the wrong type");
}

/** Beyond the safe integers the result is not exact. */
export function unsignedPart(from: RdbReader): number {
  expectPart(from, modulePart.SIGNED, modulePart.UNSIGNED);
  return from.length();
}

/** The result is a number if it is safe. */
export function exactUnsignedPart(from: RdbReader): number | bigint {
  const { at } = from;
  const value = unsignedPart(from);
  if (Number.isSafeInteger(value)) return value;
  from.at = at;
  return BigInt.asUintN(64, integerPart(from));
}

export function writeUnsignedParts(out: RdbWriter, values: readonly (number | bigint)[]): void {
  for (const value of values) {
    out.length(modulePart.UNSIGNED);
    if (typeof value === 'number') out.length(value);
    else out.length64(new ByteWriter(8).i64(value).written());
  }
}

export function writeDoubleParts(out: RdbWriter, values: Iterable<number>): void {
  for (const value of values) out.length(modulePart.DOUBLE).double(value);
}

/** Returns a test for the encoded values of a module's type, in a range of versions. */
export function ofModuleType(
  name: string,
  oldest: number,
  newest: number,
): (form: number, body: Uint8Array) => boolean {
  return (form, body) => {
    const id = body.subarray(1, 9);
    if (form !== MODULE || id.length < 8 || moduleName(id) !== name) return false;
    return moduleVersion(id) >= oldest && moduleVersion(id) <= newest;
  };
}

/** A digest of a module's value that does not depend on how its integers and strings were compressed. */
export function digestOfParts(body: Uint8Array): string {
  const from = new RdbReader(body);
  const hash = createHash('sha256').update(from.length64());
  for (let part = from.length(); part !== modulePart.END; part = from.length()) {
    if (part === modulePart.STRING) {
      const bytes = from.string();
      hash.update(`${bytes.length}:`).update(bytes);
    } else if (part <= modulePart.UNSIGNED) hash.update(from.length64());
    else hash.update(from.raw(part === modulePart.FLOAT ? 4 : 8));
  }
  return hash.digest('hex');
}
