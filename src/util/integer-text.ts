/**
 * Integers as Redis reads and writes them: decimal, 64 bits, signed, without `+`, blanks, leading zeros or `-0`.
 *
 * Safe integers are numbers; only values beyond 2^53 are BigInts.
 */

export const INT64_MAX = 0x7fff_ffff_ffff_ffffn;
export const INT64_MIN = -0x8000_0000_0000_0000n;

const MINUS = 0x2d;
const ZERO = 0x30;

/** Longest text of a 64-bit integer: 19 digits and a sign. */
const INT64_MAX_LENGTH = 20;

/** The integer in bytes[start, end) if it is a safe one; else NaN. */
export function parseSafeInteger(bytes: Uint8Array, start: number, end: number): number {
  const negative = bytes[start] === MINUS;
  const first = negative ? start + 1 : start;
  const digits = end - first;
  if (digits < 1 || digits > 16) return Number.NaN;
  if (bytes[first] === ZERO) return digits === 1 && !negative ? 0 : Number.NaN;
  let value = 0;
  for (let i = first; i < end; i++) {
    const digit = (bytes[i] as number) - ZERO;
    if (digit < 0 || digit > 9) return Number.NaN;
    value = value * 10 + digit;
  }
  if (value > Number.MAX_SAFE_INTEGER) return Number.NaN;
  return negative ? -value : value;
}

/** The 64-bit integer in bytes[start, end), as a number if it is safe. Returns undefined if it is not one. */
export function parseInt64(bytes: Uint8Array, start: number, end: number): number | bigint | undefined {
  const safe = parseSafeInteger(bytes, start, end);
  if (!Number.isNaN(safe)) return safe;
  if (end - start < 16 || end - start > INT64_MAX_LENGTH) return undefined;
  let text = '';
  for (let i = start; i < end; i++) text += String.fromCharCode(bytes[i] as number);
  if (!/^-?[1-9][0-9]*$/.test(text)) return undefined;
  const value = BigInt(text);
  return value >= INT64_MIN && value <= INT64_MAX ? value : undefined;
}

/** What V8 calculates with in a register: more than any number of 8 digits. */
const EIGHT_DIGITS = 1e8;

/** Writes a whole number in [0, 2^53] to target[at…]; returns where it ends. A text in between would take longer. */
export function writeWhole(value: number, target: Uint8Array, at: number): number {
  const high = Math.floor(value / EIGHT_DIGITS);
  if (high === 0) return writeDigits(value, digitsOf(value), target, at);
  const middle = writeDigits(high, digitsOf(high), target, at);
  return writeDigits(value - high * EIGHT_DIGITS, 8, target, middle);
}

/** Number of digits of a whole number below 2^30. */
export function digitsOf(value: number): number {
  let digits = 1;
  for (let rest = value; rest >= 10; rest = (rest / 10) | 0) digits++;
  return digits;
}

/** Writes the last digits of a whole number below 2^30. */
function writeDigits(value: number, digits: number, target: Uint8Array, at: number): number {
  let rest = value | 0;
  for (let i = at + digits - 1; i >= at; i--) {
    const left = (rest / 10) | 0;
    target[i] = ZERO + rest - left * 10;
    rest = left;
  }
  return at + digits;
}

/** Nearest safe integer. */
export function clampToSafe(value: number | bigint): number {
  if (typeof value === 'number') return value;
  return value > 0n ? Number.MAX_SAFE_INTEGER : Number.MIN_SAFE_INTEGER;
}

/** Returns the integer as a number if it is safe. */
export function narrow(value: bigint): number | bigint {
  const number = Number(value);
  return Number.isSafeInteger(number) ? number : value;
}
