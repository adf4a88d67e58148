/** FT.AGGREGATE and FT.CURSOR in a running node. With `KVORUM_AGGREGATE_NODES=3` the same tests run in a cluster. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { setTimeout as sleep } from 'node:timers/promises';
import { ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { parseScript, runBlockOn } from '../support/command-script.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';

const nodes = Number(process.env['KVORUM_AGGREGATE_NODES'] ?? 1);

let cluster: ClusterProcess;
let client: RawClient;
/** In a cluster it is connected to another node than `client`. */
let writer: RawClient;

before(async () => {
  cluster = await startNodes({ nodes });
  client = await RawClient.connect({ port: cluster.node(0).port });
  writer = await RawClient.connect({ port: cluster.node(nodes - 1).port });
});

after(async () => {
  await Promise.all([client.close(), writer.close()]);
  await cluster.stop();
});

const SCRIPT = String.raw`
== hashes
FT.CREATE i SCHEMA type TAG SORTABLE price NUMERIC name TEXT => +OK
HSET c type Road price 1200 name fast note x => 4
HSET b type road price 1800.5 name faster => 3
HSET a type city price 600 name slow => 3
FT.AGGREGATE i * => [3, [], [], []]
FT.AGGREGATE i * GROUPBY 1 @type REDUCE AVG 1 @price AS mean REDUCE FIRST_VALUE 1 @name SORTBY 2 @mean DESC MAX 1 => [2, ["type", "road", "mean", "1500.25", "__generated_aliasfirst_valuename", "fast"]]
FT.AGGREGATE i @price:[1200,1200] LOAD 6 @__key AS id @type note nothing DIALECT 2 => [1, ["id", "c", "type", "Road", "note", "x"]]
FT.AGGREGATE i * LOAD * FILTER exists(@note) => [1, ["type", "Road", "price", "1200", "name", "fast", "note", "x"]]
FT.AGGREGATE i * FILTER @price<$p APPLY @price/7 AS q PARAMS 2 p 1000 DIALECT 2 => [1, ["price", "600", "q", "85.7142857143"]]
FT.AGGREGATE i slow ADDSCORES SCORER DOCSCORE => [1, ["__score", "1"]]
FT.AGGREGATE i * LIMIT 0 0 => [3]
FT.AGGREGATE i nowhere WITHCURSOR => [[0], 0]
FT.AGGREGATE i * APPLY @price+ AS x => -Syntax error at offset 7 near '': expected a value
FT.AGGREGATE other * => -other: no such index

== JSON documents and vectors
FT.CREATE j ON JSON SCHEMA $.t[*] AS t TAG $.v AS v VECTOR FLAT 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2 => +OK
JSON.MSET a $ {"t":["x","y"],"n":10,"v":[65,66]} b $ {"t":["y"],"n":9,"v":[65,68]} c $ {"v":[0,0]} => +OK
FT.AGGREGATE j @t:{y} LOAD 4 $.n AS n t SORTBY 1 @n => [2, ["n", "9", "t", "y"], ["n", "10", "t", "x"]]
FT.AGGREGATE j @t:{x} LOAD 1 t DIALECT 3 => [1, ["t", "[\"x\",\"y\"]"]]
FT.AGGREGATE j -@t:{y} LOAD * => [1, ["$", "{\"v\":[0,0]}"]]
FT.AGGREGATE j *=>[KNN_2_@v_$v_AS_d] LOAD 1 __key SORTBY 2 @d DESC PARAMS 2 v AA DIALECT 2 => [2, ["d", "9", "__key", "b"], ["d", "1", "__key", "a"]]
`;

/** A script separates words by spaces, so the spaces of a KNN clause are written as underscores. */
function withSpaces(word: string): string {
  return word.includes('KNN') ? word.replaceAll('_', ' ') : word;
}

for (const { title, steps } of parseScript(SCRIPT)) {
  void test(`replies for ${title}`, async () => {
    const spaced = steps.map((step) =>
      typeof step === 'number' ? step : { ...step, words: step.words.map(withSpaces) },
    );
    assert.deepEqual(await runBlockOn(client, { title, steps: spaced }), []);
  });
}

