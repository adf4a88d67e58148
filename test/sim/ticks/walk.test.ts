/** The short part of `npm run suite -- ticks`. */

import assert from 'node:assert/strict';
import { scenario } from '../node/scenario.ts';
import { test } from 'node:test';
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
