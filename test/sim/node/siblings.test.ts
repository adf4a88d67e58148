/** Writes of siblings without a majority: directed scenarios, and a fixed part of `npm run suite -- sim:siblings`. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { must } from '../../../src/util/assert.ts';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import { type Versions, versionsOf } from '../../support/sibling-history.ts';
import { deletedRows, purge } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { siblingMutants } from './sibling-mutants.ts';
import { heal, pendingKeys, replyOf } from './sibling-scene.ts';
import { Stage } from './stage.ts';
import { long } from '../../support/long-tests.ts';

/** Until members see who is away. */
const NOTICED_MS = 2_000;

async function open(nodes: number, seed: number): Promise<Stage> {
  const stage = (await Stage.open({ nodes, seed })).withFastDisks();
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'siblings'), '+OK');
  await stage.loop.advance(1_000);
  return stage;
}

async function cutOff(stage: Stage, index: number): Promise<void> {
  stage.isolate(index, 'both');
  await stage.loop.advance(NOTICED_MS);
}

async function read(stage: Stage, index: number, key: string, level = 'one'): Promise<Versions> {
  const reply = await stage.ask(index, 'KV.WITH', level, 'KV.GET', key);
  return must(versionsOf(replyOf(reply)), `KV.GET answers ${reply}`);
}

/** Returns the new context. */
async function write(stage: Stage, index: number, key: string, context: string, value: string): Promise<string> {
  const reply = await stage.ask(index, 'KV.WITH', 'one', 'KV.SET', key, context, value);
  assert.match(reply ?? '', /^\$/);
  return replyOf(reply) as string;
}

async function expectEverywhere(stage: Stage, key: string, values: readonly string[]): Promise<void> {
  for (const index of stage.machines.keys())
    assert.deepEqual((await read(stage, index, key, 'quorum')).values.toSorted(), values, key);
  assert.deepEqual(stage.violations, []);
}

async function restart(stage: Stage, machine: Machine): Promise<void> {
  machine.end('power cut');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'the node serves', 100);
}

scenario(
  'an isolated node that is no replica takes writes, shows them, and delivers them after a restart',
  async (seed) => {
    const stage = await open(5, seed);
    const names = Array.from({ length: 100 }, (_, i) => `cart:${i}`);
    const [key, carried, deleted] = names.filter((each) => !stage.replicasOf(each).includes(0)) as [
      string,
      string,
      string,
    ];
    const old = replyOf(await stage.ask(1, 'KV.SET', key, '', 'old')) as string;
    await cutOff(stage, 0);
    let context = old;
    for (const value of ['a', 'b', 'left']) context = await write(stage, 0, key, context, value);
    await write(stage, 1, key, old, 'right');
    assert.match((await stage.ask(0, 'KV.SET', key, '', 'refused')) ?? '', /^-NOQUORUM/);
    // These contexts are used at another node before their writes have been merged.
    await write(stage, 0, carried, '', 'unseen');
    await write(stage, 1, carried, await write(stage, 0, carried, '', 'seen'), 'successor');
    assert.equal(await stage.ask(1, 'KV.DEL', deleted, await write(stage, 0, deleted, '', 'gone')), ':0');
    await restart(stage, stage.machines[0] as Machine);
    assert.deepEqual((await read(stage, 0, key)).values, ['left']);
    assert.equal(await stage.ask(0, 'KV.WITH', 'available', 'MGET', key), '[$left]');
    await write(stage, 0, key, '', 'restarted');
    assert.match((await stage.ask(0, 'INFO')) ?? '', /pending_sibling_keys:3\r/);
    await purge(stage, stage.machines.slice(1));
    await heal(stage);
    await expectEverywhere(stage, key, ['left', 'restarted', 'right']);
    await expectEverywhere(stage, carried, ['successor', 'unseen']);
    await expectEverywhere(stage, deleted, []);
    assert.equal(await stage.ask(0, 'DBSIZE'), ':2');
  },
);

