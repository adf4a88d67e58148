/** KV.DELPREFIX on simulated nodes (src/features/deletions/). */

import assert from 'node:assert/strict';
import { deletionsModule } from '../../../src/features/deletions/module.ts';
import { must } from '../../../src/util/assert.ts';
import { engineOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const START = ['KV.DELPREFIX', 'START', 'p:'];

async function filled(nodes: number, seed: number, keys: number): Promise<Stage> {
  const stage = (await Stage.open({ nodes, seed, requestTimeoutMs: 5_000 })).withFastDisks();
  await stage.loop.advance(1_000);
  await stage.askAll(0, [...Array.from({ length: keys }, (_, i) => ['SET', `p:${i}`, 'old']), ['SET', 'p', 'other']]);
  return stage;
}

async function untilStatus(stage: Stage, index: number, wanted: RegExp): Promise<void> {
  for (let polls = 0; ; polls++) {
    const status = (await stage.ask(index, 'KV.DELPREFIX', 'STATUS')) ?? '';
    if (wanted.test(status)) break;
    assert.ok(polls < 200, status);
    await stage.loop.advance(100);
  }
  assert.deepEqual(stage.violations, []);
}

/** Waits until a node has deleted some keys, and returns its index. */
async function worker(stage: Stage): Promise<number> {
  const find = (): number =>
    stage.machines.findIndex(({ node }) => node?.modules.partsOf(deletionsModule)?.deleter.deletedKeys);
  await stage.until(() => find() >= 0, 'a node deletes', 0.5);
  return find();
}

for (const nodes of [1, 3, 5]) {
  scenario(
    `${nodes} nodes: keys that are written right after the reply stay, whatever the clocks say`,
    async (seed) => {
      const stage = await filled(nodes, seed, 300);
      if (nodes > 1) must(stage.machines[0], 'it exists').clock.jump(seed % 2 === 0 ? 200 : -200);
      await stage.askAll(nodes - 1, [
        ['HSET', 'p:hash', 'a', '1'],
        ['SET', 'p:last', 'old'],
      ]);
      assert.equal(await stage.askAll(0, [START, ['SET', 'p:1', 'new']]), '+OK');
      const later = [
        ['MSET', 'p:2', 'new', 'p:new', 'new'],
        ['HSET', 'p:hash', 'b', '2'],
        ['COPY', 'p', 'p:copy'],
      ];
      await stage.askAll(nodes - 1, later);
      await untilStatus(stage, 0, /done/);
      assert.equal(await stage.ask(0, 'EXISTS', 'p', 'p:1', 'p:2', 'p:new', 'p:hash', 'p:copy'), ':6');
      assert.equal(await stage.ask(0, 'DBSIZE'), ':6');
    },
    2,
  );
}

scenario('a deletion outlives the node that accepted it and did the work', async (seed) => {
  const stage = await filled(3, seed, 600);
  const first = stage.replicasOf('deletions')[0] as number;
  void stage.begin(first, ...START);
  assert.equal(await worker(stage), first);
  stage.machines[first]?.end('killed');
  await untilStatus(stage, (first + 1) % 3, /done/);
  assert.equal(await stage.ask((first + 1) % 3, 'KEYS', '*'), '[$p]');
});

scenario(
  'a deletion continues after all nodes have crashed',
  async (seed) => {
    const stage = await filled(seed % 2 === 0 ? 1 : 3, seed, 1_500);
    void stage.begin(0, ...START);
    await worker(stage);
    for (const machine of stage.machines) machine.end('killed');
    for (const machine of stage.machines) machine.start();
    await worker(stage);
    await untilStatus(stage, 0, /done/);
    assert.equal(await stage.ask(0, 'KEYS', '*'), '[$p]');
  },
  2,
);

scenario('a deletion can be cancelled at another node, and counts what it has deleted', async (seed) => {
  const stage = await filled(3, seed, 1_500);
  void stage.begin(0, ...START);
  const other = ((await worker(stage)) + 1) % 3;
  assert.match((await stage.ask(other, 'KV.RESTORE', 'BEGIN', 'name', '0')) ?? '', /deletion by prefix is running/);
  assert.equal(await stage.ask(other, 'KV.DELPREFIX', 'CANCEL', 'p:'), ':1');
  await stage.loop.advance(3_000);
  const left = Number((await stage.ask(0, 'DBSIZE'))?.slice(1));
  assert.ok(left > 1);
  await untilStatus(stage, 0, new RegExp(`cancelled .deleted :${1_501 - left} `));
});

scenario('a write that joins a slow one does not get its old timestamp', async (seed) => {
  // A direct write has a ballot of its own.
  const stage = (await Stage.open({ nodes: 3, seed, isDirect: false })).withFastDisks();
  await stage.loop.advance(1_000);
  const first = stage.replicasOf('slow')[0] as number;
  const others = stage.machines.filter((_, index) => index !== first);
  for (const other of others) other.pause();
  const slow = stage.begin(first, 'INCR', 'slow');
  await stage.loop.advance(20);
  const cutoff = must(stage.machines[first]?.node?.modules.partsOf(deletionsModule), 'it runs').hlc.next();
  await stage.loop.advance(260);
  const later = stage.begin(first, 'INCR', 'slow');
  await stage.loop.advance(10);
  for (const other of others) other.resume();
  assert.deepEqual(await stage.loop.settle(Promise.all([slow, later])), [':1', ':2']);
  assert.equal(await stage.ask(first, 'KV.DELOLDER', 'slow', String(cutoff), '0'), ':0');
});

for (const [nodes, full] of [
  [1, 0],
  [3, 0],
  [3, 1],
  [3, 2],
] as const) {
  scenario(`${nodes} nodes: a deletion runs while the disk of node ${full} is full`, async (seed) => {
    const stage = await filled(nodes, seed, 100);
    const machine = must(stage.machines[full], 'it exists');
    // This is less than the reserve for flushes.
    machine.disk.capacityBytes = machine.disk.usedBytes + 2_500_000;
    await stage.until(() => engineOf(machine).isFull, 'the disk is full', 100);
    assert.equal(await stage.ask(full, ...START), '+OK');
    await untilStatus(stage, full, /done/);
    assert.equal(await stage.ask(full, 'EXISTS', 'p', 'p:0', 'p:99'), ':1');
    if (nodes === 1) assert.match(String(await stage.ask(0, 'SET', 'new', 'v')), /^-MISCONF/);
  });
}
