/** The globals that scripts see: as many as in Redis 7.0, all read-only. */

import { library } from './arguments.ts';
import { Chunk } from './compile.ts';
import { baseFunctions, type Loader } from './lib-base.ts';
import { bitLibrary } from './lib-bit.ts';
import { cjsonLibrary } from './lib-cjson.ts';
import { cmsgpackLibrary } from './lib-cmsgpack.ts';
import { coroutineLibrary } from './lib-coroutine.ts';
import { mathLibrary } from './lib-math.ts';
import { stringLibrary } from './lib-string.ts';
import { structLibrary } from './lib-struct.ts';
import { tableLibrary } from './lib-table.ts';
import { scheduled } from './coroutine.ts';
import { index } from './operators.ts';
import { missing } from './runtime.ts';
import { run } from './run-state.ts';
import { LuaFunction, LuaTable, type LuaValue } from './values.ts';

/** `more`: further globals, such as `redis`. `uncaught`: the value of an error that no `pcall` catches. */
export function createGlobals(
  more: Readonly<Record<string, LuaValue>>,
  uncaught: Loader['uncaught'] = ({ value }) => value,
): LuaTable {
  const globals = new LuaTable();
  const compile = (source: string, name: string): LuaFunction =>
    new Chunk(source, { name, globals }).main(scheduled.by !== undefined);
  const look = new LuaFunction((table, key) => index(table, key, run.site));
  const members: Record<string, LuaValue> = {
    ...baseFunctions({ compile, uncaught }),
    bit: bitLibrary,
    cjson: cjsonLibrary(),
    cmsgpack: cmsgpackLibrary,
    coroutine: coroutineLibrary,
    math: mathLibrary,
    string: stringLibrary(look),
    struct: structLibrary,
    table: tableLibrary,
    ...more,
  };
  for (const [name, member] of Object.entries(members)) globals.setField(name, member);
  globals.setField('_G', globals);
  globals.metatable = library({
    __index: new LuaFunction((_table, name) => missing(typeof name === 'string' ? name : '(null)', run.site)),
  });
  globals.isReadonly = true;
  return globals;
}
