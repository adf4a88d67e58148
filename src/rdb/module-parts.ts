/** Reads the typed parts of what a module has written (foreign.ts). The functions throw `DamagedError`. */

import { DamagedError } from '../cluster/byte-cursor.ts';
import { modulePart } from './foreign.ts';
import type { RdbReader } from './reader.ts';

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
