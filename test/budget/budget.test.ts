/** The short part of `npm run suite -- budget`. It checks replies and their order, and measures no time. */

import assert from 'node:assert/strict';
import { after, before, test } from 'node:test';
import { INTERNAL_ERROR } from '../../src/dispatch/handler-faults.ts';
import { Prng } from '../sim/prng.ts';
import { startCluster } from '../support/cluster-process.ts';
import { long } from '../support/long-tests.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { caseOf, type Command, KINDS } from './cases.ts';
import { errorIn, send } from './measure.ts';

let server: ServerProcess;

before(async () => {
  server = await startKvorum({ nodeFlags: ['--max-old-space-size=128'] });
});

after(async () => {
  await server.kill();
  server.removeDirectory();
});

/** Returns the lines of the replies, without the lengths of strings and arrays. */
async function linesOf(at: ServerProcess, ...commands: Command[]): Promise<string[]> {
  return (await send(at, commands)).split('\r\n').filter((line) => !/^(?:[$*]\d+)?$/.test(line));
}

const run = (...commands: Command[]): Promise<string[]> => linesOf(server, ...commands);
const zeros = (count: number): number[] => Array<number>(count).fill(0);

/** Too large to be parsed within the budget of a tick. */
const LARGE = JSON.stringify({ n: 0, t: 'hello world', pad: zeros(130_000) });

void test('a document that outgrows the heap is refused, and its key keeps its value', async () => {
  const huge = `[${Array<string>(1_900_000).fill('{}').join(',')}]`;
  const [, refusal, kept] = await run(['JSON.SET', 'd', '$', '1'], ['JSON.SET', 'd', '$', huge], ['JSON.GET', 'd']);
  assert.match(refusal ?? '', /^-OOM .*no data was changed/);
  assert.equal(kept, '1');
});

void test('a request that needs too much time abandons its whole transaction', async () => {
  await run(['JSON.SET', 'd', '$', JSON.stringify(['a'.repeat(100_000)])]);
  const path = `$[?(@ =~ "${'a{1000}'.repeat(10)}")]`;
  const lines = await run(['MULTI'], ['SET', 'staged', '1'], ['JSON.DEL', 'd', path], ['EXEC'], ['EXISTS', 'staged']);
  assert.deepEqual(lines.slice(3), [
    '-ERR the command needs more processor time than one request may use; no data was changed',
    ':0',
  ]);
});

void test('another client is served during a long filter', async () => {
  await run(['JSON.SET', 'd', '$', JSON.stringify({ a: zeros(1000), b: zeros(20_000), c: [...zeros(19_999), 1] })]);
  const reply = run(['SET', 'begun', '1'], ['JSON.GET', 'd', '$.a[?($.b == $.c)]'], ['DEL', 'begun']);
  const filter = { isOver: false };
  void reply.finally(() => (filter.isOver = true));
  let answers = 0;
  // The key exists only while the filter runs, so a node that blocks could not answer these in a row.
  while (answers < 3 && !filter.isOver) if ((await run(['EXISTS', 'begun']))[0] === ':1') answers++;
  assert.deepEqual(await reply, ['+OK', '[]', ':1']);
  assert.equal(answers, 3);
});

async function checkLargeDocument(nodes: readonly ServerProcess[]): Promise<void> {
  const [first, last] = [nodes[0], nodes.at(-1)] as [ServerProcess, ServerProcess];
  const add = ['JSON.NUMINCRBY', 'big', '.n', '1'];
  const schema = ['SCHEMA', '$.t', 'AS', 't', 'TEXT', '$.n', 'AS', 'n', 'NUMERIC'];
  await linesOf(first, ['FT.CREATE', 'large', 'ON', 'JSON', 'PREFIX', '1', 'big', ...schema]);
  assert.deepEqual(await linesOf(first, ['JSON.SET', 'big', '$', LARGE]), ['+OK']);
  const script = "redis.call('JSON.NUMINCRBY', KEYS[1], '.n', 1) return redis.call('JSON.RESP', KEYS[1], '$.t')";
  const [, inMulti, inScript] = await Promise.all([
    linesOf(first, add),
    linesOf(last, ['MULTI'], add, add, ['EXEC']),
    linesOf(last, ['EVAL', script, '1', 'big']),
  ]);
  assert.equal(Number(inMulti[4]), Number(inMulti[3]) + 1, inMulti.join());
  assert.deepEqual(inScript, ['hello world']);
  assert.deepEqual(await linesOf(last, ['JSON.GET', 'big', '$.n'], ['JSON.ARRLEN', 'big', '$.pad']), [
    '[4]',
    ':130000',
  ]);
  const search = ['FT.SEARCH', 'large', 'hello @n:[4 4]', 'RETURN', '1', 't'];
  assert.deepEqual(await linesOf(last, search), [':1', 'big', 't', 'hello world']);
  const aggregate = ['FT.AGGREGATE', 'large', '*', 'APPLY', '@n * 2', 'AS', 'm'];
  assert.deepEqual(await linesOf(first, aggregate), [':1', 'n', '4', 'm', '8']);
}

