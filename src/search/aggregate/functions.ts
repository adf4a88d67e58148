/**
 * The functions of expressions. For an argument of the wrong type each does what Redis does: it fails, or gives
 * null or NaN. Lengths and offsets count bytes.
 */

import { bytesText } from '../../util/bytes.ts';
import { type ByteText, decodeText, encodeText, foldCase } from '../../util/byte-text.ts';
import { metresBetween, parsePoint } from '../query/geo.ts';
import type { GeoPoint } from '../query/query.ts';
import { SearchError } from '../query/search-error.ts';
import { MAX_TEXT_BYTES } from './limits.ts';
import { dateOf, dayOfYear, DEFAULT_TIME_FORMAT, formatTime, parseTime } from './time.ts';
import { numberOf, OperandError, operandOf, scalarText, type Value } from './value.ts';
import { budget } from '../../util/budget.ts';
import { cost } from '../query/limits.ts';

/** A value in an error message is cut to this length. */
const QUOTED_BYTES = 64;

interface BuiltIn {
  readonly arity: readonly [least: number, most: number];
  /** Absent for `case`, which chooses the arguments to evaluate. */
  readonly apply?: (args: readonly Value[], name: string) => Value;
}

export const FUNCTIONS: ReadonlyMap<string, BuiltIn> = new Map(
  Object.entries<BuiltIn>({
    exists: { arity: [1, 1], apply: ([value]) => Number(value !== null) },
    case: { arity: [3, 3] },
    to_number: { arity: [1, 1], apply: toNumber },
    to_str: { arity: [1, 1], apply: ([value]) => scalarText(value) ?? '' },

    abs: ofNumber(Math.abs),
    ceil: ofNumber(Math.ceil),
    exp: ofNumber(Math.exp),
    floor: ofNumber(Math.floor),
    log: ofNumber(Math.log),
    log2: ofNumber(Math.log2),
    sqrt: ofNumber(Math.sqrt),

    lower: ofText((text) => foldCase(charged(text, cost.READ_BYTE))),
    upper: ofText((text) => upperCase(charged(text, cost.FOLDED_BYTE))),
    strlen: { arity: [1, 1], apply: (args, name) => stringAt(args, 0, name).length },
    startswith: ofTwoTexts((text, prefix) => Number(text.startsWith(charged(prefix, cost.READ_BYTE)))),
    contains: ofTwoTexts(occurrences),
    substr: { arity: [3, 3], apply: substring },
    format: { arity: [1, Infinity], apply: format },
    split: { arity: [1, 3], apply: split },

    timefmt: { arity: [1, 2], apply: timeText },
    parsetime: { arity: [1, 2], apply: timeOfText },
    minute: ofDate((date) => date.setUTCSeconds(0) / 1000),
    hour: ofDate((date) => date.setUTCMinutes(0, 0) / 1000),
    day: ofDate((date) => date.setUTCHours(0, 0, 0) / 1000),
    month: ofDate((date) => new Date(date.setUTCDate(1)).setUTCHours(0, 0, 0) / 1000),
    dayofweek: ofDate((date) => date.getUTCDay()),
    dayofmonth: ofDate((date) => date.getUTCDate()),
    dayofyear: ofDate(dayOfYear),
    monthofyear: ofDate((date) => date.getUTCMonth()),
    year: ofDate((date) => date.getUTCFullYear()),

    geodistance: { arity: [2, 4], apply: geoDistance },
  }),
);

/** A function of one argument, which `convert` gives its type. */
function ofOne<T>(convert: (value: Value | undefined) => T | undefined, apply: (argument: T) => Value): BuiltIn {
  return {
    arity: [1, 1],
    apply: ([value]) => {
      const argument = convert(value);
      return argument === undefined ? null : apply(argument);
    },
  };
}

function ofNumber(apply: (number: number) => Value): BuiltIn {
  return ofOne((value) => operandOf(value) ?? NaN, apply);
}

function ofText(apply: (text: ByteText) => Value): BuiltIn {
  return ofOne((value) => (typeof value === 'string' ? value : undefined), apply);
}

/** As in Redis, a time before 1970 has no parts. */
function ofDate(apply: (date: Date) => Value): BuiltIn {
  return ofOne((value) => {
    const seconds = operandOf(value) ?? -1;
    return seconds < 0 ? undefined : dateOf(seconds);
  }, apply);
}

function ofTwoTexts(apply: (a: ByteText, b: ByteText) => Value): BuiltIn {
  return { arity: [2, 2], apply: (args, name) => apply(stringAt(args, 0, name), stringAt(args, 1, name)) };
}

function wrongType(name: string, place: number, expected: string): OperandError {
  return new OperandError(`Invalid type for argument ${place} in function '${name}'. Expected ${expected}`);
}

/** `absent` stands for an optional argument that is not given. */
function stringAt(args: readonly Value[], place: number, name: string, absent?: ByteText): ByteText {
  const value = place < args.length ? args[place] : absent;
  if (typeof value !== 'string') throw wrongType(name, place, 'string');
  return value;
}

function toNumber([value]: readonly Value[]): number {
  const number = operandOf(value);
  if (number !== undefined) return number;
  throw new OperandError(`to_number: cannot convert string '${scalarText(value)?.slice(0, QUOTED_BYTES) ?? '(null)'}'`);
}

/** Charges the work that a function is about to do for each byte of a text. */
function charged(text: ByteText, perByte: number): ByteText {
  budget.spend(Math.ceil(text.length * perByte));
  return text;
}

