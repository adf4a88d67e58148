/** What a node gets that joins a cluster with data. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { differingRows } from './equality.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = 60;

async function changes(stage: Stage, indexes: readonly number[]): Promise<number> {
  let sum = 0;
  for (const index of indexes) {
    const text = (await stage.ask(index, 'INFO', 'everything')) ?? '';
    sum += Number(/^changes:(\d+)/m.exec(text)?.[1] ?? NaN);
  }
  return sum;
}

scenario(
  'a newcomer gets copies of what the replicas agree on: the rows themselves are not changed for that',
  async (seed) => {
    const stage = await Stage.open({ nodes: 2, seed, later: 1 });
    for (let i = 0; i < KEYS; i++) assert.equal(await stage.ask(i % 2, 'SET', `key${i}`, 'x'.repeat(i)), '+OK');
    await stage.loop.advance(1_000);
    const before = await changes(stage, [0, 1]);
    must(stage.machines[2], 'the newcomer').start();
    await stage.settled([0, 1, 2], 3);
    await stage.loop.advance(5_000);
    // Others are changed: the flush marks of slots, the system's rows.
    assert.ok((await changes(stage, [0, 1])) < before + KEYS / 4);
    for (let i = 0; i < KEYS; i++) assert.equal(await stage.ask(2, 'GET', `key${i}`), `$${'x'.repeat(i)}`);
    const nodes = stage.machines.map(({ node }) => must(node, 'it serves'));
    assert.deepEqual(await stage.loop.settle(differingRows(nodes)), []);
    assert.deepEqual(stage.violations, []);
  },
);
