/** On every path, clients observe what they would on a standalone node. */

import assert from 'node:assert/strict';
import { spawnSync } from 'node:child_process';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { SIMULATION_FLAGS } from '../../check/steps.ts';
import { long } from '../../support/long-tests.ts';
import { effectMutants } from './mutants.ts';

const MAIN = fileURLToPath(new URL('main.js', import.meta.url));

function run(...words: string[]): string {
  const { stdout, stderr } = spawnSync(process.execPath, [...SIMULATION_FLAGS, MAIN, ...words], { encoding: 'utf8' });
  return stdout + stderr;
}

void test('every path has the effects of a standalone node, with and without keyspace events', () => {
  assert.equal(run('--seeds', '2', '--sessions', '25'), '0 differences\n');
});

for (const [name, { path, aspect }] of Object.entries(effectMutants)) {
  void test(`the wrong product ${name} is caught`, long(false), () => {
    assert.match(run('--mutant', name, '--path', path, '--seeds', '6'), new RegExp(`^${aspect} differs`, 'm'));
  });
}
