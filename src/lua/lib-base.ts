/** The functions that are globals of their own. */

import { any, argumentError, calling, func, int, single, table, text, typeError } from './arguments.ts';
import { scheduled } from './coroutine.ts';
import { errorOf, FormChange, LuaError, LuaSyntaxError, plainErrorOf } from './errors.ts';
import { numberText, parseInteger } from './number-text.ts';
import { deeper, fail, index, metatableOf, rawSet, READONLY, toNumber, typeName } from './operators.ts';
import { iterators } from './runtime.ts';
import { run } from './run-state.ts';
import { NO_SITE, placeText } from './sites.ts';
import { all, first, LuaFunction, LuaTable, type LuaValue, NONE, Pointer, type Results, type Steps } from './values.ts';

/** Most results of `unpack`, as in Lua. */
const MAX_UNPACKED = 7999;

/** What chunks that scripts make need. */
export interface Loader {
  /** Compiles a chunk. Throws `LuaSyntaxError`. */
  compile(source: string, name: string): LuaFunction;
  /** The value of an error that no `pcall` catches. */
  uncaught(error: LuaError): LuaValue;
}

// --- calls ---------------------------------------------------------------------------------------------------------

/** Runs a function of the script from a library function that cannot pause meanwhile. */
export function invoke(callee: LuaFunction, ...args: LuaValue[]): Results {
  deeper(run.site);
  run.site = NO_SITE;
  const results = callee.plain(...args);
  run.levels--;
  return results;
}

/** The same where the script can pause: to be used as `yield* call(…)`. */
export function* call(callee: LuaFunction, ...args: LuaValue[]): Steps {
  deeper(run.site);
  run.site = NO_SITE;
  const results = callee.pausable === undefined ? callee.plain(...args) : yield callee.pausable(...args);
  run.levels--;
  return results;
}

/** What `pcall` returns for an error. Redis hands over the text of its own errors, and adds the field `err` to other tables. */
function caught({ value }: LuaError): Results {
  if (!(value instanceof LuaTable)) return [false, value];
  const err = value.metatable === undefined ? value.getString('err') : first(index(value, 'err', NO_SITE));
  return typeof err === 'string' || typeof err === 'number' ? [false, err] : [false, value, err];
}

/** A value as something to call: what is not callable fails within the protected call. */
function target(value: LuaValue): LuaFunction {
  if (value instanceof LuaFunction) return value;
  const handler = metatableOf(value)?.getString('__call');
  if (handler instanceof LuaFunction) {
    const { pausable } = handler;
    return new LuaFunction(
      (...args) => handler.plain(value, ...args),
      pausable && ((...args) => pausable(value, ...args)),
    );
  }
  throw new LuaError(`attempt to call a ${typeName(value)} value`, NO_SITE);
}

function recover(levels: number): void {
  run.levels = levels;
  run.defers = false;
}

/** What Redis's `pcall` makes of no arguments. */
const NOTHING_CALLED: Results = [false, 'attempt to call a boolean value'];

const pcall = calling(
  function pcall(callee, ...args) {
    if (arguments.length === 0) return NOTHING_CALLED;
    const { levels } = run;
    try {
      return [true, ...all(invoke(target(callee), ...args))];
    } catch (thrown) {
      const error = plainErrorOf(thrown);
      recover(levels);
      return caught(error);
    }
  },
  function* pcall(callee, ...args) {
    if (arguments.length === 0) return NOTHING_CALLED;
    const { levels } = run;
    try {
      return [true, ...all(yield* call(target(callee), ...args))];
    } catch (thrown) {
      const error = errorOf(thrown);
      recover(levels);
      return caught(error);
    }
  },
);

/** An error in the handler of `xpcall` is handled by the handler, up to this depth of calls within calls. */
const MAX_HANDLING = 221;

const HANDLING_FAILED: Results = [false, 'error in error handling'];

const xpcall = calling(
  function xpcall(callee, handler) {
    if (arguments.length < 2) argumentError(2, 'value expected');
    const { levels } = run;
    try {
      return [true, ...all(invoke(target(callee)))];
    } catch (thrown) {
      if (!(handler instanceof LuaFunction)) return HANDLING_FAILED;
      let { value } = plainErrorOf(thrown);
      for (let depth = levels; depth < MAX_HANDLING; depth++) {
        recover(levels);
        try {
          return [false, first(invoke(handler, value))];
        } catch (again) {
          ({ value } = plainErrorOf(again));
        }
      }
      return HANDLING_FAILED;
    }
  },
  function* xpcall(callee, handler) {
    if (arguments.length < 2) argumentError(2, 'value expected');
    const { levels } = run;
    try {
      return [true, ...all(yield* call(target(callee)))];
    } catch (thrown) {
      if (!(handler instanceof LuaFunction)) return HANDLING_FAILED;
      let { value } = errorOf(thrown);
      for (let depth = levels; depth < MAX_HANDLING; depth++) {
        recover(levels);
        try {
          return [false, first(yield* call(handler, value))];
        } catch (again) {
          ({ value } = errorOf(again));
        }
      }
      return HANDLING_FAILED;
    }
  },
);

