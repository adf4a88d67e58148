/** A fixed part of `npm run suite -- sim:outcomes`. Each run has a process of its own, because it patches the product. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import { outcomeMutants } from './outcome-mutants.ts';
import { long } from '../../support/long-tests.ts';

const MAIN = fileURLToPath(new URL('outcome-main.js', import.meta.url));

function run(words: readonly string[]): { readonly status: number | null; readonly output: string } {
  const { status, stdout, stderr } = spawnSync(process.execPath, [...SIMULATION_FLAGS, MAIN, ...words], {
    encoding: 'utf8',
  });
  return { status, output: stdout + stderr };
}

void test('when a node fails, clients of the others see no error, and each write is made once', () => {
  const { status, output } = run(['--seeds', '4']);
  assert.equal(status, 0, output);
  assert.match(output, /[1-9]\d* writes were found applied, [1-9]\d* were made again/);
});

for (const [i, [name, { seed }]] of Object.entries(outcomeMutants).entries()) {
  void test(`the wrong product ${name} is caught`, long(i === 0), () => {
    const { output } = run(['--mutant', name, '--seed', String(seed), '--seeds', '40']);
    assert.match(output, /^seed \d+ fails/m);
    assert.match(output, /increment/);
  });
}
