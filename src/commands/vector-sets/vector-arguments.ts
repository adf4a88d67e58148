/** Parses the arguments that several commands of vector sets share. The functions throw `CommandError`. */

import { MAX_DIMENSIONS } from './rdb-form.ts';
import type { Args } from '../args.ts';
import { CommandError } from '../errors.ts';
import { parseInt64 } from '../number.ts';
import { optionName } from '../options.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';
import { numbersIn } from './space.ts';

const INVALID_VECTOR = 'ERR invalid vector specification';
const MAX_EF = 1_000_000;

export function integerAt(args: Args, i: number, error: string, min = -Infinity, max = Infinity): number {
  const value = i < args.count ? parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number) : undefined;
  if (value === undefined || value < min || value > max) throw new CommandError(error);
  return Number(value);
}

export function effortAt(args: Args, i: number): number {
  return integerAt(args, i, 'ERR invalid EF', 1, MAX_EF);
}

export function dimensionsAt(args: Args, i: number, max: number): number {
  return integerAt(args, i, INVALID_VECTOR, 1, Math.min(max, MAX_DIMENSIONS));
}

/** Reads `FP32 blob` or `VALUES count value...`. `end` is the index of the next argument. */
export function vectorAt(args: Args, at: number): { values: Float64Array; end: number } {
  const form = at + 1 < args.count ? optionName(args, at) : '';
  if (form === 'VALUES') {
    const values = new Float64Array(dimensionsAt(args, at + 1, args.count - at - 2));
    for (let i = 0; i < values.length; i++) values[i] = Math.fround(scoreAt(args, at + 2 + i, INVALID_VECTOR));
    return { values, end: at + 2 + values.length };
  }
  const length = form === 'FP32' ? args.length(at + 1) / 4 : 0;
  if (!Number.isInteger(length) || length < 1 || length > MAX_DIMENSIONS) throw new CommandError(INVALID_VECTOR);
  const blob = numbersIn(args.at(at + 1));
  const values = new Float64Array(length);
  for (let i = 0; i < length; i++) values[i] = blob.getFloat32(4 * i, true);
  return { values, end: at + 2 };
}

export function dimensionMismatch(given: number, expected: number): CommandError {
  return new CommandError(`ERR Vector dimension mismatch - got ${given} but set has ${expected}`);
}

export function inputMismatch(given: number, expected: number): CommandError {
  return new CommandError(
    `ERR Input dimension mismatch for projection - got ${given} but projection expects ${expected}`,
  );
}
