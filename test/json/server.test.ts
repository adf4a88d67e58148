/** JSON keys in running nodes: the protocols, transactions, events, restarts, a cluster, and the formats of Redis. */

import assert from 'node:assert/strict';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { after, before, beforeEach, test } from 'node:test';
import { payloadOf } from '../../src/rdb/payload.ts';
import { startCluster } from '../support/cluster-process.ts';
import { loadScript, runBlockOn } from '../support/command-script.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { long } from '../support/long-tests.ts';

/** Too long to be stored in the head. */
const LONG = `{"n":1,"text":"${'x'.repeat(200_000)}"}`;

/** Forming a cluster takes longer than all other tests here together. */
const { skip } = long();

let server: ServerProcess;
let client: RawClient;

const directory = mkdtempSync(join(tmpdir(), 'kvorum-json-'));

async function start(): Promise<void> {
  server = await startKvorum({ directory });
  client = await RawClient.connect({ port: server.port });
}

/** The first start imports the RDB file that it finds. */
before(async () => {
  const emptyAux = `\xf7${typeId(3)}\x02\x01\x02\0\0`;
  const row = `\x07${text('imported')}${typeId(3)}\x05${text('{"a":1.0}')}\0`;
  writeFileSync(join(directory, 'dump.rdb'), `REDIS0012${emptyAux}${row}\xff${'\0'.repeat(8)}`, 'latin1');
  await start();
});

beforeEach(() => client.call('DEL', 'd', 'e'));

after(async () => {
  await client.close();
  await server.stop();
  rmSync(directory, { recursive: true, force: true });
});

/** The reply as it was sent, with a space for each line end. */
async function sent(to: RawClient, ...words: readonly Word[]): Promise<string> {
  return (await to.callRaw(...words)).toString('latin1').replaceAll('\r\n', ' ').trim();
}

void test('RESP3 has numbers and one more array where RESP2 has text', async (context) => {
  const resp3 = await RawClient.connect({ port: server.port });
  context.after(() => resp3.close());
  await resp3.call('HELLO', 3);
  await resp3.call('JSON.SET', 'd', '$', '[1,1.5,"s"]');
  assert.equal(await sent(resp3, 'JSON.NUMINCRBY', 'd', '$[*]', 1), '*3 :2 ,2.5 _');
  assert.equal(await sent(resp3, 'JSON.NUMMULTBY', 'd', '[0]', 2), '*1 :4');
  assert.equal(await sent(resp3, 'JSON.TYPE', 'd', '$'), '*1 *1 $5 array');
  assert.equal(await sent(resp3, 'JSON.TYPE', 'missing'), '*1 _');
  assert.equal(await sent(resp3, 'JSON.RESP', 'd'), '*4 +[ :4 ,2.5 $1 s');
  assert.equal(await sent(resp3, 'JSON.GET', 'd'), '$11 [4,2.5,"s"]');
});

void test('commands in MULTI and in scripts see each other, and an error changes nothing', async () => {
  const replies = await client.pipeline([
    ['MULTI'],
    ['JSON.SET', 'd', '$', '{"a":[1],"b":[]}'],
    ['JSON.ARRINSERT', 'd', '$.*', 1, 2],
    ['JSON.MSET', 'd', '$.a', 0, 'deep', '$', '[1]', 'deep', '$[0]', '['.repeat(128) + ']'.repeat(128)],
    ['COPY', 'd', 'e'],
    ['EVAL', "return redis.call('JSON.ARRAPPEND', KEYS[1], '$.b', '\"é\"')", 1, 'e'],
    ['EXEC'],
  ]);
  assert.deepEqual((replies.at(-1) as unknown[]).slice(3), [1, [1]]);
  assert.deepEqual(await client.call('JSON.MGET', 'd', 'e', '$.a'), ['[[1]]', '[[1]]']);
  assert.equal(await client.call('JSON.STRLEN', 'e', 'b[0]'), 2);
});

