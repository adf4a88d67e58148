/** Long work on sketches leaves the event loop to other clients, and gives the same results as in one tick. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { CounterSums } from '../../src/commands/sketches/count-min-merge.ts';
import { runSketchJob } from '../../src/commands/sketches/sketch-job.ts';
import { encodeAnswer, inputsOf, offload } from '../../src/keyspace/rows/offload.ts';
import { budget, work } from '../../src/util/budget.ts';
import { MemoryStore } from '../support/memory-store.ts';
import { TicksRunner } from '../support/ticks-runner.ts';

const many = (count: number, text: (i: number) => string): string =>
  Array.from({ length: count }, (_, i) => text(i)).join(' ');

async function filled(lines: readonly string[], areWhole = false): Promise<TicksRunner> {
  const runner = new TicksRunner({ store: new MemoryStore(), areWhole });
  for (const line of lines) await runner.run(0, ...line.split(' '));
  return runner;
}

const MANY_TABLES = ['CF.RESERVE k 8', `CF.INSERT k ITEMS ${many(1_000, () => 'same')}`];
const COUNTERS = [
  'CMS.INITBYDIM k 20000 5',
  'CMS.INITBYDIM few 20000 5',
  'CMS.INCRBY few 7 70000',
  `CMS.INCRBY k ${many(500, (i) => `${i} ${i}`)}`,
  'EXPIRE k 100',
];

/** `write` comes from another client, while `long` runs. */
const CASES: Readonly<Record<string, { fill: readonly string[]; long: string; write: string }>> = {
  'CF.COMPACT': {
    fill: ['CF.RESERVE k 2048 BUCKETSIZE 255', `CF.INSERT k ITEMS ${many(6_000, String)}`, 'CF.DEL k 1'],
    long: 'CF.COMPACT k',
    write: 'CF.DEL k 2',
  },
  'CF.MEXISTS': { fill: MANY_TABLES, long: `CF.MEXISTS k same ${many(2_500, String)}`, write: 'CF.DEL k same' },
  'CF.INSERTNX': {
    fill: ['CF.RESERVE k 2048 BUCKETSIZE 255'],
    long: `CF.INSERTNX k ITEMS ${many(4_000, String)}`,
    write: 'CF.DEL k 1',
  },
  'TOPK.INCRBY': {
    fill: ['TOPK.RESERVE k 2 1 2 1', 'TOPK.INCRBY k a 1 b 3'],
    long: `TOPK.INCRBY k ${many(8, (i) => `${i} ${99_000 + i}`)}`,
    write: 'TOPK.ADD k a',
  },
  'TDIGEST.MERGE': {
    fill: ['TDIGEST.CREATE k COMPRESSION 5000', `TDIGEST.ADD k ${many(25_000, String)}`, 'EXPIRE k 100'],
    long: 'TDIGEST.MERGE k 1 k',
    write: 'TDIGEST.ADD k 7',
  },
  'CMS.MERGE': { fill: COUNTERS, long: 'CMS.MERGE k 3 k few k WEIGHTS -1 2 3', write: 'CMS.INCRBY k 7 1' },
  'CMS.MERGE that overflows': { fill: COUNTERS, long: 'CMS.MERGE k 2 k few WEIGHTS 1 -1', write: 'CMS.INCRBY k 7 1' },
  'CMS.MERGE to zeros': { fill: COUNTERS, long: 'CMS.MERGE k 1 k WEIGHTS 0', write: 'CMS.INCRBY k 7 1' },
};

for (const [name, { fill, long, write }] of Object.entries(CASES)) {
  void test(`a long ${name} takes several ticks, and a write of its key waits`, async (context) => {
    const play = async (runner: TicksRunner): Promise<{ ticks: number; results: unknown[] }> => {
      const replies = Promise.all([runner.begin(0, ...long.split(' ')), runner.begin(1, ...write.split(' '))]);
      const ticks = await runner.untilDone(replies);
      return { ticks, results: [await replies, await runner.run(0, 'DUMP', 'k'), await runner.run(0, 'TTL', 'k')] };
    };
    const atOnce = await play(await filled(fill, true));
    const runner = await filled(fill);
    const { timers, log } = runner.server.env;
    offload.attach({
      // The runner would fire the timer that discards results at its next tick.
      timers: { ...timers, after: () => ({ cancel() {} }) },
      log,
      startThread: () => ({
        run: (job) => Promise.resolve(encodeAnswer({ value: runSketchJob({ ...job, inputs: inputsOf(job) }) }, 0)),
        close: () => Promise.resolve(),
      }),
    });
    context.after(() => offload.attach(undefined));
    const { ticks, results } = await play(runner);
    assert.deepEqual(results, atOnce.results);
    assert.ok(ticks >= atOnce.ticks + 2, `${ticks} ticks`);
  });
}

void test('CF.COMPACT does not visit the empty parts of a filter', async () => {
  const runner = await filled(['CF.RESERVE k 1000000000', 'CF.INSERT k ITEMS a a a a a']);
  const before = budget.spent;
  await runner.run(0, 'CF.COMPACT', 'k');
  assert.ok(budget.spent - before < work.SLICE);
  assert.equal(await runner.run(0, 'CF.COUNT', 'k', 'a'), 5);
});

const NESTED_MERGES = {
  EXEC: [['MULTI'], ['CMS.MERGE', 'few', '2', 'k', 'k'], ['EXEC']],
  'a script': [['EVAL', "return redis.call('CMS.MERGE', KEYS[1], 2, KEYS[2], KEYS[2])", '2', 'few', 'k']],
};

for (const [name, commands] of Object.entries(NESTED_MERGES)) {
  void test(`CMS.MERGE inside ${name} runs in slices, and a write of its source waits`, async (context) => {
    const atOnce = context.mock.method(CounterSums.prototype, 'add').mock;
    const runner = await filled(COUNTERS);
    const merge = async (meanwhile: readonly string[]): Promise<unknown> => {
      for (const words of commands.slice(0, -1)) await runner.run(0, ...words);
      await runner.untilDone(Promise.all([runner.begin(0, ...(commands.at(-1) ?? [])), runner.begin(1, ...meanwhile)]));
      return await runner.run(0, 'CMS.QUERY', 'few', '7');
    };
    assert.deepEqual([await merge(['PING']), atOnce.callCount()], [[14], 0]);
    assert.deepEqual([await merge(['CMS.INCRBY', 'k', '7', '1']), atOnce.callCount()], [[14], 0]);
    assert.deepEqual([await merge(['PING']), atOnce.callCount()], [[16], 0]);
  });
}
