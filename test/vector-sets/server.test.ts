/** Vector sets in running nodes: the replies of Redis 8.8, recall, what any key can do, and moves from and to Redis. */

import assert from 'node:assert/strict';
import { join } from 'node:path';
import { after, before, test } from 'node:test';
import { createClient } from 'redis';
import { restoreValue } from '../../src/rdb/payload.ts';
import type { VectorSetValue } from '../../src/commands/vector-sets/rdb-form.ts';
import { areSameVectorSets } from '../../src/migration/vector-difference.ts';
import { startCluster } from '../support/cluster-process.ts';
import { eventually } from '../support/until.ts';
import { long } from '../support/long-tests.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { redisServerVersion, runProgram, startRedis } from '../support/redis-process.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';
import { RECORDED, replay } from './recording.ts';
import { recallOf, vectorSource } from './vectors.ts';

const OK = new RespSimple('OK');
const FRACTION = /(?:\$\d+\r\n)?-?\d+\.\d{6,}/g;

let server: ServerProcess;
let client: RawClient;

before(async () => {
  server = await startKvorum();
  client = await RawClient.connect({ port: server.port });
});

after(async () => {
  await client.close();
  await server.stop();
});

/** Leaves out what the manual names as different: last digits, facts about the graph, and the case of a command's name. */
function comparable(reply: string): string {
  return reply
    .replaceAll(FRACTION, (text) => Number(text.split('\n').at(-1)).toFixed(5))
    .replaceAll(/(max-level|vset-uid)\r\n:\d+/g, '$1')
    .replace(/'V\w+' command/, (text) => text.toLowerCase());
}

function bulkIn(reply: Buffer): Buffer {
  return reply.subarray(reply.indexOf('\n') + 1, -2);
}

async function dump(from: RawClient, key: string): Promise<Buffer> {
  return bulkIn(await from.callRaw('DUMP', key));
}

async function checkRecording(port: number, protocol: 2 | 3): Promise<void> {
  const replies = await replay(port, protocol);
  const valueIn = (reply: string): VectorSetValue =>
    restoreValue(bulkIn(Buffer.from(reply, 'latin1'))) as VectorSetValue;
  const differences = RECORDED.flatMap(([words, resp2, resp3], i) => {
    const [actual = '', expected] = [replies[i], protocol === 2 ? resp2 : resp3];
    const isSame =
      words[0] === 'DUMP'
        ? areSameVectorSets(valueIn(actual), valueIn(expected))
        : comparable(actual) === comparable(expected);
    return isSame ? [] : [JSON.stringify({ command: words.join(' '), actual, expected })];
  });
  assert.deepEqual(differences, []);
}

async function fill(to: RawClient, count: number, words: (i: number) => Word[]): Promise<void> {
  const replies = await to.pipeline(Array.from({ length: count }, (_, i) => ['VADD', ...words(i)]));
  assert.equal(
    replies.find((reply) => reply instanceof RespError),
    undefined,
  );
}

async function tool(...words: readonly string[]): Promise<void> {
  const { code, stdout, stderr } = await runProgram(process.execPath, [KVORUM_MAIN, ...words]);
  assert.equal(code, 0, stdout + stderr);
}

void test('the replies are those of Redis in RESP2', () => checkRecording(server.port, 2));
void test('the replies are those of Redis in RESP3', () => checkRecording(server.port, 3));

void test('a search of a tenth of a set finds nearly all neighbours, also after replacements and RESTORE', async () => {
  const next = vectorSource(24);
  const check = async (key: string): Promise<void> => {
    for (const filter of [[], ['FILTER', '.n % 10 == 0'], ['FILTER', '.n % 100 == 0']]) {
      const recall = await recallOf((...words) => client.call('VSIM', key, ...words), next, ['EF', '12', ...filter]);
      assert.ok(recall >= 0.9, `the recall in ${key} is ${recall} with ${filter.join(' ')}`);
    }
  };
  await fill(client, 6_000, (i) => ['grown', 'FP32', next(), i % 4_000, 'SETATTR', `{"n":${i}}`]);
  await check('grown');
  const payload = await dump(client, 'grown');
  assert.deepEqual(await client.call('RESTORE', 'restored', 0, payload), OK);
  await check('restored');
  assert.ok(payload.equals(await dump(client, 'restored')));
});

