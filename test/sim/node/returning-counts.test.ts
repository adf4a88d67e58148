/** A node that has missed deletions counts none of their keys, however many there are. */

import assert from 'node:assert/strict';
import { MAX_LISTED } from '../../../src/repl/replica/slot-list.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const KEYS = Array.from({ length: MAX_LISTED + 500 }, (_, i) => `{0}${i}`);

for (const [way, deletions] of [
  ['DEL', KEYS.map((key) => ['DEL', key])],
  ['FLUSHALL', [['FLUSHALL']]],
] as const) {
  scenario(`a node that returns from a partition counts no key that ${way} has removed`, async (seed) => {
    const stage = (await Stage.open({ nodes: 3, seed, requestTimeoutMs: 10_000 })).withFastDisks();
    await stage.askAll(
      0,
      KEYS.map((key) => ['SET', key, 'v']),
    );
    assert.equal(await stage.ask(2, 'DBSIZE'), `:${KEYS.length}`);
    const slot = String(await stage.ask(0, 'CLUSTER', 'KEYSLOT', '0')).slice(1);
    stage.isolate(2, 'both');
    await stage.loop.advance(5_000);
    assert.equal(await stage.askAll(0, [...deletions, ['SET', '{0}new', 'v']]), '+OK');
    // Now the returning node is a part of every quorum.
    stage.machines[0]?.end('killed');
    stage.network.mendAll();
    const asked = [['DBSIZE'], ['CLUSTER', 'COUNTKEYSINSLOT', slot], ['RANDOMKEY']];
    const replies = await stage.loop.settle(Promise.all(asked.map((words) => stage.begin(2, ...words))));
    assert.deepEqual(replies, [':1', ':1', '${0}new']);
  });
}
