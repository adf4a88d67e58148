/** The claims with which a reader keeps writers away. */

import assert from 'node:assert/strict';
import { mock } from 'node:test';
import { batchesModule } from '../../../src/wiring/batches.ts';
import { must } from '../../../src/util/assert.ts';
import { clusterOf } from './inside-repair.ts';
import { partsOf, rowOf } from './inside.ts';
import { fillList } from './lease-load.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario("a reader notices if its node's elements are of another version, and leaves no claim behind", async (seed) => {
  const stage = (await Stage.open({ nodes: 3, seed })).withFastDisks();
  await fillList(stage, 'list');
  await stage.loop.advance(3_000);
  const { transactions, coordinator } = clusterOf(must(stage.machines[0], 'a machine'));
  const held = must(transactions.newStillRows(Infinity), 'the node has batches');
  assert.equal((await stage.loop.settle(held.take([rowOf('list')])))?.size, 1);
  assert.equal(held.isCurrent, true);
  const own = mock.method(coordinator, 'held', () => ({ version: coordinator.newVersion(), value: undefined }));
  assert.equal(held.isCurrent, false);
  own.mock.restore();

  assert.equal(await stage.loop.settle(held.release()), true);
  await stage.loop.advance(100);
  for (const { node } of stage.machines)
    assert.equal(partsOf(must(node, 'it serves'), batchesModule).batches.deps.replica['served'].length, 0);
});
