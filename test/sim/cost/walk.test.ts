/** The walk can fail. */

import assert from 'node:assert/strict';
import { test } from 'node:test';
import { ROOT } from '../../check/steps.ts';
import { runProgram } from '../../support/redis-process.ts';
import { type Case, CASES, TABLE } from './cases.ts';
import { costMutants } from './mutants.ts';
import { gapsOf, Verdict } from './verdict.ts';
import type { Outcome } from './walk.ts';

void test('a command without a case is reported', () => {
  const others = CASES.filter(({ entry }) => entry.name !== 'zcard');
  assert.deepEqual(gapsOf([...TABLE.values()], others), ['zcard needs a case in cases.ts']);
});

void test('an exception excuses only what it names, and must excuse something', () => {
  const verdict = new Verdict([{ commands: [/^GET /, /^SET /], where: /^5/, rules: ['stores', 'waits'], why: 'Why.' }]);
  const sample = CASES.find(({ line }) => line === 'GET @number') as Case;
  const outcome: Outcome = {
    sample,
    where: '5 plain',
    costs: {},
    breaches: [{ rule: 'stores', size: 'large', counts: '0/-/3' }],
  };
  assert.equal(verdict.judge(outcome), undefined);
  assert.equal(verdict.judge({ ...outcome, where: '3 plain' }), '3 plain: GET @number: stores 0/-/3');
  assert.deepEqual(verdict.outdated(), ['an exception no longer applies to /^SET /: Why.']);
});

for (const [name, { command, shape, rule }] of Object.entries(costMutants)) {
  void test(`the walk catches the mutant ${name}`, async () => {
    const words = [`${ROOT}dist/test/sim/cost/main.js`, '--mutant', name, '--only', `^${command} `, '--shapes', shape];
    const { code, stdout, stderr } = await runProgram(process.execPath, words, { timeoutMs: 600_000 });
    assert.match(stdout + stderr, new RegExp(`^${shape} plain\\S*: ${command} .*${rule}`, 'm'));
    assert.equal(code, 1);
  });
}
