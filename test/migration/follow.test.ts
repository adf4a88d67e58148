/** REPLICAOF with a real redis-server as the source, and what takes data out again: RDB files and MIGRATE. */

import assert from 'node:assert/strict';
import { copyFileSync, existsSync, mkdirSync, mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, test } from 'node:test';

import { payloadFormat } from '../../src/rdb/payload.ts';
import { needs } from '../support/programs.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { runProgram, startRedis } from '../support/redis-process.ts';
import { RespError, RespSimple, type RespValue } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-follow-'));
const servers: ServerProcess[] = [];
after(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  rmSync(root, { recursive: true, force: true });
});

async function start(started: Promise<ServerProcess>): Promise<ServerProcess> {
  const server = await started;
  servers.push(server);
  return server;
}

async function ask(server: ServerProcess, ...words: readonly Word[]): Promise<RespValue> {
  const client = await RawClient.connect({ port: server.port });
  try {
    const reply = await client.call(...words);
    if (reply instanceof RespError) return reply.message;
    return reply instanceof RespSimple ? reply.text : reply;
  } finally {
    await client.close();
  }
}

async function fieldOf(server: ServerProcess, section: string, name: string): Promise<string | undefined> {
  return new RegExp(`^${name}:(.*)\r$`, 'm').exec(String(await ask(server, 'INFO', section)))?.[1];
}

async function whenLevel(source: ServerProcess, replica: ServerProcess): Promise<void> {
  await until('the replica has all of the stream', async () => {
    const offset = await fieldOf(source, 'replication', 'master_repl_offset');
    return offset === (await fieldOf(replica, 'replication', 'slave_repl_offset'));
  });
}

async function same(a: ServerProcess, b: ServerProcess): Promise<void> {
  const { code, stdout, stderr } = await runProgram(process.execPath, [
    KVORUM_MAIN,
    'compare',
    `:${a.port}`,
    `:${b.port}`,
  ]);
  assert.equal(code, 0, stdout + stderr);
}

