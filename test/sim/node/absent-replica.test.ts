/** While one replica of three is away, the other two work as before. */

import assert from 'node:assert/strict';
import { countOf, trafficDuring } from '../scale/traffic.ts';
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
