/** A node that is stopped properly while clients of the others write. */

import assert from 'node:assert/strict';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const WRITERS = 24;

/** Counts up until it is told to stop, or a reply is not the next number; returns that reply. */
async function countUp(stage: Stage, index: number, key: string, isOver: () => boolean): Promise<string | undefined> {
  for (let count = 1; !isOver(); count++) {
    const reply = await stage.begin(index, 'INCR', key);
    if (reply !== `:${count}`) return `${key}: ${reply ?? 'no answer'}`;
  }
  return undefined;
}

scenario('no change through another node fails when a node is stopped', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = machines[0] as Machine;
  let isOver = false;
  const counting = Array.from({ length: WRITERS }, (_, i) => countUp(stage, 1 + (i % 2), `n${i}`, () => isOver));
  await loop.advance(5);
  await loop.settle(machine.node?.close() ?? Promise.reject(new Error('it serves')));
  machine.end('killed');
  await loop.advance(20);
  isOver = true;
  const failed = (await loop.settle(Promise.all(counting))).filter((reply) => reply !== undefined);
  assert.deepEqual(failed, []);
  assert.deepEqual(stage.violations, []);
});
