/**
 * Clients of Redis Cluster ask every master and add up: what they count, list, flush and load is what it would be there,
 * while plain clients at any node see the whole.
 */

import assert from 'node:assert/strict';
import { createServer } from 'node:net';
import { after, before, test } from 'node:test';

import { Cluster, Redis } from 'ioredis';
import { createCluster } from 'redis';

import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { needs, PYTHON } from '../support/programs.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { runProgram } from '../support/redis-process.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { freePort } from '../support/free-port.ts';
import { startKvorum } from '../support/server-process.ts';

const KEYS = 100;
const SHARD_OFFSET = 5_000;

const LIBRARY = "#!lua name=lib1\nredis.register_function('f1', function() return 1 end)";

let cluster: ClusterProcess;
let plain: Redis;

before(async () => {
  cluster = await startCluster({ nodes: 3, flags: ['--appendfsync', 'no'] });
  plain = new Redis(port(1));
});

after(async () => {
  plain.disconnect();
  await cluster.stop();
});

function port(i: number): number {
  return cluster.node(i).port;
}

async function fill(): Promise<void> {
  await plain.flushall();
  await Promise.all(Array.from({ length: KEYS }, (_, i) => plain.set(`k${i}`, 'v')));
}

function newCluster() {
  return createCluster({ rootNodes: [{ url: `redis://127.0.0.1:${port(0)}` }] });
}

async function withCluster(use: (client: ReturnType<typeof newCluster>) => Promise<void>): Promise<void> {
  const client = newCluster();
  client.on('error', () => undefined);
  await client.connect();
  try {
    await use(client);
  } finally {
    client.destroy();
  }
}

/** The same command at several ports at once. */
async function atOnce(ports: readonly number[], ...words: readonly Word[]): Promise<(string | RespValue)[]> {
  const clients = await Promise.all(ports.map((at) => RawClient.connect({ port: at })));
  // Each node has taken its connection.
  await Promise.all(clients.map((client) => client.call('PING')));
  try {
    // Else the first node may have finished before the last one is asked.
    for (const { pid } of cluster.nodes) process.kill(pid, 'SIGSTOP');
    const asked = clients.map((client) => client.call(...words));
    await new Promise((resolve) => setImmediate(resolve));
    for (const { pid } of cluster.nodes) process.kill(pid, 'SIGCONT');
    const replies = await Promise.all(asked);
    return replies.map((reply) =>
      reply instanceof RespError ? reply.message : reply instanceof RespSimple ? reply.text : reply,
    );
  } finally {
    await Promise.all(clients.map((client) => client.close()));
  }
}

void test('createCluster of node-redis: dbSize, functions, flushDb', async () => {
  await fill();
  await withCluster(async (client) => {
    assert.equal(await client.dbSize(), KEYS);
    assert.equal(await plain.dbsize(), KEYS);
    assert.equal(await client.functionLoad(LIBRARY), 'lib1');
    await assert.rejects(client.functionLoad(LIBRARY), /Library 'lib1' already exists/);
    assert.equal(await client.functionDelete('lib1'), 'OK');
    await assert.rejects(client.functionDelete('lib1'), /Library not found/);
    for (let round = 0; round < 5; round++) {
      for (let i = 0; i < 20; i++) await plain.set(`x${i}`, 'v');
      await client.flushDb();
      assert.equal(await plain.dbsize(), 0);
    }
  });
});

