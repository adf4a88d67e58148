import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ReplicaRanking } from '../../../src/repl/coordinator/replica-ranking.ts';
import { Prng } from '../../sim/prng.ts';
import { testEnv } from '../../support/test-jobs.ts';
import { BenchView, realTimers, threeMembers } from '../replica-bench.ts';

void test('a read waits little longer than a steady replica takes, and longer for an unsteady one', () => {
  const ranking = new ReplicaRanking({
    ...testEnv({ timers: realTimers }),
    random: new Prng(1),
    view: new BenchView(threeMembers()),
  });
  for (let i = 0; i < 100; i++) {
    ranking.took(2, 20);
    ranking.took(3, i % 2 === 0 ? 10 : 30);
  }
  assert.equal(Math.round(ranking.hedgeAfterMs([2])), 20);
  assert.ok(ranking.hedgeAfterMs([3]) > 50 && ranking.hedgeAfterMs([3]) < 70);
});

void test('a read does not wait for an unhealthy replica, however slow its last answers were', (t) => {
  const view = new BenchView(threeMembers());
  const ranking = new ReplicaRanking({ ...testEnv({ timers: realTimers }), random: new Prng(1), view });
  ranking.took(2, 200);
  t.mock.method(view, 'isHealthy', () => false);
  assert.ok(ranking.hedgeAfterMs([2]) < 10);
});
