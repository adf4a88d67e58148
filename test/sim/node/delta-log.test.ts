/** The log of deltas takes memory only while a replica may need it. */

import assert from 'node:assert/strict';
import { replicaModule } from '../../../src/modules/replica/module.ts';
import type { RowCopies } from '../../../src/repl/replica/row-copies.ts';
import { must } from '../../../src/util/assert.ts';
import { partsOf } from './inside.ts';
import { fillList } from './lease-load.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('deltas outlast the absence of a replica, and are dropped once it has caught up', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const copiesAt = (index: number): RowCopies =>
    partsOf(must(stage.machines[index]?.node, 'it serves'), replicaModule).copies;
  for (let i = 0; i < 5; i++) await fillList(stage, 'list');
  await stage.loop.advance(3_000);
  const absent = must(stage.machines[2], 'a machine');
  absent.end('killed');
  for (let i = 1; i <= 10; i++) assert.equal(await stage.ask(0, 'RPUSH', 'list', 'missed'), `:${4_500 + i}`);
  const { bytes } = copiesAt(0).deltas;
  assert.ok(bytes > 0);
  await stage.loop.advance(100_000);
  assert.ok(copiesAt(0).deltas.bytes >= bytes);

  absent.start();
  await stage.loop.advance(100_000);
  assert.equal(await stage.versionAt(2, 'list'), await stage.versionAt(0, 'list'));
  assert.equal(copiesAt(2).counts.elementsCopied, 0);
  for (const index of [0, 1, 2]) assert.equal(copiesAt(index).deltas.bytes, 0);
});
