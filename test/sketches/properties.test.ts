/** What each sketch promises, against exact models, with a cache that keeps going cold. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { sketches } from '../../src/commands/sketches/family.ts';
import { budget, work } from '../../src/util/budget.ts';
import { utf8 } from '../../src/util/bytes.ts';
import { Prng } from '../sim/prng.ts';
import { CommandRunner, type Word } from '../support/command-runner.ts';
import { numbered } from './redis-dumps.ts';

async function created(line: string): Promise<CommandRunner> {
  const runner = new CommandRunner(sketches.commands);
  assert.equal(await runner.line(line), 'OK');
  return runner;
}

async function cold<T>(runner: CommandRunner, command: string, words: readonly Word[]): Promise<T[]> {
  const replies: T[][] = [];
  for (let at = 0; at < words.length; at += 2_000) {
    runner.store.chill();
    replies.push((await runner.run(...command.split(' '), ...words.slice(at, at + 2_000))) as T[]);
  }
  return replies.flat();
}

/** A stream in which item n has a frequency of about 1/n, and the true counts. */
function skewed(length: number): { stream: string[]; counts: Map<string, number> } {
  const random = new Prng(1);
  const stream = Array.from({ length }, () => `item${Math.floor(2_000 ** random.next())}`);
  const counts = new Map<string, number>();
  for (const item of stream) counts.set(item, (counts.get(item) ?? 0) + 1);
  return { stream, counts };
}

for (const [line, rate] of [
  ['BF.RESERVE k 0.01 4000 NONSCALING', 0.01],
  ['BF.RESERVE k 0.001 4000', 0.001],
  ['BF.RESERVE k 0.02 300', 0.02],
  ['CF.RESERVE k 8000', 4 / 255],
] as const) {
  void test(`${line} has no false negatives, and keeps its error rate`, async () => {
    const [runner, family] = [await created(line), line.slice(0, 2)];
    const [items, others] = [numbered('in', 4_000), numbered('out', 20_000)];
    await cold(runner, `${family}.INSERT k ITEMS`, items);
    assert.deepEqual(new Set(await cold(runner, `${family}.MEXISTS k`, items)), new Set([true]));
    const wrong = (await cold(runner, `${family}.MEXISTS k`, others)).filter(Boolean).length;
    const expected = rate * others.length;
    assert.ok(wrong <= expected + 2 * Math.sqrt(expected), `${wrong} false positives`);
  });
}

void test('an addition to a filter of more than a gigabyte stores one piece for each hash', async () => {
  const runner = await created('BF.RESERVE k 0.01 1000000000');
  assert.deepEqual(await runner.line('BF.MADD k a b a'), [true, true, false]);
  assert.deepEqual(await runner.line('BF.MEXISTS k a b c'), [true, true, false]);
  const view = runner.view();
  assert.equal(view.elements(view.row(utf8('k'))).count, 16);
});

for (const options of ['256 EXPANSION 0', '256', '64 BUCKETSIZE 3 EXPANSION 4']) {
  void test(`CF.RESERVE ${options} loses no item while it fills and empties`, async () => {
    const [runner, random] = [await created(`CF.RESERVE k ${options}`), new Prng(2)];
    const items: string[] = [];
    for (let step = 0; step < 1_800 || items.length > 0; step++) {
      if (step < 1_800 && (items.length === 0 || random.chance(0.8))) {
        const item = `item${random.below(5_000)}`;
        if ((await runner.run('CF.ADD', 'k', item)) === true) items.push(item);
      } else assert.equal(await runner.run('CF.DEL', 'k', ...items.splice(random.below(items.length), 1)), true);
      if (step % 200 === 0) assert.ok(!(await cold(runner, 'CF.MEXISTS k', items)).includes(false));
      if (step % 7 === 0) runner.store.chill();
    }
    assert.match(String(await runner.line('CF.DEBUG k')), /items:0 .* filters:1 /);
  });
}

void test('a count-min sketch never counts too few, rarely too many, and merges exactly', async () => {
  const runner = await created('CMS.INITBYPROB k 0.005 0.01');
  const { stream, counts } = skewed(10_000);
  await cold(
    runner,
    'CMS.INCRBY k',
    stream.flatMap((item) => [item, 1]),
  );
  const estimates = await cold<number>(runner, 'CMS.QUERY k', [...counts.keys()]);
  const excess = [...counts.values()].map((count, i) => (estimates[i] as number) - count);
  assert.ok(excess.every((each) => each >= 0));
  assert.ok(excess.filter((each) => each > 0.005 * stream.length).length <= 0.01 * counts.size);
  await cold(runner, 'CMS.MERGE k 2 k k WEIGHTS', [5, -2]);
  assert.deepEqual(
    await cold(runner, 'CMS.QUERY k', [...counts.keys()]),
    estimates.map((each) => 3 * each),
  );
});

void test('a top-k list finds the leaders, and is the same however often its handler runs', async () => {
  const [runner, warm] = [await created('TOPK.RESERVE k 20 200 5 0.9'), await created('TOPK.RESERVE k 20 200 5 0.9')];
  const { stream, counts } = skewed(4_000);
  await cold(runner, 'TOPK.ADD k', stream.slice(0, 3_900));
  for (const item of stream.slice(3_900)) await cold(runner, 'TOPK.ADD k', [item]);
  await warm.run('TOPK.ADD', 'k', ...stream);
  assert.equal(await runner.line('DUMP k'), await warm.line('DUMP k'));
  const listed = await cold<string>(runner, 'TOPK.LIST', ['k']);
  for (const [item, count] of [...counts].sort((a, b) => b[1] - a[1]).slice(0, 15)) {
    const [estimate = 0] = await cold<number>(runner, 'TOPK.COUNT k', [item]);
    assert.ok(
      listed.includes(item) && estimate <= count && estimate >= 0.9 * count,
      `${item}: ${estimate} of ${count}`,
    );
  }
});

void test('a t-digest is accurate, most of all in the tails, also after a merge', async () => {
  const [runner, random] = [await created('TDIGEST.CREATE k'), new Prng(3)];
  const values = Array.from({ length: 10_000 }, () => -Math.log(random.next()));
  await runner.line('TDIGEST.CREATE other');
  await cold(runner, 'TDIGEST.ADD k', values.slice(0, 6_000));
  await cold(runner, 'TDIGEST.ADD other', values.slice(6_000));
  await cold(runner, 'TDIGEST.MERGE k 1', ['other']);
  for (const fraction of [0.001, 0.01, 0.25, 0.5, 0.9, 0.99, 0.999]) {
    const estimate = Number(await cold(runner, 'TDIGEST.QUANTILE k', [fraction]));
    const actual = values.filter((value) => value < estimate).length / values.length;
    const tolerance = 0.02 * Math.sqrt(fraction * (1 - fraction));
    assert.ok(Math.abs(actual - fraction) <= tolerance, `the quantile ${fraction} is at ${actual}`);
    assert.ok(Math.abs(Number(await cold(runner, 'TDIGEST.CDF k', [estimate])) - actual) <= tolerance);
  }
});

void test('an item that is repeated in a cuckoo filter does not search its full tables again', async () => {
  const runner = await created('CF.RESERVE k 16');
  const before = budget.spent;
  await runner.run('CF.INSERT', 'k', 'ITEMS', ...Array<string>(8_000).fill('a'));
  assert.equal(await runner.line('CF.COMPACT k'), 'OK');
  assert.ok(budget.spent - before < work.STEP, `it has spent ${budget.spent - before}`);
  assert.equal(await runner.run('CF.COUNT', 'k', 'a'), 8_000);
});
