/**
 * Exact decimal numbers, for the sums of linked counters. Floating-point addition is not associative, so centres that
 * added the same increments in different orders could disagree.
 */

/** The canonical text of a number: no exponent, no plus sign, and no leading or trailing zeros. Zero is `0`. */
export type Decimal = string;

export const ZERO: Decimal = '0';

/** Covers the range of the long double that INCRBYFLOAT calculates with. */
const MAX_DIGITS = 5_200;

/** Two integers of this form add up exactly as doubles. */
const SMALL_INTEGER = /^(?:0|-?[1-9]\d{0,14})$/;
const NUMBER = /^([+-]?)(?=\.?\d)(\d*)\.?(\d*)(?:e([+-]?\d+))?$/i;

/** The number `units` × 10^-`scale`. */
interface Scaled {
  readonly units: bigint;
  readonly scale: number;
}

/** Returns undefined unless the text is a finite number in decimal notation. */
export function parseDecimal(text: string): Decimal | undefined {
  if (SMALL_INTEGER.test(text)) return text;
  const match = text.length > MAX_DIGITS ? null : NUMBER.exec(text);
  if (match === null) return undefined;
  const [, sign, whole = '', fraction = '', exponent = '0'] = match;
  const scale = fraction.length - Number(exponent);
  if (Math.abs(scale) > MAX_DIGITS) return undefined;
  const units = BigInt(`${sign}${whole}${fraction}`);
  return format(scale < 0 ? { units: units * 10n ** BigInt(-scale), scale: 0 } : { units, scale });
}

export function addDecimals(a: Decimal, b: Decimal): Decimal {
  if (a === ZERO || b === ZERO) return a === ZERO ? b : a;
  if (SMALL_INTEGER.test(a) && SMALL_INTEGER.test(b)) return String(Number(a) + Number(b));
  const [left, right] = [scaled(a), scaled(b)];
  const scale = Math.max(left.scale, right.scale);
  const unitsOf = (number: Scaled): bigint => number.units * 10n ** BigInt(scale - number.scale);
  return format({ units: unitsOf(left) + unitsOf(right), scale });
}

export function subtractDecimals(a: Decimal, b: Decimal): Decimal {
  if (b === ZERO) return a;
  return addDecimals(a, b.startsWith('-') ? b.slice(1) : `-${b}`);
}

function scaled(number: Decimal): Scaled {
  const [whole = '', fraction = ''] = number.split('.');
  return { units: BigInt(whole + fraction), scale: fraction.length };
}

function format({ units, scale }: Scaled): Decimal {
  const digits = String(units < 0n ? -units : units).padStart(scale + 1, '0');
  const point = digits.length - scale;
  let end = digits.length;
  while (end > point && digits[end - 1] === '0') end--;
  return `${units < 0n ? '-' : ''}${digits.slice(0, point)}${end > point ? '.' : ''}${digits.slice(point, end)}`;
}
