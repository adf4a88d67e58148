/** A founder that starts on an empty disk must not serve a second cluster beside the one that it belonged to. */

import assert from 'node:assert/strict';
import { archiveModule } from '../../../src/features/archive/module.ts';
import { must } from '../../../src/util/assert.ts';
import { idAt, isReady, LONG_ENOUGH_MS, topologyAt, until, untilLogged, untilWhole, wipe } from './healing-scene.ts';
import { RebalanceScene } from './rebalance-scene.ts';
import { scenario } from './scenario.ts';
import { argumentsOf, machineName } from './setting.ts';

const THREE = [0, 1, 2];
const SETTING = { nodes: 3, replicas: 3, appendfsync: 'everysec', requestTimeoutMs: 5_000, copyThreshold: 1 << 20 };

/** The first machine has no `join`, as in the manual. */
async function open(seed: number, directives: Record<string, string> = {}): Promise<RebalanceScene> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 0, keys: 20 });
  assert.equal(await scene.stage.ask(0, 'SET', 'balance', '100'), '+OK');
  scene.machine(0).args = argumentsOf({ ...SETTING, index: 0, seeds: [], directives });
  return scene;
}

/** Keeps the members' calls from the founder, as if they were down. */
async function unnoticed(scene: RebalanceScene, meanwhile: () => Promise<void>): Promise<void> {
  for (const index of [1, 2]) scene.machine(index).pause();
  await meanwhile();
  for (const index of [1, 2]) scene.machine(index).resume();
}

async function restart(scene: RebalanceScene): Promise<void> {
  scene.machine(0).end('killed');
  scene.machine(0).start();
  await until(scene, 'it serves', () => isReady(scene.machine(0)));
}

async function untilRefusing(scene: RebalanceScene, index: number, reason: RegExp): Promise<void> {
  await until(scene, `it says ${reason}`, () => reason.test(scene.machine(index).node?.whyNotReady() ?? ''));
  assert.match(String(await scene.stage.ask(index, 'GET', 'balance')), /^-CLUSTERDOWN .*To repair this/);
}

async function startArchive({ stage }: RebalanceScene, index: number): Promise<void> {
  assert.equal(await stage.ask(index, 'KV.ARCHIVE', 'START', '7', 'archiver'), ':0');
  assert.equal(await stage.ask(index, 'INCR', 'balance'), ':101');
}

/** Returns the machines that keep their WAL for an archive. */
function retaining(scene: RebalanceScene): number[] {
  return THREE.filter((index) => scene.machine(index).node?.modules.partsOf(archiveModule)?.recorder.isOn);
}

scenario('an empty founder joins its former cluster, and replaces its former self', async (seed) => {
  const scene = await open(seed);
  scene.count(1, ['a', 'b'], 50);
  const { clusterId } = topologyAt(scene, 1);
  wipe(scene, 0);
  await untilLogged(scene, /founded a cluster/);
  await untilWhole(scene, THREE);
  assert.equal(topologyAt(scene, 0).clusterId, clusterId);
  assert.equal(await scene.stage.ask(0, 'INCR', 'balance'), ':101');
  assert.equal(await scene.judge(0), undefined);
});

scenario('one that has taken a write keeps it and serves nothing, and its own disk can come back', async (seed) => {
  const scene = await open(seed);
  const founder = scene.machine(0);
  const old = { id: idAt(scene, 0), disk: founder.disk };
  await unnoticed(scene, async () => {
    wipe(scene, 0);
    await until(scene, 'it serves', () => isReady(founder));
    assert.equal(await scene.stage.ask(0, 'SET', 'stray', '1'), '+OK');
    await scene.stage.loop.advance(LONG_ENOUGH_MS);
    await restart(scene);
  });
  await untilRefusing(scene, 0, new RegExp(`is the member ${old.id} .*it has taken writes`));
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  assert.match(String(await scene.stage.ask(0, 'SET', 'stray', '2')), /^-CLUSTERDOWN/);
  assert.match(String(await scene.stage.ask(0, 'PSYNC', '?', '-1')), /^-CLUSTERDOWN/);
  assert.match(String(await scene.stage.ask(0, 'INFO', 'founding')), /address_claimed:1/);
  assert.equal(must(founder.node, 'it runs').server.keyspace.size(0), 1);
  assert.equal(await scene.stage.ask(1, 'INCR', 'balance'), ':101');
  founder.end('killed');
  founder.mount(old.disk);
  founder.start();
  await untilWhole(scene, THREE);
  assert.equal(await scene.stage.ask(0, 'INCR', 'balance'), ':102');
});

scenario('it serves as a cluster of its own once the other has removed the member', async (seed) => {
  const scene = await open(seed, { 'data-centre': 'elsewhere' });
  const old = wipe(scene, 0);
  await untilRefusing(scene, 0, /does not announce that member's host and data centre/);
  assert.equal(await scene.stage.ask(1, 'CLUSTER', 'FORGET', old.id), '+OK');
  await restart(scene);
  await scene.stage.loop.advance(LONG_ENOUGH_MS);
  assert.equal(await scene.stage.ask(0, 'INCR', 'balance'), ':1');
});

scenario('a founder that had keys before it founded its cluster goes on serving', async (seed) => {
  const scene = await open(seed);
  const founder = scene.machine(0);
  const { args } = founder;
  await unnoticed(scene, async () => {
    founder.args = argumentsOf({ ...SETTING, nodes: 1, index: 0, seeds: [] });
    wipe(scene, 0);
    await until(scene, 'it serves', () => isReady(founder));
    assert.equal(await scene.stage.ask(0, 'SET', 'balance', '7'), '+OK');
    founder.args = args;
    await restart(scene);
  });
  await untilLogged(scene, /another cluster lists this node's address/);
  assert.ok(isReady(founder));
  assert.equal(await scene.stage.ask(0, 'INCR', 'balance'), ':8');
});

scenario('a second empty node that has joined the founder stops serving too', async (seed) => {
  const scene = await open(seed);
  scene.machine(1).args = argumentsOf({ ...SETTING, index: 1, seeds: [machineName(0)] });
  scene.machine(2).pause();
  for (const index of [0, 1]) wipe(scene, index);
  await scene.join([0, 1], 2);
  scene.machine(2).resume();
  await untilRefusing(scene, 0, /other nodes have joined it/);
  await untilRefusing(scene, 1, /has founded this cluster with an empty dir/);
});

scenario('a node that joins an empty founder keeps no WAL for the archive of its former cluster', async (seed) => {
  const scene = await open(seed);
  await startArchive(scene, 2);
  scene.machine(1).args = argumentsOf({ ...SETTING, index: 1, seeds: [machineName(0)] });
  scene.machine(0).end('killed');
  wipe(scene, 1);
  // The remaining member calls it while it waits for the founder.
  await scene.stage.loop.advance(3_000);
  scene.machine(2).pause();
  scene.machine(0).loseDisk();
  scene.machine(0).start();
  await scene.join([0, 1], 2);
  await scene.stage.loop.advance(1_000);
  assert.deepEqual(retaining(scene), [2]);
});

scenario('an empty founder keeps its WAL for the archive as soon as it has joined its former cluster', async (seed) => {
  const scene = await open(seed);
  await startArchive(scene, 2);
  const { clusterId } = topologyAt(scene, 1);
  wipe(scene, 0);
  const keeper = () => scene.machine(0).node?.modules.partsOf(archiveModule)?.kernel.cluster?.keeper;
  await until(scene, 'it has joined', () => keeper()?.clusterId === clusterId);
  assert.deepEqual(retaining(scene), [0, 2]);
});
