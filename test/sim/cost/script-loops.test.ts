/**
 * A script that loops over a cursor while it writes takes linear time. The work is counted by V8, as the blocks of the
 * product's code that run, so it includes every run that is abandoned, and all nodes.
 */

import assert from 'node:assert/strict';
import { Session } from 'node:inspector/promises';
import { test } from 'node:test';
import { long } from '../../support/long-tests.ts';
import { useSlots } from '../node/mutant-run.ts';

// Only code that is compiled from here on has counters.
const session = new Session();
session.connect();
await session.post('Profiler.enable');
await session.post('Profiler.startPreciseCoverage', { callCount: true, detailed: true });
useSlots(256);
const { Stage } = await import('../node/stage.ts');

const COUNTED = /\/src\/(?:commands|dispatch|keyspace|routing|util\/sorted-tree)/;

async function blocksSinceLast(): Promise<number> {
  const { result } = await session.post('Profiler.takePreciseCoverage');
  const functions = result.filter(({ url }) => COUNTED.test(url)).flatMap((script) => script.functions);
  return functions.flatMap(({ ranges }) => ranges).reduce((sum, { count }) => sum + count, 0);
}

const SMALL = 400;
const LARGE = 8 * SMALL;

/** How much more an element of the larger collection may cost. Trees get deeper, and reading ahead grows in steps. */
const MAX_GROWTH = 2;

const PRELUDE = "local r, k, n, pad = redis.call, KEYS[1], 0, string.rep('v', 40) ";

function scanning(call: string, write: string, step = 1): string {
  return `local at = '0' repeat local page = r(${call}) at = page[1]
    for i = 1, #page[2], ${step} do local e = page[2][i] n = n + 1 ${write} end until at == '0'`;
}

function paging(first: string, call: string, write: string): string {
  return `local at = ${first} repeat local page = r(${call})
    for _, e in ipairs(page) do n = n + 1 ${write} end until #page == 0`;
}

const KEYS = "r('SET', k .. i, 1)";
const HASH = "r('HSET', k, i, pad)";
const SET = "r('SADD', k, pad .. i)";
const SORTED = "r('ZADD', k, i, pad .. i)";
const LIST = "r('RPUSH', k, pad)";
const STREAM = "r('XADD', k, i, 'f', pad)";

