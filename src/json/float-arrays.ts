/** Rounds arrays of numbers to a binary floating-point format, for the option FPHA of JSON.SET. */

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

export const FLOAT_FORMATS: ReadonlyMap<string, FloatFormat> = new Map([
  ['FP16', { name: 'F16', fractionBits: 10, maxExponent: 15 }],
  ['BF16', { name: 'BF16', fractionBits: 7, maxExponent: 127 }],
  ['FP32', { name: 'F32', fractionBits: 23, maxExponent: 127 }],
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

/** The number with the fewest digits that the format cannot tell from `value`, so that 0.1 stays 0.1. */
function shortest(value: number, format: FloatFormat): number {
  if (format.fractionBits === DOUBLE_FRACTION_BITS || value === 0) return value;
  budget.spend(cost.ROUNDED);
  const rounded = round(value, format);
  if (Math.abs(rounded) >= 2 ** (format.maxExponent + 1)) throw new JsonError(`value out of range for ${format.name}`);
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
