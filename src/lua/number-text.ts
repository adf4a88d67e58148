/** Numbers as text and back, as Lua 5.1 does it with C's `%.14g` and `strtod`. */

/** Most decimals that JavaScript can write. */
const MAX_DIGITS = 100;

/** Digits that `tostring` shows. */
const LUA_DIGITS = 14;

/** `tostring(value)`. */
export function numberText(value: number): string {
  if ((value | 0) === value) return value === 0 && 1 / value < 0 ? '-0' : `${value}`;
  const size = Math.abs(value);
  if (size >= 1e-4 && size < 1e14) {
    // The shortest text is the same if it has no more digits.
    const text = `${value}`;
    if (text.length <= LUA_DIGITS + 1) return text;
  }
  return formatG(value, LUA_DIGITS);
}

/**
 * Formats a number with `write` and this many digits, but rounds an exact half to the even digit, as C does:
 * JavaScript rounds it up.
 */
export function halfToEven(value: number, write: (digits: number) => string, digits: number): string {
  const up = write(digits);
  // Beyond 15 digits several texts are the same number.
  if (digits >= MAX_DIGITS || (up.length <= 16 && Number(up) === value)) return up;
  const [longer, exponent] = write(digits + 1).split('e') as [string, string?];
  if (!longer.endsWith('5')) return up;
  const [exact] = write(MAX_DIGITS).split('e') as [string];
  const down = longer.slice(0, -1).replace(/\.$/, '');
  if (/[1-9]/.test(exact.slice(longer.length)) || Number(down.at(-1)) % 2 !== 0) return up;
  return exponent === undefined ? down : `${down}e${exponent}`;
}

/** `%.{digits}g`: at most this many significant digits, no trailing zeros. */
export function formatG(value: number, digits: number, keepsZeros = false): string {
  if (!Number.isFinite(value)) return special(value);
  const precision = Math.max(digits, 1);
  if (value === 0) {
    const zero = Object.is(value, -0) ? '-0' : '0';
    return keepsZeros ? `${zero}.${'0'.repeat(precision - 1)}` : zero;
  }
  if (Number.isSafeInteger(value) && Math.abs(value) < 10 ** precision && !keepsZeros) return String(value);
  const [mantissa, exponent] = halfToEven(value, (n) => value.toExponential(n), precision - 1).split('e') as [
    string,
    string,
  ];
  const power = Number(exponent);
  const trim = (text: string): string => {
    if (keepsZeros) return text.includes('.') ? text : `${text}.`;
    return text.includes('.') ? text.replace(/0+$/, '').replace(/\.$/, '') : text;
  };
  if (power < -4 || power >= precision) return `${trim(mantissa)}e${exponentText(power)}`;
  return trim(halfToEven(value, (n) => value.toFixed(n), Math.max(precision - 1 - power, 0)));
}

export function exponentText(power: number): string {
  const size = Math.abs(power);
  return `${power < 0 ? '-' : '+'}${size < 10 ? '0' : ''}${size}`;
}

/** A double as C converts it to an unsigned integer of 64 bits. */
export function unsigned64(value: number): bigint {
  if (value >= 2 ** 64) return 0n;
  if (Number.isNaN(value) || value < -(2 ** 63)) return 2n ** 63n;
  return BigInt.asUintN(64, BigInt(Math.trunc(value)));
}

/** The sign of a NaN is not known to JavaScript; it is the one that 0/0 has in C. */
export function special(value: number): string {
  if (Number.isNaN(value)) return '-nan';
  return value < 0 ? '-inf' : 'inf';
}

/** Whole numbers of so many digits are exact. */
const SAFE_DIGITS = 15;

const NUMBER =
  /^[ \t-\r]*([-+]?)(?:(\d+\.?\d*(?:e[-+]?\d+)?|\.\d+(?:e[-+]?\d+)?)|0x([\da-f]*)\.?([\da-f]*)(?:p([-+]?\d+))?|(inf(?:inity)?)|(nan(?:\(\w*\))?))[ \t-\r]*$/i;

/**
 * The number that a text shows, as `strtod` reads it. Returns undefined if it is not one. A zero byte ends the text.
 */
export function parseNumber(text: string): number | undefined {
  const { length } = text;
  if (length > 0 && length <= SAFE_DIGITS) {
    let value = 0;
    let i = 0;
    for (; i < length; i++) {
      const digit = text.charCodeAt(i) - 48;
      if (digit < 0 || digit > 9) break;
      value = value * 10 + digit;
    }
    if (i === length) return value;
  }
  const zero = text.indexOf('\0');
  const match = NUMBER.exec(zero < 0 ? text : text.slice(0, zero));
  if (match === null) return undefined;
  const [, sign, decimal, whole, fraction, power, infinity] = match;
  let value: number;
  if (decimal !== undefined) value = Number(decimal);
  else if (whole !== undefined) {
    if (whole === '' && fraction === '') return undefined;
    value = hexadecimal(whole, fraction ?? '', Number(power ?? 0));
  } else value = infinity === undefined ? Number.NaN : Number.POSITIVE_INFINITY;
  return sign === '-' ? -value : value;
}

function hexadecimal(whole: string, fraction: string, power: number): number {
  const digits = BigInt(`0x${whole}${fraction}`);
  return Number(digits) * 2 ** (power - 4 * fraction.length);
}

/** A number in another base, as `strtoul` reads it: 64 bits, a sign wraps around. A zero byte ends the text. */
export function parseInteger(given: string, base: number): number | undefined {
  const [text = ''] = given.split('\0', 1);
  const match = /^[ \t-\r]*([-+]?)(?:0x(?=[\da-f]))?([\da-z]+)[ \t-\r]*$/i.exec(
    base === 16 ? text : text.replace(/^([ \t-\r]*[-+]?0)x/i, '$1~'),
  );
  if (match === null) return undefined;
  const [, sign, digits = ''] = match;
  let value = 0n;
  for (const digit of digits) {
    const worth = Number.parseInt(digit, 36);
    if (worth >= base) return undefined;
    value = value * BigInt(base) + BigInt(worth);
  }
  const most = 2n ** 64n - 1n;
  if (value > most) return Number(most);
  return Number(sign === '-' ? BigInt.asUintN(64, -value) : value);
}
