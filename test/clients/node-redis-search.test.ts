/** The JSON and search clients of node-redis, in RESP2 and RESP3. With KVORUM_SEARCH_NODES=3 they run on a cluster. */

import assert from 'node:assert/strict';
import { after, before, describe, test } from 'node:test';
import { createClient } from 'redis';
import { startNodes } from '../support/cluster-process.ts';

const NODES = Number(process.env['KVORUM_SEARCH_NODES'] ?? 1);
const flags = ['--appendfsync', 'no'];

let ports: number[] = [];
let stop: () => Promise<unknown>;

before(async () => {
  const running = await startNodes({ nodes: NODES, flags });
  ports = running.nodes.map(({ port }) => port);
  stop = () => running.stop();
});

after(() => stop());

/** Replies contain objects without a prototype. */
function plain(reply: unknown): unknown {
  return JSON.parse(JSON.stringify(reply));
}

function floats(...numbers: readonly number[]): Buffer {
  return Buffer.from(new Float32Array(numbers).buffer);
}

for (const RESP of [2, 3] as const) {
  describe(`RESP${RESP}`, () => {
    const clientAt = (port = 0) => createClient({ RESP: RESP as 3, socket: { host: '127.0.0.1', port } });
    let writer: ReturnType<typeof clientAt>;
    let reader: ReturnType<typeof clientAt>;

    before(async () => {
      writer = await clientAt(ports[0]).connect();
      reader = await clientAt(ports.at(-1)).connect();
      await writer.flushAll();
    });

    after(() => Promise.all([writer.close(), reader.close()]));

    test('hashes: pages, scores, sort keys, payloads and excerpts', async () => {
      await writer.hSet('pet:1', { name: 'Rex', about: 'a dog that chases other dogs', age: 3, secret: 'p' });
      await writer.ft.create(
        'pets',
        { name: { type: 'TAG', SORTABLE: true }, about: 'TEXT', age: 'NUMERIC' },
        { PREFIX: 'pet:' },
      );
      await writer
        .multi()
        .hSet('pet:2', { name: 'bella', about: 'a cat that sleeps beside the old dog', age: 7 })
        .hSet('pet:3', { name: 'Tom', age: 'unknown' })
        .exec();
      assert.deepEqual(plain(await reader.ft.search('pets', '*', { SORTBY: 'name', LIMIT: { from: 0, size: 1 } })), {
        total: 2,
        documents: [{ id: 'pet:2', value: { name: 'bella', about: 'a cat that sleeps beside the old dog', age: '7' } }],
        warnings: [],
      });
      const scored = await reader.ft.search('pets', 'dog', {
        WITHSCORES: true,
        SCORER: 'DISMAX',
        RETURN: ['age', 'AS', 'years'],
      });
      assert.deepEqual(plain(scored.documents), [
        { id: 'pet:1', score: 2, value: { years: '3' } },
        { id: 'pet:2', score: 1, value: { years: '7' } },
      ]);
      const summary = await reader.ft.search('pets', 'sleeping', {
        RETURN: 'about',
        SORTBY: 'age',
        WITHSORTKEYS: true,
        WITHPAYLOADS: true,
        SUMMARIZE: { LEN: 3 },
        HIGHLIGHT: { TAGS: { open: '[', close: ']' } },
      });
      assert.deepEqual(plain(summary.documents), [
        { id: 'pet:2', sortKey: '#7', value: { about: 'that [sleeps] beside... ' } },
      ]);
      assert.deepEqual((await reader.ft.searchNoContent('pets', '@age>$n', { PARAMS: { n: 3 } })).documents, ['pet:2']);
      assert.deepEqual(await reader.ft.tagVals('pets', 'name'), ['bella', 'rex']);
      assert.equal(await reader.ft.explain('pets', '*'), '<WILDCARD>\n');

      const info = await reader.ft.info('pets');
      assert.deepEqual([info.index_name, info.num_docs], ['pets', 2]);
      assert.deepEqual(plain(info.attributes[0]), {
        identifier: 'name',
        attribute: 'name',
        type: 'TAG',
        SEPARATOR: ',',
        flags: ['SORTABLE'],
      });
    });

    test('JSON: whole documents, paths and vectors', async () => {
      await writer.ft.create(
        'points',
        {
          '$.tags[*]': { type: 'TAG', AS: 'tags' },
          '$.size': { type: 'NUMERIC', AS: 'size' },
          '$.at': { type: 'VECTOR', AS: 'at', ALGORITHM: 'HNSW', TYPE: 'FLOAT32', DIM: 2, DISTANCE_METRIC: 'L2' },
        },
        { ON: 'JSON', PREFIX: 'point:' },
      );
      for (const x of [1, 2, 3]) await writer.json.set(`point:${x}`, '$', { tags: ['all'], size: x, at: [x, 0] });
      await writer.json.arrAppend('point:2', '$.tags', 'é');
      await writer.json.numIncrBy('point:2', '$.size', 0.5);
      const found = async (query: string, options: Parameters<typeof reader.ft.search>[2] = {}): Promise<unknown> =>
        plain(
          (await reader.ft.search('points', query, { PARAMS: { v: floats(0, 0) }, ...options })).documents.map(
            ({ value }) => value,
          ),
        );
      assert.deepEqual(await found('@tags:{É}'), [{ tags: ['all', 'é'], size: 2.5, at: [2, 0] }]);
      assert.deepEqual(await found('@tags:{é}', { RETURN: ['tags', '$.at', 'none'] }), [
        { tags: 'all', '$.at': '[2,0]' },
      ]);
      assert.deepEqual(await found('@tags:{é}', { RETURN: 'tags', DIALECT: 3 }), [{ tags: '["all","é"]' }]);
      assert.deepEqual(await found('*=>[KNN 2 @at $v]', { RETURN: '__at_score', LIMIT: { from: 1, size: 5 } }), [
        { __at_score: '4' },
      ]);
      assert.deepEqual(
        await found('*=>[KNN 2 @at $v]', { RETURN: 'size', SORTBY: { BY: 'size', DIRECTION: 'DESC' } }),
        [{ size: '2.5' }, { size: '1' }],
      );
      assert.deepEqual(
        await found('@at:[VECTOR_RANGE 4 $v]=>{$yield_distance_as: d}', {
          RETURN: 'd',
          SORTBY: { BY: 'd', DIRECTION: 'DESC' },
        }),
        [{ d: '4' }, { d: '1' }],
      );
    });

    test('an index is altered, renamed by an alias, given synonyms and dropped', async () => {
      await writer.ft.create('notes', { title: 'TEXT' }, { PREFIX: 'note:' });
      await assert.rejects(reader.ft.create('notes', { title: 'TEXT' }), { message: 'Index already exists' });
      await writer.hSet('note:1', { title: 'a quick note', kind: 'memo' });
      await writer.ft.alter('notes', { kind: 'TAG' });
      await writer.ft.aliasAdd('current', 'notes');
      await writer.ft.synUpdate('notes', 'speed', ['Fast', 'quick']);
      assert.equal((await reader.ft.search('current', 'fast @kind:{memo}')).total, 1);
      assert.deepEqual(plain(await reader.ft.synDump('notes')), { fast: ['speed'], quick: ['speed'] });
      assert.ok([...(await reader.ft._list())].includes('notes'));

      await writer.ft.dropIndex('notes', { DD: true });
      assert.equal(await reader.exists('note:1'), 0);
      await assert.rejects(reader.ft.search('current', '*'), { message: 'current: no such index' });
      await assert.rejects(reader.ft.info('notes'), { message: 'Unknown index name' });
      await assert.rejects(reader.ft.dropIndex('notes'), { message: 'Unknown Index name' });
    });

    test('the forms that Redis replicates succeed twice, and leave the keys to the DEL that follows', async () => {
      const lines = [
        'FT._CREATEIFNX copy PREFIX 1 pet: SCHEMA name TAG',
        'FT._ALTERIFNX copy SCHEMA ADD age NUMERIC',
        'FT._ALIASADDIFNX other copy',
        'FT._ALIASDELIFX other',
        'FT._DROPINDEXIFX copy DD _FORCEKEEPDOCS',
      ];
      for (const line of lines.flatMap((each) => [each, each]))
        assert.equal(await writer.sendCommand(line.split(' ')), 'OK');
      assert.equal(await reader.exists('pet:1'), 1);
    });

    test('suggestions', async () => {
      await writer.ft.sugAdd('words', 'hello', 6, { PAYLOAD: 'greeting' });
      assert.deepEqual(await reader.ft.sugGetWithScoresWithPayloads('words', 'he'), [
        { suggestion: 'hello', score: 3, payload: 'greeting' },
      ]);
    });

    test('the modules are listed, and FT.CONFIG changes the limits of queries', async () => {
      assert.deepEqual(
        (await reader.moduleList()).map(({ name }) => name),
        ['search', 'ReJSON', 'vectorset', 'bf', 'timeseries'],
      );
      await reader.ft.configSet('MAXSEARCHRESULTS', '5');
      assert.deepEqual(plain(await reader.ft.configGet('MAX*')), { MAXSEARCHRESULTS: '5' });
      await assert.rejects(reader.ft.search('pets', '*'), { message: 'LIMIT exceeds maximum of 5' });
      await reader.configSet('search-max-search-results', '1000000');
    });
  });
}
