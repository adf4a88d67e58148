/** `kvorum cutover` holds all writes of a Kvorum, or else promotes nothing. */

import assert from 'node:assert/strict';
import { describe, test } from 'node:test';
import { needs } from '../support/programs.ts';
import { startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { assertRefused, cutover, keepCounting, kvorumTool, ownedCluster, startCutover } from './cutover-support.ts';
import { ask, follow, infoOf, owned, startSource } from './replication-support.ts';

describe('kvorum cutover', { ...needs('redis-server'), concurrency: 2 }, () => {
  test('all members of Kvorum are closed and reopened, and none may be down', async (context) => {
    const [cluster, target] = await Promise.all([ownedCluster(context, { nodes: 3 }), owned(context, startKvorum())]);
    const source = cluster.node(0);
    await follow(target, source);
    assertRefused(await cutover(source, target, '--close-with', 'min-replicas'), /Kvorum ignores min-replicas/);
    const counting = await keepCounting(cluster.nodes, 'n');
    assert.match(await cutover(source, target), /1 keys compared, 0 differ\n[^]*exit 0$/);
    assert.equal(await ask(target, 'GET', 'n'), await counting.stop());
    assert.match(await kvorumTool('status', source), /PROBLEM writes wait at \S+, \S+, \S+ because[^]*exit 1$/);
    assert.match(await cutover('--reopen', cluster.node(1)), /^(?:\S+ is open to writes\n){3}exit 0$/);
    for (const node of cluster.nodes) assert.equal(await ask(node, 'SET', 'k', 1), 'OK');

    await follow(target, source);
    await cluster.node(2).kill();
    await until('the member is missed', async () => /dead|suspect/.test(String(await ask(source, 'KV.MEMBERS'))));
    assertRefused(await cutover(source, target), /the member \S+ is down/);
  });

  test('the follower is not promoted if Kvorum was reopened meanwhile', async (context) => {
    const [redis, kvorum] = await Promise.all([owned(context, startSource()), owned(context, startKvorum())]);
    // Comparing so many keys leaves time to reopen the source.
    await ask(kvorum, 'MSET', ...Array.from({ length: 40_000 }, (_, i) => i));
    await follow(redis, kvorum);
    const run = startCutover(kvorum, redis);
    await run.untilPrinted('the lag is 0');
    await ask(kvorum, 'CLIENT', 'UNPAUSE');
    assert.match(await run.ended, /was reopened to writes during the cut-over\nThe target was not promoted/);
    assert.equal((await infoOf(redis))['role'], 'slave');
  });

  test('a linked centre is not closed', async (context) => {
    const centre = (name: string): ReturnType<typeof owned> =>
      owned(context, startKvorum({ flags: ['--data-centre', name, '--link-secret', 'for-centres'] }));
    const [east, west, redis] = await Promise.all([centre('east'), centre('west'), owned(context, startSource())]);
    await ask(east, 'KV.LINK', 'ADD', 'west', west.address);
    await until('the centres are linked', async () => (await infoOf(east, 'links'))['linked_centres'] === '1');
    await ask(redis, 'REPLICAOF', '127.0.0.1', east.port);
    assertRefused(await cutover(east, redis), /linked with other centres/);
  });
});