void test('ioredis.Cluster: the masters together have every key once', async () => {
  await fill();
  const client = new Cluster([{ host: '127.0.0.1', port: port(2) }]);
  try {
    await client.set('k0', 'v');
    const masters = client.nodes('master');
    assert.equal(masters.length, 3);
    const all = Array.from({ length: KEYS }, (_, i) => `k${i}`).sort();
    const listed = await Promise.all(masters.map((node) => node.keys('*')));
    assert.deepEqual(listed.flat().sort(), all);
    const scanned: string[] = [];
    for (const node of masters) {
      for await (const keys of node.scanStream({ count: 7 })) scanned.push(...(keys as string[]));
    }
    assert.deepEqual(scanned.sort(), all);
    const sizes = await Promise.all(masters.map((node) => node.dbsize()));
    assert.deepEqual(
      sizes,
      listed.map((keys) => keys.length),
    );
    const infos = await Promise.all(masters.map((node) => node.info('keyspace')));
    const counted = infos.map((info) => Number(/db0:keys=(\d+)/.exec(info)?.[1] ?? 0));
    assert.equal(
      counted.reduce((sum, count) => sum + count, 0),
      KEYS,
    );
    for (const [i, node] of masters.entries()) assert.ok(listed[i]?.includes((await node.randomkey()) ?? ''));
    // In MULTI and in scripts too.
    const [first] = masters;
    const [[, inMulti] = []] = (await first?.multi().dbsize().exec()) ?? [];
    assert.equal(inMulti, sizes[0]);
    assert.equal(await first?.eval("return redis.call('DBSIZE')", 0), sizes[0]);
    // Each flushes its own part.
    await first?.flushall();
    assert.equal(await first?.dbsize(), 0);
    await Promise.all(masters.map((node) => node.flushall()));
    assert.equal(await plain.dbsize(), 0);
  } finally {
    client.disconnect();
  }
});

void test('INFO and HELLO report the mode "cluster" at the ports of the slot map, and "standalone" at client ports', async () => {
  const modesAt = async (at: number): Promise<unknown[]> => {
    const client = await RawClient.connect({ port: at });
    const [info, hello] = [String(await client.call('INFO', 'server')), String(await client.call('HELLO', '2'))];
    await client.close();
    return [/^redis_mode:(\w+)/m.exec(info)?.[1], /,mode,(\w+)/.exec(hello)?.[1]];
  };
  const named = new Set((await plain.cluster('SLOTS')).map(([, , master]) => Number(master?.[1])));
  assert.equal(named.size, 3);
  for (const at of named) assert.deepEqual(await modesAt(at), ['cluster', 'cluster']);
  for (const node of cluster.nodes) assert.deepEqual(await modesAt(node.port), ['standalone', 'standalone']);
});

void test('PUBSUB NUMSUB of all masters adds up to the subscribers', async () => {
  const subscriber = new Redis(port(0));
  try {
    await subscriber.subscribe('news');
    const counts = await atOnce(
      [0, 1, 2].map((i) => port(i) + SHARD_OFFSET),
      'PUBSUB',
      'NUMSUB',
      'news',
    );
    assert.deepEqual(counts, [
      ['news', 1],
      ['news', 0],
      ['news', 0],
    ]);
    assert.deepEqual(await plain.pubsub('NUMSUB', 'news'), ['news', 1]);
  } finally {
    subscriber.disconnect();
  }
});

void test('redis-cli --cluster counts every key once, at whichever port it begins', needs('redis-cli'), async () => {
  await fill();
  for (const begin of [port(0), port(1) + SHARD_OFFSET]) {
    const address = `127.0.0.1:${begin}`;
    const check = await runProgram('redis-cli', ['--cluster', 'check', address]);
    assert.match(check.stdout, /\[OK\] 100 keys in 3 masters/);
    assert.match(check.stdout, /All nodes agree about slots configuration/);
    assert.match(check.stdout, /All 16384 slots covered/);
    const call = await runProgram('redis-cli', ['--cluster', 'call', address, 'DBSIZE']);
    const sizes = [...call.stdout.matchAll(/^127[^ ]*: (\d+)$/gm)].map(([, size]) => Number(size));
    assert.equal(sizes.length, 3);
    assert.equal(
      sizes.reduce((sum, size) => sum + size, 0),
      KEYS,
    );
  }
  const plainly = await runProgram('redis-cli', ['-c', '-p', String(port(0)), 'DBSIZE']);
  assert.equal(plainly.stdout.trim(), '100');
});

void test('RedisCluster of redis-py', needs('redis-py'), async () => {
  await fill();
  const program = `
from redis.cluster import RedisCluster
rc = RedisCluster(host='127.0.0.1', port=${port(1)}, decode_responses=True)
print(len(rc.get_primaries()), len(list(rc.scan_iter(count=7))), len(set(rc.scan_iter())))
print(sorted(rc.function_load("""${LIBRARY}""").values()))
print(rc.fcall('f1', 0), sorted(rc.function_delete('lib1').values()))
print(sorted(rc.flushall().values()))
`;
  const { stdout, stderr } = await runProgram(PYTHON, ['-'], { input: program });
  const lines = ['3 100 100', "['lib1', 'lib1', 'lib1']", '1 [True, True, True]', '[True, True, True]'];
  assert.deepEqual(stdout.trim().split('\n'), lines, stderr);
  assert.equal(await plain.dbsize(), 0);
});

