/** A queue, counters and transfers at a fixed rate, while a join takes most slots out of their lease. */

import assert from 'node:assert/strict';
import { Prng } from '../prng.ts';
import { LeaseLoad } from './lease-load.ts';
import { scenario } from './scenario.ts';

const JOB = `redis.call('LPUSH', KEYS[1], 'j') redis.call('RPOPLPUSH', KEYS[1], KEYS[2]) return redis.call('LPOP', KEYS[2])`;
const INTERVAL_MS = 15;
const MAX_WAIT_MS = 250;

scenario('no job waits for long during a join', async (seed) => {
  const { stage } = await LeaseLoad.open(seed, 1);
  const random = new Prng(seed);
  const timers = stage.loop.life();
  const requests: Promise<void>[] = [];
  const noticed: string[] = [];
  const send = async (expected: RegExp, ...commands: string[][]): Promise<void> => {
    const sinceMs = stage.nowMs;
    const reply = await stage.beginAll(1 + random.below(2), commands);
    const waitMs = stage.nowMs - sinceMs;
    if (waitMs > MAX_WAIT_MS || !expected.test(reply ?? '')) noticed.push(`${reply} after ${waitMs} ms`);
  };
  const account = (): string => `account:${random.below(500)}`;
  const step = (): void => {
    requests.push(
      send(/^\$j$/, ['EVAL', JOB, '2', `wait${seed}`, `active${seed}`]),
      send(/^:/, ['INCR', `count:${random.below(8)}`]),
      send(/^\[:/, ['MULTI'], ['DECR', account()], ['INCR', account()], ['EXEC']),
    );
    next = timers.after(INTERVAL_MS, step);
  };
  let next = timers.after(0, step);
  await stage.loop.advance(1_000);
  assert.equal(stage.openJournals(0), 1);
  stage.machines[3]?.start();
  await stage.settled([0, 1, 2, 3], 4);
  await stage.loop.advance(1_000);
  next.cancel();
  await stage.loop.settle(Promise.all(requests));
  assert.deepEqual([...noticed, ...stage.violations], []);
});
