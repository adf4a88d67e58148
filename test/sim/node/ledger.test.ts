/** Writes that lose after a partition are in the ledger of some node, and no others are. */

import assert from 'node:assert/strict';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Until a partition is noticed, and until all hints are delivered after it. */
const NOTICED_MS = 1_500;
const HEALED_MS = 6_000;

const ALONE = 0;

/** The values that begin with `value-` in the ledgers of all nodes. */
async function listed(stage: Stage): Promise<string[]> {
  const ledgers: string[] = [];
  for (const index of stage.machines.keys()) ledgers.push((await stage.ask(index, 'KV.LEDGER', 'COUNT', '1000')) ?? '');
  return (ledgers.join(' ').match(/value-[\w-]+/g) ?? []).toSorted();
}

for (const nodes of [3, 5]) {
  scenario(`on ${nodes} nodes the older of two writes on both sides of a partition is listed once`, async (seed) => {
    const stage = await Stage.open({ nodes, seed });
    const { loop } = stage;
    const put = async (index: number, level: string, key: string, value: string): Promise<void> => {
      assert.equal(await stage.ask(index, 'KV.WITH', level, 'SET', key, value), '+OK');
      await loop.advance(2);
    };
    await loop.advance(NOTICED_MS);
    await put(1, 'quorum', 'before', 'value-before');
    await loop.advance(NOTICED_MS);
    stage.isolate(ALONE, 'both');
    await loop.advance(NOTICED_MS);
    // Overwriting what was written before the partition loses nothing.
    await put(ALONE, 'available', 'before', 'value-after');
    const losers: string[] = [];
    for (let i = 0; i < 24; i++) {
      const level = i % 3 === 0 ? 'quorum' : 'one';
      const sides = [
        [ALONE, 'available'],
        [1, level],
      ] as const;
      const [first, second] = i % 2 === 0 ? sides : [sides[1], sides[0]];
      await put(first[0], first[1], `k${i}`, `value-first-${i}`);
      await put(second[0], second[1], `k${i}`, `value-second-${i}`);
      losers.push(`value-first-${i}`);
    }
    stage.network.mendAll();
    await loop.advance(HEALED_MS);
    for (let i = 0; i < 24; i++) assert.equal(await stage.ask(2, 'GET', `k${i}`), `$value-second-${i}`);
    assert.deepEqual(await listed(stage), losers.toSorted());
  });
}

scenario('a write at quorum that is overwritten while a replica is down is not listed', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(NOTICED_MS);
  stage.isolate(ALONE, 'both');
  await stage.loop.advance(NOTICED_MS);
  for (let i = 0; i < 12; i++) assert.equal(await stage.ask(1, 'SET', `k${i}`, 'value-old'), '+OK');
  stage.network.mendAll();
  for (let i = 0; i < 12; i++) assert.equal(await stage.ask(2, 'SET', `k${i}`, 'value-new'), '+OK');
  await stage.loop.advance(HEALED_MS);
  assert.deepEqual(await listed(stage), []);
});
