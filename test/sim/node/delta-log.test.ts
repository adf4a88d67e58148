/** The log of deltas keeps what a replica may need, and no more. */

import assert from 'node:assert/strict';
import { replicaModule } from '../../../src/wiring/replica.ts';
import type { RowCopies } from '../../../src/repl/replica/row-copies.ts';
import { must } from '../../../src/util/assert.ts';
import { partsOf } from './inside.ts';
import { fillList } from './lease-load.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

function copiesAt(stage: Stage, index: number): RowCopies {
  return partsOf(must(stage.machines[index]?.node, 'it serves'), replicaModule).copies;
}

/** Node 2 is down, and has missed ten writes of a large list. */
async function withMissedWrites(seed: number): Promise<Stage> {
  const stage = await Stage.open({ nodes: 3, seed, copyThreshold: 4_096 });
  for (let i = 0; i < 2; i++) await fillList(stage, 'list');
  await stage.loop.advance(3_000);
  stage.machines[2]?.end('killed');
  for (let i = 1; i <= 10; i++) assert.equal(await stage.ask(0, 'RPUSH', 'list', 'missed'), `:${1_800 + i}`);
  return stage;
}

async function assertCaughtUpByDeltas(stage: Stage): Promise<void> {
  assert.equal(await stage.versionAt(2, 'list'), await stage.versionAt(0, 'list'));
  assert.equal(copiesAt(stage, 2).counts.elementsCopied, 0);
}

scenario('deltas outlast the absence of a replica, and are dropped once it has caught up', async (seed) => {
  const stage = await withMissedWrites(seed);
  await stage.loop.advance(100_000);
  assert.ok(copiesAt(stage, 0).deltas.bytes > 0);
  stage.machines[2]?.start();
  await stage.loop.advance(100_000);
  await assertCaughtUpByDeltas(stage);
  for (const index of [0, 1, 2]) assert.equal(copiesAt(stage, index).deltas.bytes, 0);
});

scenario('deltas outlast a restart of all nodes', async (seed) => {
  const stage = await withMissedWrites(seed);
  for (const machine of stage.machines.slice(0, 2)) machine.end('killed');
  for (const machine of stage.machines) machine.start();
  await stage.loop.advance(15_000);
  await assertCaughtUpByDeltas(stage);
});
