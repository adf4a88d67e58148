/** V8 compiles a function at its first call. With Lua's compiler and libraries that would hold up all clients at a node's first script. */

import { assert } from '../../util/assert.ts';
import { utf8 } from '../../util/bytes.ts';
import type { Clock } from '../../env/env.ts';
import { NO_MACHINE } from '../machine.ts';
import { LuaHost } from './lua-host.ts';
import type { ScriptWorld } from './lua-redis.ts';

/** The usual statements and operators. Its coroutine has it run in both forms. */
const SAMPLE = `local t, n = {a = 1, 'b'}, 0
  local function add(x, ...) if x > 1 and not t.c then return x % 2 elseif x == 0 then return -x end return x + #t end
  for i = 1, 2 do t[i] = KEYS[1] .. i end
  for _, v in ipairs(t) do n = n + (tonumber(v) or add(3)) end
  while n < 9 do n = n * 2 + 1 end
  return {coroutine.wrap(function() return string.sub(t[1], 1, n) end)()}`;

const NOWHERE: ScriptWorld = {
  mayRest: false,
  isOverdue: false,
  isSlow: false,
  hasWritten: false,
  call: () => null,
  mayCall: () => undefined,
  log: () => undefined,
};

/** Runs a script that touches nothing. */
export function warmUpLua(clock: Clock): void {
  const limits = { limitMs: () => 0, maxStringBytes: () => SAMPLE.length, machine: NO_MACHINE };
  const host = new LuaHost({ ...limits, clock, version: '0', seed: 0 });
  const reply = host.run(host.compile(utf8(SAMPLE)), ['key'], [], NOWHERE);
  assert(Array.isArray(reply), 'the warm-up script must run to completion');
}
