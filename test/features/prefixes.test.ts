/** Ordered prefixes and deletion by prefix, together with other features of real servers. */

import assert from 'node:assert/strict';
import { test, type TestContext } from 'node:test';
import { Redis } from 'ioredis';
import { ConsoleClient } from '../console/console-client.ts';
import { freePort } from '../support/free-port.ts';
import { long } from '../support/long-tests.ts';
import { needs } from '../support/programs.ts';
import { runProgram, startRedis } from '../support/redis-process.ts';
import { KVORUM_MAIN, type StartOptions, startKvorum } from '../support/server-process.ts';
import { eventually, until } from '../support/until.ts';

async function serve(t: TestContext, options: StartOptions = {}, start = startKvorum): Promise<Redis> {
  const server = await start(options);
  const client = new Redis({ host: '127.0.0.1', port: server.port, retryStrategy: () => null });
  t.after(async () => {
    client.disconnect();
    await server.stop();
  });
  return client;
}

const addressOf = (client: Redis): string => `127.0.0.1:${client.options.port}`;
const range = (client: Redis, ...options: string[]): Promise<unknown> =>
  client.call('KV.RANGE', '[p:', '(p;', ...options);
const untilRange = (client: Redis, keys: string[]): Promise<void> =>
  eventually(async () => assert.deepEqual(await range(client), keys));
const untilDeletion = (client: Redis, status: RegExp): Promise<void> =>
  eventually(async () => assert.match(String(await client.call('KV.DELPREFIX', 'STATUS')), status));

async function order(client: Redis, ...options: string[]): Promise<void> {
  await client.call('KV.POLICY', 'SET', 'p:', 'ORDERED', ...options);
  await until('the prefix is ordered', async () => String(await client.call('KV.RANGEINFO')).endsWith('ready,1'));
}

async function fill(client: Redis, hundreds: number, prefix = 'p:', value = 'v'): Promise<void> {
  for (let from = 0; from < 100 * hundreds; from += 100)
    await client.mset(Array.from({ length: 100 }, (_, i) => [`${prefix}${from + i}`, value]).flat());
}

void test(
  'the order follows REPLICAOF, and an earlier deletion spares the copied keys',
  needs('redis-server'),
  async (t) => {
    const [source, client] = await Promise.all([
      serve(t, { flags: ['--repl-diskless-sync-delay', '0'] }, startRedis),
      serve(t),
    ]);
    await source.pipeline().mset('p:1', 'v', 'p:2', 'v', 'q', 'v').sadd('p:set', 'a').exec();
    await order(client);
    await fill(client, 100);
    await Promise.all([
      client.call('KV.DELPREFIX', 'START', 'p:'),
      client.flushall(),
      client.replicaof('127.0.0.1', Number(source.options.port)),
    ]);
    await untilRange(client, ['p:1', 'p:2', 'p:set']);
    await assert.rejects(client.call('KV.DELPREFIX', 'START', 'p:'), /READONLY/);
    await source.pipeline().rename('q', 'p:0').pexpire('p:2', 1).srem('p:set', 'a').exec();
    await untilRange(client, ['p:0', 'p:1']);
    await source.pipeline().flushall().mset('p:1', 'v', 'p:3', 'v').exec();
    await untilRange(client, ['p:1', 'p:3']);
    await client.replicaof('NO', 'ONE');
    await untilDeletion(client, /done/);
    assert.deepEqual(await range(client), ['p:1', 'p:3']);
    await client.call('KV.DELPREFIX', 'START', 'p:');
    await untilDeletion(client, /done,deleted,2,/);
    assert.deepEqual(await range(client), []);
  },
);

void test('keys that exceed the heap together are ordered and deleted', long(), async (t) => {
  const client = await serve(t, { nodeFlags: ['--max-old-space-size=64'] });
  const prefix = 'p:'.padEnd(60_000, 'k');
  await fill(client, 12, prefix);
  await order(client);
  assert.deepEqual(await range(client, 'LIMIT', '2'), [`${prefix}0`, `${prefix}1`]);
  assert.match(await range(client).then((keys) => String((keys as string[]).length), String), /^1200$|OOM/);
  await client.call('KV.DELPREFIX', 'START', 'p:');
  await untilDeletion(client, /done/);
  assert.deepEqual([await client.dbsize(), await range(client)], [0, []]);
});

