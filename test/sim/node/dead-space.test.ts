/** Replicas give back the space of expired collections and of a flushed database without further writes. */

import assert from 'node:assert/strict';
import { defaultReclaimOptions } from '../../../src/engine/compaction/dead-space.ts';
import { must } from '../../../src/util/assert.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { counterOf } from '../../support/counters.ts';

const { intervalMs, quiet } = defaultReclaimOptions;
const ELEMENT_BYTES = 16_000;
const LISTS = ['a', 'b', 'c', 'd'];

for (const nodes of [1, 3]) {
  scenario(`space comes back after expiry and after FLUSHDB, with ${nodes} in all`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
    const stores = stage.machines.map(({ node }) => must(node, 'it serves').server.keyspace.store);
    const sizes = (): number[] => stores.map((store) => counterOf(store.metrics(), 'tables_bytes'));
    await stage.askAll(0, [
      ['SELECT', '1'],
      ['SET', 'kept', 'value'],
    ]);
    for (const ending of [LISTS.map((list) => ['PEXPIRE', list, '1']), [['FLUSHDB']]]) {
      const count = Math.ceil((1.5 * quiet.minBytes) / ELEMENT_BYTES / LISTS.length);
      for (const list of LISTS) {
        await stage.ask(0, 'RPUSH', list, ...Array.from({ length: count }, () => 'x'.repeat(ELEMENT_BYTES)));
      }
      await stage.loop.advance(1_000);
      await stage.loop.settle(Promise.all(stores.map((store) => store.flush())));
      assert.ok(
        sizes().every((bytes) => bytes > quiet.minBytes),
        sizes().join(),
      );
      await stage.askAll(0, ending);
      await stage.loop.advance(2.5 * intervalMs);
      assert.ok(
        sizes().every((bytes) => bytes < quiet.minBytes),
        `${ending[0]?.[0]}: ${sizes().join()}`,
      );
    }
    assert.equal(
      await stage.askAll(0, [
        ['SELECT', '1'],
        ['GET', 'kept'],
      ]),
      '$value',
    );
    assert.deepEqual(stage.violations, []);
  });
}
