/** The clients of two nodes run a script on the same two lists at a fixed rate, while a fourth node joins. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const JOB = `redis.call('LPUSH', KEYS[1], ARGV[1]) redis.call('RPOPLPUSH', KEYS[1], KEYS[2]) return redis.call('LPOP', KEYS[2])`;
const INTERVAL_MS = 15;

/** The nodes answer as slowly as on an overloaded machine. */
const DELAY = { baseUs: 15_000, jitterUs: 1_000 };
/** Sixty round trips. */
const MAX_WAIT_MS = 1_800;

scenario('contended scripts go from two-phase commit to a lease and back without a long wait', async (seed) => {
  const stage = await Stage.open({ nodes: 3, later: 1, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000 });
  Object.assign(stage.withFastDisks().network.faults, DELAY);
  // The nodes learn the round trips.
  await stage.loop.advance(15_000);
  const jobs: Promise<{ job: string; reply: string | undefined; waitMs: number }>[] = [];
  const load = stage.loop.life().every(INTERVAL_MS, () => {
    const [job, sinceMs] = [String(jobs.length), stage.nowMs];
    const node = 1 + (jobs.length % 2);
    const replied = stage.begin(node, 'EVAL', JOB, '2', `waiting:${seed}`, `active:${seed}`, job);
    jobs.push(replied.then((reply) => ({ job, reply, waitMs: stage.nowMs - sinceMs })));
  });
  await stage.until(() => stage.openJournals(0) > 0, 'a lease is open', 10);
  await stage.loop.advance(3_000);
  must(stage.machines[3], 'a machine').start();
  await stage.settled([0, 1, 2, 3], 4);
  await stage.loop.advance(3_000);
  load.cancel();
  const all = await stage.loop.settle(Promise.all(jobs));
  const noticed = all.filter(({ job, reply, waitMs }) => reply !== `$${job}` || waitMs > MAX_WAIT_MS);
  assert.deepEqual(noticed.slice(0, 3), []);
});
