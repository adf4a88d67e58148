/** Replicas that drift apart without any event: only the comparison of their hash trees finds it. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { SLOT_COUNT } from '../../../src/schema/slot.ts';
import { deletedRowState } from '../../../src/keyspace/state/row-state.ts';
import { headKey } from '../../../src/keyspace/rows/row-key.ts';
import { STAMPS_PER_MS } from '../../../src/keyspace/versions/hlc.ts';
import { differingRows } from './equality.ts';
import { rowOf } from './inside.ts';
import { clusterOf, compared, knownSlots, repairOf, whole } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

scenario('a row that one replica lacks is found and brought; equal replicas exchange digests only', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const keys = Array.from({ length: 200 }, (_, i) => `key${i}`);
  for (const key of keys) assert.equal(await stage.ask(0, 'SET', key, 'v'), '+OK');
  await loop.advance(2_000);
  // The comparison of lists that follows a start would find the row before the Merkle trees do.
  await whole(stage);
  await compared(stage);
  for (const machine of machines) assert.equal(repairOf(machine).entropy.ranges.counts.rowsDiffered, 0);
  const row = Buffer.from(headKey(0, Buffer.from('key7'))).toString('latin1');
  const version = { stamp: clusterOf(must(machines[1], 'a machine')).coordinator.newVersion().stamp, actor: 77 };
  // A majority has deleted it.
  for (const machine of machines.slice(1)) {
    const { recall } = clusterOf(machine).replica;
    assert.equal(await loop.settle(recall.restore(row, version, deletedRowState(version))), true);
  }
  assert.notEqual(await stage.versionAt(0, 'key7'), await stage.versionAt(1, 'key7'));
  await compared(stage);
  await loop.advance(3_000);
  const versions = await Promise.all([0, 1, 2].map((index) => stage.versionAt(index, 'key7')));
  assert.equal(new Set(versions).size, 1, 'all have the same');
  assert.equal(await stage.ask(2, 'GET', 'key7'), 'nil');
  const differed = machines.map((machine) => repairOf(machine).entropy.ranges.counts.rowsDiffered);
  assert.ok(
    differed.some((count) => count > 0 && count < 5),
    `only what differs is listed: ${differed.join()}`,
  );
  assert.deepEqual(stage.violations, []);
});

scenario('hash trees are kept over a clean stop, and not trusted after a crash', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  const machine = must(machines[1], 'a machine');
  assert.equal(await stage.ask(0, 'SET', 'k', 'v'), '+OK');
  await stage.until(() => knownSlots(machine) === SLOT_COUNT, 'all hash trees are built', 100);
  await loop.settle(machine.node?.close(0) ?? Promise.reject(new Error('it serves')));
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves again', 1);
  assert.equal(knownSlots(machine), SLOT_COUNT, 'nothing has to be read');
  await loop.advance(1_000);
  assert.equal(await stage.ask(0, 'SET', 'k', 'w'), '+OK');
  await loop.advance(100);
  machine.end('killed');
  machine.start();
  await stage.until(() => machine.node !== undefined, 'it serves once more', 1);
  await compared(stage);
  await loop.advance(3_000);
  const nodes = machines.map(({ node }) => must(node, 'it serves'));
  assert.deepEqual(await loop.settle(differingRows(nodes)), [], 'they were built anew');
  assert.deepEqual(stage.violations, []);
});

scenario('KV.REPAIR directs the comparisons, and says whom they wait for', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  await compared(stage);
  const { entropy } = repairOf(must(machines[0], 'a machine'));
  assert.match(String(await stage.ask(0, 'KV.REPAIR', 'START', '16384')), /^-ERR slots are numbers/);
  assert.match(String(await stage.ask(0, 'KV.REPAIR', 'START', '9-3')), /^-ERR slots are numbers/);
  assert.equal(await stage.ask(0, 'KV.REPAIR', 'PAUSE'), '+OK');
  const before = entropy.ranges.counts.rangesCompared;
  await loop.advance(130_000);
  assert.ok(entropy.ranges.counts.rangesCompared <= before + 1, 'nothing is compared');
  assert.ok(entropy.oldestMs > 120_000);
  machines[2]?.end('killed');
  await loop.advance(2_000);
  assert.equal(await stage.ask(0, 'KV.REPAIR', 'START', '0-1023', '5000'), '+OK');
  await loop.advance(5_000);
  const progress = must(entropy.ranges.progress, 'it is not over: an owner is away');
  assert.deepEqual([progress.done, progress.total], [2, 4]);
  const [first] = repairOf(must(machines[0], 'a machine')).report().ranges;
  assert.match(String(first?.waitsFor), /^\w+ absent$/);
  assert.match(String(await stage.ask(0, 'KV.REPAIR', 'STATUS')), /absent/);
  machines[2]?.start();
  await stage.until(() => entropy.ranges.progress === undefined, 'the owner is back, and compared', 100);
  await stage.until(() => entropy.oldestMs < 70_000, 'so is everything else', 100);
  assert.deepEqual(stage.violations, []);
});

scenario('a replica that has promised to refuse a write at level one gets it all the same', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  const { loop, machines } = stage;
  assert.equal(await stage.ask(0, 'SET', 'k', 'old'), '+OK');
  await loop.advance(1_000);
  const [writer, replica] = [must(machines[0], 'a machine'), must(machines[2], 'a machine')].map(clusterOf);
  // A change that never went on: nobody else knows of this promise.
  const ballot = { stamp: must(writer, 'a node').coordinator.newVersion().stamp + 500 * STAMPS_PER_MS, actor: 77 };
  const prepare = { kind: 'prepare', row: rowOf('k'), ballot, have: ballot } as const;
  const epoch = must(must(replica, 'a node').keeper.topology, 'a document').epoch;
  const promised = new Promise<string>((told) =>
    must(replica, 'a node').replica.ask(prepare, epoch, ({ kind }) => told(kind)),
  );
  assert.equal(await loop.settle(promised), 'promised');
  assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'SET', 'k', 'new'), '+OK');
  await loop.advance(3_000);
  assert.equal(await stage.ask(2, 'KV.WITH', 'one', 'GET', 'k'), '$new');
  const nodes = machines.map(({ node }) => must(node, 'it serves'));
  assert.deepEqual(await loop.settle(differingRows(nodes)), []);
  assert.deepEqual(stage.violations, []);
});