void test('the same change through all nodes at once succeeds; one after the other it is told as in Redis', async () => {
  const ports = [0, 1, 2].map(port);
  const same = (reply: string): string[] => [reply, reply, reply];
  for (let round = 0; round < 3; round++) {
    assert.deepEqual(await atOnce(ports, 'FUNCTION', 'LOAD', LIBRARY), same('lib1'));
    assert.deepEqual(await atOnce(ports, 'FUNCTION', 'LOAD', 'REPLACE', LIBRARY), same('lib1'));
    assert.deepEqual(await atOnce([port(round)], 'FUNCTION', 'LOAD', LIBRARY), ["ERR Library 'lib1' already exists"]);
    assert.deepEqual(await atOnce(ports, 'FUNCTION', 'DELETE', 'lib1'), same('OK'));
    assert.deepEqual(await atOnce([port(round)], 'FUNCTION', 'DELETE', 'lib1'), ['ERR Library not found']);
    assert.deepEqual(await atOnce(ports, 'ACL', 'SETUSER', 'bob', 'on', '>secret', '~*', '+get'), same('OK'));
    await fill();
    assert.deepEqual(await atOnce(ports, round === 0 ? 'FLUSHDB' : 'FLUSHALL'), same('OK'));
    assert.equal(await plain.dbsize(), 0);
  }
  const client = await RawClient.connect({ port: port(0), bulk: 'buffer' });
  await client.call('FUNCTION', 'LOAD', LIBRARY);
  const payload = (await client.call('FUNCTION', 'DUMP')) as unknown as Buffer;
  await client.close();
  assert.deepEqual(await atOnce(ports, 'FUNCTION', 'FLUSH'), same('OK'));
  assert.deepEqual(await atOnce(ports, 'FUNCTION', 'RESTORE', payload), same('OK'));
  assert.deepEqual(await atOnce(ports, 'FUNCTION', 'FLUSH'), same('OK'));
});

void test('a client with an old map of the slots is sent on, and counts right from then on', async () => {
  await fill();
  await withCluster(async (client) => {
    assert.equal(await client.dbSize(), KEYS);
    await cluster.add(['--appendfsync', 'no']);
    await cluster.settle(4);
    const deadlineMs = performance.now() + 30_000;
    while (client.masters.length < 4 && performance.now() < deadlineMs) {
      for (let i = 0; i < KEYS; i++) assert.equal(await client.get(`k${i}`), 'v');
      await new Promise((resolve) => setTimeout(resolve, 100));
    }
    assert.equal(client.masters.length, 4);
    assert.equal(await client.dbSize(), KEYS);
  });
  // Each node sends clients on once nothing has changed for a while.
  const shards = [0, 1, 2, 3].map((i) => port(i) + SHARD_OFFSET);
  const untilMs = performance.now() + 30_000;
  let replies = await atOnce(shards, 'GET', 'k1');
  while (replies.filter((reply) => reply === 'v').length > 1 && performance.now() < untilMs) {
    await new Promise((resolve) => setTimeout(resolve, 200));
    replies = await atOnce(shards, 'GET', 'k1');
  }
  const master = shards[replies.indexOf('v')];
  assert.deepEqual(new Set(replies), new Set(['v', `MOVED 12706 127.0.0.1:${master}`]));
  // Plain clients are served by any node.
  assert.deepEqual(await atOnce([0, 1, 2, 3].map(port), 'GET', 'k1'), ['v', 'v', 'v', 'v']);
});

void test('a shard port that is taken is a warning, and clients are served at the other port', async () => {
  const at = await freePort();
  const other = createServer().listen(at + SHARD_OFFSET, '127.0.0.1');
  const node = await startKvorum({ port: at, flags: ['--cluster-enabled', 'yes', '--bind', '127.0.0.1'] });
  try {
    assert.match(node.output, /failed to open the shard port/);
    const client = new Cluster([{ host: '127.0.0.1', port: at }]);
    assert.equal(await client.set('k', 'v'), 'OK');
    client.disconnect();
  } finally {
    other.close();
    await node.stop();
  }
});