void test('only a command that changes a document causes an event', async (context) => {
  const subscriber = await RawClient.connect({ port: server.port });
  context.after(() => subscriber.close());
  await client.call('CONFIG', 'SET', 'notify-keyspace-events', 'Kd');
  await subscriber.call('SUBSCRIBE', '__keyspace@0__:d');
  await client.call('JSON.SET', 'd', '$', '{"a":1}');
  await client.call('JSON.TOGGLE', 'd', '$.a');
  await client.call('JSON.NUMINCRBY', 'd', '$.a', 1);
  await client.call('JSON.FORGET', 'd');
  for (const event of ['json.set', 'json.numincrby', 'json.del']) {
    assert.deepEqual(await subscriber.reply(), ['message', '__keyspace@0__:d', event]);
  }
});

/** The type ReJSON-RL in a version of its encoding, as an RDB length. Bytes are written as latin1 text here. */
function typeId(version: number): string {
  return `\x81\x45\xe2\x52\x38\xdf\x91\x2c${String.fromCharCode(version)}`;
}

function text(word: string): string {
  return String.fromCharCode(word.length) + word;
}

function payload(body: string): Uint8Array {
  return payloadOf(7, Buffer.from(body, 'latin1'), 10);
}

void test('DUMP writes the value of RedisJSON, and RESTORE reads its three encodings', async () => {
  const document = '{"k":[-2,true,null,"s",1.0]}';
  const current = payload(`${typeId(3)}\x05${text(document)}\0`);
  const items = `\x02\x08\x02\x81${'\xff'.repeat(7)}\xfe\x02\x10\x05\x011\x02\x01\x02\x02\x05\x01s\x02\x04\x04\0\0\0\0\0\0\xf0\x3f`;
  const tree = payload(`${typeId(0)}\x02\x20\x02\x01\x02\x40\x80\x05\x01k\x02\x40\x40\x02\x05${items}\0`);
  for (const each of [current, payload(`${typeId(2)}\x05${text(` ${document}`)}\x02\0\0`), tree]) {
    assert.equal(await sent(client, 'RESTORE', 'd', 0, each, 'REPLACE'), '+OK');
    assert.equal(await client.call('JSON.GET', 'd'), document);
  }
  assert.ok((await client.callRaw('DUMP', 'd')).includes(Buffer.from(current)));
  const damaged = payload(`${typeId(3)}\x05${text('{"a"')}\0`);
  assert.match(await sent(client, 'RESTORE', 'd', 0, damaged, 'REPLACE'), /^-ERR Bad data format: EOF while parsing/);
  assert.equal(await sent(client, 'RESTORE', 'e', 0, payload(`${typeId(9)}\0`)), '-ERR Bad data format');
  assert.equal(await client.call('JSON.GET', 'd'), document);
});

void test('the documents of the imported RDB file, and those written since, survive a crash', async () => {
  await client.call('JSON.SET', 'long', '$', LONG);
  await server.kill();
  await start();
  assert.deepEqual(await client.call('JSON.MGET', 'imported', 'long', '.'), ['{"a":1.0}', LONG]);
});

void test('a cluster answers as one node does, and keeps documents when a node dies', { skip }, async (context) => {
  const cluster = await startCluster({ nodes: 3 });
  context.after(() => cluster.stop());
  const [a, b] = await Promise.all([0, 1].map((i) => RawClient.connect({ port: cluster.node(i).port })));
  assert.ok(a !== undefined && b !== undefined);
  context.after(() => Promise.all([a.close(), b.close()]));
  for (const block of loadScript('json')) assert.deepEqual(await runBlockOn(a, block), [], block.title);

  await a.call('JSON.SET', 'long', '$', LONG);
  await Promise.all(
    [a, b].map((each) => each.pipeline(Array.from({ length: 5 }, () => ['JSON.NUMINCRBY', 'long', 'n', 1]))),
  );
  await b.call('EXPIRE', 'long', 1000);
  await cluster.node(2).kill();
  assert.equal(await a.call('JSON.GET', 'long'), LONG.replace('1', '11'));
  assert.match(await sent(b, 'KV.WITH', 'one', 'GET', 'long'), /^-WRONGTYPE/);
  assert.equal(await sent(b, 'KV.WITH', 'one', 'JSON.GET', 'long', 'n'), '$2 11');
  assert.equal(await sent(b, 'KV.WITH', 'one', 'SET', 'long', 'plain'), '+OK');
  assert.equal(await b.call('GET', 'long'), 'plain');
});
