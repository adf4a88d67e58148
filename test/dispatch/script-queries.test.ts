/** A query that names no key sees the earlier writes of its script or MULTI. */

import assert from 'node:assert/strict';
import { inEveryShape } from '../time-series/shapes.ts';
import { slotOfKey } from '../../src/keyspace/rows/buckets.ts';

const SETUP = [
  'FLUSHALL',
  'FT.CREATE i PREFIX 1 doc SCHEMA t TAG',
  'HSET doc t x',
  'TS.ADD old 1 1 LABELS l v',
  'TS.ADD peer 1 3 LABELS l v',
];

/** The writes, the query and its reply. */
const CASES: readonly [writes: string, query: string, reply: string][] = [
  ['TS.ADD old 2 2', 'TS.MGET FILTER l=v', '[[old [] [:2 2]] [peer [] [:1 3]]]'],
  ['DEL old;TS.ADD new 5 5 LABELS l v', 'TS.MRANGE - + FILTER l=v', '[[new [] [[:5 5]]] [peer [] [[:1 3]]]]'],
  ['TS.ALTER old LABELS l w', 'TS.QUERYINDEX l=v', '[peer]'],
  ['SET old x;TS.ALTER peer LABELS m w', 'TS.QUERYLABELS LABELS', '[m]'],
  ['SELECT 1;TS.ADD new 5 5 LABELS l v', 'TS.QUERYINDEX l=v', '[new]'],
  ['RENAME old other', 'KEYS o*', '[other]'],
  ['DEL old;SET a 1;SET b 1;SET doc 1', 'DBSIZE', ':4'],
  ['DEL old;SET doc 1;HSET old a b', 'SCAN 0 COUNT 100 TYPE hash', '[0 [old]]'],
  ['DEL old peer doc;SET new 1', 'RANDOMKEY', 'new'],
  ['HSET elsewhere t y;SET doc2 y', 'FT.SEARCH i @t:{x} NOCONTENT', '[:1 doc]'],
  ['HSET doc t y', 'FT.SEARCH i @t:{y} NOCONTENT', '[:1 doc]'],
  ['DEL doc', 'FT.TAGVALS i t', '[]'],
  ['DEL doc;TS.ADD old 2 2', 'KV.RANGE [o +', '[old peer]'],
  ['DEL old', 'KV.RANGE [o +', '[peer]'],
  ['DEL old;SET own 1;SET peer 2', 'KV.RANGE [o + REV WITHVALUES', '[peer 2 own 1]'],
  ['DEL doc old;SET z 1;SET zz 1', 'KV.RANGE - + LIMIT 2', '[peer z]'],
  ['DEL old;SET {old}b 1;SET {old}a 1', `CLUSTER GETKEYSINSLOT ${slotOfKey('old')} 1`, '[{old}a]'],
  ['DEL old peer doc', 'RANDOMKEY', 'nil'],
  ['HINCRBY doc views 1', 'FT.SEARCH i @t:{x}', '[:1 doc [t x views 1]]'],
  ['HSET doc t y', 'FT.SEARCH i @t:{x} LIMIT 0 0', '[:0]'],
  ['HSET doc2 t a;HSET doc3 t z', 'FT.SEARCH i * NOCONTENT SORTBY t LIMIT 1 1', '[:3 doc]'],
  ['HSET doc2 t x', 'FT.AGGREGATE i * GROUPBY 1 @t REDUCE COUNT 0 AS n', '[:1 [t x n 2]]'],
  ['HSET doc2 t y', 'FT.MGET i doc2 doc', '[[t y] [t x]]'],
];

function script(...lines: readonly string[]): string[] {
  const calls = lines.map((line) => `reply = redis.call('${line.replaceAll(' ', "','")}')`);
  return ['EVAL', `local reply ${calls.join(' ')} return reply`, '0'];
}

