/**
 * The digits that Redis prints for a double: those of Grisu2 (Loitsch, "Printing Floating-Point Numbers Quickly and
 * Accurately with Integers", 2010). They are not always the shortest or the nearest, so JavaScript's can differ.
 */

/** The algorithm scales by every eighth power of ten from this one, to a binary exponent in this range. */
const FIRST_POWER = -348;
const POWER_STEP = 8;
const POWER_COUNT = 87;
const MIN_EXPONENT = -60;
const MAX_EXPONENT = -32;

const HIDDEN_BIT = 1n << 52n;

/** The scaled number has at most this many digits before its point, and needs at most this many after it. */
const WHOLE_DIGITS = 10;
const FRACTION_DIGITS = 20;

/** Returns the value as `digits` × 10^`power`. Requires: it is positive and finite. */
export function grisuDigits(value: number): { digits: string; power: number } {
  const bits = new BigUint64Array(Float64Array.of(value).buffer)[0] as bigint;
  const mantissa = bits < HIDDEN_BIT ? bits : HIDDEN_BIT + (bits % HIDDEN_BIT);
  const shift = 64 - mantissa.toString(2).length;
  const exponent = Math.max(Number(bits / HIDDEN_BIT), 1) - 1075 - shift;
  const scale = scaleFor(exponent);
  const precision = 10n ** BigInt(FRACTION_DIGITS);
  // A neighbour of the value, so many quarters of its last bit away, times the scale and rounded to 64 bits.
  const scaled = (quarters: bigint): bigint =>
    ((((4n * mantissa + quarters) << BigInt(shift - 2)) * scale.mantissa + (1n << 63n)) >> 64n) * precision;
  const [lower, exact, upper] = [
    scaled(mantissa === HIDDEN_BIT ? -1n : -2n) + precision,
    scaled(0n),
    scaled(2n) - precision,
  ];
  let place = WHOLE_DIGITS;
  let unit = (10n ** BigInt(place) * precision) << BigInt(-(exponent + scale.exponent + 64));
  for (; upper - (upper % unit) < lower; place--) unit /= 10n;
  let chosen = upper - (upper % unit);
  while (chosen - unit >= lower && 2n * (chosen - exact) > unit) chosen -= unit;
  return { digits: String(chosen / unit), power: place - scale.power };
}

/** Returns 10^`power` as a 64-bit `mantissa` × 2^`exponent`. Two powers may fit, so the first guess matters. */
function scaleFor(valueExponent: number): { power: number; mantissa: bigint; exponent: number } {
  const guess = Math.trunc(-(valueExponent + POWER_COUNT) * Math.log10(2));
  for (let power = guess - ((guess - FIRST_POWER) % POWER_STEP); ;) {
    const exponent = Math.floor(power * Math.log2(10)) - 63;
    const sum = valueExponent + exponent + 64;
    if (sum >= MIN_EXPONENT && sum <= MAX_EXPONENT) {
      const twice = ((10n ** BigInt(Math.max(power, 0))) << BigInt(1 - exponent)) / 10n ** BigInt(Math.max(-power, 0));
      return { power, exponent, mantissa: (twice + 1n) / 2n };
    }
    power += sum < MIN_EXPONENT ? POWER_STEP : -POWER_STEP;
  }
}
