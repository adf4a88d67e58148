/** `redis.register_function`, which exists while a library of functions is loaded. */

import { isTrue } from '../../lua/operators.ts';
import { LuaFunction, LuaTable, type LuaValue, NONE } from '../../lua/values.ts';
import { raise } from './lua-redis.ts';

/** Flags of scripts and functions; only `no-writes` has an effect here. */
export const SCRIPT_FLAGS: ReadonlySet<string> = new Set([
  'no-writes',
  'allow-oom',
  'allow-stale',
  'no-cluster',
  'allow-cross-slot-keys',
]);

/** A function that a library has registered. */
export interface LibraryFunction {
  readonly name: string;
  readonly flags: readonly string[];
  readonly description: string | undefined;
  readonly callee: LuaFunction;
}

const BAD_NAME =
  'Library names can only contain letters, numbers, or underscores(_) and must be at least one character long';

/**
 * `registered`: where the functions go. `isStored`: the library was accepted before, perhaps by a version that knew fewer
 * errors; it must load. `isLoading`: a function may keep a reference to the result, and call it later.
 */
export function registerFunction(
  registered: LibraryFunction[],
  isStored: boolean,
  isLoading: () => boolean,
): LuaFunction {
  return new LuaFunction((...args) => {
    if (!isLoading()) return raise('redis.register_function can only be called on FUNCTION LOAD command');
    if (args.length < 1 || args.length > 2) return raise('wrong number of arguments to redis.register_function');
    const made = args.length === 1 ? ofTable(args[0], isStored) : ofPair(args[0], args[1]);
    if (!/^\w+$/.test(made.name)) return raise(BAD_NAME);
    if (registered.some(({ name }) => name === made.name)) return raise('Function already exists in the library');
    registered.push(made);
    return NONE;
  });
}

function textOf(value: LuaValue): string | undefined {
  return typeof value === 'string' || typeof value === 'number' ? String(value) : undefined;
}

function ofPair(name: LuaValue, callee: LuaValue): LibraryFunction {
  const text = textOf(name) ?? raise('first argument to redis.register_function must be a string');
  if (callee instanceof LuaFunction) return { name: text, flags: [], description: undefined, callee };
  return raise('second argument to redis.register_function must be a function');
}

function ofTable(given: LuaValue, isStored: boolean): LibraryFunction {
  if (!(given instanceof LuaTable)) {
    return raise(
      'calling redis.register_function with a single argument is only applicable to Lua table (representing named arguments).',
    );
  }
  let name: string | undefined;
  let description: string | undefined;
  let flags: readonly string[] = [];
  let callee: LuaFunction | undefined;
  for (let at = given.after(0); at !== 0; at = given.after(at)) {
    const value = given.valueAt(at);
    const key = given.keyAt(at);
    switch (typeof key === 'string' ? key.toLowerCase() : key) {
      case 'function_name':
        name = textOf(value) ?? raise('function_name argument given to redis.register_function must be a string');
        break;
      case 'description':
        description = textOf(value) ?? raise('description argument given to redis.register_function must be a string');
        break;
      case 'callback':
        if (!(value instanceof LuaFunction)) {
          return raise('callback argument given to redis.register_function must be a function');
        }
        callee = value;
        break;
      case 'flags':
        if (value instanceof LuaTable) flags = flagsOf(value);
        else if (!isStored) {
          return raise('flags argument to redis.register_function must be a table representing function flags');
        }
        break;
      default:
        if (!isStored) return raise('unknown argument given to redis.register_function');
    }
  }
  if (name === undefined) return raise('redis.register_function must get a function name argument');
  if (callee === undefined) return raise('redis.register_function must get a callback argument');
  return { name, flags, description, callee };
}

function flagsOf(table: LuaTable): string[] {
  const flags: string[] = [];
  for (let i = 1; isTrue(table.get(i)); i++) {
    const flag = table.get(i);
    if (typeof flag !== 'string' || !SCRIPT_FLAGS.has(flag.toLowerCase())) return raise('unknown flag given');
    flags.push(flag.toLowerCase());
  }
  return flags;
}
