/**
 * `npm run check -- restore`: a backup of three nodes with every kind of data is restored into a running cluster of four, with
 * another replication factor. The tests build on each other. All nodes and tools are real processes.
 */

import assert from 'node:assert/strict';
import { existsSync, mkdtempSync, readdirSync, readFileSync, rmSync, statSync } from 'node:fs';
import { createServer, type Server } from 'node:http';
import type { AddressInfo } from 'node:net';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { type Finished, runProgram } from '../support/redis-process.ts';
import { RespError } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, startKvorum } from '../support/server-process.ts';

const PLAIN_KEYS = 5_000;
const ELEMENTS = 20_000;
const TARGET_FLAGS = ['--replicas', '2'];

const root = mkdtempSync(join(tmpdir(), 'kvorum-restore-'));
const place = join(root, 'backups');
let target: ClusterProcess;
let expected: string[];

function times(count: number, words: (i: number) => Word[]): Word[][] {
  return Array.from({ length: count }, (_, i) => words(i));
}

const WRITES: Word[][] = [
  ['KV.POLICY', 'SET', 'cart:', 'CONFLICT', 'SIBLINGS'],
  ['KV.POLICY', 'SET', 'linked:', 'CONFLICT', 'CRDT'],
  ['ACL', 'SETUSER', 'reader', 'on', '>secret', '~*', '+@read'],
  ['FUNCTION', 'LOAD', "#!lua name=l\nredis.register_function('twice', function(k, a) return 2 * a[1] end)"],
  ['FT.CREATE', 'people', 'PREFIX', 1, 'person:', 'SCHEMA', 'age', 'NUMERIC'],
  ...times(PLAIN_KEYS, (i) => ['SET', `key:${i}`, `value ${i}`, 'PXAT', 4e12 + i]),
  ...times(100, (i) => ['DEL', `key:${i}`]),
  ...times(300, (i) => ['HSET', `person:${i}`, 'age', i]),
  ['HSET', 'hash', ...times(ELEMENTS, (i) => [`field ${i}`, `value ${i}`]).flat()],
  ['HPEXPIREAT', 'hash', 4e12, 'FIELDS', 1, 'field 7'],
  ['ZADD', 'zset', ...times(ELEMENTS, (i) => [i, `member ${i}`]).flat()],
  ['RPUSH', 'list', ...times(ELEMENTS, (i) => [i]).flat()],
  ...times(200, (i) => ['XADD', 'stream', `${i + 1}-0`, 'field', i]),
  ['XGROUP', 'CREATE', 'stream', 'workers', 0],
  ['SET', 'long', 'x'.repeat(100_000)],
  ['SET', 'pieces', 'y'.repeat(2_000_000)],
  ['SETBIT', 'bits', 100_000_000, 1],
  ['JSON.SET', 'document', '$', '{"a":[1,2,3]}'],
  ['KV.SET', 'cart:1', '', 'apples'],
  ['KV.SET', 'cart:1', '', 'pears'],
  ['INCRBY', 'linked:counter', 5],
  ['SADD', 'linked:set', ...times(500, (i) => [`member ${i}`]).flat()],
  ['SELECT', 3],
  ['SET', 'flushed', 1],
  ['FLUSHDB'],
  ['SET', 'other database', 1],
  ['SELECT', 0],
];

const READS: Word[][] = [
  ['DBSIZE'],
  ['KV.POLICY', 'LIST'],
  ['ACL', 'GETUSER', 'reader'],
  ['FCALL', 'twice', 0, 21],
  ['FT.SEARCH', 'people', '@age:[10 19]', 'SORTBY', 'age'],
  ...times(PLAIN_KEYS, (i) => ['GET', `key:${i}`]),
  ['PEXPIRETIME', 'key:1234'],
  ['HLEN', 'hash'],
  ['HMGET', 'hash', ...times(ELEMENTS, (i) => [`field ${i}`]).flat()],
  ['HPEXPIRETIME', 'hash', 'FIELDS', 2, 'field 7', 'field 8'],
  ['ZRANGE', 'zset', 0, -1, 'WITHSCORES'],
  ['LRANGE', 'list', 0, -1],
  ['XRANGE', 'stream', '-', '+'],
  ['XINFO', 'GROUPS', 'stream'],
  ['GET', 'long'],
  ['GET', 'pieces'],
  ['BITPOS', 'bits', 1],
  ['JSON.GET', 'document'],
  ['KV.GET', 'cart:1'],
  ['GET', 'linked:counter'],
  ['SCARD', 'linked:set'],
  ['SELECT', 3],
  ['KEYS', '*'],
  ['SELECT', 0],
];

