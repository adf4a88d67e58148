/** Imports of files that are written here byte by byte: what Redis loads is loaded, and what is lost is reported. */

import assert from 'node:assert/strict';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { after, before, test } from 'node:test';
import { LmdbManifest } from '../../src/engine/manifest/lmdb.ts';
import { createNodeEnv } from '../../src/env/node-env.ts';
import { importIntoServer } from '../../src/node/redis-import.ts';
import { EVERYTHING } from '../../src/migration/file-import.ts';
import { RemoteServer } from '../../src/migration/remote-server.ts';
import { findSource } from '../../src/migration/source-files.ts';
import { encodeCommand, RawClient } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { silent } from '../support/silent-log.ts';

const root = mkdtempSync(join(tmpdir(), 'kvorum-import-files-'));
const env = createNodeEnv({ log: silent });
let server: ServerProcess;
let client: RawClient;

before(async () => {
  server = await startKvorum();
  client = await RawClient.connect({ port: server.port });
});

after(async () => {
  await client.close();
  await server.stop();
  rmSync(root, { recursive: true, force: true });
});

/** Files are given as text with one character for each byte. */
function text(word: string): string {
  return String.fromCharCode(word.length) + word;
}

function string(key: string, value = 'v'): string {
  return `\0${text(key)}${text(value)}`;
}

function rdb(...items: readonly string[]): string {
  return `REDIS0010${items.join('')}\xff${'\0'.repeat(8)}`;
}

function commands(...lines: readonly string[]): string {
  return lines.map((line) => encodeCommand(line.split(' ')).toString('latin1')).join('');
}

/** Imports the first file into the emptied server. `problems` is what makes `kvorum import` exit with 1. */
async function load(files: Readonly<Record<string, string>>, name = Object.keys(files)[0] as string) {
  const directory = mkdtempSync(join(root, 'source-'));
  for (const [path, content] of Object.entries(files)) {
    mkdirSync(dirname(join(directory, path)), { recursive: true });
    writeFileSync(join(directory, path), content, 'latin1');
  }
  await client.call('FLUSHALL');
  const told: string[] = [];
  const target = await RemoteServer.connect(env.network, {
    host: '127.0.0.1',
    port: server.port,
    user: '',
    password: '',
  });
  try {
    const { counts, refused } = await importIntoServer(
      { env, openManifest: (at) => LmdbManifest.open(env.disk, at) },
      target,
      {
        source: findSource(env.disk, join(directory, name)),
        filter: EVERYTHING,
        replaces: false,
        tell: (what) => told.push(what),
        say: () => {},
        everyMs: 60_000,
      },
    );
    const keys = ((await client.call('KEYS', '*')) as string[]).toSorted();
    return { keys, problems: counts.leftOut + counts.kept + refused, told: told.join('\n') };
  } finally {
    target.close();
  }
}

function whole(...keys: readonly string[]): Awaited<ReturnType<typeof load>> {
  return { keys: [...keys], problems: 0, told: '' };
}

void test('padding and the mark of a diskless replication may follow an RDB file', async () => {
  for (const end of ['0123456789abcdef0123456789abcdef01234567', '\0'.repeat(5000), '\n']) {
    assert.deepEqual(await load({ 'dump.rdb': rdb(string('a')) + end }), whole('a'));
  }
});

void test('a second RDB file behind the first is reported as left out', async () => {
  const { keys, problems, told } = await load({ 'dump.rdb': rdb(string('a')) + rdb(string('b')) });
  assert.deepEqual([keys, problems], [['a'], 1]);
  assert.match(told, /23 bytes that follow the end of the RDB data/);
});

void test('an append-only file is recognised by its content, whatever its name', async () => {
  const preamble = rdb(`\xfa${text('aof-preamble')}\xc0\x01`, string('a'));
  assert.deepEqual(await load({ 'backup.1': preamble + commands('SET b v') }), whole('a', 'b'));
  assert.deepEqual(await load({ 'backup.2': `#a comment\r\n${commands('SET b v')}` }), whole('b'));
});

