/** A node that returns empty takes the place of its former self. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { runTool } from './cluster-tool.ts';
import {
  idAt,
  isReady,
  LONG_ENOUGH_MS,
  topologyAt,
  until,
  untilLogged,
  untilWhole,
  weightAt,
  wipe,
} from './healing-scene.ts';
import { memberOf } from './inside.ts';
import { deletedRows, purge } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';
import { longScenario, scenario } from './scenario.ts';
import { argumentsOf, machineName } from './setting.ts';

const KEYS = 200;
const [THREE, FIVE] = [
  [0, 1, 2],
  [0, 1, 2, 3, 4],
];

function open(seed: number, nodes: number, later = 0): Promise<RebalanceScene> {
  return RebalanceScene.open({ seed, nodes, later, keys: KEYS });
}

function storedKeys({ node }: Machine): number {
  return must(node, 'it serves').server.keyspace.state.counts.total(0);
}

/** Returns the hosts of each slot's replicas. */
function placementAt(scene: RebalanceScene, index: number): string[] {
  const { members, slots } = topologyAt(scene, index);
  const hostOf = (id: number): string => members.find((member) => member.id === id)?.host ?? '';
  return slots.map(({ replicas }) => replicas.current.map(hostOf).sort().join());
}

/** Adds a machine at an address of its own. It is not started yet. */
function addMachine(scene: RebalanceScene, directives: Record<string, string>, from?: Machine): Machine {
  const index = scene.stage.machines.length;
  const setting = { index, nodes: 3, replicas: 3, appendfsync: 'everysec', requestTimeoutMs: 5_000 };
  const args = argumentsOf({ ...setting, copyThreshold: 1 << 20, seeds: [machineName(1)], directives });
  return scene.stage.addMachine({ name: machineName(index), args, image: from?.disk.image() });
}

scenario('a node that returns empty is ready only when it is full, and then any other may stop', async (seed) => {
  const scene = await open(seed, 3);
  scene.count(1, ['a', 'b'], 50);
  await scene.steer(1, 'LIMIT', '20kb');
  // The first machine is the rebalancer.
  const old = wipe(scene, 0);
  await until(scene, 'it is ready', () => isReady(scene.machine(0)));
  assert.equal(storedKeys(scene.machine(0)), KEYS + 2);
  scene.machine(2).end('killed');
  assert.equal(await scene.judge(0), undefined);
  await until(scene, 'the old member is gone', () => weightAt(scene, 1, old.id) === undefined);
  assert.deepEqual(topologyAt(scene, 1).features, ['steering']);
});

scenario(
  'it gets exactly the slots of its former self, with the weight and rack that an operator has set',
  async (seed) => {
    const scene = await open(seed, 5);
    const racks = ['a', 'b', 'c', 'a', 'b'].flatMap((rack, index) => ['RACK', addressOf(index), rack]);
    await scene.steer(1, 'APPLY', ...racks, 'WEIGHT', addressOf(3), '2');
    await scene.untilIdle(1);
    const before = placementAt(scene, 1);
    // The new node learns nothing from gossip about a member that is dead already.
    scene.machine(3).pause();
    await untilLogged(scene, /a member is down/);
    wipe(scene, 3);
    await untilWhole(scene, FIVE);
    assert.deepEqual(placementAt(scene, 1), before);
    scene.machine(3).end('killed');
    scene.machine(3).start();
    await scene.stage.loop.advance(3_000);
    const { weight, rack } = must(topologyAt(scene, 1).members.at(-1), 'a member');
    assert.deepEqual({ weight, rack }, { weight: 2, rack: 'a' });
    assert.equal(await scene.judge(3), undefined);
  },
);

scenario('it goes on after a restart and a pause, and keeps the way back to an earlier release open', async (seed) => {
  const scene = await open(seed, 5);
  await scene.steer(1, 'LIMIT', '10kb');
  await scene.steer(1, 'PAUSE');
  assert.equal(await scene.stage.ask(1, 'CONFIG', 'SET', 'preserve-downgrade', 'yes'), '+OK');
  const old = wipe(scene, 4);
  await untilLogged(scene, /cannot replace a dead member yet.*rebalancing is paused/);
  await scene.steer(1, 'RESUME');
  await until(scene, 'it has some keys', () => storedKeys(scene.machine(4)) > 0);
  scene.machine(4).end('killed');
  await scene.steer(1, 'PAUSE');
  await scene.join([4], 6);
  await scene.stage.loop.advance(3_000);
  assert.match(scene.machine(4).node?.whyNotReady() ?? '', new RegExp(`yet to replace the member ${old.id}`));
  await scene.steer(1, 'RESUME');
  await untilWhole(scene, FIVE);
  assert.deepEqual(topologyAt(scene, 1).features, ['steering']);
  assert.equal(await scene.judge(4), undefined);
});

