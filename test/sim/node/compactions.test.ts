/** A time series with a compaction rule, under random faults. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../../support/long-tests.ts';
import { runScene } from './scene.ts';

for (let seed = 1; seed <= 4; seed++) {
  const nodes = seed % 2 === 0 ? 5 : 3;
  void test(`a compaction agrees with its source on ${nodes} nodes, seed ${seed}`, long(), async () => {
    const { violations } = await runScene({ seed, nodes, swarm: { companies: ['compactions'] } });
    assert.deepEqual(violations, []);
  });
}
