/** How long a slot goes without a journal after one had to be closed. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { IDLE_MS, LeaseDemand, MAX_REST_MS, worth } from '../../../src/repl/lease/lease-demand.ts';
import { spanOfSlot } from '../../../src/repl/owner/span.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';

const SPAN = spanOfSlot(7);

/** Has the journal that was opened at `openedMs` closed at `nowMs`, by many who wait; returns the time until the next one is due. */
function restAfter(demand: LeaseDemand, openedMs: number, nowMs: number): number {
  for (let i = 0; i < worth.oneSlot; i++) demand.note(SPAN, nowMs);
  for (let i = 0; i < 20; i++) demand.disturbed(SPAN, { stamp: openedMs * STAMPS_PER_MS, actor: 1 }, nowMs, nowMs);
  let restMs = 0;
  while (!demand.note(SPAN, nowMs + restMs)) restMs++;
  return restMs;
}

void test('the rest doubles with each brief journal, and is short again after a long one', () => {
  const demand = new LeaseDemand();
  assert.equal(restAfter(demand, 1_000, 1_100), 200);
  assert.equal(restAfter(demand, 2_000, 2_100), 400);
  assert.equal(restAfter(demand, 3_000, 3_000 + MAX_REST_MS), 100);
});

void test('a journal that was in use is due again with the next transaction, unless that comes late', () => {
  const demand = new LeaseDemand();
  demand.used(SPAN, 1_000);
  assert.equal(demand.note(SPAN, 2_500), true);
  demand.used(SPAN, 3_000);
  assert.equal(demand.note(SPAN, 3_000 + IDLE_MS), false);
});
