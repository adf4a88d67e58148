/** The fixed part of the combined runs. More of them: `npm run sim -- --combined --slots 256 --seeds 3000`. */

import assert from 'node:assert/strict';
import { execFile } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { promisify } from 'node:util';
import { hunt } from './mutant-run.ts';

/** The number of slots can be changed only before the product is loaded, so the runs have a process of their own. */
const COMBINED = ['--combined', '--slots', '256'];
const MAIN = fileURLToPath(new URL('../main.js', import.meta.url));

void test('workloads and faults in combination, seeds 1 to 10', async () => {
  const { stdout } = await promisify(execFile)(process.execPath, [MAIN, ...COMBINED, '--seed', '1', '--seeds', '10']);
  assert.match(stdout, /^10 seeds of 3 or 5 nodes from 1: 0 failed;.* [1-9]\d* with a journal open;/m);
});

/** Each mutant with the seed at which the search starts. A seed that catches it makes the search short. */
const MUTANTS = Object.entries({
  scriptDropsLock: 13,
  staysStuckAfterPowerLoss: 1,
  finishesRecoveryAtStop: 1,
  missesYoungSnapshot: 1,
});
for (const [name, seed] of process.env['KVORUM_SIM_MUTANTS'] === 'all' ? MUTANTS : MUTANTS.slice(0, 1)) {
  void test(`the combined runs catch the wrong product ${name}`, async () => {
    const { caught, output } = await hunt(name, { seed, seeds: 300, words: COMBINED });
    assert.ok(caught, output);
  });
}
