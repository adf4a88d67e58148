/** While one replica of three is away, the other two work as before. It takes up its work again once it has caught up. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import type { Coordinator } from '../../../src/repl/coordinator/coordinator.ts';
import { REFUSED } from '../../../src/repl/coordinator/replica-asks.ts';
import { slotOfRow } from '../../../src/keyspace/rows/row-name.ts';
import { MAX_RETURN_MS } from '../../../src/repl/repair/returning-members.ts';
import { must } from '../../../src/util/assert.ts';
import { countOf, trafficDuring } from '../scale/traffic.ts';
import { rowOf } from './inside.ts';
import { clusterOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('writes take one round while a replica is down, and reach it as hints', async (seed) => {
  const stage = (await Stage.open({ seed, nodes: 3 })).withFastDisks();
  await stage.loop.advance(8_000);
  stage.isolate(2, 'both');
  await stage.loop.advance(1_000);
  const prepares = (): number => stage.replicaCounts(0).prepares + stage.replicaCounts(1).prepares;
  const before = prepares();
  const keys = Array.from({ length: 10 }, (_, i) => `key${i}`);
  const traffic = await trafficDuring(async () => {
    for (const key of keys) for (const node of [0, 1]) assert.equal(await stage.ask(node, 'INCR', key), `:${node + 1}`);
  });
  assert.deepEqual([prepares() - before, countOf(traffic, 'FORWARD')], [0, 0]);
  stage.network.mendAll();
  await stage.loop.advance(2_000);
  for (const key of keys) assert.equal(await stage.versionAt(2, key), await stage.versionAt(0, key));
  assert.deepEqual(stage.violations, []);
});

/** The coordinator of a key has missed a write of it. It is back, but the hint does not get through. */
async function withLaggingCoordinator(seed: number) {
  const stage = (await Stage.open({ seed, nodes: 3 })).withFastDisks();
  await stage.loop.advance(8_000);
  const [first, second] = stage.replicasOf('key') as [number, number];
  const victim = must(stage.machines[first], 'a machine');
  const isReady = (): boolean => must(victim.node, 'it serves').whyNotReady() === undefined;
  assert.ok(isReady());
  stage.isolate(first, 'both');
  await stage.loop.advance(1_000);
  await stage.ask(second, 'SET', 'key', 'missed');
  const failure = mock.method(
    clusterOf(must(stage.machines[second], 'a machine')).coordinator,
    'deliverHint',
    (...[, , answered]: Parameters<Coordinator['deliverHint']>) => answered(REFUSED),
  );
  stage.network.mendAll();
  await stage.loop.advance(5_000);
  const { self } = clusterOf(victim).keeper;
  /** Whether the victim is ready, and how many nodes take it for the coordinator. */
  const standing = (): [boolean, number] => [
    isReady(),
    stage.machines.filter(
      (each) => each.isUp && clusterOf(each).forwarder.coordinatorOf(slotOfRow(rowOf('key'))) === self,
    ).length,
  ];
  assert.deepEqual(standing(), [false, 0]);
  return { stage, second, standing, failure };
}

scenario('a returning node coordinates and is ready once it has caught up', async (seed) => {
  const { stage, standing, failure } = await withLaggingCoordinator(seed);
  failure.mock.restore();
  await stage.loop.advance(3_000);
  assert.deepEqual(standing(), [true, 3]);
});

scenario('a returning node that cannot catch up stands back only for a limited time', async (seed) => {
  const { stage, standing } = await withLaggingCoordinator(seed);
  await stage.loop.advance(MAX_RETURN_MS);
  assert.deepEqual(standing(), [true, 3]);
});

scenario('a returning node takes up its work at once if another node fails', async (seed) => {
  const { stage, second, standing } = await withLaggingCoordinator(seed);
  stage.machines[second]?.end('killed');
  await stage.loop.advance(20);
  assert.deepEqual(standing(), [true, 2]);
});

scenario('a returning node does not stand in for a node that pauses briefly', async (seed) => {
  const { stage, second, standing } = await withLaggingCoordinator(seed);
  stage.machines[second]?.pause();
  for (const node of [0, 1, 2]) if (node !== second) void stage.begin(node, 'SET', `other${node}`, 'x');
  await stage.loop.advance(150);
  assert.deepEqual(standing(), [false, 0]);
});

scenario('a node votes at once after a clean stop, so a quick rolling restart keeps the majority', async (seed) => {
  const stage = (await Stage.open({ seed, nodes: 3, requestTimeoutMs: 5_000 })).withFastDisks();
  await stage.loop.advance(4_000);
  for (let restarts = 0; restarts < 6; restarts++) {
    const machine = must(stage.machines[restarts % 3], 'a machine');
    machine.stop();
    await stage.until(() => !machine.isUp, 'it has stopped', 5);
    const sinceMs = stage.nowMs;
    assert.equal(await stage.ask((restarts + 1) % 3, 'INCR', 'count'), `:${restarts + 1}`);
    assert.ok(stage.nowMs - sinceMs < 100, `INCR has waited for ${stage.nowMs - sinceMs} ms`);
    machine.start();
    await stage.loop.advance(700);
  }
  assert.deepEqual(stage.violations, []);
});