scenario('the commands for the old member still succeed, and none hits the new one by surprise', async (seed) => {
  const scene = await open(seed, 5);
  const { stage } = scene;
  const old = wipe(scene, 4);
  await untilWhole(scene, FIVE);
  const address = addressOf(4);
  for (const verb of ['remove', 'drain'])
    assert.match(await runTool(scene, verb, address), new RegExp(`^1: .*is a new node.*cluster remove ${old.id}`));
  await scene.steer(0, 'APPLY', 'WEIGHT', old.id, '0');
  const never = 'f'.repeat(40);
  for (const words of [
    `CLUSTER FORGET ${never}`,
    `KV.REBALANCE PLAN WEIGHT ${never} 0`,
    `KV.REBALANCE APPLY WEIGHT ${old.id} 1`,
  ])
    assert.match((await stage.ask(0, ...words.split(' '))) ?? '', /^-ERR Unknown node/);
  for (const words of [`replace ${address} ${address}`, `replace ${old.id} ${address}`, `remove ${old.id}`])
    assert.match(await runTool(scene, ...words.split(' ')), /^0: the cluster has already replaced/);
  assert.equal(await stage.ask(2, 'CLUSTER', 'FORGET', old.id), '+OK');
  assert.equal(weightAt(scene, 1, idAt(scene, 4)), 1);
  assert.match(await runTool(scene, 'remove', address), /^0: .*removed/s);
  assert.equal(await scene.judge(1), undefined);
});

scenario('kvorum cluster replace succeeds while the node is replacing its former self', async (seed) => {
  const scene = await open(seed, 3);
  await scene.steer(1, 'LIMIT', '20kb');
  const old = wipe(scene, 2);
  await until(scene, 'the old member is drained', () => weightAt(scene, 1, old.id) === 0);
  assert.match(await runTool(scene, 'replace', old.id, addressOf(2)), /^0: /);
  await untilWhole(scene, THREE);
  assert.equal(await scene.judge(2), undefined);
});

scenario('two empty nodes without a majority get no slots, until one of the old disks is back', async (seed) => {
  const scene = await open(seed, 5);
  const before = placementAt(scene, 0);
  const [first, second] = [wipe(scene, 3), wipe(scene, 4)];
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  await untilLogged(scene, /cannot replace a dead member yet.*slots have no majority without it/);
  assert.deepEqual([weightAt(scene, 0, first.id), weightAt(scene, 0, second.id)], [1, 1]);
  for (const machine of [scene.machine(3), scene.machine(4)])
    assert.deepEqual([isReady(machine), storedKeys(machine)], [false, 0]);
  scene.machine(3).end('killed');
  scene.machine(3).mount(first.disk);
  scene.machine(3).start();
  await untilWhole(scene, FIVE);
  assert.equal(idAt(scene, 3), first.id);
  assert.deepEqual(placementAt(scene, 0), before);
  assert.equal(await scene.judge(4), undefined);
});

scenario('an old disk that returns halfway takes its place back', async (seed) => {
  const scene = await open(seed, 3);
  scene.count(1, ['a', 'b'], 50);
  await scene.steer(1, 'LIMIT', '5kb');
  const old = wipe(scene, 2);
  const machine = scene.machine(2);
  await until(scene, 'some slots have moved', () =>
    topologyAt(scene, 1).slots.some(({ replicas }) => replicas.current.includes(4)),
  );
  machine.end('killed');
  machine.mount(old.disk);
  machine.start();
  await untilWhole(scene, THREE);
  assert.equal(weightAt(scene, 1, old.id), 1);
  assert.equal(await scene.judge(2), undefined);
});

