/** Pipelines in a cluster: their order, the ways to opt out of it, and values of mixed sizes. See also pipeline-schedules.ts. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../prng.ts';
import type { ReplyText } from './operation.ts';
import { orderViolations, type Pipeline, type PipelinedCommand } from './pipeline-history.ts';
import { busyPipelines } from './pipeline-schedules.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';
import { distantNodes, msOf, repliesTo } from './round-trips.ts';

const SEEDS = Number(process.env['KVORUM_SIM_SEEDS'] ?? 2);

/** Only commands at `quorum` are batched. */
const UNBATCHED = ['KV.WITH', 'all'];

function sixteen(wordsOf: (i: number) => string[]): string[][] {
  return Array.from({ length: 16 }, (_, i) => wordsOf(i));
}

for (const [nodes, replicas, tag] of [
  [3, 3, ''],
  [3, 3, '{one}'],
  [5, 3, ''],
  [2, 1, ''],
  [3, 1, ''],
] as const) {
  void test(`pipelines keep their order under faults: ${nodes} nodes, ${replicas} replicas, tag '${tag}', seeds 1 to ${SEEDS}`, async () => {
    for (let seed = 1; seed <= SEEDS; seed++) {
      assert.equal(await busyPipelines(seed, nodes, { tag, replicas }), undefined, `seed ${seed}`);
    }
  });
}

scenario('on three nodes short writes share one round trip, and so do reads', async (seed) => {
  const stage = await distantNodes(3, seed);
  assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'notify-keyspace-events', 'Ex'), '+OK');
  for (const name of ['INCR', 'GET']) {
    const commands = sixteen((i) => [name, `key${i}`]);
    // The node first has to learn what the others know, and how long they take.
    for (let i = 0; i < 5; i++) await msOf(stage, commands);
    await stage.loop.advance(100);
    assert.ok((await msOf(stage, commands)) < 2 * 20, name);
  }
});

scenario(
  'KV.ORDER and cluster-pipeline-order: commands of different slots need not wait for one another',
  async (seed) => {
    const stage = await distantNodes(3, seed);
    const writes = sixteen((i) => [...UNBATCHED, 'SET', `key${i}`, 'v']);
    assert.equal(await stage.ask(0, 'KV.ORDER'), '$all');
    assert.ok((await msOf(stage, writes)) > 16 * 20);
    assert.ok((await msOf(stage, [['KV.ORDER', 'slot'], ...writes])) < 8 * 20);
    assert.equal(await stage.ask(0, 'CONFIG', 'SET', 'cluster-pipeline-order', 'slot'), '+OK');
    assert.ok((await msOf(stage, writes)) < 8 * 20);
    assert.ok((await msOf(stage, [['KV.ORDER', 'ALL'], ...writes])) > 16 * 20);
    const inOneSlot = sixteen((i) => [...UNBATCHED, 'SET', `{one}${i}`, 'v']);
    assert.ok((await msOf(stage, inOneSlot)) > 16 * 20);
    for (const undo of [['KV.ORDER', 'DEFAULT'], ['RESET']]) {
      assert.equal(await stage.askAll(0, [['KV.ORDER', 'ALL'], undo, ['KV.ORDER']]), '$slot');
    }
    assert.equal(await stage.ask(0, 'KV.ORDER', 'none'), '-ERR syntax error');
  },
);

scenario('without a majority a pipeline fails within one timeout, not within one for each command', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed });
  stage.isolate(0, 'both');
  await stage.loop.advance(1_000);
  const commands = sixteen((i) => (i % 2 === 0 ? ['GET', `key${i}`] : ['INCR', `key${i}`]));
  const startUs = stage.loop.nowUs;
  for (const reply of await repliesTo(stage, 0, commands)) assert.match(reply, /^-NOQUORUM/);
  assert.ok(stage.loop.nowUs - startUs < 2_500_000);
});

