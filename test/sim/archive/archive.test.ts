/** A few seeds of the archive's simulation, and its mutants. */

import assert from 'node:assert/strict';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import { long } from '../../support/long-tests.ts';
import { runProgram } from '../../support/redis-process.ts';
import { patched } from '../node/mutant-loader.ts';
import { archiveMutants } from './mutants.ts';

const MAIN = fileURLToPath(new URL('main.js', import.meta.url));

async function run(...words: readonly string[]): Promise<string> {
  const { stdout, stderr } = await runProgram(process.execPath, [...SIMULATION_FLAGS, MAIN, ...words], {
    timeoutMs: 1_800_000,
  });
  return stdout + stderr;
}

void test('what the archive reports as restorable restores exactly', async () => {
  const output = await run('--seeds', '4');
  assert.match(
    output,
    /^0 seeds failed; [1-9]\d* moments restored, [1-9]\d* files lost, [1-9]\d* pruned, [1-9]\d* changes/m,
    output,
  );
});

for (const [name, mutant] of Object.entries(archiveMutants)) {
  void test(`the mutant ${name} still fits`, () => {
    const source = readFileSync(new URL(`../../../src/${mutant.file}`, import.meta.url), 'utf8');
    assert.notEqual(patched(source, mutant), source);
  });

  void test(`the mutant ${name} is caught`, long(), async () => {
    assert.match(await run('--mutant', name, '--seed', String(mutant.seed), '--seeds', '60'), mutant.failure);
  });
}
