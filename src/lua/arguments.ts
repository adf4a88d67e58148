/** Checks the arguments of library functions, with Lua's messages. Positions count from 1. */

import { numberText } from './number-text.ts';
import { fail, toNumber, typeName } from './operators.ts';
import { run } from './run-state.ts';
import { siteAt } from './sites.ts';
import { LuaFunction, LuaTable, type LuaValue, type Pausable, type Plain, SINGLE } from './values.ts';

/** Fails with the name that the caller uses for the function. */
export function argumentError(i: number, why: string): never {
  const { site } = run;
  const call = siteAt(site);
  const callee = call?.isCall === true ? call.operands[0] : undefined;
  const at = callee?.what === 'method' ? i - 1 : i;
  if (at === 0 && i > 0) return fail(`calling '${callee?.name}' on bad self (${why})`, site);
  return fail(`bad argument #${at} to '${callee?.name ?? '?'}' (${why})`, site);
}

/** `count`: of the arguments given, to tell nil from none. */
export function typeError(i: number, expected: string, value: LuaValue, count: number): never {
  return argumentError(i, `${expected} expected, got ${i > count ? 'no value' : typeName(value)}`);
}

export function text(value: LuaValue, i: number, count: number): string {
  if (typeof value === 'string') return value;
  return typeof value === 'number' ? numberText(value) : typeError(i, 'string', value, count);
}

export function number(value: LuaValue, i: number, count: number): number {
  if (typeof value === 'number') return value;
  return toNumber(value) ?? typeError(i, 'number', value, count);
}

/** As C converts a double to a 64-bit integer: cut; out of range, the lowest one. */
export function toInteger(value: number): number {
  const whole = Math.trunc(value);
  return Math.abs(whole) < 2 ** 63 ? whole + 0 : -(2 ** 63);
}

export function integer(value: LuaValue, i: number, count: number): number {
  if (typeof value === 'number' && (value | 0) === value) return value;
  return toInteger(number(value, i, count));
}

/** An `int` of C: the lower 32 bits. */
export function int(value: LuaValue, i: number, count: number): number {
  return integer(value, i, count) | 0;
}

/** An integer that may be left out. */
export function optionalInteger(value: LuaValue, i: number, otherwise: number): number {
  return value === undefined ? otherwise : integer(value, i, i);
}

export function table(value: LuaValue, i: number, count: number): LuaTable {
  return value instanceof LuaTable ? value : typeError(i, 'table', value, count);
}

export function func(value: LuaValue, i: number, count: number): LuaFunction {
  return value instanceof LuaFunction ? value : typeError(i, 'function', value, count);
}

export function any(i: number, count: number): void {
  if (i > count) argumentError(i, 'value expected');
}

/** A library function that returns exactly one value. */
export function single(plain: Plain): LuaFunction {
  const made = new LuaFunction(plain);
  SINGLE.add(made);
  return made;
}

/** A library function that runs code of the script. */
export function calling(plain: Plain, pausable?: Pausable): LuaFunction {
  const made = new LuaFunction(plain, pausable);
  made.callsBack = true;
  return made;
}

/** A library: a table that scripts cannot change. */
export function library(members: Readonly<Record<string, LuaValue>>): LuaTable {
  const made = new LuaTable();
  for (const [name, member] of Object.entries(members)) made.setField(name, member);
  made.isReadonly = true;
  return made;
}
