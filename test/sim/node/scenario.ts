/**
 * Declares a directed scenario as a test. A scenario must pass on every seed, so no test names a seed of its own.
 * It runs on seed 1, unless KVORUM_SCENARIO_SEEDS names another seed ("7") or a range ("1-20"). scenario-slots.ts says how
 * many slots the nodes have.
 */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { long } from '../../support/long-tests.ts';

/** `variants`: the scenario derives this many variants from its seed, so `npm test` runs as many seeds. */
export function scenario(name: string, run: (seed: number) => Promise<void>, variants = 1): void {
  declare(name, run, { variants, isShort: true });
}

/** Like `scenario`, for one that `npm test` skips. */
export function longScenario(name: string, run: (seed: number) => Promise<void>, variants = 1): void {
  declare(name, run, { variants, isShort: false });
}

function declare(
  name: string,
  run: (seed: number) => Promise<void>,
  { variants, isShort }: { readonly variants: number; readonly isShort: boolean },
): void {
  const range = /^(\d+)(?:-(\d+))?$/.exec(process.env['KVORUM_SCENARIO_SEEDS'] ?? `1-${variants}`);
  assert.ok(range !== null, 'KVORUM_SCENARIO_SEEDS must be a number, or a range such as 1-20');
  for (let seed = Number(range[1]); seed <= Number(range[2] ?? range[1]); seed++) {
    void test(`${name} (seed ${seed})`, long(isShort), () => run(seed));
  }
}
