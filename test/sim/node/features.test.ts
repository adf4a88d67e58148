/** The one-way switch for stored formats (src/keyspace/rows/features.ts). */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { Engine } from '../../../src/engine/engine.ts';
import type { Features } from '../../../src/keyspace/rows/features.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

function featuresOf(stage: Stage, index: number): Features {
  return must(stage.machines[index]?.node, 'the node is running').server.keyspace.features;
}

/** Three nodes that have all announced their capabilities to one another. */
async function open(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed });
  await stage.loop.advance(1_000);
  return stage;
}

async function start(stage: Stage, index: number): Promise<void> {
  stage.machines[index]?.start();
  await stage.until(() => stage.machines[index]?.node !== undefined, 'the node serves again', 1);
}

scenario('a feature is switched on while a member is down, which learns of it later', async (seed) => {
  const stage = await open(seed);
  stage.machines[2]?.end('killed');
  await stage.loop.advance(1_000);
  const enabled = [featuresOf(stage, 0).enable('json'), featuresOf(stage, 1).enable('search')];
  assert.deepEqual(await stage.loop.settle(Promise.all(enabled)), [undefined, undefined]);
  await start(stage, 2);
  const isEverywhere = (): boolean =>
    [0, 1, 2].every((index) => featuresOf(stage, index).names.join() === 'json,search');
  await stage.until(isEverywhere, 'every member has stored both features', 10);
  assert.deepEqual(stage.violations, []);
});

scenario('a feature stays off without a majority of the voters, and then makes no writer wait', async (seed) => {
  const stage = await open(seed);
  const features = featuresOf(stage, 0);
  stage.isolate(0, 'both');
  assert.match((await stage.loop.settle(features.enable('json'))) ?? 'it is on', /too few voters/);
  assert.match(features.refusal('json') ?? 'it is on', /too few voters/);
  stage.network.mendAll();
  await stage.until(() => features.refusal('json') === undefined, 'an attempt in the background succeeds', 100);
  assert.deepEqual(stage.violations, []);
});

scenario('an engine gets its new formats when it asks, unless a member has preserve-downgrade', async (seed) => {
  const stage = await open(seed);
  const formats = stage.machines.map(({ node }) => {
    const store = node?.server.keyspace.store;
    assert.ok(store instanceof Engine);
    return store.formats;
  });
  featuresOf(stage, 0).isHeld = true;
  assert.equal(formats[0]?.request(), false);
  // Gossip has not yet told this member.
  assert.equal(formats[1]?.request(), false);
  await stage.loop.advance(2_000);
  assert.ok(formats.every(({ isOn }) => !isOn));
  assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'preserve-downgrade', 'no'), '+OK');
  assert.equal(formats[1]?.request(), false);
  await stage.until(() => formats.every(({ isOn }) => isOn), 'every engine may write them', 10);
  assert.deepEqual(stage.violations, []);
});

scenario('preserve-downgrade of one member counts from CONFIG SET on, and while that member is down', async (seed) => {
  const stage = await open(seed);
  const hold = (index: number, value: string): Promise<unknown> =>
    stage.ask(index, 'CONFIG', 'SET', 'preserve-downgrade', value);
  const write = async (): Promise<string> => String(await stage.ask(0, 'JSON.SET', 'doc', '$', '1'));
  await hold(2, 'yes');
  assert.match(await write(), /preserve-downgrade is set on the member/);
  await stage.loop.advance(2_000);
  stage.machines[2]?.end('killed');
  assert.match(await write(), /preserve-downgrade is set on the member/);
  stage.machines[0]?.end('killed');
  await start(stage, 0);
  await stage.loop.advance(5_000);
  assert.match(await write(), /json cannot be switched on yet/);
  // It returns without the setting.
  await start(stage, 2);
  await hold(1, 'yes');
  await stage.loop.advance(3_000);
  assert.deepEqual(featuresOf(stage, 2).names, []);
  await hold(1, 'no');
  assert.equal(await write(), '+OK');
  assert.deepEqual(stage.violations, []);
});
