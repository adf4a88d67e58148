/** A query that names no key sees the earlier writes of its script or MULTI, or is refused. */

import assert from 'node:assert/strict';
import { inEveryShape } from '../time-series/shapes.ts';

const SETUP = [
  'FLUSHALL',
  'FT.CREATE i PREFIX 1 doc SCHEMA t TAG',
  'HSET doc t x',
  'TS.ADD old 1 1 LABELS l v',
  'TS.ADD peer 1 3 LABELS l v',
];

/** The writes, the query and its reply, and whether a cluster refuses it in a script. */
const CASES: readonly [writes: string, query: string, reply: string, isRefused?: true][] = [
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
  ['HSET doc t y', 'FT.SEARCH i @t:{y} NOCONTENT', '[:1 doc]', true],
  ['DEL doc', 'FT.TAGVALS i t', '[]', true],
  ['DEL doc;TS.ADD old 2 2', 'KV.RANGE [o +', '[old peer]'],
  ['DEL old', 'KV.RANGE [o +', '[peer]', true],
];

function script(...lines: readonly string[]): string[] {
  const calls = lines.map((line) => `reply = redis.call('${line.replaceAll(' ', "','")}')`);
  return ['EVAL', `local reply ${calls.join(' ')} return reply`, '0'];
}

inEveryShape('queries agree with the writes before them', async (ask, stage) => {
  const say: typeof ask = async (...lines) => (await ask(...lines)).replaceAll(/[$"]/g, '');
  for (const [text, query, reply, isRefused] of CASES) {
    const writes = text.split(';');
    const after: typeof ask = (...lines) => say(...SETUP).then(() => say(...lines));
    const inScript = isRefused && stage.machines.length > 1 ? 'is not allowed in a script' : reply;
    for (const [actual, expected] of [
      [await after(script(...writes, query)), inScript],
      [await after('MULTI', ...writes, script(query), 'EXEC'), inScript],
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