void test('a large document is changed once by each command, transaction and script, and is indexed', async () => {
  await checkLargeDocument([server]);
});

void test('the same holds in a cluster', long(), async () => {
  const { nodes } = await startCluster({ nodes: 3, flags: ['--request-timeout', '60000'] });
  try {
    await checkLargeDocument(nodes);
  } finally {
    for (const node of nodes) {
      await node.kill();
      node.removeDirectory();
    }
  }
});

void test('a script whose arguments differ in every run ends', async () => {
  const script = `for i = 1, 2 do redis.call('JSON.SET', KEYS[1], '$.n', redis.call('TIME')[2]) end
    return redis.call('JSON.NUMINCRBY', KEYS[1], '$.pad[0]', 1)`;
  assert.deepEqual(await run(['JSON.SET', 'd', '$', LARGE], ['EVAL', script, '1', 'd']), ['+OK', '[1]']);
});

void test('a long text is indexed and summarized, and a long reply is whole', async () => {
  const text = `${'filler '.repeat(100_000)}needle`;
  await run(['FT.CREATE', 'texts', 'PREFIX', '1', 'text', 'SCHEMA', 't', 'TEXT'], ['HSET', 'text', 't', text]);
  const summary = await run(['FT.SEARCH', 'texts', 'needle', 'SUMMARIZE', 'LEN', '2', 'HIGHLIGHT']);
  assert.deepEqual(summary, [':1', 'text', 't', 'filler <b>needle</b>... ']);
  const words = await run(['FT.AGGREGATE', 'texts', '*', 'APPLY', 'split(substr(@t, -35006, 35006), " ")', 'AS', 't']);
  assert.deepEqual(words, [':1', 't', ...Array<string>(5000).fill('filler'), 'needle']);
});

void test('an aggregation frees the values that later steps replace', async () => {
  await run(
    ['FT.CREATE', 'lists', 'PREFIX', '1', 'list', 'SCHEMA', 'n', 'NUMERIC'],
    ['HSET', 'list', 't', 'abc,'.repeat(100_000)],
  );
  const steps = Array.from({ length: 60 }, () => ['APPLY', 'split(@t)', 'AS', 'parts']).flat();
  const count = ['GROUPBY', '0', 'REDUCE', 'COUNT', '0', 'AS', 'rows', 'TIMEOUT', '0'];
  assert.deepEqual(await run(['FT.AGGREGATE', 'lists', '*', 'LOAD', '1', '@t', ...steps, ...count]), [
    ':1',
    'rows',
    '1',
  ]);
});

void test('a long query is parsed in the thread, with the same matches and errors', async () => {
  const ranges = Array.from({ length: 4000 }, (_, i) => `@n:[${2 * i} ${2 * i}]`).join('|');
  await run(
    ['FT.CREATE', 'n', 'PREFIX', '1', 'n:', 'SCHEMA', 'n', 'NUMERIC'],
    ['HSET', 'n:odd', 'n', '7997'],
    ['HSET', 'n:even', 'n', '7998'],
  );
  const search = ['FT.SEARCH', 'n', ranges, 'NOCONTENT'];
  assert.deepEqual(await run(search), [':1', 'n:even']);
  assert.deepEqual((await run(['MULTI'], [...search, 'DIALECT', '2'], ['EXEC'])).slice(2), [':1', 'n:even']);
  assert.deepEqual(await run(['FT.AGGREGATE', 'n', ranges, 'LOAD', '1', '@n']), [':1', 'n', '7998']);
  assert.match((await run(['FT.SEARCH', 'n', `${ranges})`])).join(), /^-Syntax error at offset \d{5} /);
});

void test('a long list of random members is whole, also in a script', async () => {
  const script = "return #redis.call('SRANDMEMBER', KEYS[1], -20000)";
  const lines = await run(['SADD', 's', 'm'], ['EVAL', script, '1', 's'], ['SRANDMEMBER', 's', '-20000']);
  assert.deepEqual(lines, [':1', ':20000', ...Array<string>(20_000).fill('m')]);
});

void test('a pattern that takes too long for one key is refused', async () => {
  const [, refusal] = await run(['SET', 'a'.repeat(100_000), '1'], ['KEYS', `*${'a'.repeat(50_000)}b`]);
  assert.match(refusal ?? '', /more processor time/);
});

void test('a plain pattern works on a very long member', async () => {
  const lines = await run(['SADD', 'long', 'a'.repeat(4_000_000)], ['SSCAN', 'long', '0', 'MATCH', '*needle*']);
  assert.deepEqual(lines, [':1', '0']);
});

void test('seeded requests of every kind get their replies', async () => {
  for (let seed = 0; seed < 12; seed++) {
    const { setup, command } = caseOf(KINDS[seed % KINDS.length] ?? 'json', new Prng(seed), 300);
    const replies = await send(server, [['FLUSHALL'], ...setup, command]);
    assert.notEqual(errorIn(replies), INTERNAL_ERROR, `seed ${seed}`);
  }
  assert.ok(server.running);
});
