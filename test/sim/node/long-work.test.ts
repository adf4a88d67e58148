/** A long write in a cluster computes its result over several ticks, on keys that do not change meanwhile. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { CounterSums } from '../../../src/commands/sketches/count-min-merge.ts';
import { LockedWork } from '../../../src/run/cluster/long-work.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const INCREMENTS = Array.from({ length: 600 }, (_, i) => [`item${i}`, '3']).flat();

for (const nodes of [3, 5]) {
  scenario(`CMS.MERGE adds large sketches in slices on ${nodes} nodes, and loses no increment`, async (seed) => {
    const stage = (await Stage.open({ nodes, seed, copyThreshold: 8_192, requestTimeoutMs: 5_000 })).withFastDisks();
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

scenario('a long TDIGEST.MERGE runs as long work, with the same result as inside EXEC', async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed, requestTimeoutMs: 5_000 })).withFastDisks();
  await stage.ask(0, 'TDIGEST.CREATE', 'source', 'COMPRESSION', '2000');
  await stage.ask(0, 'TDIGEST.ADD', 'source', ...Array.from({ length: 11_000 }, (_, i) => `${i}`));
  const sources = ['4', 'source', 'source', 'source', 'source'];
  const longWork = mock.method(LockedWork.prototype, 'resultOf').mock;
  await stage.askAll(1, [['MULTI'], ['DEL', 'queued'], ['TDIGEST.MERGE', 'queued', ...sources], ['EXEC']]);
  assert.equal(longWork.callCount(), 0);
  assert.equal(await stage.ask(1, 'TDIGEST.MERGE', 'alone', ...sources), '+OK');
  assert.ok(longWork.callCount() > 0);
  assert.equal(await stage.ask(2, 'DUMP', 'alone'), await stage.ask(2, 'DUMP', 'queued'));
  mock.restoreAll();
});
