/** A fixed part of `npm run suite -- sim:queries`. Each run has a process of its own, because it patches the product. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import { queryMutants } from './query-mutants.ts';
import { long } from '../../support/long-tests.ts';

const MAIN = fileURLToPath(new URL('query-main.js', import.meta.url));

function run(words: readonly string[]): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [...SIMULATION_FLAGS, MAIN, ...words], {
    encoding: 'utf8',
  });
  return { status, output: stdout + stderr };
}

void test('queries are right while nodes fail', () => {
  const { status, output } = run(['--seeds', '1']);
  assert.equal(status, 0, output);
  assert.match(output, /[1-9]\d+ queries were judged, with [1-9]\d* merges of segments/);
});

for (const [name, { seed }] of Object.entries(queryMutants)) {
  void test(`the wrong product ${name} is caught`, long(), () => {
    const { output } = run(['--mutant', name, '--seed', String(seed), '--seeds', '100']);
    assert.match(output, /^seed \d+ fails.*\n {2}FT\./m);
  });
}
