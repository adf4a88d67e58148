/** The short part of `npm run suite -- ticks`. */

import assert from 'node:assert/strict';
import { scenario } from '../node/scenario.ts';
import { mock, test } from 'node:test';
import { CellsAhead } from '../../../src/keyspace/cells/cells-ahead.ts';
import { must } from '../../../src/util/assert.ts';
import { HEAVY_CASES } from './heavy-cases.ts';
import { WAYS } from './heavy-scene.ts';
import { gapsIn, SHAPES, walk } from './walk.ts';

void test('each command that can touch many elements has a heavy case or a reason', () => {
  assert.deepEqual(gapsIn(HEAVY_CASES), []);
  assert.deepEqual(gapsIn(HEAVY_CASES.filter((text) => !text.startsWith('ZPOPMIN'))), [
    'zpopmin needs a case or a reason in heavy-cases.ts',
  ]);
});

for (const [shape, pattern] of [
  ['1', /^(?:HMGET|ZPOPMIN|DEL \[)/],
  ['3', /^(?:HSET|ZMSCORE) /],
  ['5-leased', /^SPOP /],
] as const) {
  scenario(`heavy commands stay within the bounds of a tick on shape ${shape}`, async () => {
    const cases = HEAVY_CASES.filter((text) => pattern.test(text));
    let runs = 0;
    for await (const { where, failure } of walk(shape, must(SHAPES[shape], 'a shape'), cases, WAYS)) {
      assert.equal(failure, undefined, where);
      runs++;
    }
    assert.equal(runs, cases.length * WAYS.length);
  });
}

scenario('a leaseholder tries the slices of a long write only if its size is not known', async () => {
  const discarding = mock.method(CellsAhead, 'discarding');
  const trialsOf = async (pattern: RegExp): Promise<number[]> => {
    const cases = HEAVY_CASES.filter((text) => pattern.test(text));
    const trials: number[] = [];
    for await (const { where, failure } of walk('3-leased', must(SHAPES['3-leased'], 'a shape'), cases, ['alone'])) {
      assert.equal(failure, undefined, where);
      trials.push(discarding.mock.callCount());
      discarding.mock.resetCalls();
    }
    return trials;
  };
  try {
    assert.deepEqual(await trialsOf(/^(?:[SZ]UNIONSTORE|SORT @list DESC STORE) /), [0, 0, 0]);
    assert.ok((await trialsOf(/^ZRANGESTORE /)).some((count) => count > 0));
  } finally {
    discarding.mock.restore();
  }
});
