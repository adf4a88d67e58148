/** Clients that put values into the text of a script send a new one each time. */

import assert from 'node:assert/strict';
import { setImmediate as turn } from 'node:timers/promises';
import { test } from 'node:test';
import { tuneV8 } from '../../src/env/v8-flags.ts';
import { Chunk } from '../../src/lua/compile.ts';
import { createGlobals } from '../../src/lua/globals.ts';
import { readMachine } from '../../src/node/process-facts.ts';

const CHUNKS = 1000;

test('a chunk that is no longer in use leaves no memory behind', async () => {
  tuneV8(2 ** 30);
  const machine = readMachine('');
  const globals = createGlobals({});
  const heapAfter = async (from: number, to: number): Promise<number> => {
    for (let i = from; i < to; i++) {
      const chunk = new Chunk(`local function f(a) return a + ${i} end return f(1)`, { name: '@user_script', globals });
      assert.equal(chunk.main(false).plain(), i + 1);
      if (i % 100 === 0) await turn();
    }
    for (let i = 0; i < 4; i++) {
      await turn();
      machine.collect();
    }
    return machine.memory().heapBytes;
  };
  const before = await heapAfter(0, CHUNKS);
  const grownBytes = (await heapAfter(CHUNKS, 2 * CHUNKS)) - before;
  // A chunk that V8 keeps takes more than a kilobyte; a little of what else runs is not collected in time.
  assert.ok(grownBytes < CHUNKS * 600, `${grownBytes} bytes more after ${CHUNKS} chunks`);
});
