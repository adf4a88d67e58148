/** `npm run check -- full` leaves nothing out, and no failure gets lost in its totals. */

import assert from 'node:assert/strict';
import { readdirSync } from 'node:fs';
import { test } from 'node:test';
import { countsIn, runSteps } from './run-steps.ts';
import { ROOT, type Step } from './steps.ts';
import { stepsOf } from './selection.ts';

/** Programs that another program or a test starts, or that judge speed instead of correctness. */
const STARTED_ELSEWHERE =
  /^test\/(?:bench|check)\/|^test\/sim\/(?:engine-|node\/|transaction\/|link\/)main$|manifest-full/;

void test('every program with checks is a step of full', () => {
  const programs = readdirSync(`${ROOT}test`, { recursive: true })
    .map((name) => `test/${String(name)}`)
    .filter((path) => /(?:main|suite)\.ts$/.test(path) && !path.includes('node_modules'))
    .map((path) => path.slice(0, -'.ts'.length));
  const started = new Set(stepsOf('full').map(({ name }) => name.split(' ')[0]));
  assert.ok(programs.length > 10);
  assert.deepEqual(
    programs.filter((path) => !started.has(path) && !STARTED_ELSEWHERE.test(path)),
    [],
  );
});

void test('the counts of a step follow its report and its exit code', () => {
  const report = '﹣ a suite # it is long\nℹ pass 3\nℹ fail 0\nℹ cancelled 0\nℹ skipped 0\n';
  assert.deepEqual(countsIn(report, true), { passed: 3, failed: 0, skipped: 1 });
  assert.deepEqual(countsIn(report, false), { passed: 3, failed: 1, skipped: 1 });
  assert.deepEqual(countsIn('ℹ pass 0\nℹ fail 2\nℹ cancelled 1\n', false), { passed: 0, failed: 3, skipped: 0 });
  assert.deepEqual(countsIn('100 seeds', true), { passed: 1, failed: 0, skipped: 0 });
  assert.deepEqual(countsIn('', false), { passed: 0, failed: 1, skipped: 0 });
});

void test('a step that is running at the deadline is stopped, and neither it nor a later one counts', async () => {
  const endless: Step = { name: 'endless', lane: 'alone', command: ['sh', '-c', 'sleep 1000; true'] };
  const later: Step = { name: 'later', lane: 'alone', command: ['true'] };
  const endedBy = async (steps: readonly Step[], deadlineMs: number): Promise<string[]> => {
    const names: string[] = [];
    await runSteps(steps, { deadlineMs, logOf: () => '/dev/null', ended: ({ name }) => names.push(name) });
    return names;
  };
  assert.deepEqual(await endedBy([endless, later], performance.now() + 100), []);
  assert.deepEqual(await endedBy([later], Infinity), ['later']);
});
