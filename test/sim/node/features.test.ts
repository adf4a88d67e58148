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

scenario('an engine gets its new formats when it asks, unless preserve-downgrade is set', async (seed) => {
  const stage = await open(seed);
  const formats = stage.machines.map(({ node }) => {
    const store = node?.server.keyspace.store;
    assert.ok(store instanceof Engine);
    return store.formats;
  });
  featuresOf(stage, 0).isHeld = true;
  assert.equal(formats[0]?.request(), false);
  await stage.loop.advance(1_000);
  assert.equal(formats[1]?.request(), false);
  await stage.until(() => formats.every(({ isOn }) => isOn), 'every engine may write them', 10);
  assert.deepEqual(stage.violations, []);
});
