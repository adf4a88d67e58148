/** The library `table`. */

import { argumentError, calling, func, int, library, single, table, text } from './arguments.ts';
import { LuaError } from './errors.ts';
import { call } from './lib-base.ts';
import { numberText } from './number-text.ts';
import { fail, READONLY, typeName } from './operators.ts';
import { run, spend } from './run-state.ts';
import { sortPlainly, sortSteps } from './sort.ts';
import { first, LuaFunction, type LuaTable, type LuaValue, NONE, type Steps } from './values.ts';

/** Lowest position of an insertion: all elements above it are moved, even absent ones. */
const LOWEST_PLACE = -100_000;

/** Lua tells no place for these. */
export function checkChange(of: LuaTable): void {
  if (of.isReadonly) throw new LuaError(READONLY, run.site);
}

const concat = single((...args) => {
  const separator = args[1] === undefined ? '' : text(args[1], 2, args.length);
  const of = table(args[0], 1, args.length);
  const from = args[2] === undefined ? 1 : int(args[2], 3, 3);
  const to = args[3] === undefined ? of.length() : int(args[3], 4, 4);
  let joined = '';
  for (let i = from; i <= to; i++) {
    const item = of.get(i);
    if (typeof item === 'string') joined += item;
    else if (typeof item === 'number') joined += numberText(item);
    else fail(`invalid value (${typeName(item)}) at index ${i} in table for 'concat'`, run.site);
    if (i < to) joined += separator;
    if ((i & 1023) === 0) {
      run.watch.take(joined.length);
      spend(joined.length);
    }
  }
  if (joined.length > 4096) run.watch.take(joined.length);
  return joined;
});

const insert = new LuaFunction((...args) => {
  const of = table(args[0], 1, args.length);
  const next = of.length() + 1;
  if (args.length === 2) {
    checkChange(of);
    of.set(next, args[1]);
    return NONE;
  }
  if (args.length !== 3) return fail("wrong number of arguments to 'insert'", run.site);
  const place = int(args[1], 2, 3);
  if (place < LOWEST_PLACE) return argumentError(2, 'position out of bounds');
  checkChange(of);
  spend((next - place) * 64);
  for (let i = next; i > place; i--) of.set(i, of.get(i - 1));
  of.set(place, args[2]);
  return NONE;
});

const remove = new LuaFunction((...args) => {
  const of = table(args[0], 1, args.length);
  const length = of.length();
  const place = args[1] === undefined ? length : int(args[1], 2, 2);
  if (place < 1 || place > length) return NONE;
  checkChange(of);
  spend((length - place) * 64);
  const removed = of.get(place);
  for (let i = place; i < length; i++) of.set(i, of.get(i + 1));
  of.set(length, undefined);
  return removed;
});

const maxn = single(function maxn(given) {
  const of = table(given, 1, arguments.length);
  let most = 0;
  for (let at = of.after(0); at !== 0; at = of.after(at)) {
    const key = of.keyAt(at);
    if (typeof key === 'number' && key > most) most = key;
  }
  return most;
});

/** Calls a function for each entry until it returns something. */
function* walk(of: LuaTable, callee: LuaFunction, isList: boolean): Steps {
  const length = isList ? of.length() : 0;
  for (let at = isList ? 1 : of.after(0); isList ? at <= length : at !== 0; at = isList ? at + 1 : of.after(at)) {
    const key = isList ? at : of.keyAt(at);
    const result = first(yield* call(callee, key, isList ? of.get(at) : of.valueAt(at)));
    if (result !== undefined) return result;
  }
  return NONE;
}

function forEach(isList: boolean): LuaFunction {
  return calling(
    function each(given, callee) {
      const of = table(given, 1, arguments.length);
      const action = func(callee, 2, arguments.length);
      // Each step runs to its end here, so nothing is ever yielded.
      return walk(of, new LuaFunction(action.plain), isList).next().value as LuaValue;
    },
    function* each(given, callee) {
      return yield* walk(table(given, 1, arguments.length), func(callee, 2, arguments.length), isList);
    },
  );
}

const sort = calling(
  function sort(given, order) {
    const of = table(given, 1, arguments.length);
    const isLess = order === undefined ? undefined : func(order, 2, 2);
    if (of.length() > 1) checkChange(of);
    sortPlainly(of, isLess);
    return NONE;
  },
  function* sort(given, order) {
    const of = table(given, 1, arguments.length);
    const isLess = order === undefined ? undefined : func(order, 2, 2);
    if (of.length() > 1) checkChange(of);
    yield* sortSteps(of, isLess);
    return NONE;
  },
);

export const tableLibrary = library({
  concat,
  foreach: forEach(false),
  foreachi: forEach(true),
  getn: single(function getn(given) {
    return table(given, 1, arguments.length).length();
  }),
  insert,
  maxn,
  remove,
  setn: new LuaFunction(function setn(given) {
    table(given, 1, arguments.length);
    return fail("'setn' is obsolete", run.site);
  }),
  sort,
});
