import assert from 'node:assert/strict';
import { test } from 'node:test';
import { activity } from '../../src/util/activity.ts';
import { SliceTimer } from '../../src/util/slice-timer.ts';

void test('a slice of slow steps ends early, and the next one gets its full time', (t) => {
  let nowMs = 0;
  t.mock.method(activity, 'nowMs', () => nowMs);
  const timer = new SliceTimer();
  const stepsAt = (stepMs: number): number => {
    let steps = 1;
    for (timer.restart(); steps < 10_000 && !timer.step(); steps++) nowMs += stepMs;
    return steps;
  };
  assert.deepEqual([1, 1 / 256, 0].map(stepsAt), [32, 16 + 512, 10_000]);
});