longScenario('an old disk that runs beside its successor, under the same name, does no harm', async (seed) => {
  const scene = await open(seed, 3);
  const { stage } = scene;
  const machine = scene.machine(2);
  // Only the old disk gets this write, as a hint too.
  stage.isolate(2, 'both');
  await stage.loop.advance(2_000);
  assert.equal(await stage.ask(2, 'KV.WITH', 'available', 'SET', 'deleted', 'old'), '+OK');
  await stage.loop.advance(2_000);
  machine.end('killed');
  const zombie = addMachine(scene, { 'cluster-announce-ip': machineName(2) }, machine);
  stage.network.mendAll();
  machine.loseDisk();
  machine.start();
  await untilWhole(scene, THREE);
  assert.equal(
    await stage.askAll(1, [
      ['SET', 'deleted', 'new'],
      ['DEL', 'deleted'],
    ]),
    ':1',
  );
  const members = THREE.map((index) => scene.machine(index));
  await stage.loop.advance(3_000);
  await purge(stage, members);
  assert.deepEqual(members.map(deletedRows), [0, 0, 0]);

  const { epoch } = topologyAt(scene, 1);
  stage.events.length = 0;
  scene.count(1, ['a', 'b'], 50);
  zombie.start();
  await stage.loop.advance(LONG_ENOUGH_MS);
  assert.deepEqual([memberOf(must(zombie.node, 'it serves')), isReady(zombie)], [0, false]);
  assert.equal(topologyAt(scene, 1).epoch, epoch);
  assert.deepEqual(
    stage.events.filter((event) => event.includes('a member is down') && event.includes(idAt(scene, 2))),
    [],
  );
  assert.equal(await stage.ask(0, 'EXISTS', 'deleted'), ':0');
  assert.equal(await scene.judge(2), undefined);
});

longScenario(
  'a stranger that announces the address of a member does not displace it, alive or cut off',
  async (seed) => {
    const scene = await open(seed, 3);
    const { stage } = scene;
    const id = idAt(scene, 2);
    const before = topologyAt(scene, 1).slots;
    const stranger = addMachine(scene, { 'cluster-announce-ip': machineName(2) });
    await scene.join([3], 4);
    await stage.loop.advance(LONG_ENOUGH_MS);
    assert.deepEqual(
      stage.events.filter((event) => event.includes('a member is down') && event.includes(id)),
      [],
    );
    stage.isolate(2, 'both');
    await untilLogged(scene, /cannot replace a dead member yet.*does not lead to this node/);
    stage.network.mendAll();
    await until(scene, 'the member is ready', () => isReady(scene.machine(2)));
    assert.deepEqual([weightAt(scene, 1, id), isReady(stranger)], [1, false]);
    assert.equal(topologyAt(scene, 1).slots, before);
    assert.equal(await scene.judge(2), undefined);
  },
);

scenario('a member that moves to the address of one that is down does not displace it', async (seed) => {
  const scene = await open(seed, 5);
  const id = idAt(scene, 3);
  const [absent, moved] = [scene.machine(3), scene.machine(4)];
  absent.end('killed');
  // After a crash, a disk in another machine would have to recover first.
  moved.stop();
  await until(scene, 'it has stopped', () => !moved.isUp);
  absent.mount(moved.disk);
  absent.start();
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  assert.equal(topologyAt(scene, 1).members.filter(({ host }) => host === absent.name).length, 2);
  assert.deepEqual([weightAt(scene, 1, id), isReady(absent)], [1, true]);
  assert.deepEqual(scene.stage.violations, []);
});

scenario(
  'a member whose address has gone to a new node keeps its weight if it turns up elsewhere in time',
  async (seed) => {
    const scene = await open(seed, 3);
    await scene.steer(1, 'LIMIT', '5kb');
    const id = idAt(scene, 2);
    const machine = scene.machine(2);
    machine.end('killed');
    const moved = addMachine(scene, {}, machine);
    machine.loseDisk();
    machine.start();
    await until(scene, 'the member is drained', () => weightAt(scene, 1, id) === 0);
    moved.start();
    await untilLogged(scene, /is alive, and keeps its weight/);
    await scene.steer(1, 'LIMIT', '0');
    await untilWhole(scene, [0, 1, 2, 3]);
    assert.equal(weightAt(scene, 1, id), 1);
    assert.equal(await scene.judge(3), undefined);
  },
);
