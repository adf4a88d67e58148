/** Purges while a member is away, and writes at level `available` that only its hints have. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { deletedRows, purge, repairOf } from './inside-repair.ts';
import type { Machine } from './machine.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

/** Until members see who is away. */
const NOTICED_MS = 2_000;
/** Until hints have arrived, and clocks have passed what was promised. */
const DELIVERED_MS = 10_000;

/** A key that the first machine does not own, and its replicas. */
function foreignKey(stage: Stage): { readonly key: string; readonly replicas: readonly number[] } {
  const key = must(
    Array.from({ length: 100 }, (_, i) => `key${i}`).find((each) => !stage.replicasOf(each).includes(0)),
    'no machine owns everything',
  );
  return { key, replicas: stage.replicasOf(key) };
}

/** The first machine is cut off and keeps a write of the key in hints; the others write the key later, and delete it. */
async function deleteBehindHint(stage: Stage, key: string): Promise<void> {
  const { loop } = stage;
  stage.isolate(0, 'both');
  await loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(0, 'KV.WITH', 'available', 'SET', key, 'old'), '+OK');
  // Longer than the stamps of two nodes may be apart.
  await loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(1, 'SET', key, 'new'), '+OK');
  assert.equal(await stage.ask(1, 'DEL', key), ':1');
}

scenario('a write that no replica has comes to them from its hint, though they were started since', async (seed) => {
  const stage = await Stage.open({ nodes: 5, seed });
  const { loop, machines } = stage;
  const { key, replicas } = foreignKey(stage);
  for (const index of replicas) machines[index]?.end('killed');
  await loop.advance(NOTICED_MS);
  assert.equal(await stage.ask(0, 'KV.WITH', 'available', 'SET', key, 'v'), '+OK');
  for (const index of replicas) machines[index]?.start();
  await stage.settled([0, 1, 2, 3, 4], 5);
  await loop.advance(DELIVERED_MS);
  assert.equal(await stage.ask(0, 'GET', key), '$v');
  assert.deepEqual(stage.violations, []);
});

scenario(
  'with writes below quorum any member that is away holds up a purge, is named, and brings nothing back',
  async (seed) => {
    const stage = await Stage.open({ nodes: 5, seed });
    const { loop, machines, network } = stage;
    const { key, replicas } = foreignKey(stage);
    const others = machines.slice(1);
    const first = machines[replicas[0] as number] as Machine;
    assert.equal(await stage.ask(2, 'KV.WITH', 'one', 'SET', 'other', 'v'), '+OK');
    await loop.advance(NOTICED_MS);
    await deleteBehindHint(stage, key);
    await loop.advance(NOTICED_MS);
    const before = deletedRows(first);
    await purge(stage, others);
    assert.equal(deletedRows(first), before);
    assert.match(JSON.stringify(repairOf(first).purge.waitsFor), /^\[{"member":\d+,"why":"is away"}\]$/);
    network.mendAll();
    await stage.settled([0, 1, 2, 3, 4], 5);
    await loop.advance(DELIVERED_MS);
    await purge(stage);
    assert.deepEqual(machines.map(deletedRows), [0, 0, 0, 0, 0]);
    await loop.advance(DELIVERED_MS);
    for (const index of machines.keys()) assert.equal(await stage.ask(index, 'GET', key), 'nil');
    assert.deepEqual(stage.violations, []);
  },
);

scenario('without them it holds up its own slots only, and nothing comes back with it', async (seed) => {
  const stage = await Stage.open({ nodes: 5, seed });
  const { loop, machines } = stage;
  const [away, ...others] = machines as [Machine, ...Machine[]];
  const keys = Array.from({ length: 60 }, (_, i) => `key${i}`);
  const own = keys.filter((key) => stage.replicasOf(key).includes(0));
  assert.ok(own.length > 0 && own.length < keys.length);
  for (const key of keys) await stage.ask(0, 'SET', key, 'v');
  await loop.advance(NOTICED_MS);
  away.end('killed');
  await loop.advance(NOTICED_MS);
  for (const key of keys) assert.equal(await stage.ask(1, 'DEL', key), ':1');
  await purge(stage, others);
  const left = others.reduce((sum, machine) => sum + deletedRows(machine), 0);
  assert.equal(left, 2 * own.length);
  assert.ok(others.some((machine) => repairOf(machine).purge.waitsFor[0]?.why === 'is away'));
  away.start();
  await stage.settled([0, 1, 2, 3, 4], 5);
  await loop.advance(DELIVERED_MS);
  await purge(stage);
  assert.deepEqual(machines.map(deletedRows), [0, 0, 0, 0, 0]);
  for (const key of keys) assert.equal(await stage.ask(0, 'KV.WITH', 'one', 'GET', key), 'nil');
  assert.deepEqual(stage.violations, []);
});

scenario(
  'the first such write of a cluster, made where nobody hears of it, brings no deleted key back and is in the ledger',
  async (seed) => {
    const stage = await Stage.open({ nodes: 5, seed });
    const { loop, machines, network } = stage;
    const { key } = foreignKey(stage);
    // Until all have heard which document it knows.
    await loop.advance(NOTICED_MS);
    await deleteBehindHint(stage, key);
    await purge(stage, machines.slice(1));
    assert.deepEqual(machines.map(deletedRows), [0, 0, 0, 0, 0]);
    network.mendAll();
    await stage.settled([0, 1, 2, 3, 4], 5);
    await loop.advance(DELIVERED_MS);
    for (const index of machines.keys()) assert.equal(await stage.ask(index, 'GET', key), 'nil');
    assert.match((await stage.ask(0, 'KV.LEDGER')) ?? '', /\$old/);
    assert.deepEqual(stage.violations, []);
  },
);

scenario(
  'it holds up the slots that have moved since it left: it has not heard that it must drop them',
  async (seed) => {
    const stage = await Stage.open({ nodes: 3, seed, later: 1 });
    const { loop, machines } = stage;
    const keys = Array.from({ length: 40 }, (_, i) => `key${i}`);
    for (const key of keys) await stage.ask(0, 'SET', key, 'v');
    machines[3]?.start();
    await stage.until(() => stage.members(2) === 4, 'it is a member');
    stage.isolate(2, 'both');
    await stage.settled([0, 1, 3], 4);
    const lost = keys.filter((key) => !stage.replicasOf(key).includes(2));
    assert.ok(lost.length > 0);
    for (const key of lost) assert.equal(await stage.ask(0, 'DEL', key), ':1');
    await loop.advance(DELIVERED_MS);
    const others = machines.toSpliced(2, 1);
    await purge(stage, others);
    assert.deepEqual(
      others.map(deletedRows),
      others.map(() => lost.length),
    );
  },
);
