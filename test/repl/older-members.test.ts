/** A member of an earlier release gets no request that it does not know. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PassingValues } from '../../src/schema/durable-values.ts';
import { ReturningMembers } from '../../src/repl/repair/returning-members.ts';
import { Leaving } from '../../src/repl/topology/leaving.ts';
import { silent } from '../support/silent-log.ts';
import { testEnv } from '../support/test-jobs.ts';
import { BenchView, memberOf, realTimers, threeMembers } from './replica-bench.ts';

const view = Object.assign(new BenchView(threeMembers()), { epoch: 1, supports: () => false });
const refuse = (): never => assert.fail('the member was asked');
const peers = { self: memberOf(1).identity, ask: refuse, call: refuse };

void test('it can be removed without LEAVE', async () => {
  const leaving = new Leaving({ log: silent, values: new PassingValues(), keeper: view, undelivered: () => 0, peers });
  assert.equal(await leaving.askOf({ ...memberOf(2), id: 2 }, 1), 0);
});

void test('it returns without RETURNED, and does not count as behind', () => {
  const setBehind = (names: readonly string[]): void => assert.deepEqual(names, []);
  const returning = new ReturningMembers({
    env: testEnv({ timers: realTimers }),
    view,
    peers,
    owes: () => true,
    isFit: () => true,
    setBehind,
  });
  for (const isHealthy of [false, true]) returning.healthChanged(memberOf(2).identity, isHealthy);
  returning.close();
});
