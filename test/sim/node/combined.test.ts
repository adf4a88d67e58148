/** The fixed part of the combined runs. More of them: `npm run check -- combined`. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { hunt } from './mutant-run.ts';
import { long } from '../../support/long-tests.ts';
import { runProgram } from '../../support/redis-process.ts';
import { FAVOURED, INGREDIENTS } from './combined-mutants.ts';
import { SIMULATION_FLAGS } from '../../check/steps.ts';

/** The number of slots can be changed only before the product is loaded, so the runs have a process of their own. */
const COMBINED = ['--combined', '--slots', '64'];
const MAIN = fileURLToPath(new URL('../main.js', import.meta.url));

void test('workloads and faults in combination, seeds 1 to 10', async () => {
  const words = [...SIMULATION_FLAGS, MAIN, ...COMBINED, '--seed', '1', '--seeds', '10'];
  const { code, stdout, stderr } = await runProgram(process.execPath, words, { timeoutMs: 3_600_000 });
  assert.equal(code, 0, stdout + stderr);
  assert.match(stdout, /^10 seeds of 3 or 5 nodes from 1: 0 failed;.* [1-9]\d* with a journal open;/m);
  assert.match(stdout, / [1-9]\d* runs ingested;/);
  assert.match(stdout, / [1-9]\d* gatherings;/);
  assert.match(stdout, / [1-9]\d* merges of segments;/);
});

for (const name of Object.keys(INGREDIENTS)) {
  void test(`the combined runs catch the wrong product ${name}`, long(name === 'expiresRefill'), async (t) => {
    const { caught, output } = await hunt(name, { seed: 1, seeds: 500, words: COMBINED });
    assert.ok(caught, output);
    t.diagnostic(output.trimEnd());
    if (FAVOURED[name] === undefined) return;
    // No other run has this mix of faults, so the failure might not be the mutant's.
    const seed = Number(/^caught by seed (\d+)/m.exec(output)?.[1]);
    assert.match((await hunt(name, { seed, seeds: 1, words: [...COMBINED, '--intact'] })).output, /^not caught/m);
  });
}
