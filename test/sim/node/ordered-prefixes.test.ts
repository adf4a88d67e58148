/** Ordered prefixes in a cluster give the answers of unordered ones, whichever way rows arrive or leave. */

import assert from 'node:assert/strict';
import type { Keyspace } from '../../../src/keyspace/rows/keyspace.ts';
import { must } from '../../../src/util/assert.ts';
import { entriesOf, isOrderIdle, withoutOrder, wrongEntries } from '../../keyspace/order/order-checks.ts';
import { RandomCommands } from '../../keyspace/order/random-commands.ts';
import { Prng } from '../prng.ts';
import { together } from './company.ts';
import { engineOf, repairOf } from './inside-repair.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const RANGE = ['KV.RANGE', '[k', '(l'];

function keyspaceOf(stage: Stage, index: number): Keyspace {
  return must(stage.machines[index]?.node, 'it serves').server.keyspace;
}

async function open(seed: number, prefix: string, later = 0): Promise<Stage> {
  const stage = (await Stage.open({ nodes: 3, seed, later, copyThreshold: 2_000 })).withFastDisks();
  await stage.loop.advance(1_000);
  assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', prefix, 'ORDERED'), '+OK');
  await stage.loop.advance(200);
  return stage;
}

/** Waits for the backfills and sweeps, checks the entries of all nodes, and returns their number. */
async function checkedEntries(stage: Stage): Promise<number> {
  let entries = 0;
  for (const index of stage.machines.keys()) {
    const keyspace = keyspaceOf(stage, index);
    await stage.until(() => isOrderIdle(keyspace), 'the order is built and swept', 50);
    assert.deepEqual(await stage.loop.settle(wrongEntries(keyspace)), []);
    entries += (await stage.loop.settle(entriesOf(keyspace))).length;
  }
  return entries;
}

scenario('listings are the same with and without the order, across flushes, crashes and moves', async (seed) => {
  const stage = await open(seed, '', 1);
  const random = new Prng(seed);
  const commands = new RandomCommands(random, ['a', 'b', 'c', '{t}']);
  const work = async (nodes: readonly number[]): Promise<void> => {
    for (let i = 0; i < 25; i++) {
      await stage.ask(random.pick(nodes), ...commands.write());
      const [index, words] = [random.pick(nodes), commands.listing()];
      const list = async (): Promise<unknown> => {
        const reply = (await stage.ask(index, ...words)) ?? '';
        assert.match(reply, /^\[/);
        return words[0] === 'KV.RANGE' ? reply : reply.split(/[[\] ]+/).sort();
      };
      assert.deepEqual(await list(), await withoutOrder(keyspaceOf(stage, index), list), words.join(' '));
    }
  };
  await work([0, 1, 2]);
  assert.equal(await stage.ask(0, 'FLUSHDB'), '+OK');
  stage.machines[2]?.end('killed');
  await stage.loop.advance(500);
  await work([0, 1]);
  for (const index of [2, 3]) stage.machines[index]?.start();
  await work([0, 1]);
  await stage.settled([0, 1, 2, 3], 4);
  await work([0, 1, 2, 3]);
  await stage.loop.advance(5_000);
  const sizes = [await stage.ask(0, 'DBSIZE'), await stage.askAll(0, [['SELECT', '1'], ['DBSIZE']])];
  assert.equal(await checkedEntries(stage), 3 * sizes.reduce((sum, size) => sum + Number(size?.slice(1)), 0));
  assert.equal(await stage.ask(0, 'FLUSHALL'), '+OK');
  await stage.loop.advance(100);
  assert.equal(await checkedEntries(stage), 0);
  assert.deepEqual(stage.violations, []);
});

for (const removal of [['DEL', 'k1', 'k2'], ['FLUSHALL']]) {
  scenario(`a replica that has missed a ${removal[0]} and new keys does not change a range`, async (seed) => {
    const stage = await open(seed, 'k');
    for (const key of ['k1', 'k2']) await stage.ask(0, 'KV.WITH', 'all', 'SET', key, 'v');
    stage.machines[2]?.end('killed');
    await stage.loop.advance(1_000);
    for (const words of [removal, ['SET', 'k3', 'v'], ['SET', 'k4', 'v']]) await stage.ask(0, ...words);
    // Its hints go down with it.
    stage.machines[0]?.end('killed');
    stage.machines[2]?.start();
    await stage.until(() => stage.machines[2]?.node !== undefined, 'it serves', 1);
    let reply: string | undefined;
    for (let i = 0; i < 20 && reply?.startsWith('[') !== true; i++) reply = await stage.ask(2, ...RANGE, 'LIMIT', '2');
    assert.equal(reply, '[$k3 $k4]');
    stage.machines[1]?.end('killed');
    assert.match((await stage.ask(2, ...RANGE)) ?? '', /^-NOQUORUM/);
  });
}

scenario('every caller gets the keys in order, and a SCAN goes on at any node', async (seed) => {
  const stage = await open(seed, 'k');
  await stage.ask(0, 'MSET', ...['k1', 'k2', 'k3', 'k4', 'other'].flatMap((key) => [key, 'v']));
  const all = '[$k1 $k2 $k3 $k4]';
  assert.equal(await stage.ask(1, 'KV.WITH', 'one', 'KEYS', 'k*'), all);
  assert.equal(await stage.askAll(1, together(['KEYS', 'k*'])), `[${all}]`);
  assert.equal(await stage.ask(2, 'EVAL', "return redis.call('KEYS', 'k*')", '0'), all);
  assert.equal(
    await stage.askAll(2, [
      ['SET', 'k0', 'v'],
      [...RANGE, 'LIMIT', '1'],
    ]),
    '[$k0]',
  );
  assert.equal(await stage.ask(0, 'KV.RANGE', '[k3'.padEnd(300_000, 'x'), '(l'), '[$k4]');
  let cursor = '0';
  for (const [index, expected] of ['$k0 $k1', '$k2 $k3', '$k4'].entries()) {
    const reply = /^\[\$(\d+) \[(.*)\]\]$/.exec(
      (await stage.ask(index, 'SCAN', cursor, 'MATCH', 'k*', 'COUNT', '2')) ?? '',
    );
    assert.equal(reply?.[2], expected);
    cursor = reply[1] ?? '';
  }
  assert.equal(cursor, '0');
});

scenario('a range is complete while other replicas still build, and KV.RANGEINFO shows them', async (seed) => {
  const stage = await open(seed, 'other');
  await stage.ask(0, 'KV.POLICY', 'DEL', 'other');
  const keys = Array.from({ length: 600 }, (_, i) => `k${100 + i}`);
  await stage.askAll(
    0,
    keys.map((key) => ['SET', key, 'v']),
  );
  for (const index of [1, 2]) await stage.ask(index, 'CONFIG', 'SET', 'index-backfill-rate', '1');
  await stage.ask(0, 'KV.POLICY', 'SET', 'k', 'ORDERED');
  await stage.loop.advance(500);
  assert.match((await stage.ask(0, 'KV.RANGEINFO')) ?? '', /\$percent :\d\d \$nodes :3 \$ready :1/);
  assert.match((await stage.ask(1, 'INFO', 'order')) ?? '', /order_backfill_percent:\d\d\r/);
  assert.equal(await stage.ask(0, ...RANGE), `[$${keys.join(' $')}]`);
  for (const index of [1, 2]) await stage.ask(index, 'CONFIG', 'SET', 'index-backfill-rate', '10000');
  assert.equal(await checkedEntries(stage), 3 * keys.length);
  assert.equal(await stage.ask(2, 'KV.RANGEINFO'), '[[$prefix $k $percent :100 $nodes :3 $ready :3]]');
});

scenario('the order is built again after an SSTable was damaged', async (seed) => {
  const stage = await open(seed, 'k');
  const machine = must(stage.machines[1], 'a machine');
  for (let i = 0; i < 40; i++) await stage.ask(0, 'SET', `k${i}`, 'v');
  await stage.loop.advance(1_000);
  await stage.loop.settle(engineOf(machine).compact());
  machine.disk.corrupt(
    must(
      machine.disk.paths.findLast((path) => path.endsWith('.sst')),
      'an SSTable',
    ),
    40,
    0x10,
  );
  void engineOf(machine).scrub();
  await stage.until(() => repairOf(machine).metrics()['tablesHealed'] === 1, 'the table is healed', 100);
  assert.equal(await checkedEntries(stage), 3 * 40);
});

scenario('preserve-downgrade refuses the policy', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, flags: ['--preserve-downgrade', 'yes'] });
  await stage.loop.advance(1_000);
  assert.match((await stage.ask(0, 'KV.POLICY', 'SET', 'k', 'ORDERED')) ?? '', /ordered-prefixes.*preserve-downgrade/);
  await stage.ask(0, 'SET', 'k1', 'v');
  assert.equal(await checkedEntries(stage), 0);
});
