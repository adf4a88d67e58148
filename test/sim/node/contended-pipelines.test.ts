/** Pipelines on shared keys get a lease, and keep it only while they contend. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { LEASE_LIMITS } from '../../../src/repl/lease/lease-limits.ts';
import { times } from '../../bench/patterns/pattern.ts';
import { Rig, ROUND_TRIP_MS } from '../cost/rig.ts';

const CLIENTS = 6;
const BURST = 10;
const PAUSE_MS = 300;
const LONGER_THAN_IDLE_MS = LEASE_LIMITS.idleMs + 2 * LEASE_LIMITS.reviewMs;

void test('a lease starts and ends with the contention of pipelines', async () => {
  const rig = await Rig.open({ nodes: 3, replicas: 3 });
  const { stage } = rig;
  const clients = await rig.run(() => Promise.all(times(CLIENTS, (me) => rig.connect(me % 3, 'text'))));
  const counts = new Map<string, number>();

  /** Each client increases its keys in pipelines. Returns their round trips, in ascending order. */
  async function play(ms: number, keysOf: (me: number) => readonly string[]): Promise<number[]> {
    const until = rig.now + ms / ROUND_TRIP_MS;
    const waits: number[] = [];
    const repeat = async (me: number): Promise<void> => {
      for (let i = 0; i < BURST; i++) {
        const start = rig.now;
        await clients[me]?.pipeline(keysOf(me).map((key) => ['INCR', key]));
        waits.push(rig.now - start);
        for (const key of keysOf(me)) counts.set(key, (counts.get(key) ?? 0) + 1);
      }
    };
    while (rig.now < until) {
      await rig.run(() => Promise.all(times(CLIENTS, repeat)));
      await stage.loop.advance(PAUSE_MS);
    }
    return waits.sort((a, b) => a - b);
  }

  await play(2_000, () => ['hits', 'hits']);
  assert.equal(stage.openJournals(0), 0, 'the coordinator combines the writes of one key');
  await play(2_000, (me) => ['hits', 'visits', `own${me}`]);
  assert.equal(stage.openJournals(0), 1);
  const waits = await play(LONGER_THAN_IDLE_MS, (me) => ['hits', 'visits', `own${me}`]);
  // A background message can put the senders out of step. A round then waits in vain for those that have ended their burst.
  const [usual = Infinity, longest = Infinity] = [waits[Math.floor(0.98 * waits.length)], waits.at(-1)];
  assert.ok(usual < 3.5, `one pipeline in fifty took ${usual} round trips`);
  assert.ok(longest < 3.5 + LEASE_LIMITS.commitDelayMs / ROUND_TRIP_MS, `a pipeline took ${longest} round trips`);
  await play(LONGER_THAN_IDLE_MS, (me) => [`own${me}`, `other${me}`]);
  assert.equal(stage.openJournals(0), 0, 'uncontended keys return to their registers');
  for (const [key, count] of counts) assert.equal(await stage.ask(0, 'GET', key), `$${count}`);
  assert.deepEqual(stage.violations, []);
});
