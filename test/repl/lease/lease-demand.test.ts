/** How long a slot goes without a journal after one had to be closed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LeaseDemand, thresholds } from '../../../src/repl/lease/lease-demand.ts';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import { spanOfSlot } from '../../../src/repl/replica/span.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';

const SPAN = spanOfSlot(7);

/**
 * Has the journal that was opened at `openedMs` closed at `nowMs`, by many who wait; returns the time until the next
 * one is due.
 */
function backoffAfter(demand: LeaseDemand, openedMs: number, nowMs: number): number {
  for (let i = 0; i < thresholds.oneSlot; i++) demand.noteTransaction(SPAN, nowMs);
  for (let i = 0; i < 20; i++) demand.noteRevoked(SPAN, { stamp: openedMs * STAMPS_PER_MS, actor: 1 }, nowMs, nowMs);
  let backoffMs = 0;
  while (!demand.noteTransaction(SPAN, nowMs + backoffMs)) backoffMs++;
  return backoffMs;
}

void test('the backoff doubles with each brief journal, and is short again after a long one', () => {
  const demand = new LeaseDemand();
  assert.equal(backoffAfter(demand, 1_000, 1_100), 200);
  assert.equal(backoffAfter(demand, 2_000, 2_100), 400);
  assert.equal(backoffAfter(demand, 3_000, 3_000 + LEASE_LIMITS.maxBackoffMs), 100);
});

void test('a journal that was in use is due again with the next transaction, unless that comes late', () => {
  const demand = new LeaseDemand();
  demand.noteEnded(SPAN, 1_000);
  assert.equal(demand.noteTransaction(SPAN, 2_500), true);
  demand.noteEnded(SPAN, 3_000);
  assert.equal(demand.noteTransaction(SPAN, 3_000 + LEASE_LIMITS.idleMs), false);
});

void test('a wide lease is due only if most transactions on its slots stay within them', () => {
  const wide = { home: 0, isWide: true };
  const isDueWith = (crossingPerFour: number): boolean => {
    const demand = new LeaseDemand();
    for (let i = 0; i < 10 * thresholds.wide; i++) {
      if (i % 4 < crossingPerFour) demand.noteCrossing(wide, i);
      else if (demand.noteTransaction(wide, i)) return true;
    }
    return false;
  };
  assert.deepEqual([0, 1, 2, 3].map(isDueWith), [true, true, false, false]);
});
