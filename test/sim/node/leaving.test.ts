/** The acknowledged writes that only one node has survive its removal from the cluster, and reach a backup. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { runTool } from './cluster-tool.ts';
import { addressOf, RebalanceScene } from './rebalance-scene.ts';
import { scenario } from './scenario.ts';
import { machineName } from './setting.ts';
import type { Stage } from './stage.ts';

const LEAVER = 2;

/** Until members see who is away. */
const NOTICED_MS = 2_000;

async function openDrained(seed: number): Promise<RebalanceScene> {
  const scene = await RebalanceScene.open({ seed, nodes: 3, later: 0, keys: 0 });
  assert.equal(await scene.stage.ask(1, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'), '+OK');
  assert.match(await runTool(scene, 'drain', addressOf(LEAVER), '--replicas', '2'), /^0: /);
  return scene;
}

/** The two writes that a node can acknowledge on its own. */
function writesOf(name: string): string[][] {
  return [
    ['KV.WITH', 'one', 'KV.SET', `cart:${name}`, '', 'v'],
    ['KV.WITH', 'available', 'SET', `plain:${name}`, 'v'],
  ];
}

/** Returns the keys of the writes that the leaving node has acknowledged. */
async function write(stage: Stage, name: string): Promise<string[]> {
  const writes = writesOf(name);
  const replies = await Promise.all(writes.map((words) => stage.begin(LEAVER, ...words)));
  return writes.flatMap((words, i) => (/^[$+]/.test(replies[i] ?? '') ? [words[3] as string] : []));
}

async function writeCutOff(stage: Stage, name: string): Promise<string[]> {
  stage.isolate(LEAVER, 'both');
  await stage.loop.advance(NOTICED_MS);
  return stage.loop.settle(write(stage, name));
}

async function expectKept(stage: Stage, keys: readonly string[]): Promise<void> {
  for (const key of keys) assert.equal(await stage.ask(0, 'KV.WITH', 'all', 'GET', key), '$v', key);
}

async function idOfLeaver(stage: Stage): Promise<string> {
  return ((await stage.ask(LEAVER, 'CLUSTER', 'MYID')) ?? '').slice(1);
}

scenario('kvorum cluster remove loses no write of clients that stay at a node which is cut off', async (seed) => {
  const scene = await openDrained(seed);
  const { stage } = scene;
  await writeCutOff(stage, 'first');
  stage.network.mendAll();
  await stage.loop.advance(NOTICED_MS);
  // The node has nothing to deliver when the tool asks it, and the others take it for dead.
  stage.isolate(LEAVER, 'both');
  await stage.loop.advance(NOTICED_MS);
  assert.match(await runTool(scene, 'remove', addressOf(LEAVER)), /^0: .*removed/s);
  const acknowledged = await stage.loop.settle(write(stage, 'late'));
  scene.machine(LEAVER).end('killed');
  await expectKept(stage, ['cart:first', 'plain:first', ...acknowledged]);
});

scenario('CLUSTER FORGET of a running node waits for the writes that only it has', async (seed) => {
  const scene = await openDrained(seed);
  const { stage } = scene;
  const id = await idOfLeaver(stage);
  stage.isolate(LEAVER, 'both');
  await stage.loop.advance(NOTICED_MS);
  const backlog = Promise.all(Array.from({ length: 150 }, (_, i) => write(stage, String(i))));
  const acknowledged = (await stage.loop.settle(backlog)).flat();
  assert.equal(acknowledged.length, 300);
  // Without the second replica, the node cannot merge its pending writes.
  scene.machine(1).end('killed');
  stage.network.mendAll();
  await stage.loop.advance(NOTICED_MS);
  // The operator's client gives up before the command does.
  assert.equal(await stage.ask(0, 'CLUSTER', 'FORGET', id), undefined);
  assert.equal(stage.members(0), 3);
  scene.machine(1).start();
  await stage.until(() => scene.machine(1).node !== undefined, 'the replica serves', 100);
  void stage.begin(0, 'CLUSTER', 'FORGET', id);
  await stage.until(() => stage.members(0) === 2, 'the node is removed');
  scene.machine(LEAVER).end('killed');
  await expectKept(stage, acknowledged);
});

scenario('a node keeps its promise across a power cut, until it is given a weight again', async (seed) => {
  const scene = await openDrained(seed);
  const { stage } = scene;
  const machine = scene.machine(LEAVER);
  assert.equal(await stage.ask(LEAVER, 'KV.REBALANCE', 'LEAVE'), ':0');
  assert.equal((await stage.loop.settle(write(stage, 'with a majority'))).length, 2);
  machine.end('power cut');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'the node serves', 100);
  assert.deepEqual(await writeCutOff(stage, 'refused'), []);
  stage.network.mendAll();
  await stage.loop.advance(NOTICED_MS);
  assert.match(await runTool(scene, 'add', addressOf(LEAVER)), /^0: /);
  assert.deepEqual(await writeCutOff(stage, 'again'), ['cart:again', 'plain:again']);
});

scenario('a node keeps what it has delivered until all nodes have fixed the moment of a backup', async (seed) => {
  const { stage } = await openDrained(seed);
  assert.equal((await writeCutOff(stage, 'held')).length, 2);
  assert.equal(await stage.ask(LEAVER, 'KV.BACKUP', 'HOLD', '5000'), '+OK');
  stage.network.mendAll();
  await stage.loop.advance(4_000);
  await expectKept(stage, ['cart:held', 'plain:held']);
  assert.equal(await stage.ask(LEAVER, 'KV.REBALANCE', 'LEAVE'), ':2');
  await stage.ask(LEAVER, 'KV.BACKUP', 'RELEASE');
  await stage.loop.advance(100);
  assert.equal(await stage.ask(LEAVER, 'KV.REBALANCE', 'LEAVE'), ':0');
});

scenario('a node that is forgotten while it looks for the outcome of a write does not repeat it', async (seed) => {
  const { stage } = await openDrained(seed);
  const { network, loop } = stage;
  const id = await idOfLeaver(stage);
  const hostOf = (index: number) => must(network.hostOf(machineName(index)), 'a host');
  stage.isolate(LEAVER, 'in');
  const reply = stage.begin(LEAVER, 'INCR', 'counter');
  await loop.advance(50);
  for (const other of [0, 1]) network.resetBetween(hostOf(LEAVER), hostOf(other));
  network.mendAll();
  await loop.advance(150);
  assert.equal(await stage.ask(0, 'CLUSTER', 'FORGET', id), '+OK');
  assert.equal(await loop.settle(reply), ':1');
  assert.equal(await stage.ask(0, 'GET', 'counter'), '$1');
});