inEveryShape('queries agree with the writes before them', async (ask) => {
  const say: typeof ask = async (...lines) => (await ask(...lines)).replaceAll(/[$"]/g, '');
  // The events of each command must be told apart without hiding the earlier writes.
  await say('CONFIG SET notify-keyspace-events KEA');
  for (const [text, query, reply] of CASES) {
    const writes = text.split(';');
    const after: typeof ask = (...lines) => say(...SETUP).then(() => say(...lines));
    for (const [actual, expected] of [
      [await after(script(...writes, query)), reply],
      [await after('MULTI', ...writes, script(query), 'EXEC'), reply],
      [await after('MULTI', ...writes, query, 'EXEC'), `${reply}]`],
      [await after(...writes, script(query)), reply],
    ] as const)
      assert.ok(actual.includes(expected), `${text}; ${query} gives ${actual}, not ${expected}`);
  }
  const inResp3 = "redis.setresp(3) return redis.call('TS.MGET','FILTER','l=v').map.old[2][1]";
  assert.equal(await say(...SETUP, ['EVAL', inResp3, '0']), ':1');
  await say('ACL SETUSER u on nopass ~old +@all');
  for (const each of [script('TS.ADD old 2 2', 'TS.MGET FILTER l=v'), ['EVAL', inResp3, '0']])
    assert.match(await say('AUTH u x', each), /NOPERM/);
});

inEveryShape(
  'a search shows the values of the run that is committed, also beside other writers',
  async (say, stage) => {
    await say(...SETUP);
    const viewing = `local views, at = redis.call('HINCRBY', KEYS[1], 'views', 1), redis.call('TIME')[2]
    redis.call('HSET', KEYS[1], 'at', at)
    local shown = redis.call('FT.SEARCH', 'i', '@t:{x}', 'RETURN', 2, 'views', 'at')[3]
    return tonumber(shown[2]) == views and shown[4] == at and views`;
    const calls = Array.from({ length: 6 }, (_, i) =>
      stage.begin(i % stage.machines.length, 'EVAL', viewing, '1', 'doc'),
    );
    assert.deepEqual(new Set(await stage.loop.settle(Promise.all(calls))), new Set(calls.map((_, i) => `:${i + 1}`)));
  },
);

inEveryShape('a cursor that a script opens after its writes is read to its end', async (say) => {
  await say(...SETUP, ...Array.from({ length: 600 }, (_, i) => `HSET doc${i} t x`));
  const opened = await say(script('DEL doc doc99', 'HSET docz t y', 'FT.AGGREGATE i * LOAD 1 @t WITHCURSOR COUNT 1'));
  const rest = await say(`FT.CURSOR READ i ${/(\d+)\]$/.exec(opened)?.[1]} COUNT 1000`);
  assert.deepEqual([rest.match(/\$x/g)?.length, rest.match(/\$y/g)?.length], [598, 1]);
});

inEveryShape('a long query keeps the writes before it while events are on', async (say) => {
  await say('CONFIG SET notify-keyspace-events KEA', ...Array.from({ length: 200 }, (_, i) => `SET k${i} v`));
  assert.equal(await say(script('SET written 1', 'KV.RANGE [k (l WITHVALUES'), 'GET written'), '$1');
});

inEveryShape('every kind of search answers inside a script as it does after it', async (say) => {
  const vector = 'v VECTOR FLAT 6 TYPE FLOAT32 DIM 1 DISTANCE_METRIC L2';
  const queries = [
    'FT.SEARCH j hello SORTBY n DESC LIMIT 1 3 HIGHLIGHT',
    'FT.SEARCH j hello SORTBY n LIMIT 0 2 WITHSORTKEYS',
    'FT.SEARCH j *=>[KNN~3~@v~$q] PARAMS 2 q AAAA DIALECT 2',
    'FT.AGGREGATE j * LOAD 1 @n APPLY @n*2 AS n SORTBY 2 @n ASC',
    'FT.AGGREGATE j hello GROUPBY 0 REDUCE SUM 1 @n AS sum',
    'FT.SPELLCHECK j worlt',
    'FT.SEARCH j @@',
  ];
  await say(`FT.CREATE j SCHEMA w TEXT n NUMERIC ${vector}`);
  const all = `return {${queries.map((query) => `redis.pcall('${query.replaceAll(' ', "','").replaceAll('~', ' ')}')`).join()}}`;
  await say(...Array.from('BCDEFGHI', (letter, n) => `HSET d${n} w hello n ${n} v AA${letter}A`));
  const writes = `redis.call('DEL', 'd0') redis.call('HSET', 'd1', 'n', 6.5) redis.call('HSET', 'd7', 'w', 'world')
    redis.call('HSET', 'new', 'w', 'hello', 'n', 2.5, 'v', 'ABAA')`;
  const inside = await say(['EVAL', `${writes} ${all}`, '0']);
  assert.match(inside, /__v_score.*\$sum \$29.*world/);
  assert.equal(inside, await say(['EVAL', all, '0']));
});