const error = calling((value, given) => {
  const level = given === undefined ? 1 : int(given, 2, 2);
  const { site } = run;
  if (level < 1 || (typeof value !== 'string' && typeof value !== 'number')) throw new LuaError(value, site);
  const message = typeof value === 'number' ? numberText(value) : value;
  if (level === 1) throw new LuaError(placeText(site) + message, site);
  if (scheduled.by === undefined) throw new FormChange('place');
  throw new LuaError(scheduled.by.placeAt(level) + message, site);
});

const assert = new LuaFunction((...args) => {
  any(1, args.length);
  const [value, message] = args;
  if (value !== undefined && value !== false) return args;
  if (message !== undefined && typeof message !== 'string' && typeof message !== 'number') {
    return typeError(2, 'string', message, args.length);
  }
  return fail(
    message === undefined ? 'assertion failed!' : (text(message, 2, 2).split('\0', 1)[0] as string),
    run.site,
  );
});

// --- values --------------------------------------------------------------------------------------------------------

const addresses = new WeakMap<object, string>();
let nextAddress = 0x7f00_0000_1000;

/** A made-up address, the same for as long as the object lives. */
function addressOf(object: object): string {
  let address = addresses.get(object);
  if (address === undefined) {
    nextAddress += 0x40;
    address = `0x${nextAddress.toString(16)}`;
    addresses.set(object, address);
  }
  return address;
}

/** `tostring` without metamethods. */
export function plainText(value: LuaValue): string {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return numberText(value);
  if (value === undefined) return 'nil';
  if (typeof value === 'boolean') return String(value);
  return value instanceof Pointer ? value.text : `${typeName(value)}: ${addressOf(value)}`;
}

const tostring = calling(function tostring(value) {
  if (typeof value === 'string') return value;
  if (typeof value === 'number') return numberText(value);
  any(1, arguments.length);
  const handler = metatableOf(value)?.getString('__tostring');
  return handler === undefined ? plainText(value) : first(invoke(target(handler), value));
});

const tonumber = single(function tonumber(value, givenBase) {
  if (givenBase === undefined || givenBase === 10) {
    if (typeof value === 'number') return value;
    any(1, arguments.length);
    return toNumber(value);
  }
  const base = int(givenBase, 2, 2);
  const digits = text(value, 1, arguments.length);
  if (base < 2 || base > 36) argumentError(2, 'base out of range');
  return parseInteger(digits, base);
});

const type = single(function type(value) {
  if (value === undefined) any(1, arguments.length);
  return typeName(value);
});

const select = new LuaFunction(function select(given, ...rest) {
  if (given === '#') return rest.length;
  const n = int(given, 1, arguments.length);
  const from = n < 0 ? rest.length + n : n - 1;
  if (n === 0 || from < 0) argumentError(1, 'index out of range');
  return rest.slice(from);
});

const unpack = new LuaFunction(function unpack(list, givenFrom, givenTo) {
  const { items } = table(list, 1, arguments.length);
  const from = optional(givenFrom, 2, 1);
  const to = givenTo === undefined ? (list as LuaTable).length() : int(givenTo, 3, 3);
  if (from > to) return NONE;
  if (to - from + 1 > MAX_UNPACKED) return fail('too many results to unpack', run.site);
  if (from === 1 && to < items.length) return items.slice(1, to + 1);
  return Array.from({ length: to - from + 1 }, (_, i) => (list as LuaTable).get(from + i));
});

function optional(value: LuaValue, i: number, otherwise: number): number {
  return value === undefined ? otherwise : int(value, i, i);
}

// --- tables --------------------------------------------------------------------------------------------------------

const next = new LuaFunction(function next(given, key) {
  const of = table(given, 1, arguments.length);
  const position = of.positionOf(key);
  if (position < 0) throw new LuaError("invalid key to 'next'", run.site);
  const after = of.after(position);
  return after === 0 ? undefined : [of.keyAt(after), of.valueAt(after)];
});

const inext = new LuaFunction(function inext(given, position) {
  const i = int(position, 2, arguments.length) + 1;
  const value = table(given, 1, arguments.length).get(i);
  return value === undefined ? NONE : [i, value];
});

iterators.next = next;
iterators.inext = inext;

const pairs = new LuaFunction(function pairs(given) {
  return [next, table(given, 1, arguments.length), undefined];
});

