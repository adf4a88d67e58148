import assert from 'node:assert/strict';
import { test } from 'node:test';
import { nextPace } from './pace.ts';

test('the pace settles where the machine has room, from above and from below', () => {
  for (const saturatingPace of [0.3, 1, 4]) {
    let pace = 0.5;
    for (let i = 0; i < 15; i++) pace = nextPace(pace, Math.min(1, pace / saturatingPace));
    assert.equal((pace / saturatingPace).toFixed(2), '0.40');
  }
});

test('the load neither ends nor grows without a limit', () => {
  assert.deepEqual([nextPace(0.1, 1), nextPace(2, 0)], [0.1, 2]);
});