/** Makes the index `i` of the keys `k0`, `k1` and so on, whose field `n` is their number. */
async function fill(count: number): Promise<void> {
  await writer.call('FLUSHALL');
  await writer.call('FT.CREATE', 'i', 'PREFIX', 1, 'k', 'SCHEMA', 'n', 'NUMERIC');
  await writer.pipeline(Array.from({ length: count }, (_, n) => ['HSET', `k${n}`, 'n', n]));
}

type CursorReply = [[total: number, ...rows: string[][]], id: number];

async function open(...words: readonly Word[]): Promise<CursorReply> {
  return (await client.call('FT.AGGREGATE', 'i', '*', 'LOAD', 1, 'n', 'WITHCURSOR', ...words)) as CursorReply;
}

async function errorOf(from: RawClient, ...words: readonly Word[]): Promise<string> {
  const reply = await from.call(...words);
  return reply instanceof RespError ? reply.message : 'no error';
}

void test('a cursor returns each key once, and none that was deleted before its page was read', async () => {
  await fill(700);
  let [[, ...rows], id] = await open('COUNT', 100);
  assert.equal(rows.length, 100);
  await writer.call('DEL', 'k99');
  while (id !== 0) {
    const [[, ...more], next] = (await client.call('FT.CURSOR', 'READ', 'i', id, 'COUNT', 250)) as CursorReply;
    [rows, id] = [[...rows, ...more], next];
  }
  const expected = Array.from({ length: 700 }, (_, n) => String(n)).filter((n) => n !== '99');
  assert.deepEqual(rows.map(([, n]) => String(n)).sort(), expected.sort());
});

void test('a cursor ends when it is deleted or idle, and their number is limited', async () => {
  await fill(2);
  const [, deleted] = await open('COUNT', 1);
  await client.call('FT.CURSOR', 'DEL', 'i', deleted);
  assert.equal(await errorOf(client, 'FT.CURSOR', 'READ', 'i', deleted), `Cursor not found, id: ${deleted}`);
  const [, idle] = await open('COUNT', 1, 'MAXIDLE', 1);
  while (!(await client.callRaw('FT.INFO', 'i')).includes('index_total\r\n:0')) await sleep(10);
  assert.equal(await errorOf(client, 'FT.CURSOR', 'DEL', 'i', idle), 'Cursor does not exist');
  for (let i = 0; i < 128; i++) await open('COUNT', 1);
  assert.match(await errorOf(client, 'FT.AGGREGATE', 'i', '*', 'WITHCURSOR', 'COUNT', 1), /INDEX_CURSOR_LIMIT of 128/);
});

void test('a user who may not read the keys can neither aggregate them nor read a cursor', async (context) => {
  await fill(2);
  await client.call('FT.CREATE', 'own', 'PREFIX', 1, 'own', 'SCHEMA', 'n', 'NUMERIC');
  await client.call('ACL', 'SETUSER', 'guest', 'on', 'nopass', '+@all', '~own*');
  const guest = await RawClient.connect({ port: cluster.node(0).port });
  context.after(() => guest.close());
  await guest.call('AUTH', 'guest', 'any');
  const [, id] = await open('COUNT', 1);
  assert.match(await errorOf(guest, 'FT.AGGREGATE', 'i', '*'), /^NOPERM/);
  assert.match(await errorOf(guest, 'FT.CURSOR', 'READ', 'i', id), /^NOPERM/);
  assert.match(await errorOf(guest, 'FT.CURSOR', 'READ', 'own', id), /^Cursor not found/);
});

void test('in MULTI it sees the writes before it, and RESP3 has a map', async (context) => {
  await fill(3);
  const sum = ['FT.AGGREGATE', 'i', '*', 'GROUPBY', 0, 'REDUCE', 'SUM', 1, '@n', 'AS', 's'];
  const replies = await client.pipeline([['MULTI'], ['HSET', 'k9', 'n', 9], sum, ['EXEC']]);
  assert.deepEqual(replies.at(-1), [1, [1, ['s', '12']]]);
  const resp3 = await RawClient.connect({ port: cluster.node(0).port });
  context.after(() => resp3.close());
  await resp3.call('HELLO', 3);
  assert.equal(
    (await resp3.callRaw(...sum)).toString().replaceAll('\r\n', ' '),
    '%5 +attributes *0 +format +STRING +results *1 %2 +extra_attributes %1 $1 s $2 12 +values *0 +total_results :1 +warning *0 ',
  );
});