const ipairs = new LuaFunction(function ipairs(given) {
  return [inext, table(given, 1, arguments.length), 0];
});

const rawget = single(function rawget(given, key) {
  const of = table(given, 1, arguments.length);
  any(2, arguments.length);
  return of.get(key);
});

/** Lua tells no place for changes that a library function makes. */
function refuseChange(of: LuaTable): void {
  if (of.isReadonly) throw new LuaError(READONLY, run.site);
}

const rawset = single(function rawset(given, key, value) {
  const of = table(given, 1, arguments.length);
  any(2, arguments.length);
  any(3, arguments.length);
  refuseChange(of);
  if (key === undefined || key !== key) {
    throw new LuaError(key === undefined ? 'table index is nil' : 'table index is NaN', run.site);
  }
  rawSet(of, key, value, run.site);
  return of;
});

const rawequal = single(function rawequal(a, b) {
  any(1, arguments.length);
  any(2, arguments.length);
  return a === b;
});

const getmetatable = single(function getmetatable(value) {
  any(1, arguments.length);
  const metatable = typeof value === 'string' ? stringMetatable() : metatableOf(value);
  return metatable?.getString('__metatable') ?? metatable;
});

let ofStrings: LuaTable | undefined;

/** The metatable that all strings share. */
function stringMetatable(): LuaTable | undefined {
  if (ofStrings?.getString('__index') !== run.strings) {
    ofStrings = new LuaTable();
    ofStrings.setField('__index', run.strings);
    ofStrings.isReadonly = true;
  }
  return ofStrings;
}

const setmetatable = single(function setmetatable(given, metatable) {
  const of = table(given, 1, arguments.length);
  if (metatable !== undefined && !(metatable instanceof LuaTable)) argumentError(2, 'nil or table expected');
  if (arguments.length < 2) argumentError(2, 'nil or table expected');
  if (of.metatable?.getString('__metatable') !== undefined) fail('cannot change a protected metatable', run.site);
  refuseChange(of);
  of.metatable = metatable;
  return of;
});

// --- chunks and memory ---------------------------------------------------------------------------------------------

/** Bytes that `collectgarbage('count')` tells, in KB: some number, since V8 does not count by script. */
const MEMORY_KB = 64;

const collectgarbage = single((given, size) => {
  const option = given === undefined ? 'collect' : text(given, 1, 1);
  const known = ['count', 'stop', 'restart', 'collect', 'step', 'setpause', 'setstepmul'];
  if (!known.includes(option)) argumentError(1, `invalid option '${option}'`);
  optional(size, 2, 0);
  if (option === 'count') return MEMORY_KB;
  return option === 'step' ? true : 0;
});

function compiled(loader: Loader, source: string, name: string): Results {
  try {
    return loader.compile(source, name);
  } catch (thrown) {
    if (!(thrown instanceof LuaSyntaxError)) throw thrown;
    return [undefined, thrown.message];
  }
}

function loaders(loader: Loader): Record<string, LuaFunction> {
  return {
    loadstring: new LuaFunction(function loadstring(given, name) {
      const source = text(given, 1, arguments.length);
      return compiled(loader, source, name === undefined ? source : text(name, 2, 2));
    }),
    load: calling(function load_(given, name) {
      const shown = name === undefined ? '=(load)' : text(name, 2, 2);
      const reader = func(given, 1, arguments.length);
      const { site, levels } = run;
      let source = '';
      let checked = 4096;
      try {
        for (;;) {
          // A reader that does little uses up nothing itself.
          if (--run.fuel < 0) run.look(site);
          const piece = first(invoke(reader));
          if (piece === undefined || piece === '') break;
          if (typeof piece !== 'string' && typeof piece !== 'number') {
            fail('reader function must return a string', site);
          }
          source += plainText(piece);
          if (source.length <= checked) continue;
          run.watch.take(source.length);
          checked = 2 * source.length;
        }
      } catch (thrown) {
        const caughtHere = plainErrorOf(thrown);
        recover(levels);
        return [undefined, levels === 0 ? loader.uncaught(caughtHere) : caughtHere.value];
      }
      return compiled(loader, source, shown);
    }),
  };
}

export function baseFunctions(loader: Loader): Readonly<Record<string, LuaValue>> {
  return {
    assert,
    collectgarbage,
    error,
    gcinfo: single(() => MEMORY_KB),
    getmetatable,
    ipairs,
    next,
    pairs,
    pcall,
    rawequal,
    rawget,
    rawset,
    select,
    setmetatable,
    tonumber,
    tostring,
    type,
    unpack,
    xpcall,
    _VERSION: 'Lua 5.1',
    ...loaders(loader),
  };
}
