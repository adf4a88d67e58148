/** Work that no client waits for handles a large key in slices too. */

import assert from 'node:assert/strict';
import { must } from '../../../src/util/assert.ts';
import { World } from '../link/world.ts';
import type { Machine } from '../node/machine.ts';
import { scenario } from '../node/scenario.ts';
import { machineName } from '../node/setting.ts';
import { SimFollower } from '../node/sim-follower.ts';
import { Stage } from '../node/stage.ts';
import { Prng } from '../prng.ts';
import { excessOf, MOST_AT_ONCE, SIZE, STRING_BYTES } from './bounds.ts';
import { takeBusiestTicks } from './tick-meter.ts';
import { PART_ELEMENTS } from '../../../src/links/crdt/parts.ts';

const PART = 500;
const KEYS = ['hash', 'zset', 'list', 'string'];

/** Returns short commands that make a large key of each kind. */
function fillers(prefix = ''): string[][] {
  const parts = Array.from({ length: SIZE / PART }, (_, part) =>
    Array.from({ length: PART }, (__, i) => String(part * PART + i)),
  );
  return parts.flatMap((numbers) => [
    ['HSET', `${prefix}hash`, ...numbers.flatMap((n) => [n, n])],
    ['ZADD', `${prefix}zset`, ...numbers.flatMap((n) => [n, n])],
    ['RPUSH', `${prefix}list`, ...numbers],
    ['APPEND', `${prefix}string`, 'x'.repeat(STRING_BYTES / parts.length)],
  ]);
}

async function open(nodes: number, seed: number, options: { flags?: string[]; later?: number } = {}): Promise<Stage> {
  const settings = { nodes, seed, appendfsync: 'everysec', requestTimeoutMs: 5_000, mostAtOnce: MOST_AT_ONCE };
  return (await Stage.open({ ...settings, ...options })).withFastDisks();
}

async function fill(stage: Stage): Promise<void> {
  for (const command of fillers()) assert.doesNotMatch((await stage.askAll(0, [command])) ?? '-', /^-/);
  await stage.loop.advance(1_000);
}

async function assertSliced(
  machines: readonly Machine[],
  work: () => Promise<unknown>,
  mostCells?: number,
): Promise<void> {
  takeBusiestTicks(machines);
  await work();
  assert.deepEqual(
    takeBusiestTicks(machines).map((tick) => excessOf(tick, mostCells)),
    machines.map(() => undefined),
  );
}

async function untilAnswer(
  stage: Stage,
  node: number,
  words: string[],
  isDone: (reply: string) => boolean,
): Promise<void> {
  for (let tries = 0; !isDone((await stage.ask(node, ...words)) ?? ''); tries++) {
    assert.ok(tries < 300, `${words.join(' ')} never gives the awaited reply`);
    await stage.loop.advance(200);
  }
  await stage.loop.advance(2_000);
}

