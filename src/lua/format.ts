/** `string.format`: the conversions of C's printf, to which Lua 5.1 passes its arguments. */

import { exponentText, formatG, halfToEven, special, unsigned64 } from './number-text.ts';

/** Most decimals that JavaScript can write. */
const MAX_DIGITS = 100;

/** Flags, width, precision, and whatever follows. */
const FLAG = /^%([-+ #0]*)(\d{0,2})(?:\.(\d{0,2}))?([^]?)/;

const MAX_FLAGS = 5;

/** Conversions for which a precision overrules the flag 0. */
const INTEGERS = 'diouxX';

/** From this length on `%s` takes a text as it is; a shorter one ends at a zero byte, as in C. */
const LONG_TEXT = 100;

/** `%.{digits}e`. */
function formatE(value: number, digits: number): string {
  if (!Number.isFinite(value)) return special(value);
  const [mantissa, exponent] = halfToEven(value, (n) => value.toExponential(n), digits).split('e') as [string, string];
  return `${mantissa}e${exponentText(Number(exponent))}`;
}

/** `%.{digits}f`, also beyond the range of toFixed. */
function formatF(value: number, digits: number): string {
  if (!Number.isFinite(value)) return special(value);
  if (Math.abs(value) < 1e21) return halfToEven(value, (n) => value.toFixed(n), Math.min(digits, MAX_DIGITS));
  return digits === 0 ? BigInt(value).toString() : `${BigInt(value)}.${'0'.repeat(digits)}`;
}

/** Where a format gets its arguments. */
export interface FormatArguments {
  /** Goes on to the next argument. Throws if there is none. */
  next(): void;
  /** The argument as a number. Throws if it is none. */
  number(): number;
  /** The argument as latin1 text. */
  text(): string;
}

/** `string.format`, as latin1 text. Throws an Error with Lua's message for an invalid format. */
export function formatText(format: string, given: FormatArguments): string {
  let out = '';
  for (let at = 0; at < format.length;) {
    const percent = format.indexOf('%', at);
    if (percent < 0) return out + format.slice(at);
    out += format.slice(at, percent);
    if (format[percent + 1] === '%') {
      out += '%';
      at = percent + 2;
      continue;
    }
    given.next();
    const match = FLAG.exec(format.slice(percent, percent + 32)) as RegExpExecArray;
    const [whole, flags = '', width = '', precision, kind = ''] = match;
    if (flags.length > MAX_FLAGS) throw new Error('invalid format (repeated flags)');
    if (kind >= '0' && kind <= '9') throw new Error('invalid format (width or precision too long)');
    const isPadded = precision === undefined || !INTEGERS.includes(kind);
    const text = pad(
      one(kind, flags, precision, given),
      isPadded ? flags : flags.replaceAll('0', ''),
      Number(width),
      kind,
    );
    // C ends the text at a zero byte.
    out += kind === 'c' ? text.split('\0', 1)[0] : text;
    at = percent + whole.length;
  }
  return out;
}

function one(kind: string, flags: string, precision: string | undefined, given: FormatArguments): string {
  const digits = precision === undefined ? undefined : Number(precision);
  switch (kind) {
    case 'd':
    case 'i':
      return signed(integer(BigInt(Math.trunc(finite(given.number()))), 10, digits), flags);
    case 'u':
      return integer(unsigned64(given.number()), 10, digits);
    case 'x':
    case 'X':
    case 'o': {
      const value = unsigned64(given.number());
      const text = integer(value, kind === 'o' ? 8 : 16, digits);
      let prefix = '';
      if (flags.includes('#') && kind === 'o') prefix = text.startsWith('0') ? '' : '0';
      else if (flags.includes('#') && value !== 0n) prefix = '0x';
      return kind === 'X' ? (prefix + text).toUpperCase() : prefix + text;
    }
    case 'c':
      return String.fromCharCode(toInt(given.number()) & 0xff);
    case 'e':
    case 'E':
    case 'f':
    case 'g':
    case 'G':
      return decimal(kind, flags, digits ?? 6, given.number());
    case 's': {
      const text = given.text();
      if (digits === undefined && text.length >= LONG_TEXT) return text;
      return (text.split('\0', 1)[0] as string).slice(0, digits);
    }
    case 'q':
      return quoted(given.text());
    default:
      throw new Error(`invalid option '%${kind.replace('\0', '')}' to 'format'`);
  }
}

function decimal(kind: string, flags: string, digits: number, value: number): string {
  let text: string;
  if (kind === 'e' || kind === 'E') text = formatE(value, digits);
  else if (kind === 'f') text = formatF(value, digits);
  else text = formatG(value, digits, flags.includes('#'));
  if (flags.includes('#') && !text.includes('.') && Number.isFinite(value)) text = text.replace(/^-?\d+/, '$&.');
  // JavaScript writes no sign for -0.
  if (Object.is(value, -0) && !text.startsWith('-')) text = `-${text}`;
  text = signed(text, flags);
  return kind === 'E' || kind === 'G' ? text.toUpperCase() : text;
}

function signed(text: string, flags: string): string {
  if (text.startsWith('-')) return text;
  if (flags.includes('+')) return `+${text}`;
  return flags.includes(' ') ? ` ${text}` : text;
}

/** What C makes of a double that does not fit into an int ends in zeros. */
function toInt(value: number): number {
  return Math.abs(value) < 2 ** 31 ? value : 0;
}

function finite(value: number): number {
  // What C makes of a double that does not fit into a long.
  return Number.isFinite(value) && Math.abs(value) < 2 ** 63 ? value : -(2 ** 63);
}

function integer(value: bigint, base: number, digits: number | undefined): string {
  if (value === 0n) return '0'.repeat(digits ?? 1);
  const text = (value < 0n ? -value : value).toString(base).padStart(digits ?? 1, '0');
  return value < 0n ? `-${text}` : text;
}

function pad(text: string, flags: string, width: number, kind: string): string {
  if (text.length >= width || kind === 'q') return text;
  if (flags.includes('-')) return text.padEnd(width);
  const isNumber = !'csq'.includes(kind);
  if (!flags.includes('0') || !isNumber || /inf|nan/i.test(text)) return text.padStart(width);
  const sign = /^[-+ ]?(?:0[xX])?/.exec(text)?.[0] ?? '';
  return sign + text.slice(sign.length).padStart(width - sign.length, '0');
}

/** `%q`: as a literal that Lua reads back. */
function quoted(text: string): string {
  let out = '"';
  for (const character of text.split('')) {
    if (character === '"' || character === '\\' || character === '\n') out += `\\${character}`;
    else if (character === '\r') out += '\\r';
    else if (character === '\0') out += '\\000';
    else out += character;
  }
  return `${out}"`;
}
