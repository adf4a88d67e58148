/** `kvorum import` and the first start beside the files of Redis: with files that a real redis-server writes here. */

import assert from 'node:assert/strict';
import {
  copyFileSync,
  existsSync,
  mkdirSync,
  mkdtempSync,
  readdirSync,
  readFileSync,
  rmSync,
  writeFileSync,
} from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';

import { needs } from '../support/programs.ts';
import { runProgram, startRedis } from '../support/redis-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { kvorum, succeeds } from '../support/run-tool.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-import-'));
const servers: ServerProcess[] = [];
let redis: ServerProcess;
let rdb: string;

after(async () => {
  await Promise.all(servers.map((server) => server.kill()));
  rmSync(root, { recursive: true, force: true });
});

async function start(started: Promise<ServerProcess>): Promise<ServerProcess> {
  const server = await started;
  servers.push(server);
  return server;
}

async function send(server: ServerProcess, ...commands: readonly (readonly Word[])[]): Promise<void> {
  const client = await RawClient.connect({ port: server.port });
  for (const command of commands) await client.call(...command);
  await client.close();
}

/** More than a part of the reader's window, so that it comes in parts. */
const LARGE = `local long = string.rep('x', 3000)
  for i = 1, 2000 do redis.call('rpush', KEYS[1], i .. long) end
  for i = 1, 2000 do redis.call('hset', KEYS[2], 'field ' .. i, i .. long) end
  for i = 1, 2000 do redis.call('xadd', KEYS[3], i .. '-1', 'n', i, 'text', i .. long) end
  redis.call('xgroup', 'create', KEYS[3], 'g', '50-1')`;

const DATA: readonly (readonly Word[])[] = [
  ['SET', 'string', 'value'],
  ['SET', 'expiring', 'value', 'PXAT', 4_102_444_800_000],
  ['SET', 'gone', 'value', 'PX', 1],
  ['RPUSH', 'list', 'a', 1, 'b', -70_000],
  ['SADD', 'set', 1, 2, 3],
  ['HSET', 'hash', 'f', 'v'],
  ['ZADD', 'sorted', 1.5, 'a', '-inf', 'b'],
  ['XADD', 'stream', '1-1', 'a', 'b'],
  ['XADD', 'stream', '2-1', 'a', 'c'],
  ['XGROUP', 'CREATE', 'stream', 'g', 0],
  ['XREADGROUP', 'GROUP', 'g', 'alice', 'COUNT', 1, 'STREAMS', 'stream', '>'],
  // The append-only file does not have it otherwise, and Redis forgets it in a restart.
  ['XGROUP', 'SETID', 'stream', 'g', '1-1', 'ENTRIESREAD', 1],
  ['FUNCTION', 'LOAD', "#!lua name=lib\nredis.register_function('f', function() return 'from the file' end)"],
  ['EVAL', LARGE, 3, 'large list', 'large hash', 'large stream'],
  ['SELECT', 7],
  ['SET', 'elsewhere', 'value'],
];

const withRedis = needs('redis-server');

before(async () => {
  if (withRedis.skip) return;
  redis = await start(startRedis({ flags: ['--appendonly', 'yes', '--rdbcompression', 'no'] }));
  await send(redis, ...DATA, ['SAVE']);
  rdb = join(redis.directory, 'dump.rdb');
});

test('an RDB file comes into a directory, and a server there has all of it', withRedis, async () => {
  const directory = join(root, 'new');
  assert.match(
    await succeeds('import', rdb, '--dir', directory),
    /^11 keys written to .*\n(?:.*\n)*1 function libraries/,
  );
  const server = await start(startKvorum({ directory }));
  assert.match(await succeeds('compare', `:${redis.port}`, `:${server.port}`), /\n11 keys compared, 0 differ\n$/);
  const client = await RawClient.connect({ port: server.port });
  assert.equal(await client.call('FCALL', 'f', 0), 'from the file');
  // Everything exists, and stays as it is.
  await client.call('SET', 'string', 'changed');
  const { code, stdout } = await kvorum('import', rdb, '--to', `127.0.0.1:${server.port}`);
  assert.equal(code, 1, stdout);
  assert.match(stdout, /^0 keys written .*\n(?:.*\n)*11 keys already existed/);
  assert.equal(await client.call('GET', 'string'), 'changed');
  await succeeds('import', rdb, '--to', `127.0.0.1:${server.port}`, '--replace', '--match', 'str*');
  assert.equal(await client.call('GET', 'string'), 'value');
  await client.close();
});

