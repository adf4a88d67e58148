import assert from 'node:assert/strict';
import { test } from 'node:test';
import { MIN_PATIENCE_MS } from '../../../src/cluster/peer-timing.ts';
import { LockWaiters } from '../../../src/repl/transactions/lock-waiters.ts';

const LOCK = { id: { stamp: 1, actor: 7 }, slot: 0, lane: 0, deadlineMs: 500 };

/** Returns how often the node of a lock of this age is probed before any time has passed. */
function probesAtOnce(ageMs: number): number {
  let probes = 0;
  const waiters = new LockWaiters(
    { after: () => ({ cancel: () => undefined }) },
    { topology: undefined, isHealthy: () => true, isLate: () => false, patienceMs: () => 0, onLateness: () => {} },
    { isGone: () => false, probe: () => probes++, ageMs: () => ageMs },
  );
  void waiters.wait('row', 'transaction', 5_000, LOCK);
  return probes;
}

void test('the node of a lock is probed at once only if its transaction has had its time', () => {
  assert.deepEqual([probesAtOnce(MIN_PATIENCE_MS), probesAtOnce(4 * MIN_PATIENCE_MS)], [0, 1]);
});

void test('the record of a lock that has outlasted its transaction is read after one patience', () => {
  const timers: (() => void)[] = [];
  const waiters = new LockWaiters(
    { after: (_ms, run) => (timers.push(run), { cancel: () => undefined }) },
    { topology: undefined, isHealthy: () => true, isLate: () => false, patienceMs: () => 0, onLateness: () => {} },
    { isGone: () => false, probe: () => undefined, ageMs: () => 4 * MIN_PATIENCE_MS },
  );
  let reads = 0;
  waiters.onOldLock.listen(() => reads++);
  void waiters.wait('row', 'transaction', 5_000, LOCK);
  assert.equal(reads, 0);
  timers.shift()?.();
  assert.equal(reads, 1);
});
