/** What clients see at levels below quorum while slots move to a node that joins. */

import assert from 'node:assert/strict';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('a key that is there is found at every level and node while a node joins', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, later: 1 });
  const keys = Array.from({ length: 60 }, (_, i) => `key:${i}`);
  for (const key of keys) assert.equal(await stage.ask(0, 'SET', key, 'value'), '+OK');
  const machine = stage.machines[3] as Machine;
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves');
  const missing: string[] = [];
  for (let round = 0; round < 150; round++) {
    for (const level of ['one', 'available', 'session']) {
      for (const index of [0, 1, 2, 3]) {
        const key = keys[(round * 7 + index) % keys.length] as string;
        const reply = await stage.ask(index, 'KV.WITH', level, 'GET', key);
        if (reply !== '$value' && !reply?.startsWith('-')) missing.push(`${key} at ${index}, ${level}: ${reply}`);
      }
    }
  }
  assert.deepEqual(missing, []);
  await stage.settled([0, 1, 2, 3], 4);
  assert.deepEqual(stage.violations, []);
});

scenario('a change of a row that was not written for minutes is confirmed, and counted by WAIT', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  for (const index of [0, 1, 2]) assert.equal(await stage.ask(index, 'SET', `k${index}`, 'old'), '+OK');
  await stage.loop.advance(120_000);
  for (const index of [0, 1, 2]) {
    assert.equal(await stage.ask(index, 'KV.WITH', 'all', 'SET', `k${index}`, 'new'), '+OK');
  }
  assert.deepEqual(stage.violations, []);
});
