/** The library `bit` (Lua BitOp 1.0, bitop.luajit.org): 32-bit operations, results as signed numbers. */

import { library, number, single } from './arguments.ts';
import { LuaFunction, type LuaTable, type LuaValue } from './values.ts';

/** Added to a double, it moves the lower 32 bits of the rounded value to the lower half of the mantissa. */
const SHIFTER = 6_755_399_441_055_744;

const double = new Float64Array(1);
const halves = new Int32Array(double.buffer);

function bits(value: LuaValue, i: number, count: number): number {
  const x = typeof value === 'number' ? value : number(value, i, count);
  if ((x | 0) === x) return x;
  double[0] = x + SHIFTER;
  return halves[0] as number;
}

function fold(join: (a: number, b: number) => number): LuaFunction {
  return single((...args) => {
    let joined = bits(args[0], 1, args.length);
    // The order tells which argument an error names.
    for (let i = args.length - 1; i > 0; i--) joined = join(joined, bits(args[i], i + 1, args.length));
    return joined;
  });
}

function shift(by: (a: number, n: number) => number): LuaFunction {
  return single(function shifted(a, n) {
    return by(bits(a, 1, arguments.length), bits(n, 2, arguments.length) & 31) | 0;
  });
}

export const bitLibrary: LuaTable = library({
  arshift: shift((a, n) => a >> n),
  band: fold((a, b) => a & b),
  bnot: single(function bnot(a) {
    return ~bits(a, 1, arguments.length);
  }),
  bor: fold((a, b) => a | b),
  bswap: single(function bswap(given) {
    const a = bits(given, 1, arguments.length);
    return (a << 24) | ((a & 0xff00) << 8) | ((a >>> 8) & 0xff00) | (a >>> 24);
  }),
  bxor: fold((a, b) => a ^ b),
  lshift: shift((a, n) => a << n),
  rol: shift((a, n) => (a << n) | (a >>> -n)),
  ror: shift((a, n) => (a >>> n) | (a << -n)),
  rshift: shift((a, n) => a >>> n),
  tobit: single(function tobit(a) {
    return bits(a, 1, arguments.length);
  }),
  tohex: single(function tohex(a, given) {
    const value = bits(a, 1, arguments.length);
    const digits = arguments.length < 2 ? 8 : bits(given, 2, 2);
    const count = Math.min(Math.abs(digits), 8);
    const text = (value >>> 0)
      .toString(16)
      .padStart(8, '0')
      .slice(8 - count);
    return digits < 0 ? text.toUpperCase() : text;
  }),
});