test(
  'a node follows redis-server through cuts and a restart, until the change of address',
  needs('redis-server'),
  async () => {
    const redis = await start(startRedis());
    await ask(redis, 'EVAL', "for i = 1, 2000 do redis.call('set', 'key:' .. i, i) end", 0);
    await ask(redis, 'FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 'here' end)");
    const directory = join(root, 'replica');
    let kvorum = await start(startKvorum({ directory }));
    await ask(kvorum, 'SET', 'old', 'data');
    assert.match(String(await ask(kvorum, 'REPLICAOF', '127.0.0.1', 1)), /no server answers at 127\.0\.0\.1:1/);
    assert.equal(await ask(kvorum, 'GET', 'old'), 'data');
    await ask(kvorum, 'REPLICAOF', '127.0.0.1', redis.port);
    const isUp = async (): Promise<boolean> => (await fieldOf(kvorum, 'replication', 'master_link_status')) === 'up';
    await until('the link is up', isUp);
    assert.equal(await ask(kvorum, 'GET', 'old'), null);
    assert.match(String(await ask(kvorum, 'SET', 'a', 'b')), /^READONLY/);
    await ask(redis, 'INCR', 'counter');
    await whenLevel(redis, kvorum);
    await same(redis, kvorum);
    // A cut link is taken up where it was.
    await ask(redis, 'CLIENT', 'KILL', 'TYPE', 'replica');
    for (let i = 0; i < 5; i++) await ask(redis, 'INCR', 'counter');
    await until('the link is up again', isUp);
    await whenLevel(redis, kvorum);
    assert.equal(await ask(kvorum, 'GET', 'counter'), '6');
    // So is it after a clean restart, and nothing is counted twice.
    await kvorum.stop();
    await ask(redis, 'INCR', 'counter');
    kvorum = await start(startKvorum({ directory }));
    await until('the link is up after the restart', isUp);
    await whenLevel(redis, kvorum);
    assert.equal(await ask(kvorum, 'GET', 'counter'), '7');
    assert.equal(await fieldOf(redis, 'stats', 'sync_full'), '1');
    assert.equal(await fieldOf(redis, 'stats', 'sync_partial_ok'), '2');
    // After a crash nobody knows what was applied: it begins anew.
    await kvorum.kill();
    await ask(redis, 'INCR', 'counter');
    kvorum = await start(startKvorum({ directory }));
    await until('the link is up after the crash', isUp);
    await whenLevel(redis, kvorum);
    await same(redis, kvorum);
    assert.equal(await fieldOf(redis, 'stats', 'sync_full'), '2');
    await ask(kvorum, 'REPLICAOF', 'NO', 'ONE');
    assert.equal(await ask(kvorum, 'FCALL', 'f', 0), 'here');
    await ask(kvorum, 'SET', 'mine', 'yes');
    assert.equal(await ask(kvorum, 'GET', 'mine'), 'yes');
    assert.equal(await fieldOf(kvorum, 'replication', 'role'), 'master');

    await ask(kvorum, 'MIGRATE', '127.0.0.1', redis.port, 'mine', 0, 10_000);
    assert.deepEqual([await ask(kvorum, 'EXISTS', 'mine'), await ask(redis, 'GET', 'mine')], [0, 'yes']);
  },
);

test(
  'MIGRATE moves the keys after a refused one, and needs no target without keys',
  needs('redis-server'),
  async () => {
    const [kvorum, redis] = [await start(startKvorum({})), await start(startRedis({}))];
    await ask(kvorum, 'MSET', 'a', 1, 'b', 2, 'c', 3);
    await ask(redis, 'SET', 'b', 'taken');
    const migrate = (...keys: string[]): Promise<unknown> =>
      ask(kvorum, 'MIGRATE', '127.0.0.1', redis.port, '', 0, 10_000, 'KEYS', ...keys);
    assert.match(JSON.stringify(await migrate('a', 'b', 'c').catch(String)), /BUSYKEY/);
    assert.deepEqual(await ask(redis, 'MGET', 'a', 'b', 'c'), ['1', 'taken', '3']);
    assert.deepEqual(await ask(kvorum, 'KEYS', '*'), ['b']);
    await redis.stop();
    assert.match(JSON.stringify(await migrate('a', 'c')), /NOKEY/);
  },
);

test('BGSAVE and redis-cli --rdb make files that redis-server loads', needs('redis-server', 'redis-cli'), async () => {
  const kvorum = await start(startKvorum({}));
  await ask(kvorum, 'RPUSH', 'list', 1, 'b');
  await ask(kvorum, 'XADD', 'stream', '1-1', 'a', 'b');
  await ask(kvorum, 'XGROUP', 'CREATE', 'stream', 'g', 0);
  await ask(kvorum, 'SAVE');
  const file = join(kvorum.directory, 'dump.rdb');
  const fetched = join(root, 'fetched.rdb');
  const { code, stderr } = await runProgram('redis-cli', ['-p', String(kvorum.port), '--rdb', fetched]);
  assert.equal(code, 0, stderr);
  for (const [i, path] of [file, fetched].entries()) {
    const directory = join(root, `loaded-${i}`);
    mkdirSync(directory);
    copyFileSync(path, join(directory, 'dump.rdb'));
    await same(kvorum, await start(startRedis({ directory })));
  }
  // Payloads are for whoever is to read them.
  await ask(kvorum, 'HSET', 'hash', 'f', 'v');
  await ask(kvorum, 'HPEXPIREAT', 'hash', 4_102_444_800_000, 'FIELDS', 1, 'f');
  await ask(kvorum, 'CONFIG', 'SET', 'dump-format', 'redis7');
  assert.match(String(await ask(kvorum, 'DUMP', 'hash')), /^ERR this hash has fields with an expiry/);
  await ask(kvorum, 'CONFIG', 'SET', 'dump-format', 'valkey');
  const client = await RawClient.connect({ port: kvorum.port, bulk: 'buffer' });
  const payload = await client.call('DUMP', 'hash');
  assert.deepEqual(payload instanceof Uint8Array && payloadFormat(payload), { dialect: 'valkey', version: 80 });
  await client.close();
  // What is not current must not look as if it were.
  await ask(kvorum, 'CONFIG', 'SET', 'save-rdb', 'no');
  await ask(kvorum, 'SAVE');
  assert.deepEqual([existsSync(file), existsSync(`${file}.old`)], [false, true]);
});
