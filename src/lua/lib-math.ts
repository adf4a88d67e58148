/** The library `math`. Random numbers: see `Random`. */

import { argumentError, int, library, number, single, toInteger } from './arguments.ts';
import { fail, power } from './operators.ts';
import { run } from './run-state.ts';
import { LuaFunction, type LuaTable, type LuaValue } from './values.ts';

const MULTIPLIER_HIGH = 0x5de;
const MULTIPLIER_LOW = 0xece66d;
const HALF = 2 ** 24;

/**
 * The generator of a script run: POSIX's drand48, a linear congruential one of 48 bits, in two halves. With the same
 * seed the numbers are those of Redis. A script that starts over gets the same numbers again.
 */
export class Random {
  high = 0;
  low = 0x330e;

  /** `seed`: 32 bits. */
  seed(seed: number): void {
    const state = (seed >>> 0) * 65_536 + 0x330e;
    this.high = Math.floor(state / HALF);
    this.low = state % HALF;
  }

  /** A whole number of 31 bits. */
  next(): number {
    const { high, low } = this;
    const product = low * MULTIPLIER_LOW + 0xb;
    this.low = product % HALF;
    this.high = (high * MULTIPLIER_LOW + low * MULTIPLIER_HIGH + Math.floor(product / HALF)) % HALF;
    return this.high * 128 + (this.low >>> 17);
  }
}

export const random: Random = new Random();

const MOST = 2 ** 31 - 1;

const of1 = (compute: (x: number) => number): LuaFunction =>
  single(function of(x) {
    return compute(typeof x === 'number' ? x : number(x, 1, arguments.length));
  });

const of2 = (compute: (x: number, y: number) => number): LuaFunction =>
  single(function of(x, y) {
    // In this order C looks at them.
    const second = number(y, 2, arguments.length);
    return compute(number(x, 1, arguments.length), second);
  });

function extreme(isBetter: (x: number, best: number) => boolean): LuaFunction {
  return single((...args) => {
    let best = number(args[0], 1, args.length);
    for (let i = 1; i < args.length; i++) {
      const x = number(args[i], i + 1, args.length);
      if (isBetter(x, best)) best = x;
    }
    return best;
  });
}

function frexp(x: number): readonly [number, number] {
  if (x === 0 || !Number.isFinite(x)) return [x, 0];
  let exponent = Math.max(-1023, Math.floor(Math.log2(Math.abs(x))) + 1);
  let mantissa = x * 2 ** -exponent;
  while (Math.abs(mantissa) < 0.5) {
    mantissa *= 2;
    exponent--;
  }
  while (Math.abs(mantissa) >= 1) {
    mantissa /= 2;
    exponent++;
  }
  return [mantissa, exponent];
}

const drawn = new LuaFunction((...args: LuaValue[]) => {
  const share = (random.next() % MOST) / MOST;
  if (args.length === 0) return share;
  if (args.length > 2) return fail('wrong number of arguments', run.site);
  const low = args.length === 1 ? 1 : int(args[0], 1, args.length);
  const high = int(args[args.length - 1], args.length, args.length);
  if (low > high) return argumentError(args.length, 'interval is empty');
  // The size of the interval is an int of C as well.
  return Math.floor(share * ((high - low + 1) | 0)) + low;
});

/** Largest power of 2 by which `ldexp` multiplies at once. */
const MAX_STEP = 1000;

export const mathLibrary: LuaTable = library({
  abs: of1(Math.abs),
  acos: of1(Math.acos),
  asin: of1(Math.asin),
  atan: of1(Math.atan),
  atan2: of2(Math.atan2),
  ceil: of1(Math.ceil),
  cos: of1(Math.cos),
  cosh: of1(Math.cosh),
  deg: of1((x) => x / (Math.PI / 180)),
  exp: of1(Math.exp),
  floor: of1(Math.floor),
  fmod: of2((x, y) => x % y),
  frexp: new LuaFunction(function frexpOf(x) {
    return frexp(number(x, 1, arguments.length));
  }),
  huge: Infinity,
  ldexp: of2((x, exponent) => {
    // 2 ** 1024 is infinite. The odd part comes first, so that only the last step can round.
    const whole = Math.max(-4 * MAX_STEP, Math.min(toInteger(exponent) | 0, 4 * MAX_STEP));
    let value = x * 2 ** (whole % MAX_STEP);
    for (let left = Math.trunc(whole / MAX_STEP); left !== 0; left -= Math.sign(left)) {
      value *= 2 ** (Math.sign(left) * MAX_STEP);
    }
    return value;
  }),
  log: of1(Math.log),
  log10: of1(Math.log10),
  max: extreme((x, best) => x > best),
  min: extreme((x, best) => x < best),
  mod: of2((x, y) => x % y),
  modf: new LuaFunction(function modf(given) {
    const x = number(given, 1, arguments.length);
    const whole = Math.trunc(x);
    if (!Number.isFinite(x)) return [whole, Number.isNaN(x) ? x : 0];
    return [whole, x - whole === 0 ? (x < 0 || Object.is(x, -0) ? -0 : 0) : x - whole];
  }),
  pi: Math.PI,
  pow: of2(power),
  rad: of1((x) => x * (Math.PI / 180)),
  random: drawn,
  randomseed: new LuaFunction(function randomseed(seed) {
    random.seed(int(seed, 1, arguments.length));
    return [];
  }),
  sin: of1(Math.sin),
  sinh: of1(Math.sinh),
  sqrt: of1(Math.sqrt),
  tan: of1(Math.tan),
  tanh: of1(Math.tanh),
});
