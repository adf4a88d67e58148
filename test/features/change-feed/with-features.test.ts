/** The change feed where it meets other features: every caller and type, shards, links, REPLICAOF and a small heap. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { Prng } from '../../sim/prng.ts';
import { startNodes } from '../../support/cluster-process.ts';
import { long } from '../../support/long-tests.ts';
import { startMachine } from '../../support/machine-process.ts';
import { needs } from '../../support/programs.ts';
import { startRedis } from '../../support/redis-process.ts';
import { eventually } from '../../support/until.ts';
import { type Client, connect, consumer, mirrorRandomWrites, serve, summary } from './consumers.ts';
import { contentsOf, differences, Mirror } from './mirror.ts';
import { randomWrite } from './random-writes.ts';

const send = (client: Client, [name = '', ...words]: readonly string[]): Promise<unknown> => client.call(name, words);

async function sendLines(client: Client, ...lines: readonly string[]): Promise<void> {
  for (const line of lines) await send(client, line.split(' '));
}

/** Returns a function that waits until a consumer at `client` has the data of `source`. */
async function mirrorAt(client: Client, prefix = ''): Promise<(source: Client) => Promise<void>> {
  const read = await consumer(client, { prefix, copy: true });
  const mirror = new Mirror();
  return (source) =>
    eventually(async () => {
      for (const change of await read()) mirror.apply(change);
      assert.deepEqual(differences(mirror.contents, await contentsOf((_, words) => send(source, words), [0])), []);
    });
}

void test('the feed has the writes of every caller, and of every type', async (t) => {
  const client = connect(t, await serve(t));
  await client.call('KV.POLICY', 'SET', '', 'CHANGES');
  await client.function(
    'LOAD',
    "#!lua name=l\nredis.register_function('f', function(k) return redis.call('INCR', k[1]) end)",
  );
  const read = await consumer(client);
  const writes = [
    "EVAL redis.call('INCR',KEYS[1]) 1 k",
    'FCALL f 1 k',
    'KV.WITH ONE INCR k',
    'BF.ADD k #',
    'CF.ADD k #',
    'TS.ADD k # 1',
    'TS.ADD k 170000000000000000# 1',
    'ARSET k # x',
    'VADD k VALUES 2 1 # #',
  ];
  for (const line of writes) {
    for (const number of ['1', '2']) {
      await sendLines(client, line.replaceAll('#', number));
      assert.deepEqual(summary(await read()), ['set 0 k'], line);
    }
    await client.restore('restored', 0, await client.dumpBuffer('k'), 'REPLACE');
    await client.rename('k', 'renamed');
    assert.deepEqual(summary(await read()).sort(), ['del 0 k', 'set 0 renamed', 'set 0 restored'], line);
  }
});

for (const nodes of [1, 3]) {
  void test(
    `a consumer has all of a string that grows past 1 MiB, on ${nodes === 1 ? 'one node' : 'three nodes'}`,
    long(nodes === 1),
    async (t) => {
      const cluster = await startNodes({ nodes, flags: ['--request-timeout', '20000'] });
      t.after(() => cluster.stop());
      const client = connect(t, cluster.node(0));
      await eventually(() => client.call('KV.POLICY', 'SET', '', 'CHANGES'));
      const untilLike = await eventually(() => mirrorAt(client));
      for (const growth of ['APPEND k y', 'SETRANGE k 1100000 y', 'SETBIT k 9000000 0']) {
        for (const line of [`SET k ${'x'.repeat(2 ** 20 - 1)}`, 'APPEND k x', growth, 'APPEND k z']) {
          await sendLines(client, line);
          await untilLike(client);
        }
      }
    },
  );
}

void test('consumers rebuild the data of a machine with shards', long(), async (t) => {
  const machine = await startMachine(2, { flags: ['--request-timeout', '20000'] });
  t.after(() => machine.stop());
  const client = connect(t, machine);
  await eventually(() => client.call('KV.POLICY', 'SET', '', 'CHANGES'));
  await mirrorRandomWrites([client, connect(t, machine)], 6, (round) => round === 3 && client.flushall());
});

void test('the feed of each linked centre has the writes of both', long(), async (t) => {
  const startCentre = async (name: string) => {
    const server = await serve(t, { flags: ['--data-centre', name, '--link-secret', 'for-centres'] });
    const client = connect(t, server);
    await sendLines(client, 'KV.POLICY SET n: CONFLICT crdt CHANGES');
    return { server, client, untilLike: await mirrorAt(client, 'n:') };
  };
  const [east, west] = [await startCentre('east'), await startCentre('west')];
  const untilAlike = (): Promise<unknown> => Promise.all([east.untilLike(west.client), west.untilLike(east.client)]);
  const many = Array.from({ length: 1_500 }, (_, i) => `member${i}`).join(' ');
  await sendLines(east.client, 'INCRBY n:count 20', 'HSET n:hash a 1', `SADD n:set ${many}`, 'SET n:text east');
  await sendLines(west.client, 'INCRBY n:count 22', 'HSET n:hash b 2', 'ZADD n:ranks 1 a', 'SET n:brief x');
  await east.client.call('KV.LINK', 'ADD', 'west', west.server.address);
  await untilAlike();
  await sendLines(west.client, 'SREM n:set member7', 'SADD n:set west', 'DEL n:text', 'HINCRBY n:hash a 5');
  await sendLines(east.client, 'ZINCRBY n:ranks 2 a', 'HDEL n:hash b', 'PEXPIRE n:brief 50', 'EXPIRE n:count 900');
  await untilAlike();
  await sendLines(west.client, 'DEL n:set', 'SADD n:set again');
  await untilAlike();
});

void test('the feed has what REPLICAOF copies and follows', long().skip ? long() : needs('redis-server'), async (t) => {
  const redis = await startRedis({ flags: ['--repl-diskless-sync-delay', '0'] });
  t.after(() => redis.stop());
  const [source, client] = [connect(t, redis), connect(t, await serve(t))];
  const random = new Prng(2);
  const write = async (): Promise<void> => {
    for (let i = 0; i < 200; i++) {
      const words = randomWrite(random);
      // Redis 7.0 has no expiry of fields.
      if (words[0] !== 'HPEXPIRE') await send(source, words);
    }
  };
  await client.call('KV.POLICY', 'SET', '', 'CHANGES');
  const untilLike = await mirrorAt(client);
  await write();
  await client.replicaof('127.0.0.1', redis.port);
  await untilLike(source);
  await write();
  await untilLike(source);
  await source.flushall();
  await write();
  await untilLike(source);
});

void test('a node with a small heap sends changes that are larger than its heap', long(), async (t) => {
  const client = connect(
    t,
    await serve(t, { nodeFlags: ['--max-old-space-size=96'], flags: ['--memory-budget', '256mb'] }),
  );
  await client.call('KV.POLICY', 'SET', '', 'CHANGES');
  const cursor = String(await client.call('KV.CHANGES', 'START'));
  const value = 'x'.repeat(500_000);
  for (let i = 0; i < 150; i++) await Promise.all([client.set(`text${i}`, value), client.hset('hash', `${i}`, value)]);
  const seen = new Set<string>();
  for await (const { changes } of client.kv.changes({ cursor, values: true, follow: false, pageSize: 10_000 })) {
    assert.ok(changes.length < 100, `a page has ${changes.length} large values`);
    for (const change of changes) {
      assert.ok(change.kind === 'set');
      for (const [name, each] of change.elements ?? [[change.key, change.value]]) if (each === value) seen.add(name);
    }
  }
  assert.equal(seen.size, 300);
});
