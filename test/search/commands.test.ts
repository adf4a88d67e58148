/** The smaller FT.* commands and options in a running node. With `KVORUM_SEARCH_NODES=3` they run in a cluster. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { parseScript, runBlockOn } from '../support/command-script.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';

const nodes = Number(process.env['KVORUM_SEARCH_NODES'] ?? 1);

let cluster: ClusterProcess;
let client: RawClient;

before(async () => {
  cluster = await startNodes({ nodes });
  client = await RawClient.connect({ port: cluster.node(0).port });
});

after(async () => {
  await client.close();
  await cluster.stop();
});

const SCRIPT = String.raw`
== spelling
FT.CREATE i SCHEMA a TEXT b TEXT => +OK
HSET k1 a bike,bake b bike => 2
HSET k2 a bike b road => 2
FT.SPELLCHECK i Boke|road => [["TERM", "boke", [["1", "bike"], ["0.5", "bake"]]]]
FT.SPELLCHECK i -@b:boke => [["TERM", "boke", [["0.5", "bike"]]]]
FT.SPELLCHECK i rxxd => [["TERM", "rxxd", []]]
FT.SPELLCHECK i rxxd DISTANCE 2 => [["TERM", "rxxd", [["0.5", "road"]]]]
FT.DICTADD d toad roads zebra toad => 3
FT.DICTDEL d zebra horse => 1
FT.DICTDUMP d => ["roads", "toad"]
FT.DICTDUMP none => []
FT.SPELLCHECK i load TERMS INCLUDE d => [["TERM", "load", [["0.5", "road"], ["0", "toad"]]]]
FT.SPELLCHECK i toad TERMS EXCLUDE d => []
FT.SPELLCHECK i toad TERMS EXCLUDE none => -Dict does not exist: none
FT.SPELLCHECK i toad TERMS EXCLUDE k1 => -WRONGTYPE Operation against a key holding the wrong kind of value
FT.SPELLCHECK i toad DISTANCE 5 => -bad distance given, distance must be a natural number between 1 to 4

== options and older commands
FT.CREATE i PREFIX 1 k NOHL SCHEMA t TEXT WEIGHT 4 v TAG => +OK
HSET k1 t ab,ab => 1
HSET k2 t ab,cd => 1
HSET other t ab => 1
FT.MGET i k2 other k3 k2 => [["t", "ab,cd"], null, null, ["t", "ab,cd"]]
FT.SEARCH i * SCORER TFIDF WITHSCORES NOCONTENT PAYLOAD p => [2, "k2", "0.25", "k1", "0.125"]
FT.SEARCH i cd SCORER TFIDF WITHSCORES NOCONTENT => [1, "k2", "2"]
FT.SEARCH i @v:(@t:ab) DIALECT 2 => -Syntax error at offset 4 near t
FT.SEARCH i @v:ab DIALECT 2 => -Expected a TEXT field at offset 0 near v
FT.SEARCH i ab HIGHLIGHT => -Cannot use highlight/summarize because NOHL was specified at index level
FT.ALIASADD a i => +OK
FT.ALIASLIST i => ["a"]
FT.ALIASLIST a => -Unknown index name
FT.PROFILE i AGGREGATE QUERY * WITHCURSOR => -FT.PROFILE does not support cursor
FT.PROFILE i SEARCH LIMITED QUERY => -The QUERY keyword is expected
`;

for (const block of parseScript(SCRIPT)) {
  void test(`replies for ${block.title}`, async () => assert.deepEqual(await runBlockOn(client, block), []));
}

async function fill(): Promise<void> {
  await client.call('FLUSHALL');
  await client.call('FT.CREATE', 'i', 'PREFIX', 2, 'k', 'own', 'SCHEMA', 't', 'TEXT', 'g', 'TAG');
  await client.call('HSET', 'k1', 't', 'secret', 'g', 'secret');
}

void test('FT.PROFILE returns the reply of the query, its duration and its plan', async () => {
  await fill();
  for (const command of ['SEARCH', 'AGGREGATE']) {
    const reply = await client.call('FT.PROFILE', 'i', command, 'LIMITED', 'QUERY', '@g:{secret}', 'LIMIT', 0, 1);
    const [results, [, [shard]]] = reply as [unknown, [string, [unknown[]]]];
    assert.deepEqual(results, await client.call(`FT.${command}`, 'i', '@g:{secret}', 'LIMIT', 0, 1));
    assert.match(JSON.stringify(shard[0]), /Total profile time/);
    assert.ok(Number(shard[1]) > 0);
    assert.match(String(shard.at(-1)), /TAG:@g/);
  }
});

void test('an SVS-VAMANA attribute is answered exactly, whatever its parameters', async () => {
  await client.call('FLUSHALL');
  const schema = 'v VECTOR SVS-VAMANA 8 TYPE INT8 DIM 1 DISTANCE_METRIC L2 COMPRESSION LeanVec4x8';
  await client.call('FT.CREATE', 'i', 'SCHEMA', ...schema.split(' '));
  await client.pipeline(['A', 'C'].map((vector) => ['HSET', vector, 'v', vector]));
  const query = '*=>[KNN 1 @v $v SEARCH_WINDOW_SIZE 1 USE_SEARCH_HISTORY OFF AS d]';
  const reply = await client.call('FT.SEARCH', 'i', query, 'RETURN', 1, 'd', 'PARAMS', 2, 'v', 'E', 'DIALECT', 2);
  assert.deepEqual(reply, [1, 'C', ['d', '4']]);
});

void test('a user who may not read all keys of an index, or a dictionary, is refused by every command', async (context) => {
  await fill();
  await client.call('FT.CREATE', 'own', 'PREFIX', 1, 'own', 'SCHEMA', 't', 'TEXT');
  await client.call('FT.ALIASADD', 'alias', 'i');
  await client.call('FT.DICTADD', 'words', 'secret');
  await client.call('ACL', 'SETUSER', 'guest', 'on', 'nopass', '+@all', '%R~own*');
  const guest = await RawClient.connect({ port: cluster.node(0).port });
  context.after(() => guest.close());
  await guest.call('AUTH', 'guest', 'any');
  for (const line of [
    'FT.SEARCH i *',
    'FT.SEARCH alias * LIMIT 0 0',
    'FT.AGGREGATE i *',
    'FT.CURSOR READ i 1',
    'FT.TAGVALS i g',
    'FT.INFO i',
    'FT.MGET i k1',
    'FT.PROFILE i SEARCH QUERY *',
    'FT.SPELLCHECK i secrets',
    'FT.SPELLCHECK own secrets TERMS INCLUDE words',
    'FT.DICTDUMP words',
    'FT.CREATE all SCHEMA t TEXT',
    'FT.DROPINDEX i DD',
    'FT.DROPINDEX own DD',
  ]) {
    const reply = await guest.call(...line.split(' '));
    assert.match(reply instanceof RespError ? reply.message : 'no error', /^NOPERM/, line);
  }
  assert.deepEqual(await guest.call('FT.SEARCH', 'own', '*', 'INKEYS', 1, 'k1'), [0]);
  assert.deepEqual(await guest.call('FT.MGET', 'own', 'k1'), [null]);
  assert.equal(await client.call('EXISTS', 'k1'), 1);
});

test('FT.INFO has the indexing errors of each attribute, at the positions where clients read them', async () => {
  await client.call('FLUSHALL');
  await client.call('FT.CREATE', 'i', 'SCHEMA', 't', 'TEXT', 'n', 'AS', 'number', 'NUMERIC');
  const plain = (reply: unknown): unknown =>
    Array.isArray(reply) ? reply.map(plain) : reply instanceof RespSimple ? reply.text : reply;
  const empty = plain(await client.call('FT.INFO', 'i')) as unknown[];
  assert.equal(empty[empty.indexOf('bytes_per_record_avg') + 1], 'nan');
  await client.call('HSET', 'good', 'n', 1);
  await client.call('HSET', 'bad', 'n', 'one');
  await client.call('WAIT', nodes - 1, 0);
  const info = plain(await client.call('FT.INFO', 'i')) as unknown[];
  const ofIndex = (info[info.indexOf('Index Errors') + 1] as unknown[]).slice(0, 6);
  assert.deepEqual([ofIndex[1], ofIndex[5]], [1, 'bad']);
  const none = ['indexing failures', 0, 'last indexing error', 'N/A', 'last indexing error key', 'N/A'];
  assert.deepEqual(info[info.indexOf('field statistics') + 1], [
    ['identifier', 't', 'attribute', 't', 'Index Errors', none],
    ['identifier', 'n', 'attribute', 'number', 'Index Errors', ofIndex],
  ]);
});
