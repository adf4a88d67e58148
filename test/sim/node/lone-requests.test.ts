/** The messages that three nodes exchange for a request that travels alone. */

import assert from 'node:assert/strict';
import { countOf, trafficDuring } from '../scale/traffic.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { distantNodes } from './round-trips.ts';

async function quietStage(seed: number): Promise<Stage> {
  const stage = (await Stage.open({ seed, nodes: 3 })).withFastDisks();
  await stage.loop.advance(4_000);
  return stage;
}

scenario('a string of some kilobytes is written with one request to each replica', async (seed) => {
  const stage = await quietStage(seed);
  const requests = (): number =>
    [0, 1, 2].map((node) => stage.replicaCounts(node)).reduce((sum, each) => sum + each.prepares + each.accepts, 0);
  for (const length of [4_000, 16_000, 10]) {
    for (const node of [0, 1, 2]) {
      const value = String(node).repeat(length);
      const before = requests();
      const traffic = await trafficDuring(async () => {
        await stage.ask(node, 'SET', 'session', value, 'EX', '600');
        await stage.loop.advance(20);
      });
      const counts = [requests() - before, countOf(traffic, 'FORWARD'), countOf(traffic, 'EDGES')];
      assert.deepEqual(counts, [3, 0, 2], `${length} bytes at node ${node}`);
      assert.ok((await stage.ask((node + 1) % 3, 'GET', 'session'))?.includes(value));
    }
  }
});

scenario('a round of a lease sends its lineage in one message to each other replica', async (seed) => {
  const stage = await quietStage(seed);
  const write = (): Promise<unknown> => stage.ask(0, 'MSET', ...'a 1 b 2 c 3 d 4 e 5 f 6'.split(' '));
  for (let i = 0; i < 60; i++) await write();
  assert.equal(stage.openJournals(0), 1);
  assert.equal(countOf(await trafficDuring(write), 'EDGES'), 2);
});

scenario('a job of a queue costs a waiting node one notice, with and without a lease', async (seed) => {
  const stage = await quietStage(seed);
  for (const leases of [0, 1]) {
    for (let i = 0; i < 60 * leases; i++) await stage.ask(0, 'MSET', 'a', '1', 'b', '2');
    assert.equal(stage.openJournals(0), leases);
    for (const node of [0, 1, 2]) await stage.ask(node, 'BLPOP', 'jobs', '0.01');
    const takes = [
      ['BLPOP', 'jobs', '1'],
      ['BLMOVE', 'jobs', 'working', 'RIGHT', 'LEFT', '1'],
    ];
    for (const take of takes.slice(0, 1 + leases)) {
      const traffic = await trafficDuring(async () => {
        await stage.ask(0, 'LPUSH', 'jobs', 'mail');
        assert.match((await stage.ask(1, ...take)) ?? '', /mail/);
        await stage.loop.advance(20);
      });
      assert.equal(countOf(traffic, 'ROW_CHANGED'), 2, `${take[0]} with ${leases} leases`);
    }
  }
});

scenario('an intersection of cached sets sees the writes of other nodes and of its own transaction', async (seed) => {
  const stage = await quietStage(seed);
  for (const key of ['a', 'b'])
    await stage.ask(0, 'SADD', key, ...Array.from({ length: 300 }, (_, i) => `${key}:${i}`));
  const count = ['SINTERCARD', '2', 'a', 'b'];
  for (let i = 1; i <= 30; i++) {
    // The set keeps its size, so only the members themselves can show that a cache is outdated.
    await stage.ask(i % 3, 'SADD', 'a', `b:${i}`);
    await stage.ask(i % 3, 'SREM', 'a', `a:${i}`);
    assert.equal(await stage.ask(0, ...count), `:${i}`);
  }
  const reply = await stage.askAll(0, [['MULTI'], ['SADD', 'a', 'b:0'], ['SREM', 'a', 'a:0'], count, ['EXEC']]);
  assert.match(reply ?? '', /:31\b/);
});

scenario('a pop that waits for distant replicas is slow, but is not said to block other clients', async (seed) => {
  const stage = await distantNodes(3, seed);
  await stage.ask(0, 'RPUSH', 'jobs', 'one');
  assert.equal(await stage.ask(0, 'BLPOP', 'jobs', '1'), '[$jobs $one]');
  assert.match((await stage.ask(0, 'SLOWLOG', 'GET')) ?? '', /BLPOP/);
  assert.equal(await stage.ask(0, 'SLOWLOG', 'GET', '10', 'BLOCKING'), '[]');
});