void test('the order follows what a linked centre creates and deletes', async (t) => {
  const centre = (name: string): Promise<Redis> =>
    serve(t, { flags: ['--data-centre', name, '--link-secret', 'shared'] });
  const [east, west] = await Promise.all([centre('east'), centre('west')]);
  await order(east, 'CONFLICT', 'CRDT');
  await west.call('KV.POLICY', 'SET', 'p:', 'CONFLICT', 'CRDT');
  await west.mset('p:a', 'v', 'p:b', 'v');
  await east.call('KV.LINK', 'ADD', 'west', addressOf(west));
  await Promise.all([east.incr('p:c'), west.incr('p:c'), west.sadd('p:d', 'a')]);
  await untilRange(east, ['p:a', 'p:b', 'p:c', 'p:d']);
  await west.pipeline().del('p:a').pexpire('p:b', 1).srem('p:d', 'a').exec();
  await untilRange(east, ['p:c']);
  await order(west, 'CONFLICT', 'CRDT');
  await east.sadd('p:d', 'again');
  for (const each of [east, west]) await untilRange(each, ['p:c', 'p:d']);
});

void test('the console pages through an ordered prefix, and shows only permitted keys', async (t) => {
  const port = await freePort();
  const client = await serve(t, { flags: ['--console-port', String(port)] });
  await order(client);
  await fill(client, 1);
  await client.acl('SETUSER', 'app', 'on', '>pass', '+@all', '~p:?7');
  const page = await new ConsoleClient(`http://127.0.0.1:${port}`).logIn('app', 'pass');
  const found: string[][] = [];
  let cursor = '0';
  do {
    const [next, keys] = (await page.call(['SCAN', cursor, 'COUNT', '20', 'MATCH', 'p:*'])) as [string, string[]];
    found.push(keys);
    cursor = next;
  } while (cursor !== '0');
  assert.deepEqual(
    found.flat(),
    Array.from({ length: 9 }, (_, i) => `p:${i + 1}7`),
  );
  assert.deepEqual(await page.ask('command', { command: ['KV.RANGE', '[p:', '(p;', 'LIMIT', '2'] }), [
    ['p:17', 'p:27'],
  ]);
});

void test('evicted keys leave the order, and a deletion makes room in a full cache', async (t) => {
  const client = await serve(t, {
    flags: ['--eviction', 'yes', '--maxmemory', '2mb', '--maxmemory-policy', 'allkeys-lru'],
  });
  await order(client);
  await fill(client, 40, 'p:', 'v'.repeat(1_000));
  await until('keys are evicted', async () => (await client.dbsize()) < 2_500);
  await client.config('SET', 'maxmemory-policy', 'noeviction', 'maxmemory', '1mb');
  await eventually(() => assert.rejects(client.set('p:0', 'v'), /OOM/));
  assert.deepEqual(await range(client), (await client.keys('*')).sort());
  await client.call('KV.DELPREFIX', 'START', 'p:');
  await untilDeletion(client, /done/);
  await eventually(() => client.set('p:new', 'v'));
  assert.deepEqual(await range(client), ['p:new']);
});

void test('kvorum status shows that keys are being ordered', async (t) => {
  const client = await serve(t, { flags: ['--index-backfill-rate', '1'] });
  const status = async (): Promise<string> =>
    (await runProgram(process.execPath, [KVORUM_MAIN, 'status', '--server', addressOf(client)])).stdout;
  await fill(client, 30);
  await client.call('KV.POLICY', 'SET', 'p:', 'ORDERED');
  assert.match(await status(), /being ordered on 1 node: at least \d\d? % done/);
  await client.config('SET', 'index-backfill-rate', '100000');
  await order(client);
  assert.doesNotMatch(await status(), /being ordered/);
});