/** Returns the replies as JSON. They are asked in small pipelines, so that a slow machine causes no timeout. */
async function ask(port: number, commands: readonly Word[][]): Promise<string[]> {
  const client = await RawClient.connect({ port });
  const replies: string[] = [];
  for (let from = 0; from < commands.length;) {
    const size = commands[from]?.[0] === 'GET' || commands[from]?.[0] === 'SET' ? 50 : 1;
    for (const reply of await client.pipeline(commands.slice(from, (from += size)))) {
      replies.push(reply instanceof RespError ? `error ${reply.message}` : JSON.stringify(reply));
    }
  }
  await client.close();
  return replies;
}

async function askOne(node: number, ...words: Word[]): Promise<string> {
  return (await ask(target.node(node).port, [words])).join();
}

function restore(...words: string[]): Promise<Finished> {
  const argv = [KVORUM_MAIN, 'restore', ...words, '--cluster', `127.0.0.1:${target.node(0).port}`];
  return runProgram(process.execPath, argv, { timeoutMs: 300_000 });
}

async function restores(...words: string[]): Promise<string> {
  const { code, stdout, stderr } = await restore(...words);
  assert.equal(code, 0, stdout + stderr);
  return stdout;
}

/** Each node must answer like the former cluster, once it has built its index. */
async function assertRestored(...nodes: number[]): Promise<void> {
  for (const node of nodes) {
    const found = await ask(target.node(node).port, READS);
    for (const [i, reply] of found.entries())
      assert.ok(reply === expected[i], `${READS[i]?.slice(0, 2).join(' ')}: ${reply.slice(0, 300)}`);
  }
}

/** Serves the backups as the read-only S3 bucket `backups`, and counts how often each object is read. */
async function serveBucket(reads: Map<string, number>): Promise<Server> {
  const server = createServer((request, response) => {
    if (request.method !== 'GET') {
      response.writeHead(403).end('<Error><Code>AccessDenied</Code></Error>');
      return;
    }
    const { pathname, searchParams } = new URL(request.url ?? '', 'http://store');
    const prefix = searchParams.get('prefix');
    if (prefix === null) {
      reads.set(pathname, (reads.get(pathname) ?? 0) + 1);
      response.end(readFileSync(join(root, pathname)));
      return;
    }
    const contents = (existsSync(join(place, prefix)) ? readdirSync(join(place, prefix)) : []).map(
      (name) =>
        `<Contents><Key>${prefix}${name}</Key><Size>${statSync(join(place, prefix, name)).size}</Size></Contents>`,
    );
    response.end(`<ListBucketResult><IsTruncated>false</IsTruncated>${contents.join('')}</ListBucketResult>`);
  });
  await new Promise<void>((resolve) => server.listen(0, '127.0.0.1', resolve));
  process.env['AWS_ENDPOINT_URL'] = `http://127.0.0.1:${(server.address() as AddressInfo).port}`;
  process.env['AWS_ACCESS_KEY_ID'] = process.env['AWS_SECRET_ACCESS_KEY'] = 'test';
  return server;
}

before(async () => {
  const source = await startCluster({ nodes: 3, flags: ['--request-timeout', '30000'] });
  try {
    const { port } = source.node(0);
    const written = await ask(port, WRITES);
    expected = await ask(port, READS);
    assert.deepEqual(
      [...written, ...expected].filter((reply) => reply.startsWith('error')),
      [],
    );
    const backup = await runProgram(process.execPath, [KVORUM_MAIN, 'backup', '--cluster', `127.0.0.1:${port}`, place]);
    assert.equal(backup.code, 0, backup.stderr);
  } finally {
    await source.stop();
  }
  target = await startCluster({ nodes: 4, flags: [...TARGET_FLAGS, '--request-timeout', '30000'] });
});

