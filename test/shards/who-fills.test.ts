/** An operator can see who fills a machine, at whichever of its shards the connections arrive. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { PrefixTree } from '../../src/util/prefix-tree.ts';
import { RawClient } from '../support/raw-client.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { until } from '../support/until.ts';
import { call, machineFor, SHARD_PORTS, untilSettled } from './support.ts';

void test('a sample is scaled up to the database', () => {
  const [earlier, later] = [new PrefixTree(':'), new PrefixTree(':')];
  earlier.total = { keys: 100, atMs: 0 };
  earlier.add('a:b:1', 10);
  later.total = { keys: 200, atMs: 2_000 };
  for (const key of ['a:b:1', 'a:c:1']) later.add(key, 10);
  const branches = [...(later.root.children.get('a:')?.children.values() ?? [])];
  assert.deepEqual(
    branches.map((branch) => [later.estimate(branch.bytes), later.growthOf(branch, earlier)]),
    [
      [1_000, 0],
      [1_000, 500],
    ],
  );
});

void test('on a machine with two shards', async (t) => {
  const machine = await machineFor(t, 2);
  const { port, address } = machine;
  await untilSettled(machine, 2);
  const client = await RawClient.connect({ port });
  t.after(() => client.close());

  await t.test('CLIENT LIST counts bytes and commands', async () => {
    await client.call('PING');
    assert.match(String(await client.call('CLIENT', 'INFO')), / tot-net-in=40 tot-net-out=7 tot-cmds=1\n/);
  });

  await t.test('kvorum prefixes ranks by bytes, and shows what grows', async () => {
    await client.pipeline(Array.from({ length: 300 }, (_, i) => ['SET', `session:${i}`, 'x']));
    await client.pipeline(Array.from({ length: 10 }, (_, i) => ['SET', `upload:${i}`, 'x'.repeat(50_000)]));
    let uploads = 10;
    const writer = setInterval(() => void client.call('SET', `upload:${uploads++}`, 'x'.repeat(50_000)), 200);
    const table = await succeeds('prefixes', address, '--seconds', '1').finally(() => clearInterval(writer));
    assert.match(table, /\(all keys\)\n.* \+[\d.]+ [KM]iB\/s +upload:\n/);
    assert.equal((await kvorum('prefixes', address, '--db', 'x')).code, 2);
  });

  await t.test('SLOWLOG covers both shards', async () => {
    await client.call('CONFIG', 'SET', 'slowlog-log-slower-than', '0');
    for (const shard of [0, 1]) await call(port + SHARD_PORTS + shard, 'ECHO', `at shard ${shard}`);
    await client.call('CONFIG', 'SET', 'slowlog-log-slower-than', '-1');
    const entries = (await client.call('SLOWLOG', 'GET', '-1')) as readonly unknown[];
    assert.match(JSON.stringify(entries), /^(?=.*"ECHO","at shard 0")(?=.*"ECHO","at shard 1")/);
    assert.equal(await client.call('SLOWLOG', 'LEN'), entries.length);
    assert.equal(((await client.call('SLOWLOG', 'GET', '1')) as readonly unknown[]).length, 1);
    await client.call('SLOWLOG', 'RESET');
    for (const shard of [0, 1]) assert.equal(await call(port + SHARD_PORTS + shard, 'SLOWLOG', 'LEN'), 0);
  });

  await t.test('OBJECT FREQ, on which redis-cli --hotkeys relies, counts the clients of both', async () => {
    await client.call('CONFIG', 'SET', 'maxmemory-policy', 'allkeys-lfu');
    await client.pipeline(Array.from({ length: 2_000 }, () => ['GET', 'session:1']));
    const others = await Promise.all(Array.from({ length: 12 }, () => RawClient.connect({ port })));
    t.after(() => Promise.all(others.map((each) => each.close())));
    const shards = await Promise.all(others.map(async (each) => String(await each.call('INFO', 'shard'))));
    assert.equal(new Set(shards).size, 2);
    for (const each of others)
      await until('the key is hot', async () => Number(await each.call('OBJECT', 'FREQ', 'session:1')) > 10, 10_000);
  });
});
