/** `cluster-replace-after`: the cluster replaces a member that has been dead for a given time. */

import assert from 'node:assert/strict';
import { runTool } from './cluster-tool.ts';
import { idAt, LONG_ENOUGH_MS, until, untilLogged, untilWhole, weightAt } from './healing-scene.ts';
import { engineOf } from './inside-repair.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';
import { scenario } from './scenario.ts';

function open(seed: number, nodes: number, seconds = 5): Promise<RebalanceScene> {
  return RebalanceScene.open({ seed, nodes, later: 1, keys: 200, flags: ['--cluster-replace-after', String(seconds)] });
}

function kill(scene: RebalanceScene, index: number): string {
  const id = idAt(scene, index);
  scene.machine(index).end('killed');
  return id;
}

scenario('a dead member is replaced after the given time, and an operator can still replace it', async (seed) => {
  const scene = await open(seed, 5, 30);
  scene.count(1, ['a', 'b'], 200);
  // The first machine is the rebalancer.
  const id = kill(scene, 0);
  await scene.stage.loop.advance(30_000);
  assert.equal(weightAt(scene, 1, id), 1);
  await untilWhole(scene, [1, 2, 3, 4]);
  await scene.join([5], 5);
  assert.match(await runTool(scene, 'replace', addressOf(0), addressOf(5)), /^0: the cluster has already replaced/);
  assert.equal(await scene.stage.ask(2, 'CLUSTER', 'FORGET', id), '+OK');
  assert.equal(await scene.judge(5), undefined);
});

scenario('no member is replaced without the directive, or while two are dead', async (seed) => {
  const scene = await open(seed, 5, 0);
  const first = kill(scene, 3);
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  const second = kill(scene, 4);
  for (const index of [0, 1, 2]) await scene.stage.ask(index, 'CONFIG', 'SET', 'cluster-replace-after', '5');
  await untilLogged(scene, /cannot replace a dead member yet.*several machines are down/);
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  assert.deepEqual([weightAt(scene, 1, first), weightAt(scene, 1, second)], [1, 1]);
  scene.machine(4).start();
  await untilWhole(scene, [0, 1, 2, 4]);
  assert.equal(await scene.judge(4), undefined);
});

scenario('a dead member stays until there is a machine for its copies', async (seed) => {
  const scene = await open(seed, 3);
  const id = kill(scene, 2);
  await untilLogged(scene, /cannot replace a dead member yet.*need 3 machines with a weight, and there would be 2/);
  assert.equal(weightAt(scene, 1, id), 1);
  scene.machine(3).start();
  await untilWhole(scene, [0, 1, 3]);
  assert.equal(await scene.judge(3), undefined);
});

scenario('a dead member stays while a disk or maxmemory leaves no room for its copies', async (seed) => {
  const scene = await open(seed, 4);
  const { stage } = scene;
  const { disk } = scene.machine(1);
  const engine = engineOf(scene.machine(1));
  const id = kill(scene, 3);
  // The node takes writes, but has only this much room.
  disk.freeBytes = () => engine.diskNeededBytes + 10_000;
  await untilLogged(scene, /cannot replace a dead member yet.*the disk of 10.0.0.2:6379 has no room/);
  assert.equal(await stage.ask(1, 'CONFIG', 'SET', 'eviction', 'yes', 'maxmemory', '90000'), '+OK');
  disk.freeBytes = () => Number.MAX_SAFE_INTEGER;
  await untilLogged(scene, /cannot replace a dead member yet.*10.0.0.2:6379 above its maxmemory/);
  assert.equal(weightAt(scene, 1, id), 1);
  assert.equal(await stage.ask(1, 'CONFIG', 'SET', 'maxmemory', '0'), '+OK');
  await untilWhole(scene, [0, 1, 2]);
  assert.equal(await scene.judge(1), undefined);
});

scenario('a member that was only cut off keeps its weight if it is back before its slots have moved', async (seed) => {
  const scene = await open(seed, 4);
  scene.count(1, ['a', 'b'], 200);
  await scene.steer(1, 'LIMIT', '2kb');
  // It is the rebalancer, and must not take the others for dead.
  const id = idAt(scene, 0);
  scene.stage.isolate(0, 'both');
  await until(scene, 'it is drained', () => weightAt(scene, 1, id) === 0);
  scene.stage.network.mendAll();
  await untilLogged(scene, /is alive, and keeps its weight/);
  await scene.steer(1, 'LIMIT', '0');
  await scene.untilIdle(1);
  await untilWhole(scene, [0, 1, 2, 3]);
  assert.equal(await scene.judge(0), undefined);
});
