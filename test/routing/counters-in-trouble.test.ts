/** Some fixed seeds; more with `KVORUM_COUNTER_SEEDS=1:2000 node --test dist/test/routing/counters-in-trouble.test.js`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { countInTrouble } from './counters-in-trouble.ts';

const [first = 1, last = 60] = (process.env['KVORUM_COUNTER_SEEDS'] ?? '').split(':').filter(Boolean).map(Number);

void test(`counters in trouble, seeds ${first} to ${last}: what is told is so, once, and a flush flushes`, async () => {
  let acknowledged = 0;
  let foretold = 0;
  for (let seed = first; seed <= last; seed++) {
    const result = await countInTrouble(seed);
    assert.deepEqual(result.violations, [], `seed ${seed}`);
    acknowledged += result.acknowledged;
    foretold += result.foretold;
  }
  const runs = last - first + 1;
  assert.ok(acknowledged > 50 * runs && foretold > 10 * runs, `${acknowledged} replies, ${foretold} foretold`);
});