scenario('a pending write survives DEL, but not FLUSHDB or another type; limits hold in a partition', async (seed) => {
  const stage = await open(3, seed);
  const inDatabase = (index: number, ...words: string[]) => stage.askAll(index, [['SELECT', '1'], words]);
  assert.equal(await stage.ask(1, 'SET', 'cart:del', 'old'), '+OK');
  assert.equal(await inDatabase(1, 'SET', 'cart:flush', 'old'), '+OK');
  await cutOff(stage, 0);
  for (const key of ['cart:del', 'cart:hash']) await write(stage, 0, key, '', 'kept');
  await inDatabase(0, 'KV.WITH', 'one', 'KV.SET', 'cart:flush', '', 'before');
  await stage.loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(1, 'DEL', 'cart:del'), ':1');
  assert.equal(await stage.ask(1, 'HSET', 'cart:hash', 'f', 'v'), ':1');
  assert.equal(await inDatabase(1, 'FLUSHDB'), '+OK');
  await stage.loop.advance(NOTICED_MS);
  await inDatabase(0, 'KV.WITH', 'one', 'KV.SET', 'cart:flush', '', 'after');
  const blind = Array.from({ length: 101 }, (_, i) => ['KV.WITH', 'one', 'KV.SET', 'cart:many', '', `v${i}`]);
  assert.match((await stage.askAll(0, blind)) ?? '', /^-ERR this key already has 100/);
  await write(stage, 1, 'cart:many', '', 'one more');
  await heal(stage);
  await expectEverywhere(stage, 'cart:del', ['kept']);
  assert.match((await inDatabase(2, 'KV.GET', 'cart:flush')) ?? '', /\[\$after\]/);
  assert.equal(await stage.ask(2, 'HGET', 'cart:hash', 'f'), '$v');
  assert.equal((await stage.ask(0, 'KV.LEDGER'))?.match(/\$pending/g)?.length, 2);
  const { context, values } = await read(stage, 2, 'cart:many', 'quorum');
  assert.equal(values.length, 101);
  await write(stage, 2, 'cart:many', context, 'merged');
  await expectEverywhere(stage, 'cart:many', ['merged']);
});

scenario('a restored copy delivers its writes again, and brings nothing back, even after a purge', async (seed) => {
  const stage = await open(3, seed);
  const machine = stage.machines[0] as Machine;
  const keys = ['cart:purged', 'cart:deleted', 'cart:expired', 'cart:replaced'];
  await cutOff(stage, 0);
  for (const key of keys) await write(stage, 0, key, '', 'old');
  const image = machine.disk.image();
  await heal(stage);
  assert.equal(await stage.ask(1, 'DEL', 'cart:purged'), ':1');
  await purge(stage);
  assert.deepEqual(stage.machines.map(deletedRows), [0, 0, 0]);
  assert.equal(await stage.ask(1, 'DEL', 'cart:deleted'), ':1');
  assert.equal(await stage.ask(1, 'PEXPIRE', 'cart:expired', '10'), ':1');
  await write(stage, 0, 'cart:replaced', (await read(stage, 0, 'cart:replaced', 'quorum')).context, 'new');
  machine.end('power cut');
  machine.restore(image);
  stage.isolate(0, 'both');
  await restart(stage, machine);
  assert.equal(pendingKeys(machine), keys.length);
  await write(stage, 0, 'cart:replaced', '', 'concurrent');
  await heal(stage);
  for (const key of keys) await expectEverywhere(stage, key, key === 'cart:replaced' ? ['concurrent', 'new'] : []);
});

const main = fileURLToPath(new URL('sibling-main.js', import.meta.url));
for (const [name, { seed }] of Object.entries(siblingMutants)) {
  void test(`the wrong product ${name} is caught`, long(), () => {
    const { stdout } = spawnSync(
      process.execPath,
      [...SIMULATION_FLAGS, main, '--mutant', name, '--seed', String(seed)],
      {
        encoding: 'utf8',
      },
    );
    assert.match(stdout, /^seed \d+ fails:\n {2}cart:/m);
  });
}

scenario('a value sorts after one whose dot is ahead of the version of its row', async (seed) => {
  const stage = await open(3, seed);
  // Such a dot is issued some time after the ballot, by a node whose clock is ahead.
  let aheadMs = 200;
  for (const { node } of stage.machines) {
    const { levelRunner } = must(node?.server.rows, 'a cluster');
    const newVersion = levelRunner.newVersion.bind(levelRunner);
    levelRunner.newVersion = () => {
      const { stamp, actor } = newVersion();
      return { stamp: stamp + aheadMs * STAMPS_PER_MS, actor };
    };
  }
  await stage.ask(0, 'KV.SET', 'cart:1', '', 'apples');
  aheadMs = 0;
  await stage.ask(1, 'KV.SET', 'cart:1', '', 'pears');
  assert.deepEqual((await read(stage, 2, 'cart:1', 'quorum')).values, ['pears', 'apples']);
});
