/** Rounds arrays of numbers to a binary floating-point format, as RedisJSON does on its own and for the option FPHA. */

import { isArray, isNumber, isObject, type Json, JsonError } from './value.ts';
import { budget } from '../util/budget.ts';
import { cost } from './limits.ts';

export interface FloatFormat {
  readonly name: string;
  /** The bits of the significand after the binary point. */
  readonly fractionBits: number;
  /** The exponent of the largest finite number. That of the smallest normal one is 1 minus this. */
  readonly maxExponent: number;
}

const F16: FloatFormat = { name: 'F16', fractionBits: 10, maxExponent: 15 };
const BF16: FloatFormat = { name: 'BF16', fractionBits: 7, maxExponent: 127 };
const F32: FloatFormat = { name: 'F32', fractionBits: 23, maxExponent: 127 };

export const FLOAT_FORMATS: ReadonlyMap<string, FloatFormat> = new Map([
  ['FP16', F16],
  ['BF16', BF16],
  ['FP32', F32],
  ['FP64', { name: 'F64', fractionBits: 52, maxExponent: 1023 }],
]);

const DOUBLE_FRACTION_BITS = 52;

/** Changes each array within `value` that has only numbers, and not only integers. Throws `JsonError` on overflow. */
export function roundArrays(value: Json, format: FloatFormat): void {
  if (isArray(value) && value.every(isNumber) && value.some((item) => typeof item === 'number')) {
    for (const [i, item] of value.entries()) value[i] = shortest(Number(item), format);
  } else if (isArray(value) || isObject(value)) {
    for (const child of value.values()) roundArrays(child, format);
  }
}

/**
 * Changes each array of floats within `value` to what RedisJSON shows of it. Even without FPHA, RedisJSON stores such an
 * array in a narrow format if that holds it exactly, so that it shows [0.10000000149011612] as [0.1].
 */
export function narrowArrays(value: Json): void {
  if (isArray(value) && value.every((item) => typeof item === 'number')) {
    const formats = new Set(value.map((item) => [F16, BF16, F32].find((format) => isExact(item, format))));
    const [first] = formats;
    if (first !== undefined && !formats.has(undefined)) roundArrays(value, formats.size === 1 ? first : F32);
  } else if (isArray(value) || isObject(value)) {
    for (const child of value.values()) narrowArrays(child);
  }
}

function isExact(value: number, format: FloatFormat): boolean {
  return isInRange(value, format) && round(value, format) === value;
}

function isInRange(value: number, { maxExponent }: FloatFormat): boolean {
  return Math.abs(value) < 2 ** (maxExponent + 1);
}

/** The number with the fewest digits that the format cannot tell from `value`, so that 0.1 stays 0.1. */
function shortest(value: number, format: FloatFormat): number {
  if (format.fractionBits === DOUBLE_FRACTION_BITS || value === 0) return value;
  budget.spend(cost.ROUNDED);
  const rounded = round(value, format);
  if (!isInRange(rounded, format)) throw new JsonError(`value out of range for ${format.name}`);
  // RedisJSON keeps all digits of a whole number in the formats of 16 bits, so that 65536.0 does not become 65500.0.
  if (format !== F32 && Number.isInteger(rounded)) return rounded;
  for (let digits = 1; ; digits++) {
    const candidate = Number(rounded.toPrecision(digits));
    if (round(candidate, format) === rounded) return candidate;
  }
}

/** Rounds to the nearest number of the format, and a tie to the even one. */
function round(value: number, { fractionBits, maxExponent }: FloatFormat): number {
  const exponent = Math.max(Math.floor(Math.log2(Math.abs(value))), 1 - maxExponent);
  const unit = 2 ** (exponent - fractionBits);
  const units = value / unit;
  const nearest = Math.round(units);
  return (nearest - units === 0.5 && nearest % 2 !== 0 ? nearest - 1 : nearest) * unit;
}
