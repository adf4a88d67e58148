/** Unions, intersections and differences of very many keys. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { setCommands } from '../../src/commands/collections/set.ts';
import { sortedSetCommands } from '../../src/commands/sorted-sets/sorted-set.ts';
import { CommandRunner } from '../support/command-runner.ts';

void test('a union of many sorted sets weighs and aggregates every score', async () => {
  const runner = new CommandRunner(sortedSetCommands);
  const keys = Array.from({ length: 100 }, (_, i) => `z${i}`);
  for (const [i, key] of keys.entries()) await runner.run('ZADD', key, i, 'all', 1, i % 2 === 0 ? 'even' : 'odd');
  const union = (...options: readonly (string | number)[]): Promise<unknown> =>
    runner.run('ZUNION', keys.length, ...keys, ...options, 'WITHSCORES');
  assert.deepEqual(await union('WEIGHTS', ...keys.map((_, i) => 2 + (i % 2))), [
    ['even', 100],
    ['odd', 150],
    ['all', 12_400],
  ]);
  assert.deepEqual(await union('AGGREGATE', 'MAX'), [
    ['even', 1],
    ['odd', 1],
    ['all', 99],
  ]);
});

void test('intersections and differences do not recurse for each key', async () => {
  const runner = new CommandRunner([...setCommands, ...sortedSetCommands]);
  await runner.line('SADD both a b');
  await runner.line('SADD other b c');
  const keys = ['both', ...Array<string>(20_000).fill('other')];
  for (const run of [runner.run.bind(runner), runner.inSlices.bind(runner)]) {
    assert.deepEqual(await run('SINTER', ...keys), ['b']);
    assert.deepEqual(await run('SDIFF', ...keys), ['a']);
    assert.deepEqual(await run('ZINTER', keys.length, ...keys), ['b']);
    assert.deepEqual(await run('ZDIFF', keys.length, ...keys), ['a']);
  }
});
