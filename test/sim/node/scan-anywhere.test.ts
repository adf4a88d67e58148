/** Walks whose calls go to the nodes in turn, as behind a load balancer: they end, and return what exists all the time. */

import assert from 'node:assert/strict';
import { together } from './company.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const COUNT = 200;
const STEP = '20';
const MAX_CALLS = 30;

/** More than are packed into the head of a collection. */
const NAMES = Array.from({ length: COUNT }, (_, i) => `{mail}:element:${i}`);

/** The names that the calls return; `step` makes call number i with this cursor. */
async function walk(step: (cursor: string, i: number) => Promise<string | undefined>): Promise<string[]> {
  const found: string[] = [];
  let cursor = '0';
  for (let i = 0; i < MAX_CALLS; i++) {
    const reply = (await step(cursor, i)) ?? '';
    cursor = /^\[+\$(\d+)/.exec(reply)?.[1] ?? assert.fail(reply);
    for (const [name] of reply.matchAll(/\{mail\}:element:\d+/g)) found.push(name);
    if (cursor === '0') return found.toSorted();
  }
  return assert.fail(`the walk has not ended after ${MAX_CALLS} calls`);
}

for (const nodes of [3, 5]) {
  scenario(`SCAN, HSCAN, SSCAN and ZSCAN return everything once through any of ${nodes} nodes`, async (seed) => {
    const stage = await Stage.open({ nodes, seed, appendfsync: 'everysec' });
    const all = NAMES.toSorted();
    const pairs = NAMES.flatMap((name) => [name, 'v']);
    await stage.askAll(0, [
      ['MSET', ...pairs],
      ['HSET', 'hscan', ...pairs],
      ['SADD', 'sscan', ...NAMES],
      ['ZADD', 'zscan', ...NAMES.flatMap((name) => ['1', name])],
    ]);
    for (const name of ['hscan', 'sscan', 'zscan']) {
      assert.deepEqual(await walk((cursor, i) => stage.ask(i % nodes, name, name, cursor, 'COUNT', STEP)), all);
    }
    const scan = (cursor: string): string[] => ['SCAN', cursor, 'COUNT', STEP];
    const script = `return redis.call('scan', ARGV[1], 'count', ${STEP})`;
    assert.deepEqual(await walk((cursor, i) => stage.ask(i % nodes, ...scan(cursor))), all);
    assert.deepEqual(await walk((cursor, i) => stage.askAll(i % nodes, together(scan(cursor)))), all);
    assert.deepEqual(await walk((cursor, i) => stage.ask(i % nodes, 'EVAL', script, '0', cursor)), all);
    assert.deepEqual(await walk((cursor, i) => stage.ask(i % nodes, 'EVAL', script, '1', 'key', cursor)), all);
  });
}

scenario('a SCAN whose last node has died repeats its slot, and misses nothing', async (seed) => {
  const stage = await Stage.open({ nodes: 3, seed, appendfsync: 'everysec' });
  await stage.ask(0, 'MSET', ...NAMES.flatMap((name) => [name, 'v']));
  const found = await walk((cursor, i) => {
    if (i === 3) stage.machines[2]?.end('killed');
    return stage.ask(i < 3 ? i : i % 2, 'SCAN', cursor, 'COUNT', STEP);
  });
  assert.deepEqual([...new Set(found)], NAMES.toSorted());
});
