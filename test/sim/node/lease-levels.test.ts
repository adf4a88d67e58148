/** Transactions beside writes at other levels, with WAIT, do not open one journal after another. */

import assert from 'node:assert/strict';
import { infoCounter } from '../../support/counters.ts';
import { scenario } from './scenario.ts';
import { Stage } from './stage.ts';

const NODES = [0, 1, 2];
const WAIT = ['WAIT', '2', '1000'];

async function sumOf(stage: Stage, counter: string): Promise<number> {
  let sum = 0;
  for (const node of NODES) sum += infoCounter(await stage.ask(node, 'INFO', 'everything'), counter);
  return sum;
}

interface Load {
  readonly level: string;
  readonly keys: readonly [string, string];
  /** The value of a SET that follows about every tenth transaction, if any. */
  readonly value: string | undefined;
}

/** Returns how many journals were opened meanwhile. */
async function run(stage: Stage, ms: number, { level, keys, value }: Load): Promise<number> {
  const before = await sumOf(stage, 'journals_opened');
  const transaction = [['MULTI'], ...keys.map((key) => ['INCR', key]), ['EXEC']];
  for (let i = 0, endMs = stage.nowMs + ms; stage.nowMs < endMs; i++) {
    const set = value !== undefined && i % 10 === 9 ? [['SET', 'plain', value]] : [];
    assert.equal(await stage.askAll(i % NODES.length, [['KV.LEVEL', level], ...transaction, ...set, WAIT]), ':2');
    await stage.loop.advance(15);
  }
  return (await sumOf(stage, 'journals_opened')) - before;
}

async function open(seed: number): Promise<Stage> {
  const stage = (await Stage.open({ nodes: NODES.length, seed, appendfsync: 'everysec' })).withFastDisks();
  await stage.loop.advance(3_000);
  return stage;
}

scenario('at the level all, one lease serves all commands', async (seed) => {
  assert.equal(await run(await open(seed), 4_000, { level: 'all', keys: ['a', 'b'], value: 'v' }), 1);
});

// A replica has a shortcut for short strings.
for (const bytes of [1, 20_000]) {
  scenario(`overwrites of ${bytes} bytes at the level session keep leases away while they last`, async (seed) => {
    const stage = await open(seed);
    const load = { level: 'session', keys: ['a', 'b'], value: 'v'.repeat(bytes) } as const;
    assert.equal(await run(stage, 2_000, { ...load, value: undefined }), 1);
    assert.equal(await run(stage, 4_000, load), 0);
    assert.equal(await run(stage, 1_000, { ...load, keys: ['{t}a', '{t}b'] }), 1, 'another slot gets its lease');
    assert.equal(await run(stage, 3_000, { ...load, value: undefined }), 1, 'a wide lease starts after them');
  });
}