after(async () => {
  await target.stop();
  rmSync(root, { recursive: true, force: true });
});

void test('a cluster with a key is refused, and goes on serving', async () => {
  await askOne(0, 'SET', 'key:200', 'precious');
  const { code, stderr } = await restore(place);
  assert.equal(code, 1);
  assert.match(stderr, /the cluster has keys/);
  assert.equal(await askOne(1, 'GET', 'key:200'), '"precious"');
  await askOne(0, 'DEL', 'key:200');
});

void test('an unfinished restore refuses clients, survives a killed node, and is continued', async () => {
  assert.match(await restores(place, '--part', '1/3'), /until other parts have loaded slots 5461-16383/);
  const { port, directory } = target.node(2);
  await target.node(2).kill();
  assert.match((await restore(place)).stderr, /a restore needs every member/);
  const restarted = startKvorum({ port, directory, ownsDirectory: true, flags: ['--request-timeout', '30000'] });
  while (!(await askOne(2, 'GET', 'key:1').catch(() => '')).includes('LOADING')) await sleep(100);
  assert.match(await askOne(0, 'SET', 'key:1', 'lost'), /LOADING/);
  assert.match(await restores(place), /loading 10923 slots into 4 nodes/);
  target.nodes[2] = await restarted;
  await assertRestored(2);
});

void test('each node has only its share, and each key has all its copies', async () => {
  const counts = await Promise.all(
    target.nodes.map(async (_, node) => Number(/"keys",(\d+)/.exec(await askOne(node, 'KV.RESTORE', 'STATUS'))?.[1])),
  );
  const keys = Number(expected[0]) + 1;
  assert.equal(
    counts.reduce((sum, count) => sum + count),
    2 * keys,
  );
  for (const count of counts) assert.ok(count < 0.6 * keys, `${counts.join()} of ${keys}`);
});

void test('restored keys can be changed, and a second restore does not undo that', async () => {
  assert.equal(await askOne(0, 'INCR', 'linked:counter'), '6');
  assert.equal(await askOne(1, 'RPUSH', 'list', 'last'), String(ELEMENTS + 1));
  assert.equal(await askOne(2, 'HDEL', 'hash', 'field 1'), '1');
  assert.match((await restore(place)).stderr, /has already been restored completely/);
  assert.equal(await askOne(3, 'HLEN', 'hash'), String(ELEMENTS - 1));
});

void test('after a cancelled restore and FLUSHALL, two processes restore from a bucket at once', async () => {
  assert.match(await askOne(0, 'FLUSHALL'), /OK/);
  await restores(place, '--part', '1/2');
  await restores('--cancel');
  assert.notEqual(await askOne(0, 'DBSIZE'), '0');
  assert.match(await askOne(0, 'FLUSHALL'), /OK/);
  const reads = new Map<string, number>();
  const bucket = await serveBucket(reads);
  try {
    const outputs = await Promise.all(['2/2', '1/2'].map((part) => restores('s3://backups', '--part', part)));
    assert.match(outputs.join(), /the cluster serves clients/);
    for (const output of outputs) assert.match(output, /warning: cannot write to s3:/);
  } finally {
    bucket.close();
  }
  assert.equal(Math.max(...reads.values()), 2, 'each process fetches a table once');
  await assertRestored(0, 3);
});

void test('a restore by prefix fetches each table once', async () => {
  assert.equal(await askOne(0, 'DEL', 'hash'), '1');
  const reads = new Map<string, number>();
  const bucket = await serveBucket(reads);
  await restores('s3://backups', '--prefix', 'hash', '--replace').finally(() => bucket.close());
  assert.equal(Math.max(...reads.values()), 1);
  await assertRestored(0, 3);
});
