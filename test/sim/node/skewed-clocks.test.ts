/** Ballots that are nearly too far ahead must not keep nodes with different clocks from working together. */

import assert from 'node:assert/strict';
import { SKEW_MS } from '../../../src/cluster/time-core.ts';
import { ROUND_INTERVAL_MS } from '../../../src/cluster/time-rounds.ts';
import { MAX_AHEAD_MS, STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside-repair.ts';
import { LeaseLoad, MAX_WAIT_MS } from './lease-load.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import type { Stage } from './stage.ts';

/** Gives a node nearly the most skew that the cluster's time leaves it. */
async function skew(stage: Stage, machine: Machine): Promise<void> {
  machine.clock.jump(SKEW_MS - 5);
  await stage.loop.advance(2 * ROUND_INTERVAL_MS);
}

async function timedWrite(stage: Stage, node: number, key: string): Promise<number> {
  const startUs = stage.loop.nowUs;
  assert.match((await stage.ask(node, 'INCR', key)) ?? '', /^:/);
  return (stage.loop.nowUs - startUs) / 1000;
}

scenario('the recovery of a replica does not delay the writes of the other two', async (seed) => {
  const { stage } = await LeaseLoad.open(seed);
  const victim = must(stage.machines[2], 'a machine');
  await skew(stage, must(stage.machines[0], 'a machine'));
  await stage.ask(2, 'SET', 'k', 'v');
  victim.end('power cut');
  victim.start();
  await stage.until(() => victim.node !== undefined && stage.recoveringSlots(2) > 0, 'the recovery begins', 1);
  for (let i = 0; stage.recoveringSlots(2) > 0; i++) {
    assert.ok(i < 2_000, 'the recovery ends');
    const tookMs = await timedWrite(stage, 0, `counter${i}`);
    assert.ok(tookMs < MAX_WAIT_MS, `a write took ${tookMs} ms`);
  }
});

scenario('a leaseholder whose ballots are too far ahead does not advance its clock further', async (seed) => {
  const load = await LeaseLoad.open(seed);
  const machine = must(load.stage.machines[0], 'a machine');
  await skew(load.stage, machine);
  await load.lease(0);
  const { coordinator } = clusterOf(machine);
  const stamp = (machine.clock.wallMs() + MAX_AHEAD_MS) * STAMPS_PER_MS;
  assert.ok(coordinator.observe(stamp));
  for (const key of ['a', 'b']) await timedWrite(load.stage, 0, key);
  assert.equal(Math.floor((coordinator.newestStamp - stamp) / STAMPS_PER_MS), 0);
});