test('an append-only file comes in, with a transaction and a torn end', withRedis, async () => {
  // Under `everysec`, Redis postpones its writes to the file while the disk is busy.
  await send(redis, ['CONFIG', 'SET', 'appendfsync', 'always']);
  await send(redis, ['SET', 'short', 1, 'PX', 300], ['INCR', 'short']);
  const client = await RawClient.connect({ port: redis.port });
  for (const words of [['MULTI'], ['SET', 'a', '1'], ['SELECT', '2'], ['SET', 'b', '2'], ['EXEC']])
    await client.call(...words);
  await client.close();
  const copy = join(root, 'appendonlydir');
  mkdirSync(copy);
  const names = readdirSync(join(redis.directory, 'appendonlydir'));
  for (const name of names) copyFileSync(join(redis.directory, 'appendonlydir', name), join(copy, name));
  const changes = names.find((name) => name.endsWith('.incr.aof')) as string;
  const whole = readFileSync(join(copy, changes));
  writeFileSync(join(copy, changes), Buffer.concat([whole, Buffer.from('*3\r\n$3\r\nSET\r\n$4\r\nto')]));
  const directory = join(root, 'from-commands');
  const { code, stdout } = await kvorum('import', copy, '--dir', directory);
  assert.equal(code, 1);
  assert.match(stdout, new RegExp(`ends in the middle of a command \\(byte ${whole.length}\\): its last 19 bytes`));
  const server = await start(startKvorum({ directory }));
  assert.match(await succeeds('compare', `:${redis.port}`, `:${server.port}`), /\n13 keys compared, 0 differ\n$/);
});

test('a server takes over dump.rdb at its first start, and leaves the file', withRedis, async () => {
  const directory = join(root, 'beside');
  mkdirSync(directory);
  copyFileSync(rdb, join(directory, 'dump.rdb'));
  const server = await start(startKvorum({ directory }));
  const client = await RawClient.connect({ port: server.port });
  assert.equal(await client.call('GET', 'string'), 'value');
  await client.call('SET', 'string', 'newer');
  await client.close();
  assert.match(server.output, /imported the Redis data/);
  await server.stop();
  assert.deepEqual(readFileSync(join(directory, 'dump.rdb')), readFileSync(rdb));
  const again = await start(startKvorum({ directory }));
  const second = await RawClient.connect({ port: again.port });
  assert.equal(await second.call('GET', 'string'), 'newer');
  await second.close();
});

test('a damaged file is refused with its cause, and nothing of it is there', withRedis, async () => {
  const good = readFileSync(rdb);
  const flipped = Buffer.from(good);
  flipped[good.length - 20] = (flipped[good.length - 20] as number) ^ 1;
  const cases: readonly (readonly [name: string, bytes: Buffer, cause: RegExp])[] = [
    ['cut', good.subarray(0, good.length / 2), /unexpected end of file: it is truncated/],
    ['flipped', flipped, /byte \d+ of the file/],
    ['future', Buffer.concat([Buffer.from('REDIS0099'), good.subarray(9)]), /REDIS0099 is not a supported RDB version/],
    ['text', Buffer.from('hello world, this is text'), /neither an RDB file nor an append-only file/],
    ['zipped', Buffer.from([0x1f, 0x8b, 8, 0, 0, 0, 0, 0, 0, 0]), /gunzip/],
    ['empty', Buffer.alloc(0), /is empty/],
  ];
  for (const [name, bytes, cause] of cases) {
    const path = join(root, `${name}.rdb`);
    writeFileSync(path, bytes);
    const directory = join(root, `of-${name}`);
    const { code, stderr } = await kvorum('import', path, '--dir', directory);
    assert.equal(code, 1, name);
    assert.match(stderr, cause, name);
    // No node starts on an import that was cut short as if it were whole.
    if (!existsSync(directory)) continue;
    const started = await runProgram(process.execPath, [KVORUM_MAIN, '--port', '0', '--dir', directory], {
      timeoutMs: 60_000,
    });
    if (name === 'cut' || name === 'flipped') assert.match(started.stdout + started.stderr, /was interrupted/, name);
  }
});

test('the command line', withRedis, async () => {
  assert.equal((await kvorum('import')).code, 2);
  assert.equal((await kvorum('import', rdb, '--dir', 'x', '--to', ':1')).code, 2);
  assert.match((await kvorum('import', '--help')).stdout, /^kvorum import SOURCE/);
  assert.match((await kvorum('import', join(root, 'nothing.rdb'))).stderr, /nothing\.rdb does not exist/);
  assert.match(
    await succeeds('import', rdb, '--dry-run', '--db', '0'),
    /database 0: stream +2\n(?:.*\n)*10 keys could be written/,
  );
});