void test('a manifest may have quoted names, and a temporary file beside it', async () => {
  const files = {
    'dir/é "1".aof': commands('SET a v', 'SELECT 3'),
    'dir/two words.aof': commands('SET b v'),
    'dir/x.manifest': `file "\\xc3\\xa9 \\"1\\".aof" seq 1 type b\nfile 'two words.aof' seq 1 type i\n`,
    'dir/temp-x.manifest': 'file',
  };
  assert.deepEqual(await load(files, 'dir'), whole('a', 'b'));
});

void test('one file of several in a manifest is reported as a part', async () => {
  const { keys, problems, told } = await load({
    'x.1.base.rdb': rdb(string('a')),
    'x.1.incr.aof': commands('SET b v'),
    'x.manifest': 'file x.1.base.rdb seq 1 type b\nfile x.1.incr.aof seq 1 type i\n',
  });
  assert.deepEqual([keys, problems], [['a'], 1]);
  assert.match(told, /the other files that .*x\.manifest lists/);
});

void test('keys of a database that Kvorum cannot have go into no other database', async () => {
  const { keys, problems } = await load({
    'dump.rdb': rdb(string('a'), '\xfe\x40\xff', string('b'), '\xfe\x41\x00', string('c')),
  });
  assert.deepEqual([keys, problems], [['a'], 2]);
  await assert.rejects(load({ 'x.aof': commands('SELECT 300', 'SET a v') }), /SELECT 300 at byte 0/);
});

void test('keys of a database that the target lacks go into no other database', async () => {
  await assert.rejects(load({ 'dump.rdb': rdb(string('a'), '\xfe\x14', string('b')) }), /database 20: ERR DB index/);
  assert.deepEqual(await client.call('KEYS', '*'), ['a']);
});

const EMPTY_LISTPACK = text('\x07\0\0\0\0\0\xff');
const LISTPACK_OF_7 = text('\x09\0\0\0\x01\0\x07\x01\xff');

void test('collections without elements are skipped, with their deadlines', async () => {
  const expired = `\xfc\x01${'\0'.repeat(7)}`;
  const plain = [1, 2, 3, 4, 5, 14, 18].map((form) => `${String.fromCharCode(form)}${text(`empty${form}`)}\0`);
  const packed = [16, 17, 20].map((form) => `${String.fromCharCode(form)}${text(`empty${form}`)}${EMPTY_LISTPACK}`);
  const list = `\x12${text('list')}\x02\x02${EMPTY_LISTPACK}\x02${LISTPACK_OF_7}`;
  const file = rdb(...[...plain, ...packed].map((empty) => expired + empty), string('a'), list);
  assert.deepEqual(await load({ 'dump.rdb': file }), whole('a', 'list'));
  assert.deepEqual(await client.call('LRANGE', 'list', 0, -1), ['7']);
});

void test('the latest deadline that Redis can have is kept', async () => {
  assert.deepEqual(await load({ 'dump.rdb': rdb(`\xfc${'\xff'.repeat(7)}\x7f`, string('a')) }), whole('a'));
  assert.ok(Number(await client.call('TTL', 'a')) > 1e9);
});

void test('nothing expires while an append-only file is replayed, and relative deadlines count from now', async () => {
  const base = rdb(`\xfa${text('ctime')}${text('1700000000')}`, `\xfc\x01${'\0'.repeat(7)}`, string('base'));
  const changes = [
    '#TS:1700000000\r\n',
    commands('PERSIST base', 'SET renewed v PXAT 1000', 'PERSIST renewed', 'SET gone 1 PXAT 1000', 'INCR gone'),
    commands('HSET hash f v', 'HPEXPIREAT hash 1000 FIELDS 1 f', 'HPERSIST hash FIELDS 1 f', 'SETEX relative 9000 v'),
  ];
  assert.deepEqual(await load({ 'x.aof': base + changes.join('') }), whole('base', 'hash', 'relative', 'renewed'));
});

void test('what an append-only file loses on its way into a server is counted', async () => {
  const { keys, problems } = await load({ 'x.aof': `${commands('SET a v')}*3\r\n$3\r\nSET` });
  assert.deepEqual([keys, problems], [['a'], 1]);
});
