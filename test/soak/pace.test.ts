import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Pace } from './pace.ts';

/** Runs one client for ten minutes at 100 steps a second, and returns the number of its steps. */
function play(pace: Pace, stepMs: (nowMs: number) => number, isCounted = (_dueMs: number): boolean => true): number {
  const intervalMs = pace.join(1);
  let steps = 0;
  for (let nowMs = 0, dueMs = 0; nowMs < 600_000; steps++) {
    nowMs = Math.max(nowMs, dueMs);
    nowMs += stepMs(nowMs);
    dueMs = pace.next(dueMs, intervalMs(), nowMs, isCounted(dueMs));
  }
  return steps;
}

test('the clients share the pace by their weights', () => {
  const pace = new Pace(100);
  const intervals = [pace.join(1), pace.join(4)];
  assert.deepEqual(
    intervals.map((intervalMs) => intervalMs()),
    [50, 12.5],
  );
});

test('a client catches up after a short wait', () => {
  const pace = new Pace(100);
  assert.equal(
    play(pace, (nowMs) => (nowMs === 5_000 ? 900 : 1)),
    60_001,
  );
  assert.equal(pace.keptShare, 1);
});

test('a cluster that is too slow does not lower the pace, but misses it', () => {
  const pace = new Pace(100);
  play(pace, () => 20);
  assert.equal(pace.keptShare.toFixed(2), '0.50');
});

test('the steps that a fault prevents are neither counted nor made up', () => {
  const pace = new Pace(100);
  const steps = play(
    pace,
    (nowMs) => (nowMs === 5_000 ? 61_000 : 1),
    (dueMs) => dueMs !== 5_000,
  );
  assert.deepEqual([Math.round(steps / 100), pace.keptShare], [540, 1]);
});
