/** The slope by which a soak judges its resources. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { times } from '../bench/patterns/pattern.ts';
import { trendOf } from './trend.ts';

function growthOf(valueAt: (i: number) => number): number {
  const points = times(101, (i) => ({ atMs: 5_000 * i, value: valueAt(i) }));
  return Math.round(trendOf(points, { amount: 0, share: 0 }).growth);
}

void test('cycles and late peaks are no growth, and do not hide any', () => {
  const noise = (i: number): number => (i % 5) + (i > 97 ? 1_000 : 0);
  assert.equal(growthOf(noise), 0);
  assert.equal(
    growthOf((i) => noise(i) + i / 25),
    4,
  );
});
