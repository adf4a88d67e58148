/** A loop goes on after a pause where it was, and ends as it would have without. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { must } from '../../src/util/assert.ts';
import { Chunk } from '../../src/lua/compile.ts';
import { PAUSED, Scheduler } from '../../src/lua/coroutine.ts';
import { createGlobals } from '../../src/lua/globals.ts';
import { run } from '../../src/lua/run-state.ts';

const SOURCES: readonly (readonly [source: string, result: number])[] = [
  ['local n = 0 for i = 1, 1000 do n = n + i end return n', 500_500],
  ['local n = 0 for i = 1000, 1, -3 do n = n + 1 end return n', 334],
  ['local n = 0 for i = 1, 1000 do n = n + 1 if i == 700 then break end end return n', 700],
  ['for i = 1, 1000 do if i == 700 then return i end end return 0', 700],
  ['local n = 0 for i = 1, 30 do for j = 1, 30 do if j > i then break end n = n + 1 end end return n', 465],
  ['local n = 0 for i = 1, 500 do i = i * 2 n = n + i end return n', 250_500],
  ['local n = 1 while n < 1000 do n = n + 2 end return n', 1001],
  ['local n = 0 while true do n = n + 1 if n == 900 then break end end return n', 900],
];

for (const [source, result] of SOURCES) {
  void test(source, () => {
    const { pausable } = new Chunk(source, { name: '@user_script', globals: createGlobals({}) }).main(true);
    const scheduler = new Scheduler(must(pausable, 'a pausable form')());
    run.begin({ nowUs: () => 0, look: () => {}, isDue: () => true, take: () => {} }, 0);
    for (let pauses = 0; ; pauses++) {
      // Each round is the last before a pause.
      run.fuel = 0;
      const returned = scheduler.advance();
      if (returned === PAUSED) continue;
      assert.equal(returned, result);
      assert.ok(pauses > 300, `${pauses} pauses`);
      return;
    }
  });
}