scenario('a long pipeline does not run into the timeout by waiting for itself', async (seed) => {
  const stage = await distantNodes(3, seed);
  const commands = Array.from({ length: 100 }, (_, i) => [...UNBATCHED, i % 2 === 0 ? 'GET' : 'INCR', `key${i}`]);
  assert.ok((await msOf(stage, commands)) > 1_500, 'it takes longer than request-timeout');
});

void test(`pipelines of values of mixed sizes are answered whole, seeds 1 to ${SEEDS}`, async () => {
  for (let seed = 1; seed <= SEEDS; seed++) {
    const random = new Prng(seed);
    const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
    stage.network.faults = { ...stage.network.faults, splitChance: 0.3 };
    const lengths = new Map<string, number>();
    const commands: string[][] = [];
    const expected: ReplyText[] = [];
    for (let i = 0; i < 40; i++) {
      const key = `key${random.between(0, 2)}`;
      const isWrite = random.chance(0.7);
      const length = random.pick([1, 1_000, 3_000, 65_000, 70_000, 512_000]);
      if (isWrite) lengths.set(key, length);
      commands.push(isWrite ? ['SET', key, 'v'.repeat(length)] : ['STRLEN', key]);
      expected.push(isWrite ? '+OK' : `:${lengths.get(key) ?? 0}`);
    }
    assert.deepEqual(await repliesTo(stage, seed % 3, commands), expected, `seed ${seed}`);
  }
});

void test('the judge of pipelines tells right from wrong', () => {
  const wrote = (key: string, value: number, outcome: PipelinedCommand['outcome'] = 'done'): PipelinedCommand => ({
    key,
    isWrite: true,
    value,
    outcome,
  });
  const read = (key: string, value: number): PipelinedCommand => ({ key, isWrite: false, value, outcome: 'done' });
  const sent = (sentUs: number, answeredUs: number, ...commands: PipelinedCommand[]): Pipeline => ({
    client: 'c',
    commands,
    sentUs,
    answeredUs,
  });
  const wrongIn = (...pipelines: Pipeline[]): number => orderViolations(pipelines).length;
  const writes = (): Pipeline => sent(0, 10, wrote('data', 1), wrote('flag', 2));
  assert.equal(wrongIn(writes(), sent(1, 2, read('data', 1), read('flag', 0))), 0);
  assert.equal(wrongIn(writes(), sent(1, 2, read('flag', 2), read('data', 0))), 1);
  assert.equal(wrongIn(writes(), sent(1, 2, read('flag', 2)), sent(3, 4, read('data', 0))), 1);
  assert.equal(wrongIn(writes(), sent(1, 3, read('flag', 2)), sent(2, 4, read('data', 0))), 0);
  assert.equal(wrongIn(sent(0, 10, wrote('data', 1, 'unknown'), wrote('flag', 2)), sent(11, 12, read('data', 0))), 0);
  assert.equal(wrongIn(sent(0, 10, wrote('data', 1, 'nothing')), sent(11, 12, read('data', 1))), 1);
  const attached = (command: PipelinedCommand): PipelinedCommand => ({ ...command, isAttached: true });
  const mset = (): Pipeline => sent(0, 10, wrote('a', 1), attached(wrote('b', 2)));
  assert.equal(wrongIn(mset(), sent(1, 2, read('a', 0), read('b', 2))), 0);
  assert.equal(wrongIn(mset(), sent(1, 2, read('a', 0), attached(read('b', 2)))), 1);
  const counted = (key: string, value: number): PipelinedCommand => ({ ...wrote(key, value), isCounter: true });
  assert.equal(wrongIn(sent(0, 9, counted('a', 1), counted('b', 2)), sent(1, 9, counted('b', 1), counted('a', 2))), 0);
  assert.equal(wrongIn(sent(0, 9, counted('a', 2), counted('b', 1)), sent(1, 9, counted('b', 2), counted('a', 1))), 1);
  assert.equal(wrongIn(sent(0, 9, counted('a', 1)), sent(1, 9, counted('a', 1))), 1);
  assert.equal(wrongIn(sent(0, 9, counted('a', 2))), 1);
});
