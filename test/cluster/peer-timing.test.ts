/** When one peer is pinged and overdue, and how its patience follows its answers. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PeerTiming } from '../../src/cluster/peer-timing.ts';

/** A peer with a round trip of 2 ms, and so a patience of 16 ms. */
function measured(): PeerTiming {
  const timing = new PeerTiming();
  timing.measured(2, 0);
  return timing;
}

void test('a request that was written while an earlier one was timed is timed next', () => {
  const timing = measured();
  timing.asked(1, 0);
  timing.asked(2, 1);
  timing.answered(1);
  timing.age(16, 17);
  assert.ok(timing.needsPing);
});

void test('the answer to a later request does not excuse an earlier one', () => {
  const timing = measured();
  timing.asked(1, 0);
  timing.asked(2, 1);
  timing.answered(2);
  timing.age(16, 17);
  assert.ok(timing.needsPing);
});

void test('a request that has waited behind an overdue PING is no evidence against other peers', () => {
  const timing = measured();
  timing.pinged(0);
  timing.asked(1, 5);
  timing.age(800, 800);
  timing.ponged(800);
  timing.answered(1);
  assert.ok(timing.promptAtMs < 0);
  timing.asked(2, 801);
  timing.answered(2);
  assert.equal(timing.promptAtMs, 801);
});

void test('only the time in which this node has listened makes a peer overdue', () => {
  const timing = measured();
  timing.pinged(0);
  timing.age(8, 500);
  assert.ok(!timing.isOverdue);
  timing.age(8, 508);
  assert.ok(timing.isOverdue);
});

void test('a false alarm doubles the patience, and a long pause does not', () => {
  const after = (pauseMs: number): number => {
    const timing = measured();
    timing.pinged(0);
    timing.age(16, 16);
    timing.accuse(16);
    timing.alarmed(16);
    timing.ponged(pauseMs);
    timing.pinged(pauseMs);
    timing.ponged(pauseMs + 2);
    return timing.patienceMs;
  };
  assert.deepEqual([after(100), after(1_000)], [32, 16]);
});
