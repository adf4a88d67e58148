/** Who takes itself for one that may have forgotten something: who lost its power unclean, and whose repair has lost records. */

import assert from 'node:assert/strict';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('a process that is killed, and a machine that stopped cleanly, have forgotten nothing', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  const { loop, machines } = stage;
  const machine = machines[1];
  assert.ok(machine !== undefined);
  machine.end('killed');
  machine.start();
  await loop.advance(500);
  assert.equal(stage.recoveringSlots(1), 0);
  await loop.settle(machine.node?.close(0) ?? Promise.reject(new Error('it serves')));
  machine.end('power cut');
  machine.start();
  await loop.advance(500);
  assert.equal(stage.recoveringSlots(1), 0);
  machine.end('power cut');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again');
  assert.equal(stage.recoveringSlots(1), SLOT_COUNT);
  // Each quick start has put the clock's ceiling three seconds further; the others promise it when their clocks are there.
  await loop.advance(12_000);
  assert.equal(stage.recoveringSlots(1), 0);
  assert.deepEqual(stage.violations, []);
});

scenario(
  'a repair that has lost records makes a replica suspect until it has them back, whatever the heads say',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed });
    const { loop, machines } = stage;
    const machine = machines[1] as Machine;
    const fields = Array.from({ length: 1_000 }, (_, i) => [`field${i + 1_000}`, 'v'.repeat(100)]).flat();
    const keys = Array.from({ length: 15 }, (_, i) => `hash${i}`);
    for (const key of keys) assert.equal(await stage.ask(0, 'HSET', key, ...fields), ':1000');
    const expected = await stage.ask(1, 'HGETALL', 'hash0');
    await loop.advance(1_000);
    await loop.settle(machine.node?.close(0) ?? Promise.reject(new Error('it serves')));
    machine.end('killed');
    const tables = machine.disk.paths.filter((path) => /^\/data\/\d+\.sst$/.test(path));
    for (const path of tables) {
      const { length } = machine.disk.contentOf(path);
      for (let at = 1 / 8; at < 0.7; at += 1 / 8) machine.disk.corrupt(path, Math.floor(length * at), 1);
    }
    assert.match(await loop.settle(machine.repair()), /lost: /);
    machine.start();
    await stage.until(() => machine.node !== undefined, 'it serves', 1);
    assert.equal(stage.recoveringSlots(1), SLOT_COUNT);
    machine.end('killed');
    machine.start();
    await stage.until(() => machine.node !== undefined, 'it serves again', 1);
    assert.equal(stage.recoveringSlots(1), SLOT_COUNT, 'the mark stays until all is back');
    await stage.until(() => stage.recoveringSlots(1) === 0, 'all is back', 10);
    for (const key of keys) assert.equal(await stage.ask(1, 'HGETALL', key), expected, key);
    await loop.advance(1_000);
    machine.end('killed');
    machine.start();
    await stage.until(() => machine.node !== undefined, 'it serves once more', 1);
    assert.equal(stage.recoveringSlots(1), 0, 'nothing is missing any more');
    assert.deepEqual(stage.violations, []);
  },
);
