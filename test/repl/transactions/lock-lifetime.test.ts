/** When the locks of a late node stop yielding. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LOCK_MS, nextLifetimeMs, yieldsWhenLate } from '../../../src/repl/transactions/lock-lifetime.ts';

/** Returns how many attempts of this length other nodes may abort. */
function yieldingAttempts(attemptMs: number, timeoutMs: number): number {
  const lock = { id: { stamp: 0, actor: 1 }, slot: 0, lane: 0, deadlineMs: LOCK_MS };
  let attempts = 0;
  while (yieldsWhenLate(lock)) {
    const spentMs = ++attempts * attemptMs;
    lock.deadlineMs = nextLifetimeMs(lock.deadlineMs, spentMs, timeoutMs - spentMs);
  }
  return attempts;
}

void test('a transaction yields for two fifths of its time, but for no more than four seconds', () => {
  assert.equal(yieldingAttempts(2_500, 5_000), 1);
  assert.equal(yieldingAttempts(1_000, 5_000), 2);
  assert.equal(yieldingAttempts(250, 5_000), 8);
  assert.equal(yieldingAttempts(250, 60_000), 16);
});
