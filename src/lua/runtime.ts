/** What compiled code refers to by name. */

import {
  arithmetic,
  callable,
  concat,
  equals,
  fail,
  index,
  isAtMost,
  isLess,
  lengthOf,
  loopNumber,
  modulo,
  power,
  rawSet,
  READONLY,
  resumed,
  setIndex,
} from './operators.ts';
import { MORE, run, TAIL } from './run-state.ts';
import { all, first, LuaFunction, LuaTable, type LuaValue, NONE, type Results } from './values.ts';

/** `table.name`. */
function field(table: LuaValue, name: string, site: number): Results {
  if (table instanceof LuaTable) {
    const value = table.getString(name);
    if (value !== undefined || table.metatable === undefined) return value;
  }
  return index(table, name, site);
}

/** `table[key]`. */
function element(table: LuaValue, key: LuaValue, site: number): Results {
  if (table instanceof LuaTable) {
    const value = table.get(key);
    if (value !== undefined || table.metatable === undefined) return value;
  }
  return index(table, key, site);
}

function setField(table: LuaValue, name: string, value: LuaValue, site: number): Results {
  if (!(table instanceof LuaTable) || table.metatable !== undefined || table.isReadonly) {
    return setIndex(table, name, value, site);
  }
  table.setField(name, value);
  return undefined;
}

function setElement(table: LuaValue, key: LuaValue, value: LuaValue, site: number): Results {
  if (typeof key !== 'number' || !(table instanceof LuaTable) || table.metatable !== undefined || table.isReadonly) {
    return setIndex(table, key, value, site);
  }
  if (key !== key) return fail('table index is NaN', site);
  table.set(key, value);
  return undefined;
}

/** The same operator for pausable code: it may return `MORE`. */
function deferring<Given extends readonly unknown[]>(
  operator: (...args: Given) => Results,
): (...args: Given) => Results {
  return (...args) => {
    run.defers = true;
    const results = operator(...args);
    run.defers = false;
    return results;
  };
}

const indexDeferring = deferring(index);
const setDeferring = deferring(setIndex);

function fieldP(table: LuaValue, name: string, site: number): Results {
  if (table instanceof LuaTable) {
    const value = table.getString(name);
    if (value !== undefined || table.metatable === undefined) return value;
  }
  return indexDeferring(table, name, site);
}

function elementP(table: LuaValue, key: LuaValue, site: number): Results {
  if (table instanceof LuaTable) {
    const value = table.get(key);
    if (value !== undefined || table.metatable === undefined) return value;
  }
  return indexDeferring(table, key, site);
}

function setFieldP(table: LuaValue, name: string, value: LuaValue, site: number): Results {
  if (!(table instanceof LuaTable) || table.metatable !== undefined || table.isReadonly) {
    return setDeferring(table, name, value, site);
  }
  table.setField(name, value);
  return undefined;
}

function setElementP(table: LuaValue, key: LuaValue, value: LuaValue, site: number): Results {
  if (typeof key !== 'number' || !(table instanceof LuaTable) || table.metatable !== undefined || table.isReadonly) {
    return setDeferring(table, key, value, site);
  }
  return setElement(table, key, value, site);
}

const concatDeferring = deferring(concat);

function concatP(a: LuaValue, b: LuaValue, site: number): Results {
  return typeof a === 'string' && typeof b === 'string' ? concat(a, b, site) : concatDeferring(a, b, site);
}

export function missing(name: string, site: number): never {
  return fail(`Script attempted to access nonexistent global variable '${name}'`, site);
}

/** A global while a library is loaded. */
function loading(name: string, site: number): LuaValue {
  return run.loading?.getString(name) ?? missing(name, site);
}

function readonly(site: number): never {
  return fail(READONLY, site);
}

/** The table `arg` of Lua 5.0. */
function argTable(rest: readonly LuaValue[]): LuaTable {
  const table = LuaTable.of([undefined, ...rest]);
  table.setField('n', rest.length);
  return table;
}

/** The iterators of `pairs` and `ipairs`. */
export const iterators: { next: LuaFunction | undefined; inext: LuaFunction | undefined } = {
  next: undefined,
  inext: undefined,
};

/** How a loop gets its values: 1 walks over the table, 2 over its list, 0 calls the iterator. */
function walk(iterator: LuaValue, table: LuaValue, control: LuaValue): 0 | 1 | 2 {
  if (!(table instanceof LuaTable)) return 0;
  if (iterator === iterators.next && control === undefined) return 1;
  return iterator === iterators.inext && control === 0 ? 2 : 0;
}

export const RUNTIME = {
  all,
  argTable,
  arithmetic,
  arithmeticP: deferring(arithmetic),
  callable,
  concat,
  concatP,
  element,
  elementP,
  equals,
  equalsP: deferring(equals),
  field,
  fieldP,
  first,
  isAtMost,
  isAtMostP: deferring(isAtMost),
  isLess,
  isLessP: deferring(isLess),
  lengthOf,
  loading,
  loopNumber,
  LuaFunction,
  LuaTable,
  missing,
  modulo,
  MORE,
  NONE,
  power,
  rawSet,
  readonly,
  resumed,
  run,
  setElement,
  setElementP,
  setField,
  setFieldP,
  TAIL,
  walk,
} as const;
