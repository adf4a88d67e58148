/** `npm run check -- full` leaves nothing out, and no failure gets lost in its totals. */

import assert from 'node:assert/strict';
import { readdirSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { test } from 'node:test';
import { scratch } from '../support/scratch.ts';
import { countsIn, replaysIn, runSteps } from './run-steps.ts';
import { ROOT, type Step } from './steps.ts';
import { stepsOf } from './selection.ts';

/** Programs that another program or a test starts, or that report figures instead of a verdict. */
const STARTED_ELSEWHERE =
  /^test\/(?:adequacy|bench|check)\/|^test\/sim\/(?:engine-|node\/|transaction\/|link\/)main$|manifest-full/;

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

void test('a required step fails if it is stopped, left out or skipped', async () => {
  const failuresOf = async (script: string, deadlineMs: number): Promise<number[]> => {
    const failures: number[] = [];
    const step: Step = { name: 'required', lane: 'real', command: ['sh', '-c', script], isRequired: true };
    await runSteps([step], { deadlineMs, logOf: () => log, ended: (_, { failed }) => failures.push(failed) });
    return failures;
  };
  const log = join(tmpdir(), `kvorum-required-step-${process.pid}.log`);
  try {
    assert.deepEqual(await failuresOf('true', Infinity), [0]);
    assert.deepEqual(await failuresOf('true', 0), [1]);
    assert.deepEqual(await failuresOf('sleep 1000; true', performance.now() + 100), [1]);
    assert.deepEqual(await failuresOf('echo "# skipped 1"', Infinity), [1]);
  } finally {
    rmSync(log, { force: true });
  }
});

void test('a step that the deadline stops counts as failed if one of its tests has failed by then', async () => {
  const log = join(scratch(), 'step.log');
  const failures: number[] = [];
  const step: Step = { name: 'failing', lane: 'real', command: ['sh', '-c', 'echo "✖ a test"; sleep 1000; true'] };
  const deadlineMs = performance.now() + 1_500;
  await runSteps([step], { deadlineMs, logOf: () => log, ended: (_, { failed }) => failures.push(failed) });
  assert.deepEqual(failures, [1]);
});

void test('the report finds the commands that replay failed seeds, each once', () => {
  const replay = 'replay: npm run suite -- sim --nodes 3 --slots 64 --combined --seeds 1 --seed 7 --trace';
  assert.deepEqual(replaysIn(`VIOLATION lost\n${replay}\n  actual: '${replay}\\n'`), [replay]);
  assert.deepEqual(replaysIn('ℹ fail 1'), []);
});
