/** FT.HYBRID, the rarer options of an index, and details in which Redis is the model; on one node and on three. */

import assert from 'node:assert/strict';
import { after, before, beforeEach, describe, test } from 'node:test';
import { Redis } from 'ioredis';
import { numberText } from '../../src/search/aggregate/value.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';

type Word = string | Buffer;

for (const nodes of [1, 3]) {
  void describe(`${nodes} node(s)`, () => {
    let cluster: ClusterProcess;
    let client: Redis;
    before(async () => {
      cluster = await startNodes({ nodes });
      client = new Redis({ host: '127.0.0.1', port: cluster.node(0).port, protocol: 2 });
    });
    beforeEach(() => client.flushall());
    after(async () => {
      client.disconnect();
      await cluster.stop();
    });

    const call = (line: string, ...more: Word[]): Promise<unknown> => {
      const [name = '', ...words] = line.split(' ');
      return client.call(name, [...words, ...more]);
    };
    const keys = async (query: string, ...more: Word[]): Promise<unknown[]> => {
      const [total, ...found] = (await call('FT.SEARCH i', query, 'NOCONTENT', 'DIALECT', '2', ...more)) as unknown[];
      assert.equal(total, found.length);
      return found;
    };

    void test('a script without keys gets its reply after it has waited for a feature', async () => {
      const script = "redis.pcall('FT.CREATE', 'i', 'TEMPORARY', '900', 'SCHEMA', 't', 'TEXT') return 7";
      assert.equal(await call('EVAL', script, '0'), 7);
    });

    void test('FT.HYBRID fuses the two rankings', async () => {
      await call('FT.CREATE i SCHEMA t TEXT g TAG v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2');
      await call('HSET a t red,red g x v', Buffer.of(3));
      await call('HSET b t red,shoe g x v', Buffer.of(1));
      await call('HSET c t blue,shoe g y v', Buffer.of(0));
      const hybrid = async (options: string): Promise<string> => {
        const reply = (await call(`FT.HYBRID i SEARCH ${options} PARAMS 2 q`, Buffer.of(0))) as unknown[];
        assert.deepEqual(
          [reply[0], reply[2], reply[4], reply[6]],
          ['total_results', 'results', 'warnings', 'execution_time'],
        );
        return [reply[1], ...(reply[3] as string[][]).map((row) => row.join(' '))].join('; ');
      };
      const results = {
        'red VSIM @v $q LIMIT 0 1': `3; __key a __score ${numberText(1 / 61 + 1 / 63)}`,
        'red VSIM @v $q KNN 2 K 2 COMBINE RRF 2 CONSTANT 3':
          '3; __key b __score 0.4; __key a __score 0.25; __key c __score 0.25',
        'red VSIM @v $q COMBINE RRF 2 WINDOW 1 LOAD 1 @g': '2; g x; g y',
        'blue SCORER BM25STD.NORM YIELD_SCORE_AS s VSIM @v $q RANGE 2 RADIUS 2 YIELD_SCORE_AS d COMBINE LINEAR 6 ALPHA 2 BETA 1 YIELD_SCORE_AS f LOAD 3 @__key AS k':
          '2; k c s 1 d 1 f 3; k b d 0.5 f 0.5',
        'none VSIM @v $q KNN 2 K 1 FILTER @g:{x} LOAD 1 @__key': '1; __key b',
        'red VSIM @v $q GROUPBY 1 @g REDUCE COUNT 0 AS n SORTBY 1 @n': '2; g y n 1; g x n 2',
      };
      for (const [options, result] of Object.entries(results)) assert.equal(await hybrid(options), result);
      const errors = {
        'red VSIM @t $q': /Expected a VECTOR field/,
        'red VSIM @v $other': /No such parameter `other`/,
        'red VSIM @v $q KNN 2 K 0': /Invalid K value/,
        'red VSIM @v $q FILTER red)|(blue': /Syntax error/,
        'red VSIM @v $q COMBINE LINEAR 2 ALPHA 1': /Missing value for BETA/,
        'red VSIM @v $q COMBINE RRF 2 WINDOW 99999': /WINDOW exceeds/,
      };
      for (const [options, error] of Object.entries(errors)) await assert.rejects(hybrid(options), error);
    });

    void test('BM25STD.NORM divides by the highest score, even if that is not on the page', async () => {
      await call('FT.CREATE i SCHEMA t TEXT');
      await call('HSET a t red,red');
      await call('HSET b t red,shoe');
      const plain = (await call('FT.SEARCH i red NOCONTENT WITHSCORES')) as string[];
      const ratio = Number(plain[4]) / Number(plain[2]);
      const page = (await call('FT.SEARCH i red NOCONTENT WITHSCORES SCORER BM25STD.NORM LIMIT 1 1')) as string[];
      assert.equal(Number(page[2]), ratio);
      const rows = await call('FT.AGGREGATE i red ADDSCORES SCORER BM25STD.NORM SORTBY 1 @__score');
      assert.deepEqual(rows, [2, ['__score', numberText(ratio)], ['__score', '1']]);
    });

    void test('SKIPINITIALSCAN in a script works on one node, and is refused in a cluster', async () => {
      const created = call(
        'EVAL',
        "return redis.call('FT.CREATE', 'i', 'SKIPINITIALSCAN', 'SCHEMA', 't', 'TEXT')",
        '0',
      );
      if (nodes === 1) assert.equal(await created, 'OK');
      else await assert.rejects(created, /scripts cannot create/);
    });

    void test('SKIPINITIALSCAN leaves out a key until it is written again', async () => {
      await call('HSET old t red g x');
      await call('FT.CREATE i SKIPINITIALSCAN SCHEMA t TEXT');
      await call('HSET new t red g x');
      assert.deepEqual(await keys('red'), ['new']);
      await call('FT.ALTER i SKIPINITIALSCAN SCHEMA ADD g TAG');
      assert.deepEqual([await keys('red'), await keys('@g:{x}')], [['new'], []]);
      await call('HSET old other 1');
      assert.deepEqual([await keys('red'), await keys('@g:{x}')], [['new', 'old'], ['old']]);
    });

    void test('Chinese text is split into words', async () => {
      await call('FT.CREATE i LANGUAGE_FIELD language SCHEMA t TEXT');
      await call('HSET a language chinese t 我们喜欢学习中文，也喜欢Kvorum。');
      await call('HSET b t 我们喜欢学习中文');
      assert.deepEqual([await keys('学习'), await keys('kvorum')], [['a'], ['a']]);
      const queries = { 学习音乐: ['a'], '"学习中文"': ['a'], '"中文学习"': [] };
      for (const [query, found] of Object.entries(queries))
        assert.deepEqual(await keys(query, 'LANGUAGE', 'chinese'), found);
      const reply = await call('FT.SEARCH i 中文 LANGUAGE chinese RETURN 1 t HIGHLIGHT');
      assert.deepEqual(reply, [1, 'a', ['t', '我们喜欢学习<b>中文</b>，也喜欢Kvorum。']]);
    });

    void test('in tags and parameters a backslash escapes only punctuation', async () => {
      await call('FT.CREATE i SCHEMA g TAG');
      await call('HSET a g dir\\file,x@y');
      await call('HSET b g dirfile');
      for (const tag of ['dir\\file', 'dir\\\\file', 'x\\@y']) {
        assert.deepEqual(await keys(`@g:{${tag}}`), ['a']);
        assert.deepEqual(await keys('@g:{$p}', 'PARAMS', '2', 'p', tag), ['a']);
      }
    });

    void test('JSON attributes are read, sorted and grouped as in Redis', async () => {
      await call(
        'FT.CREATE i ON JSON SCHEMA $t AS t TEXT SORTABLE $.n[*] AS n NUMERIC $.v AS v VECTOR FLAT 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2',
      );
      await call('JSON.MSET a $ {"t":"ant","n":[1,2]} b $ {"t":"Bee","n":[1,3]} c $ {"t":"cat","v":[]}');
      assert.deepEqual(await keys('*', 'SORTBY', 't'), ['b', 'a']);
      const groups = await call(
        'FT.AGGREGATE i * FILTER @n==1 GROUPBY 1 @n REDUCE SUM 1 @n AS s SORTBY 1 @n DIALECT 3',
      );
      assert.deepEqual(groups, [2, ['n', '[1,2]', 's', '1'], ['n', '[1,3]', 's', '1']]);
    });

    void test('JSON.MERGE patches nested matches, and JSON.MSET skips an index without a parent', async () => {
      await call('JSON.SET j $ {"a":{"a":{}}}');
      await call('JSON.MERGE j $..a {"b":1}');
      assert.equal(await call('JSON.MSET j $.none[0] 1 j $.c 2'), null);
      assert.equal(await call('JSON.GET j'), '{"a":{"a":{"b":1},"b":1},"c":2}');
    });

    void test('suggestions fold ß', async () => {
      await call('FT.SUGADD s Straße 1');
      for (const prefix of ['STRASS', 'straß']) assert.deepEqual(await call('FT.SUGGET s', prefix), ['Straße']);
      assert.equal(await call('FT.SUGDEL s Straße'), 1);
    });

    void test('the reported version of Redis can be set', async () => {
      await call('CONFIG SET reported-redis-version 8.4.0');
      assert.match(await client.info('server'), /^redis_version:8\.4\.0\r$/m);
      assert.equal(((await call('HELLO')) as unknown[])[3], '8.4.0');
      await assert.rejects(call('CONFIG SET reported-redis-version eight'), /must be a version/);
    });
  });
}
