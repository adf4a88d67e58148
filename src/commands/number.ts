/** Integers in the arguments of commands, and sums of them: see integer-text.ts. */

import { pooledBytes, writeLatin1 } from '../util/bytes.ts';
import { CommandError, NOT_AN_INTEGER } from './errors.ts';
import type { Args } from './args.ts';
import {
  clampToSafe,
  digitsOf,
  INT64_MAX,
  INT64_MIN,
  narrow,
  parseInt64,
  parseSafeInteger,
  writeWhole,
} from '../util/integer-text.ts';

export { clampToSafe, INT64_MAX, INT64_MIN, parseInt64, parseSafeInteger };

/** Argument i as a 64-bit integer. Throws `CommandError`. */
export function int64Of(args: Args, i: number): number | bigint {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined) throw new CommandError(NOT_AN_INTEGER);
  return value;
}

/** Argument i as a 64-bit integer, clamped to the safe range: for offsets, counts and limits. Throws `CommandError`. */
export function clampedIntegerOf(args: Args, i: number): number {
  return clampToSafe(int64Of(args, i));
}

/** a + b. Returns undefined if it does not fit into 64 bits. */
export function addInt64(a: number | bigint, b: number | bigint): number | bigint | undefined {
  if (typeof a === 'number' && typeof b === 'number') {
    const sum = a + b;
    if (Number.isSafeInteger(sum)) return sum;
  }
  const sum = BigInt(a) + BigInt(b);
  if (sum > INT64_MAX || sum < INT64_MIN) return undefined;
  return narrow(sum);
}

/** −a. Returns undefined if it does not fit into 64 bits. */
export function negateInt64(a: number | bigint): number | bigint | undefined {
  if (typeof a === 'number') return a === 0 ? 0 : -a;
  return a === INT64_MIN ? undefined : -a;
}

/** The decimal text of an integer as bytes. */
export function integerBytes(value: number | bigint): Uint8Array {
  if (typeof value === 'number' && value >= 0 && value <= SMALL) return smallBytes(value);
  const text = String(value);
  // From the pool: memory of its own would cost more than the rest of an INCR.
  const bytes = pooledBytes(text.length);
  writeLatin1(bytes, 0, text);
  return bytes;
}

/** What V8 calculates with in a register. */
const SMALL = 2 ** 30 - 1;

/** Digit by digit, without a string in between. */
function smallBytes(value: number): Uint8Array {
  const bytes = pooledBytes(digitsOf(value));
  writeWhole(value, bytes, 0);
  return bytes;
}
