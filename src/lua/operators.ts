/**
 * What operators do with values other than numbers and strings: coercions, metamethods, errors that name the operand.
 * Each takes the site (sites.ts) as its last argument.
 *
 * In the pausable form of a script a metamethod must be able to pause too. There `run.defers` is set, and the operator
 * returns `MORE` with the call in `run.pending`.
 */

import { LuaError } from './errors.ts';
import { numberText, parseNumber } from './number-text.ts';
import { MAX_LEVELS, MORE, run } from './run-state.ts';
import { type Operand, placeText, siteAt } from './sites.ts';
import { first, LuaFunction, LuaTable, type LuaValue, Pointer, type Results, type Steps } from './values.ts';

/** Most tables that an index goes through by `__index`. */
const MAX_LOOP = 100;

/** From this length on strings count as memory one by one. */
const LONG_STRING = 4096;

export function typeName(value: LuaValue): string {
  if (value === undefined) return 'nil';
  if (value instanceof LuaTable) return 'table';
  if (value instanceof LuaFunction) return 'function';
  if (value instanceof Pointer) return 'userdata';
  return typeof value === 'object' ? 'thread' : typeof value;
}

/** An error of the script at this site. */
export function fail(message: string, site: number): never {
  run.site = site;
  // C ends each text that it quotes at a zero byte.
  throw new LuaError(placeText(site) + message.replaceAll(/\0[^']*/g, ''), site);
}

function named(operand: Operand | undefined, value: LuaValue): string {
  const type = typeName(value);
  return operand === undefined || operand.what === 'generator'
    ? `a ${type} value`
    : `${operand.what} '${operand.name}' (a ${type} value)`;
}

function refuse(what: string, value: LuaValue, site: number, operand: number): never {
  return fail(`attempt to ${what} ${named(siteAt(site)?.operands[operand], value)}`, site);
}

// --- metamethods ---------------------------------------------------------------------------------------------------

export function metatableOf(value: LuaValue): LuaTable | undefined {
  return value instanceof LuaTable ? value.metatable : undefined;
}

function eventOf(value: LuaValue, event: string): LuaValue {
  return metatableOf(value)?.getString(event);
}

/** Counts a call that goes through a metamethod or a library function. */
export function deeper(site: number): void {
  if (run.levels >= MAX_LEVELS - 2) fail('C stack overflow', site);
  run.levels++;
}

/** Calls a metamethod; its results, or `MORE`. */
function callEvent(handler: LuaValue, site: number, a: LuaValue, b: LuaValue, c?: LuaValue): Results {
  const callee = handler instanceof LuaFunction ? handler : callable(handler, site);
  deeper(site);
  run.site = site;
  if (run.defers && callee.pausable !== undefined) {
    run.defers = false;
    run.pending = callee.pausable(a, b, c);
    return MORE;
  }
  const { defers } = run;
  run.defers = false;
  const results = callee.plain(a, b, c);
  run.defers = defers;
  run.levels--;
  return results;
}

/** The first result of a metamethod, or `MORE`. */
function one(results: Results): Results {
  return results === MORE ? MORE : first(results);
}

/** To be called with the results of `run.pending`. */
export function resumed(results: Results): LuaValue {
  run.levels--;
  return first(results);
}

export function isTrue(value: Results): boolean {
  return value !== undefined && value !== false;
}

/** What a call calls: a function, or a value with `__call`. */
export function callable(value: LuaValue, site: number): LuaFunction {
  if (value instanceof LuaFunction) return value;
  const handler = eventOf(value, '__call');
  if (!(handler instanceof LuaFunction)) return refuse('call', value, site, 0);
  const { pausable } = handler;
  return new LuaFunction(
    (...args) => handler.plain(value, ...args),
    pausable === undefined ? undefined : (...args) => pausable(value, ...args),
  );
}

// --- tables --------------------------------------------------------------------------------------------------------

/** `table[key]`, after a plain look found nothing. */
export function index(table: LuaValue, key: LuaValue, site: number): Results {
  let from = table;
  for (let i = 0; i < MAX_LOOP; i++) {
    let handler: LuaValue;
    if (from instanceof LuaTable) {
      const value = from.get(key);
      if (value !== undefined || from.metatable === undefined) return value;
      handler = from.metatable.getString('__index');
      if (handler === undefined) return undefined;
    } else if (typeof from === 'string') handler = run.strings;
    else return refuse('index', from, site, i === 0 ? 0 : -1);
    if (handler instanceof LuaFunction) return one(callEvent(handler, site, from, key));
    from = handler;
  }
  return fail('loop in gettable', site);
}

export const READONLY = 'Attempt to modify a readonly table';

/** `table[key] = value`; undefined, or `MORE`. */
export function setIndex(table: LuaValue, key: LuaValue, value: LuaValue, site: number): Results {
  let to = table;
  for (let i = 0; i < MAX_LOOP; i++) {
    let handler: LuaValue;
    if (to instanceof LuaTable) {
      const { metatable } = to;
      if (metatable === undefined || to.get(key) !== undefined) return rawSet(to, key, value, site);
      handler = metatable.getString('__newindex');
      if (handler === undefined) return rawSet(to, key, value, site);
    } else return refuse('index', to, site, i === 0 ? 0 : -1);
    if (handler instanceof LuaFunction) {
      return callEvent(handler, site, to, key, value) === MORE ? MORE : undefined;
    }
    to = handler;
  }
  return fail('loop in settable', site);
}

export function rawSet(table: LuaTable, key: LuaValue, value: LuaValue, site: number): undefined {
  if (table.isReadonly) fail(READONLY, site);
  if (key === undefined) fail('table index is nil', site);
  if (key !== key) fail('table index is NaN', site);
  table.set(key, value);
}

/** `#value`. */
export function lengthOf(value: LuaValue, site: number): number {
  if (typeof value === 'string') return value.length;
  return value instanceof LuaTable ? value.length() : refuse('get length of', value, site, 0);
}

// --- numbers -------------------------------------------------------------------------------------------------------

export type Arithmetic = '__add' | '__sub' | '__mul' | '__div' | '__mod' | '__pow' | '__unm';

/** The value as a number, if it is one or a text that shows one. */
export function toNumber(value: LuaValue): number | undefined {
  if (typeof value === 'number') return value;
  return typeof value === 'string' ? parseNumber(value) : undefined;
}

export function modulo(a: number, b: number): number {
  return a - Math.floor(a / b) * b;
}

function compute(event: Arithmetic, a: number, b: number): number {
  switch (event) {
    case '__add':
      return a + b;
    case '__sub':
      return a - b;
    case '__mul':
      return a * b;
    case '__div':
      return a / b;
    case '__mod':
      return modulo(a, b);
    case '__pow':
      return power(a, b);
    default:
      return -a;
  }
}

/** As `pow` in C, which knows that 1 to any power is 1. */
export function power(a: number, b: number): number {
  if (b === 2) return a * a;
  if (b === 0.5 && a > 0) return Math.sqrt(a);
  return a === 1 || (a === -1 && Math.abs(b) === Infinity) ? 1 : a ** b;
}

export function arithmetic(event: Arithmetic, a: LuaValue, b: LuaValue, site: number): Results {
  const left = toNumber(a);
  const right = toNumber(b);
  if (left !== undefined && right !== undefined) return compute(event, left, right);
  const handler = eventOf(a, event) ?? eventOf(b, event);
  if (handler !== undefined) return one(callEvent(handler, site, a, b));
  return left === undefined ? refuse('perform arithmetic on', a, site, 0) : refuse('perform arithmetic on', b, site, 1);
}

const LOOP_PARTS = ['initial value', 'limit', 'step'] as const;

/** One of the three numbers of a loop. */
export function loopNumber(value: LuaValue, part: 0 | 1 | 2, site: number): number {
  return toNumber(value) ?? fail(`'for' ${LOOP_PARTS[part]} must be a number`, site);
}

// --- strings -------------------------------------------------------------------------------------------------------

export function concat(a: LuaValue, b: LuaValue, site: number): Results {
  if (typeof a === 'string' && typeof b === 'string') return joined(a, b);
  const left = typeof a === 'number' ? numberText(a) : a;
  const right = typeof b === 'number' ? numberText(b) : b;
  if (typeof left === 'string' && typeof right === 'string') return joined(left, right);
  const handler = eventOf(a, '__concat') ?? eventOf(b, '__concat');
  if (handler !== undefined) return one(callEvent(handler, site, a, b));
  return typeof left === 'string' ? refuse('concatenate', b, site, 1) : refuse('concatenate', a, site, 0);
}

/** V8 joins strings lazily, so a long one may need its memory only later: it counts now. */
function joined(a: string, b: string): string {
  const { length } = a;
  if (length + b.length > LONG_STRING) run.watch.take(length + b.length);
  return a + b;
}

// --- comparisons ---------------------------------------------------------------------------------------------------

/** Two values that are not the same: whether `__eq` calls them equal. */
export function equals(a: LuaValue, b: LuaValue, site: number): Results {
  if (!(a instanceof LuaTable) || !(b instanceof LuaTable) || a === b) return a === b;
  const handler = sharedEvent(a, b, '__eq');
  return handler === undefined ? false : truth(callEvent(handler, site, a, b));
}

function truth(results: Results): Results {
  return results === MORE ? MORE : isTrue(first(results));
}

/** A handler that both have. */
function sharedEvent(a: LuaValue, b: LuaValue, event: string): LuaValue {
  const handler = eventOf(a, event);
  return handler !== undefined && handler === eventOf(b, event) ? handler : undefined;
}

export function isLess(a: LuaValue, b: LuaValue, site: number): Results {
  if (typeof a === 'number' && typeof b === 'number') return a < b;
  if (typeof a === 'string' && typeof b === 'string') return a < b;
  const handler = typeName(a) === typeName(b) ? sharedEvent(a, b, '__lt') : undefined;
  return handler === undefined ? refuseOrder(a, b, site) : truth(callEvent(handler, site, a, b));
}

export function isAtMost(a: LuaValue, b: LuaValue, site: number): Results {
  if (typeof a === 'number' && typeof b === 'number') return a <= b;
  if (typeof a === 'string' && typeof b === 'string') return a <= b;
  if (typeName(a) !== typeName(b)) return refuseOrder(a, b, site);
  const handler = sharedEvent(a, b, '__le');
  if (handler !== undefined) return truth(callEvent(handler, site, a, b));
  const less = sharedEvent(a, b, '__lt');
  if (less === undefined) return refuseOrder(a, b, site);
  const results = callEvent(less, site, b, a);
  if (results !== MORE) return !isTrue(first(results));
  run.pending = negated(run.pending as Steps);
  return MORE;
}

function* negated(steps: Steps): Steps {
  return !isTrue(first(yield steps));
}

function refuseOrder(a: LuaValue, b: LuaValue, site: number): never {
  const left = typeName(a);
  const right = typeName(b);
  // Lua looks at the third letter alone, which threads and strings share.
  return fail(
    left[2] === right[2] ? `attempt to compare two ${left} values` : `attempt to compare ${left} with ${right}`,
    site,
  );
}
