/** KV.REBALANCE on whole nodes under load. The long scenarios take a minute, so `npm test` skips them. */

import assert from 'node:assert/strict';
import { runTool } from './cluster-tool.ts';
import { addressOf, RebalanceScene, VALUE_BYTES } from './rebalance-scene.ts';
import { longScenario, scenario } from './scenario.ts';

const KEYS = 1_000;

function counters(count: number): string[] {
  return Array.from({ length: count }, (_, i) => `counter:${i}`);
}

function assertNear(value: number, expected: number, share: number): void {
  assert.ok(Math.abs(value - expected) <= share * expected, `${value} is not within ${share} of ${expected}`);
}

function hasMoved(share: number): (field: (name: string) => string) => boolean {
  return (field) => field('state') === 'moving' && Number(field('bytes-moved')) >= share * Number(field('bytes-total'));
}

longScenario(
  'nodes that join during a pause are filled by one plan, at the limit and in the time foreseen',
  async (seed) => {
    const scene = await RebalanceScene.open({ seed, nodes: 3, later: 3, keys: KEYS });
    const { stage } = scene;
    const limit = 50_000;
    await scene.steer(1, 'LIMIT', String(limit));
    await scene.steer(1, 'PAUSE');
    await scene.join([3, 4, 5], 6);
    await stage.loop.advance(1_000);
    assert.equal(stage.movingSlots(0), 0);
    const planned = Number((await scene.fields(4, 'PLAN'))('bytes'));
    assertNear(planned, 1.5 * KEYS * VALUE_BYTES, 0.2);
    for (const index of [0, 1, 5]) scene.count(index, counters(10), 200);
    await scene.steer(2, 'RESUME');
    await scene.untilStatus(2, hasMoved(0));
    const beganUs = stage.loop.nowUs;
    const half = await scene.untilStatus(2, hasMoved(0.5));
    const halfUs = stage.loop.nowUs;
    const moving = Number(/cluster_slots_moving:(\d+)/.exec((await stage.ask(3, 'CLUSTER', 'INFO')) ?? '')?.[1]);
    assert.ok(moving > 0 && moving < 0.8 * Number(half('slots-total')), `${moving} slots are moving`);
    const moved = Number((await scene.untilIdle(2))('bytes-moved'));
    assertNear(moved, planned, 0.1);
    assertNear(moved / ((stage.loop.nowUs - beganUs) / 1e6), limit, 0.1);
    assertNear(Number(half('seconds-left')), (stage.loop.nowUs - halfUs) / 1e6, 0.3);
    assert.equal(await scene.judge(5), undefined);
  },
);

longScenario('the limit, the progress and the way back survive the loss of the rebalancer', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: KEYS });
  await scene.steer(0, 'LIMIT', '25000');
  await scene.join([3], 4);
  const before = await scene.untilStatus(1, hasMoved(0.6));
  assert.equal(before('rebalancer'), addressOf(0));
  scene.machine(0).end('killed');
  const after = await scene.untilStatus(
    1,
    (field) => field('state') === 'moving' && field('rebalancer') !== addressOf(0),
  );
  assert.equal(after('limit'), '25000');
  assertNear(Number(after('slots-total')), Number(before('slots-total')), 0.1);
  assertNear(Number(after('bytes-total')), Number(before('bytes-total')), 0.2);
  await scene.steer(2, 'CANCEL');
  const waiting = await scene.untilStatus(2, (field) => field('state') === 'waiting');
  assert.equal(waiting('waits-for'), `[$${addressOf(0)}`);
  await scene.steer(2, 'LIMIT', '0');
  scene.machine(0).start();
  await scene.untilIdle(2);
  assert.match((await scene.stage.ask(2, 'CLUSTER', 'INFO')) ?? '', /cluster_size:3/);
  assert.equal(await scene.stage.ask(2, 'KV.REBALANCE', 'CANCEL'), '-ERR no rebalance is in progress');
  assert.equal(await scene.judge(3), undefined);
});

longScenario('moves cause no error, however often they interrupt writes of shared keys', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 0 });
  await scene.join([3], 4);
  await scene.untilIdle(1);
  // Slow disks and a slow network make the nodes adopt each epoch at different moments.
  for (const { disk } of scene.stage.machines) disk.faults.slowness = 1;
  scene.stage.network.faults.jitterUs = 4_000;
  for (let client = 0; client < 16; client++) scene.count(client % 4, counters(30), 2);
  for (const index of [0, 1, 2, 3]) {
    for (const weight of ['0', '1']) {
      await scene.steer(1, 'APPLY', 'WEIGHT', addressOf(index), weight);
      await scene.untilIdle(1);
    }
  }
  assert.equal(await scene.judge(1), undefined);
});

longScenario('kvorum cluster replaces a dead node, and a weight that it sets outlasts a restart', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 1, keys: 200 });
  const { stage } = scene;
  const [dead, fresh] = [addressOf(0), addressOf(3)];
  assert.match(await runTool(scene, 'set', '--replicas', '2', '--dry-run'), /^0: .*256 slots move.*dry run/s);
  assert.doesNotMatch(
    (await stage.ask(1, 'INFO')) ?? '',
    /steering/,
    'a dry run leaves the way back to a release open',
  );
  assert.match(await runTool(scene, 'remove', dead), /^1: .*needs as many nodes/);
  assert.match(await runTool(scene, 'drain', fresh), /^1: .*is not a member/);
  assert.match(await runTool(scene, 'remove', dead, '--no-wait'), /^2: .*must wait/);
  await scene.steer(1, 'PAUSE');
  await scene.join([3], 4);
  scene.machine(0).end('killed');
  const printed = await runTool(scene, 'replace', dead, fresh, '--weight', '2', '--limit', '15kb');
  assert.match(printed, /^0: .*KiB\/s, \d+ s left.*removed 10.0.0.1:6379/s);
  assert.match(printed, /warning: 10.0.0.1:6379 does not answer/);
  scene.machine(3).end('killed');
  scene.machine(3).start();
  await stage.loop.advance(3_000);
  assert.equal(stage.members(3), 3);
  assert.match((await stage.ask(3, 'KV.MEMBERS')) ?? '', /\$weight \$2 /);
  assert.equal(await scene.judge(3), undefined);
});

scenario('kvorum cluster removes a node only after it has delivered its pending writes', async (seed) => {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 0, keys: 0 });
  const { stage } = scene;
  assert.equal(await stage.ask(1, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'), '+OK');
  assert.match(await runTool(scene, 'drain', addressOf(2), '--replicas', '2'), /^0: /);
  stage.isolate(2, 'both');
  await stage.loop.advance(2_000);
  assert.match((await stage.ask(2, 'KV.WITH', 'one', 'KV.SET', 'cart:1', '', 'milk')) ?? '', /^\$/);
  stage.loop.life().after(5_000, () => stage.network.mendAll());
  assert.match(await runTool(scene, 'remove', addressOf(2)), /^0: .*waiting for .*to 1 key.*removed/s);
  assert.equal(await stage.ask(1, 'GET', 'cart:1'), '$milk');
});