for (const nodes of [1, 3]) {
  scenario(`large keys expire in slices on ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    await fill(stage);
    for (const key of KEYS) await stage.ask(0, 'PEXPIRE', key, '500');
    await assertSliced(stage.machines, () => untilAnswer(stage, 0, ['DBSIZE'], (reply) => reply === ':0'));
  });

  scenario(`the fields of a large hash expire in slices on ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    const deadline = String(stage.loop.clock.wallMs() + 5_000);
    await stage.ask(0, 'HSET', 'hash', 'kept', '1');
    for (const [name, key, ...pairs] of fillers().filter(([each]) => each === 'HSET'))
      await stage.ask(0, `${name}EX`, key as string, 'PXAT', deadline, 'FIELDS', String(PART), ...pairs);
    await assertSliced(stage.machines, () => stage.loop.advance(20_000));
    assert.equal(await stage.ask(0, 'HLEN', 'hash'), ':1');
  });

  scenario(`large keys are evicted in slices on ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed, { flags: ['--eviction', 'yes', '--maxmemory-policy', 'allkeys-lru'] });
    await fill(stage);
    await assertSliced(stage.machines, async () => {
      for (const node of stage.machines.keys()) await stage.ask(node, 'CONFIG', 'SET', 'maxmemory', '10000');
      await untilAnswer(stage, 0, ['DBSIZE'], (reply) => reply === ':0');
    });
  });

  scenario(`an index of a large hash is built in slices on ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    await fill(stage);
    await assertSliced(stage.machines, async () => {
      await stage.ask(0, 'FT.CREATE', 'index', 'SCHEMA', '7', 'NUMERIC');
      await untilAnswer(stage, 0, ['FT.SEARCH', 'index', '@7:[7 7]', 'NOCONTENT'], (reply) => reply.includes('hash'));
      await stage.ask(0, 'HSET', 'hash', '7', '8');
      await stage.ask(0, 'FT.DROPINDEX', 'index', 'DD');
      await untilAnswer(stage, 0, ['EXISTS', 'hash'], (reply) => reply === ':0');
    });
  });

  scenario(`a follower copies large keys in slices from ${nodes} nodes`, async (seed) => {
    const stage = await open(nodes, seed);
    await fill(stage);
    const { loop, network } = stage;
    const world = { loop, network, targets: [machineName(0)], isOpen: () => false, note() {}, violation: assert.fail };
    const follower = new SimFollower(world, new Prng(seed), 'growing');
    await assertSliced(stage.machines, async () => {
      follower.start();
      await untilAnswer(stage, 0, ['INFO', 'replication'], (reply) => /lag_ms=\d/.test(reply));
      await stage.ask(0, 'COPY', 'zset', 'copy');
      await stage.ask(0, 'SET', 'last', '1');
      await loop.advance(5_000);
    });
    assert.equal(await loop.settle(follower.get('last')), '1');
  });
}

scenario('repair brings large keys to a replica in slices', async (seed) => {
  const stage = await open(3, seed);
  const absent = must(stage.machines[2], 'a machine');
  absent.end('killed');
  await fill(stage);
  await assertSliced(stage.machines, async () => {
    absent.start();
    await stage.until(() => absent.node !== undefined, 'it serves', 10);
    await stage.ask(2, 'KV.REPAIR', 'START');
    await stage.loop.advance(30_000);
  });
  for (const key of KEYS) assert.equal(await stage.versionAt(2, key), await stage.versionAt(0, key));
});

scenario('large keys move to a new member in slices', async (seed) => {
  const stage = await open(3, seed, { later: 1 });
  await fill(stage);
  await assertSliced(stage.machines, async () => {
    stage.machines[3]?.start();
    await stage.settled([0, 1, 2, 3], 4);
    await stage.loop.advance(10_000);
  });
  assert.ok(KEYS.some((key) => stage.replicasOf(key).includes(3)));
});

/** A centre merges one part in a tick, and reads or writes up to this many cells for each of its elements. */
const MERGE_CELLS = 10;

scenario('a new centre gets large linked keys in slices', async (seed) => {
  const world = new World(seed);
  const a = await world.open('a', { isCluster: true, appendfsync: 'everysec' });
  const b = await world.open('b', { appendfsync: 'everysec', directives: { 'data-centre': 'b' } });
  const machines = [...a.machines, ...b.machines];
  for (const { node } of machines) must(node, 'it serves').server.keyspace.mostAtOnce = MOST_AT_ONCE;
  for (const command of fillers('crdt:').filter(([name]) => name === 'HSET' || name === 'ZADD'))
    await world.insist(a, ...command);
  const linkAndDelete = async (): Promise<void> => {
    await world.link(b, a);
    await world.until('the keys arrive', async () => (await world.ask(b, 'ZCARD', 'crdt:zset')) === SIZE);
    await world.insist(a, 'DEL', 'crdt:hash', 'crdt:zset');
    await world.until('the keys go', async () => (await world.ask(b, 'EXISTS', 'crdt:hash', 'crdt:zset')) === 0);
  };
  await assertSliced(machines, linkAndDelete, MERGE_CELLS * PART_ELEMENTS);
});
