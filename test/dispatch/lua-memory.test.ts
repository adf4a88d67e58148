/** What a script may take: single strings by the host, all of it by a machine of the test's own. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LuaHost } from '../../src/dispatch/scripts/lua-host.ts';
import { LuaMemory } from '../../src/dispatch/scripts/lua-memory.ts';
import { NO_MACHINE } from '../../src/dispatch/machine.ts';
import { ErrorReply, type Reply } from '../../src/commands/reply.ts';

const MB = 1 << 20;

void test('no string of a script grows beyond what a value may have', () => {
  const host = new LuaHost({
    clock: { monotonicUs: () => 0, wallMs: () => 0 },
    version: '7.0.15',
    limitMs: () => 0,
    machine: NO_MACHINE,
    maxStringBytes: () => MB,
    seed: 1,
  });
  const world = {
    mayRest: false,
    isOverdue: false,
    isSlow: false,
    hasWritten: false,
    call: () => null,
    mayCall: () => true,
    log: () => {},
  };
  const run = (body: string): Reply => host.run(host.compile(Buffer.from(body)), [], [], world);
  assert.equal(run(`return #string.rep('x', ${MB})`), MB);
  for (const body of [
    `return string.rep('ab', ${MB})`,
    "local s = 'x' while true do s = s .. s end",
    "local t = {} for i = 1, 2000 do t[i] = string.rep('x', 1000) end return table.concat(t)",
    "return string.gsub(string.rep('x', 2000), 'x', string.rep('y', 1000))",
    "return string.format('%s%s', string.rep('x', 600000), string.rep('x', 600000))",
  ]) {
    const reply = run(body);
    assert.ok(reply instanceof ErrorReply, body);
    assert.match(reply.message, /string length overflow: \d+ bytes are more than proto-max-bulk-len/);
    assert.equal(run(`return pcall(function() ${body} end) and 1 or 2`), 2);
  }
});

void test('an insertion far below a list is refused, not made step by step', () => {
  const body = "return pcall(table.insert, {}, -2000000000, 'x') and 1 or 2";
  const host = new LuaHost({
    clock: { monotonicUs: () => 0, wallMs: () => 0 },
    version: '7.0.15',
    limitMs: () => 0,
    machine: NO_MACHINE,
    maxStringBytes: () => MB,
    seed: 1,
  });
  const world = {
    mayRest: false,
    isOverdue: false,
    isSlow: false,
    hasWritten: false,
    call: () => null,
    mayCall: () => true,
    log: () => {},
  };
  assert.equal(host.run(host.compile(Buffer.from(body)), [], [], world), 2);
});

void test('a script that holds too much ends; one that leaves garbage goes on', () => {
  for (const isGarbage of [false, true]) {
    let used = 500 * MB;
    let collections = 0;
    const memory = new LuaMemory();
    const machine = {
      heapLimitBytes: 400 * MB,
      memory: () => ({ residentBytes: 0, heapTotalBytes: 0, heapBytes: 100 * MB, externalBytes: used - 100 * MB }),
      cpu: () => ({ userUs: 0, systemUs: 0 }),
      collect: () => {
        collections++;
        if (isGarbage) used = 500 * MB;
      },
    };
    memory.begin(machine, 100 * MB);
    memory.isActive = true;
    const make = (): void => {
      for (let i = 0; i < 50; i++) {
        memory.string(10 * MB);
        used += 10 * MB;
      }
    };
    if (isGarbage) make();
    else assert.throws(make, /not enough memory: a script may hold 200 MB/);
    assert.equal(collections, isGarbage ? 3 : 1);
    memory.isActive = false;
    used += 1000 * MB;
    memory.string(1000 * MB);
  }
});