void test('a vector set is a key like any other', async () => {
  const next = vectorSource(1_000);
  await client.call('FLUSHALL');
  await fill(client, 100, (i) => ['a', 'FP32', next(), i]);
  const nearest = await client.call('VSIM', 'a', 'ELE', 1);
  assert.ok(Number(await client.call('MEMORY', 'USAGE', 'a')) > 100_000);
  await client.pipeline([
    ['COPY', 'a', 'b'],
    ['RENAME', 'b', 'c'],
    ['PEXPIRE', 'a', 1],
    ['SET', 's', 1],
  ]);
  await eventually(async () => assert.equal(await client.call('VCARD', 'a'), 0));
  assert.deepEqual(await client.call('VSIM', 'c', 'ELE', 1), nearest);
  assert.deepEqual(await client.call('SCAN', 0, 'TYPE', 'vectorset', 'COUNT', 100_000), ['0', ['c']]);
  assert.equal(await client.call('VADD', 'a', 'VALUES', 1, 1, 'new', 'BIN'), 1);
  await client.call('KV.POLICY', 'SET', 'linked:', 'CONFLICT', 'crdt');
  assert.match(String(await client.callRaw('VADD', 'linked:v', 'VALUES', 1, 1, 'a')), /not allowed on a linked key/);
  for (const words of [
    ['RENAME', 'c', 'linked:v'],
    ['RESTORE', 'linked:v', 0, await dump(client, 'c')],
  ])
    assert.match(String(await client.callRaw(...words)), /a linked key cannot hold a vectorset/);
  await client.call('KV.POLICY', 'DEL', 'linked:');
});

void test('node-redis gets its replies, and changes are keyspace events', async (t) => {
  const redis = await createClient({ socket: { host: '127.0.0.1', port: server.port }, RESP: 3 }).connect();
  t.after(() => redis.destroy());
  const events: string[] = [];
  await redis.configSet('notify-keyspace-events', 'KA');
  await redis.subscribe('__keyspace@0__:told', (event) => events.push(event));
  assert.equal(await redis.vAdd('told', [1, 0], 'a'), true);
  assert.equal(await redis.vSetAttr('told', 'a', { n: 1 }), true);
  assert.deepEqual({ ...(await redis.vSimWithScores('told', [0, 1], { FILTER: '.n' })) }, { a: 0.5 });
  assert.deepEqual([await redis.vRem('told', 'b'), await redis.vRem('told', 'a')], [false, true]);
  await eventually(async () => assert.deepEqual(events, ['vadd', 'vsetattr', 'vrem', 'del']));
});

void test('a cluster gives the same replies, and imports a large set in parts', long(), async (t) => {
  const cluster = await startCluster({ nodes: 3 });
  t.after(() => cluster.stop());
  await checkRecording(cluster.node(0).port, 3);
  await replay(server.port, 2);
  const next = vectorSource(600);
  await fill(client, 2_500, (i) => ['large', 'REDUCE', 500, 'FP32', next(), i, 'NOQUANT', 'SETATTR', i]);
  const [file, source, target] = [
    join(server.directory, 'sets.rdb'),
    `127.0.0.1:${server.port}`,
    `127.0.0.1:${cluster.node(1).port}`,
  ];
  await tool('export', file, '--server', source);
  await tool('import', file, '--server', target, '--replace');
  await tool('compare', source, target);
});

const skip = Number.parseInt(redisServerVersion() ?? '0') < 8 && 'the redis-server on the PATH is older than 8.0';

void test('a node follows Redis, and Redis can search what it dumps', { skip }, async (t) => {
  const redis = await startRedis({ flags: ['--bind', '127.0.0.1', '--repl-diskless-sync-delay', '0'] });
  const source = await RawClient.connect({ port: redis.port });
  t.after(() => source.close().then(() => redis.stop()));
  const next = vectorSource(100);
  const kinds = ['Q8', 'NOQUANT', 'BIN'];
  const add = async (first: number): Promise<void> => {
    for (const kind of kinds) await fill(source, 1_000, (i) => [kind, 'FP32', next(), first + i, kind, 'SETATTR', i]);
    await fill(source, 100, (i) => ['reduced', 'REDUCE', 30, 'FP32', next(), first + i, 'CAS']);
  };
  await add(0);
  await client.pipeline([['FLUSHALL'], ['REPLICAOF', '127.0.0.1', redis.port]]);
  await eventually(async () => assert.equal(await client.call('VCARD', 'reduced'), 100));
  // The names are new, because Redis 8.8 does not replicate a VADD that replaces an element.
  await add(1_000);
  await source.call('VREM', 'Q8', 0);
  await source.call('SET', 'last', 1);
  await eventually(async () => assert.equal(await client.call('GET', 'last'), '1'), 60_000);
  await tool('compare', `127.0.0.1:${redis.port}`, `127.0.0.1:${server.port}`);
  await client.call('REPLICAOF', 'NO', 'ONE');
  for (const key of [...kinds, 'reduced']) {
    assert.deepEqual(await source.call('RESTORE', key, 0, await dump(client, key), 'REPLACE'), OK);
    assert.equal(await source.call('VREM', key, 3), 1);
    const recall = await recallOf((...words) => source.call('VSIM', key, ...words), next);
    // Binary vectors have many equal scores.
    assert.ok(recall >= (key === 'BIN' ? 0.8 : 0.95), `the recall in ${key} is ${recall}`);
  }
});
