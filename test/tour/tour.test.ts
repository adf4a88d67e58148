/**
 * Uses every feature once, on a standalone server and on three real nodes. It shows that the parts are connected, and
 * leaves the details to each feature's own tests. A new group of commands or KV.* command fails here until it has a stop.
 */

import assert from 'node:assert/strict';
import { after, afterEach, before, describe, test } from 'node:test';
import { needs } from '../support/programs.ts';
import { APPLICATION_STOPS } from './application-stops.ts';
import { migrateFromRedis, OPERATOR_STOPS } from './operator-stops.ts';
import { Tour } from './tour.ts';

/** Only nodes and tools send these, except for the last two, which are for emergencies. test/docs/ runs an example of each. */
const WITHOUT_STOP =
  /^kv\.(?:archive|backup|restore|xrestore|vrestore|deliver|delolder|changeread|followerread|linkread|linkwrite|kill|forgetcentre)$/;

const STOP_TIMEOUT_MS = 90_000;

/** Returns the groups of COMMAND DOCS, and the KV.* commands, that the tour has not used. */
async function unvisited(tour: Tour): Promise<string[]> {
  const docs = (await (await tour.connect()).call('COMMAND', 'DOCS')) as (string | string[])[];
  const commands = docs.flatMap((fields, i) => {
    if (typeof fields === 'string') return [];
    const name = String(docs[i - 1]).toLowerCase();
    return { name, feature: name.startsWith('kv.') ? name : String(fields[fields.indexOf('group') + 1]) };
  });
  const features = new Set(commands.map(({ feature }) => feature));
  assert.ok(features.has('stream') && features.has('kv.level'));
  for (const { name, feature } of commands)
    if (tour.sent.has(name) || WITHOUT_STOP.test(name)) features.delete(feature);
  return [...features];
}

for (const nodes of [1, 3]) {
  describe(nodes === 1 ? 'one node' : 'three nodes', () => {
    let tour: Tour;
    before(async () => {
      tour = await Tour.start(nodes);
    });
    afterEach(() => tour.disconnect());
    after(() => tour.cluster.destroy());

    test('migration from Redis', needs('redis-server'), () => migrateFromRedis(tour));
    for (const [feature, visit] of Object.entries({ ...APPLICATION_STOPS, ...OPERATOR_STOPS }))
      test(feature, { timeout: STOP_TIMEOUT_MS }, () => visit(tour));
    test('no group of commands and no KV.* command lacks a stop', async () =>
      assert.deepEqual(await unvisited(tour), []));
  });
}
