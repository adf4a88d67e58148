/** A long write in a cluster computes its result over several ticks, on keys that do not change meanwhile. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { CounterSums } from '../../../src/commands/sketches/count-min-merge.ts';
import { FetchedCells } from '../../../src/keyspace/cells/fetched-cells.ts';
import { LongWrite } from '../../../src/keyspace/cells/long-write.ts';
import { together } from './company.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const SETTING = { requestTimeoutMs: 5_000, mostAtOnce: 1_000 };

const INCREMENTS = Array.from({ length: 600 }, (_, i) => [`item${i}`, '3']).flat();

for (const nodes of [3, 5]) {
  scenario(`CMS.MERGE adds large sketches in slices on ${nodes} nodes, and loses no increment`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed, ...SETTING, copyThreshold: 8_192 })).withFastDisks();
    for (const key of ['sum', 'other']) {
      await stage.ask(0, 'CMS.INITBYDIM', key, '40000', '5');
      await stage.ask(0, 'CMS.INCRBY', key, ...INCREMENTS);
    }
    const { loop } = stage;
    loop.postTickEnd = (run) => void loop.post(200, run);
    const atOnce = mock.method(CounterSums.prototype, 'add').mock;
    const sliced = mock.method(CounterSums.prototype, 'addSliced').mock;
    const count = async (): Promise<number> =>
      Number(/:(\d+)/.exec(String(await stage.ask(0, 'CMS.QUERY', 'sum', 'item7')))?.[1]);
    for (let node = 0; node < nodes; node++) {
      const merged = stage.begin(node, 'CMS.MERGE', 'sum', '2', 'sum', 'other');
      await stage.until(() => sliced.callCount() > node, 'the slices begin', 0.2);
      await stage.ask((node + 1) % nodes, 'CMS.INCRBY', 'sum', 'item7', '1');
      assert.equal(await loop.settle(merged), '+OK');
    }
    const expected = 3 + 4 * nodes;
    assert.equal(await count(), expected);
    assert.equal(await stage.ask(1, 'CMS.MERGE', 'sum', '1', 'sum', 'WEIGHTS', '2'), '+OK');
    assert.equal(await stage.ask(2, 'CMS.MERGE', 'sum', '1', 'other', 'WEIGHTS', '2000000000'), '-CMS: MERGE overflow');
    assert.equal(await count(), 2 * expected);
    assert.equal(atOnce.callCount(), 0);
    mock.restoreAll();
  });
}

/** It would go on after an error of the first merge, and its second merge differs only in the weight. */
const MERGING = `
  local runs = redis.call('INCR', KEYS[4])
  redis.pcall('CMS.MERGE', KEYS[1], 1, KEYS[3], 'WEIGHTS', runs)
  redis.call('CMS.MERGE', KEYS[2], 1, KEYS[3], 'WEIGHTS', 10 * runs)
  return { runs, redis.call('CMS.QUERY', KEYS[1], 'item7'), redis.call('CMS.QUERY', KEYS[2], 'item7') }`;

const DOUBLING = "return redis.call('CMS.MERGE', KEYS[1], 1, KEYS[1], 'WEIGHTS', 2)";

for (const nodes of [3, 5]) {
  scenario(`CMS.MERGE inside a script or an EXEC runs in slices on ${nodes} nodes, and only once`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed, ...SETTING, copyThreshold: 8_192 })).withFastDisks();
    for (const key of ['a', 'b', 'source']) await stage.ask(0, 'CMS.INITBYDIM', key, '80000', '5');
    await stage.ask(0, 'CMS.INCRBY', 'source', ...INCREMENTS);
    const atOnce = mock.method(CounterSums.prototype, 'add').mock;
    const sliced = mock.method(LongWrite.prototype, 'take').mock;
    const query = (key: string): string[] => ['CMS.QUERY', key, 'item7'];
    for (let node = 0; node < nodes; node++) {
      const runs = node + 1;
      const merged = await stage.ask(node, 'EVAL', MERGING, '4', 'a', 'b', 'source', 'runs');
      assert.equal(merged, `[:${runs} [:${3 * runs}] [:${30 * runs}]]`);
      const sum = together(['CMS.MERGE', 'a', '2', 'a', 'b'], query('a'));
      assert.equal(await stage.askAll(node, sum), `[+OK [:${33 * runs}]]`);
      const double = together(['CMS.MERGE', 'a', '2', 'a', 'a'], query('a'));
      assert.equal(await stage.askAll(node, double), `[+OK [:${66 * runs}]]`);
      // The comment makes the script new to the node, which first takes it for a read.
      const script = ['EVAL', `${DOUBLING} -- ${node}`, '1', 'a'];
      assert.equal(await stage.askAll(node, [script, script, query('a')]), `[:${264 * runs}]`);
    }
    // A node without the sketch makes short trial runs on the few pieces that it has fetched.
    const whole = atOnce.calls.filter((call) => !(call.arguments[0].elements.base instanceof FetchedCells));
    assert.deepEqual([whole.length, sliced.callCount()], [0, 6 * nodes]);
    const changing = together(
      ['CMS.MERGE', 'a', '1', 'source'],
      ['CMS.INCRBY', 'source', 'item7', '1'],
      ['CMS.MERGE', 'b', '1', 'source'],
      query('a'),
      query('b'),
    );
    assert.equal(await stage.askAll(0, changing), '[+OK [:4] +OK [:3] [:4]]');
    mock.restoreAll();
  });
}

scenario('a long TDIGEST.MERGE runs in slices, alone and inside EXEC', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, ...SETTING })).withFastDisks();
  await stage.ask(0, 'TDIGEST.CREATE', 'source', 'COMPRESSION', '2000');
  await stage.ask(0, 'TDIGEST.ADD', 'source', ...Array.from({ length: 11_000 }, (_, i) => `${i}`));
  const sources = ['4', 'source', 'source', 'source', 'source'];
  const long = mock.method(LongWrite.prototype, 'take').mock;
  await stage.askAll(1, [['MULTI'], ['DEL', 'queued'], ['TDIGEST.MERGE', 'queued', ...sources], ['EXEC']]);
  assert.equal(await stage.ask(1, 'TDIGEST.MERGE', 'alone', ...sources), '+OK');
  assert.equal(long.callCount(), 2);
  assert.equal(await stage.ask(2, 'DUMP', 'alone'), await stage.ask(2, 'DUMP', 'queued'));
  mock.restoreAll();
});