/** If the bytes are not UTF-8, only ASCII letters change. */
function upperCase(text: ByteText): ByteText {
  const decoded = decodeText(text);
  if (encodeText(decoded) === text) return encodeText(decoded.toUpperCase());
  return charged(text, cost.VALUE).replaceAll(/[a-z]/g, (letter) => letter.toUpperCase());
}

/** Occurrences may overlap. */
function occurrences(text: ByteText, part: ByteText): number {
  if (part === '') return text.length + 1;
  let count = 0;
  // V8's search takes linear time only for the last 250 characters of a part.
  charged(text, cost.READ_BYTE + Math.max(part.length - 250, 0) / 2);
  for (let at = text.indexOf(part); at >= 0; at = text.indexOf(part, at + 1)) {
    budget.spend(cost.CLAUSE + part.length);
    count++;
  }
  return count;
}

/** A negative offset counts from the end, and a negative count leaves out that many bytes at the end. */
function substring([text, offset, count]: readonly Value[], name: string): Value {
  if (typeof offset !== 'number') throw wrongType(name, 1, 'number');
  if (typeof count !== 'number') throw wrongType(name, 2, 'number');
  if (typeof text !== 'string') throw new OperandError('Invalid type for substr. Expected string');
  return text.slice(offset).slice(0, count);
}

/** `%s` stands for the next argument and `%%` for a percent sign. */
function format(args: readonly Value[], name: string): Value {
  const template = stringAt(args, 0, name);
  let next = 1;
  let text = '';
  for (const [piece] of template.matchAll(/%.?|[^%]+/gs)) {
    if (piece === '%s' && next < args.length) text += scalarText(args[next++]) ?? '(null)';
    else if (piece === '%%') text += '%';
    else if (piece === '%') throw new OperandError('Bad format string!');
    else if (piece === '%s') throw new OperandError('Not enough arguments for format');
    else if (piece.startsWith('%')) throw new OperandError('Unknown format specifier passed');
    else text += piece;
    budget.spend(cost.WORD + piece.length);
    checkLength(text);
  }
  return charged(text, 1);
}

function checkLength(text: ByteText): ByteText {
  if (text.length <= MAX_TEXT_BYTES) return text;
  throw new SearchError(`ERR a string in an expression may be at most ${bytesText(MAX_TEXT_BYTES)} long`);
}

/** What each byte means to the running `split`. */
const ROLES = new Uint8Array(256);
const SEPARATOR = 1;
const STRIPPED = 2;

/** Splits at any of the separators, strips any of the given characters from each part, and drops empty parts. */
function split(args: readonly Value[], name: string): Value {
  const text = stringAt(args, 0, name);
  const separators = stringAt(args, 1, name, ',');
  const stripped = stringAt(args, 2, name, ' ');
  charged(checkLength(text), cost.POSITION);
  const roles = ROLES.fill(0);
  charged(separators, cost.READ_BYTE);
  charged(stripped, cost.READ_BYTE);
  for (let i = 0; i < stripped.length; i++) roles[stripped.charCodeAt(i)] = STRIPPED;
  for (let i = 0; i < separators.length; i++) roles[separators.charCodeAt(i)] = SEPARATOR;
  // Growing a long list would copy it again and again, in a step that cannot yield.
  const parts: ByteText[] = [];
  parts.length = Math.ceil(text.length / 2);
  parts.length = findParts(text, parts);
  return parts;
}

/** Stores the parts from the start of the list, and returns their number. */
function findParts(text: ByteText, parts: ByteText[]): number {
  let count = 0;
  let start = -1;
  let end = 0;
  for (let at = 0; at <= text.length; at++) {
    const role = at < text.length ? ROLES[text.charCodeAt(at)] : SEPARATOR;
    if (role === SEPARATOR) {
      if (start >= 0) parts[count++] = text.slice(start, end);
      start = -1;
    } else if (role !== STRIPPED) {
      if (start < 0) start = at;
      end = at + 1;
    }
  }
  return count;
}

function timeText(args: readonly Value[], name: string): Value {
  const template = stringAt(args, 1, name, DEFAULT_TIME_FORMAT);
  const date = dateOf(operandOf(args[0]));
  if (date === undefined) return null;
  return checkLength(formatTime(date, charged(checkLength(template), cost.TERM)));
}

function timeOfText(args: readonly Value[], name: string): Value {
  const text = stringAt(args, 0, name);
  const template = stringAt(args, 1, name, DEFAULT_TIME_FORMAT);
  return parseTime(charged(text, cost.READ_BYTE), charged(checkLength(template), cost.TERM)) ?? null;
}

/** Each of the two points is a string `longitude,latitude` or two numbers. The result is in metres, to a centimetre. */
function geoDistance(args: readonly Value[]): Value {
  const points: GeoPoint[] = [];
  for (let i = 0; i < args.length; i++) {
    const text = numberOf(args[i]) === undefined ? args[i] : `${numberOf(args[i])},${numberOf(args[++i])}`;
    const point = typeof text === 'string' ? parsePoint(charged(text, cost.FOLDED_BYTE)) : undefined;
    if (point === undefined) return null;
    points.push(point);
  }
  const [from, to] = points;
  if (from === undefined || to === undefined || points.length > 2) return null;
  return Math.round(metresBetween(from, to) * 100) / 100;
}