/** How element i is added, and a loop that counts the elements in n. */
const LOOPS: Readonly<Record<string, readonly [fill: string, loop: string]>> = {
  'SCAN and DEL': [KEYS, scanning("'SCAN', at", "r('DEL', e)")],
  'SCAN, GET and SET': [KEYS, scanning("'SCAN', at", "r('SET', e, r('GET', e) + 1)")],
  'SCAN in order and DEL': [KEYS, scanning("'SCAN', at, 'MATCH', k .. '*'", "r('DEL', e)")],
  'KV.RANGE and DEL': [
    KEYS,
    paging("'[' .. k", "'KV.RANGE', at, '(' .. k .. ':', 'LIMIT', 10", "r('DEL', e) at = '(' .. e"),
  ],
  'HSCAN and HDEL': [HASH, scanning("'HSCAN', k, at", "r('HDEL', k, e)", 2)],
  'HSCAN and HSET': [HASH, scanning("'HSCAN', k, at, 'COUNT', 20", "r('HSET', k, e, pad .. 1)", 2)],
  'HSCAN and HEXPIRE': [HASH, scanning("'HSCAN', k, at", "r('HEXPIRE', k, 1000 + n, 'FIELDS', 1, e)", 2)],
  'SSCAN and SREM': [SET, scanning("'SSCAN', k, at, 'COUNT', 20", "r('SREM', k, e)")],
  'ZSCAN and ZREM': [SORTED, scanning("'ZSCAN', k, at", "r('ZREM', k, e)", 2)],
  'ZSCAN and ZINCRBY': [SORTED, scanning("'ZSCAN', k, at", "r('ZINCRBY', k, 0.5, e)", 2)],
  'ZRANGE and ZREM': [SORTED, paging('0', "'ZRANGE', k, 0, 9", "r('ZREM', k, e)")],
  'ZREVRANGEBYSCORE and ZREM': [
    SORTED,
    paging('0', "'ZREVRANGEBYSCORE', k, 'inf', 0, 'LIMIT', 0, 10", "r('ZREM', k, e)"),
  ],
  'LRANGE and LSET': [LIST, paging('0', "'LRANGE', k, n, n + 9", "r('LSET', k, n - 1, pad .. 1)")],
  'LRANGE and LTRIM': [LIST, paging('0', "'LRANGE', k, 0, 9", "if n % 10 == 0 then r('LTRIM', k, 10, -1) end")],
  'XRANGE and XDEL': [
    STREAM,
    paging("'-'", "'XRANGE', k, at, '+', 'COUNT', 10", "r('XDEL', k, e[1]) at = '(' .. e[1]"),
  ],
  'XAUTOCLAIM and XACK': [
    `${STREAM} redis.pcall('XGROUP', 'CREATE', k, 'g', 0) r('XREADGROUP', 'GROUP', 'g', 'a', 'STREAMS', k, '>')`,
    scanning("'XAUTOCLAIM', k, 'g', 'b', 0, at, 'COUNT', 10", "r('XACK', k, 'g', e[1])").replace("== '0'", "== '0-0'"),
  ],
  'ARSCAN and ARDEL': [
    "r('ARSET', k, i, pad)",
    paging('0', "'ARSCAN', k, at, 99999, 'LIMIT', 10", "r('ARDEL', k, e[1]) at = e[1] + 1"),
  ],
  'TS.RANGE and TS.ADD': [
    "r('TS.ADD', k, i, i)",
    paging(
      '0',
      "'TS.RANGE', k, at, '+', 'COUNT', 10",
      "if n % 10 == 0 then r('TS.ADD', k, e[1], 0, 'ON_DUPLICATE', 'LAST') end at = e[1] + 1",
    ),
  ],
  'VRANGE and VSETATTR': [
    "r('VADD', k, 'VALUES', 2, i, i % 97, i)",
    paging("'-'", "'VRANGE', k, at, '+', 10", "r('VSETATTR', k, e, '{}') at = '(' .. e"),
  ],
};

for (const nodes of [1, 3, 5]) {
  for (const [name, [fill, loop]] of Object.entries(LOOPS)) {
    test(
      `${name} take linear time on ${nodes} nodes`,
      long(nodes === 1 || name === 'SCAN and DEL'),
      async (context) => {
        const flags = ['--notify-keyspace-events', 'EA'];
        const stage = (await Stage.open({ nodes, seed: 1, appendfsync: 'everysec', flags })).withFastDisks();
        assert.equal(await stage.ask(0, 'KV.POLICY', 'SET', 'key', 'ORDERED'), '+OK');
        await stage.loop.advance(2_000);
        const costs: number[] = [];
        for (const size of [SMALL, LARGE]) {
          const run = (text: string): Promise<string | undefined> =>
            stage.askAll(0, [
              ['SELECT', `${costs.length}`],
              ['EVAL', `${PRELUDE} ${text} return n`, '1', 'key'],
            ]);
          assert.equal(await run(`for i = 1, ${size} do ${fill} end`), ':0');
          await stage.loop.advance(500);
          await blocksSinceLast();
          assert.equal(await run(loop), `:${size}`);
          costs.push(Math.round((await blocksSinceLast()) / size));
        }
        const [small, large] = costs as [number, number];
        context.diagnostic(`${small} and ${large} blocks for each element`);
        assert.ok(small > 0 && large <= MAX_GROWTH * small, `an element costs ${small} blocks, and then ${large}`);
      },
    );
  }
}
