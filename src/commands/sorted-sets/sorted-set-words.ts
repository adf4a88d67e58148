/** Parses scores, ranges of scores and lexicographical ranges. */

import type { Args } from '../args.ts';
import { CommandError, NOT_A_FLOAT } from '../errors.ts';

/** A range of scores; `min` may be above `max`. */
export interface ScoreRange {
  readonly min: number;
  readonly max: number;
  readonly minExclusive: boolean;
  readonly maxExclusive: boolean;
}

/** A range of strings; a missing bound is open. */
export interface LexRange {
  readonly min: Uint8Array | 'first' | 'last';
  readonly max: Uint8Array | 'first' | 'last';
  readonly minExclusive: boolean;
  readonly maxExclusive: boolean;
}

const NOT_A_SCORE_RANGE = 'ERR min or max is not a float';
const NOT_A_LEX_RANGE = 'ERR min or max not valid string range item';

/** Longest text accepted as a score. */
const MAX_SCORE_LENGTH = 1024;

const DECIMAL = /^[+-]?(?:\d+\.?\d*|\.\d+)(?:e[+-]?\d+)?$/i;
const HEXADECIMAL = /^([+-]?)0x(?:([\da-f]+)\.?([\da-f]*)|\.([\da-f]+))(?:p([+-]?\d+))?$/i;
const NAMED = /^([+-]?)(?:(inf(?:inity)?)|nan(?:\([a-z\d_]*\))?)$/i;

const OPEN = 0x28;
const BRACKET = 0x5b;
const PLUS = 0x2b;
const MINUS = 0x2d;

/** Parses `text` like C's strtod, including NaN. Returns undefined unless the whole text is a number. */
export function numberOfText(text: string): number | undefined {
  if (text.length > MAX_SCORE_LENGTH) return undefined;
  if (DECIMAL.test(text)) return Number(text);
  const named = NAMED.exec(text);
  if (named !== null) return named[2] === undefined ? Number.NaN : named[1] === '-' ? -Infinity : Infinity;
  const hexadecimal = HEXADECIMAL.exec(text);
  if (hexadecimal === null) return undefined;
  const [, sign, whole = '', fraction = '', onlyFraction = '', exponent = '0'] = hexadecimal;
  const digits = whole + fraction + onlyFraction;
  // Digits beyond 2^53 are rounded one by one: a score with that many hexadecimal digits may be off by one bit.
  let value = 0;
  for (const digit of digits) value = value * 16 + Number.parseInt(digit, 16);
  value *= 2 ** (Number(exponent) - 4 * (fraction + onlyFraction).length);
  return sign === '-' ? -value : value;
}

/** Argument i as a score. Throws `CommandError`. */
export function scoreAt(args: Args, i: number, message = NOT_A_FLOAT): number {
  const plain = smallIntegerAt(args, i);
  if (plain !== undefined) return plain;
  const text = args.text(i);
  const value = numberOfText(text);
  if (value === undefined || Number.isNaN(value)) throw new CommandError(message);
  const isNamed = /n/i.test(text);
  if (!isNamed && !Number.isFinite(value)) throw new CommandError(message);
  // A number that underflows to 0 is out of range too, unless it is 0.
  if (value === 0 && /[1-9a-f]/i.test(text.replace(/[ep].*$/i, '').replace(/^[+-]?0x/i, ''))) {
    throw new CommandError(message);
  }
  return value;
}

/** Argument i from its byte `first` on if that is a short integer, as most scores are; else undefined. */
function smallIntegerAt({ bytes, starts, ends }: Args, i: number, first = 0): number | undefined {
  const start = (starts[i] as number) + first;
  const end = ends[i] as number;
  if (end <= start || end - start > 16) return undefined;
  let value = 0;
  for (let at = start; at < end; at++) {
    const digit = (bytes[at] as number) - 0x30;
    if (digit < 0 || digit > 9) return undefined;
    value = value * 10 + digit;
  }
  return Number.isSafeInteger(value) ? value : undefined;
}

/** The range of scores in arguments `min` and `max`. Throws `CommandError`. */
export function scoreRangeAt(args: Args, min: number, max: number): ScoreRange {
  const minExclusive = args.bytes[args.starts[min] as number] === OPEN && args.length(min) > 0;
  const maxExclusive = args.bytes[args.starts[max] as number] === OPEN && args.length(max) > 0;
  return { min: boundAt(args, min, minExclusive), max: boundAt(args, max, maxExclusive), minExclusive, maxExclusive };
}

/** Parses like C within a text: leading blanks are skipped, an empty text is 0, and a zero byte ends it. */
function boundAt(args: Args, i: number, exclusive: boolean): number {
  const plain = smallIntegerAt(args, i, exclusive ? 1 : 0);
  if (plain !== undefined) return plain;
  const [text = ''] = args
    .text(i)
    .slice(exclusive ? 1 : 0)
    .split('\0', 1);
  if (text === '') return 0;
  const value = numberOfText(text.replace(/^[ \t-\r]+/, ''));
  if (value === undefined || Number.isNaN(value)) throw new CommandError(NOT_A_SCORE_RANGE);
  return value;
}

/** The range of strings in arguments `min` and `max`, as views of the request. Throws `CommandError`. */
export function lexRangeAt(args: Args, min: number, max: number): LexRange {
  const from = lexBoundAt(args, min);
  const to = lexBoundAt(args, max);
  return { min: from.bound, max: to.bound, minExclusive: from.exclusive, maxExclusive: to.exclusive };
}

function lexBoundAt(args: Args, i: number): { bound: Uint8Array | 'first' | 'last'; exclusive: boolean } {
  const word = args.at(i);
  const [first] = word;
  if (first === BRACKET || first === OPEN) return { bound: word.subarray(1), exclusive: first === OPEN };
  if (word.length === 1 && first === MINUS) return { bound: 'first', exclusive: true };
  if (word.length === 1 && first === PLUS) return { bound: 'last', exclusive: true };
  throw new CommandError(NOT_A_LEX_RANGE);
}
