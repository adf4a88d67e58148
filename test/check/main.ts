/** `npm run check` and `npm test`: runs the chosen steps, prints a line for each, and ends with one total. */

import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { commandLine, refuse } from '../support/command-line.ts';
import { describeMissing, PROGRAMS_ARE_REQUIRED } from '../support/programs.ts';
import { SHARES } from './ci.ts';
import { saveDurations } from './durations.ts';
import { CheckRecord } from './record.ts';
import { type Outcome, replaysIn, runSteps } from './run-steps.ts';
import { quickTests, shortTests, stepsOf } from './selection.ts';
import { type Step, testFiles } from './steps.ts';
import { describeSuites } from './suites.ts';

const HELP = `npm test              the tour of all features, and the fast test files
npm test -- TEXT ...  the test files whose paths contain a text, without their long tests
npm run check -- quick|ci|deeper|changed|short|full|SUITE|TEXT ... [options]

  quick             the suite lint, and npm test
  ci                the fixed set that .ci/run must pass after quick
  deeper            what .ci/run runs next: further comparisons with Redis, long simulations, and seeds that come from the commit
  changed           the other test files that have changed since the last release, newest first, and one of ${SHARES} shares of all
  short             all test files, without their long tests
  full              all suites:

${describeSuites((suite) => suite.steps().length > 0)}

  TEXT              the steps of full whose names contain it

  --resume          leaves out the steps that have passed since the sources last changed
  --seconds N       stops after this time, and lists the steps that it left out
  --list            prints the steps instead of running them
  --short           chooses and runs test files as npm test does
  --save-durations  writes the times of the steps that passed to test/check/durations.json

To run a suite with other sizes or seeds, see npm run suite -- --help.
The output of each step is kept in .check/logs. The exit code is 1 if a step has failed.`;

/** So many lines of a failed step's output are printed. */
const SHOWN_LINES = 150;

const flag = { type: 'boolean', default: false } as const;
const { values, positionals } = commandLine(
  HELP,
  {
    options: {
      resume: flag,
      list: flag,
      short: flag,
      seconds: { type: 'string' },
      'save-durations': flag,
    },
    allowPositionals: true,
  },
  ['seconds'],
);

function chosenSteps(): Step[] {
  if (!values.short && positionals.length === 0) refuse('name quick, ci, deeper, changed, short, full or a suite');
  const stepsFor = (name: string): Step[] => (values.short ? shortTests(name) : stepsOf(name));
  const unknown = positionals.find((name) => stepsFor(name).length === 0);
  if (unknown !== undefined) refuse(`no step matches ${unknown}`);
  const steps = positionals.length === 0 ? quickTests() : positionals.flatMap(stepsFor);
  return [...new Map(steps.map((step) => [step.name, step])).values()];
}

function countsText({ passed, failed, skipped }: Omit<Outcome, 'seconds'>): string {
  return `${passed} passed, ${failed} failed, ${skipped} skipped`;
}

async function check(steps: readonly Step[]): Promise<boolean> {
  const missing = describeMissing();
  if (missing !== undefined && PROGRAMS_ARE_REQUIRED)
    refuse(`no test may be skipped, but these are missing: ${missing}`);
  const startMs = performance.now();
  const record = new CheckRecord();
  const outcomes = new Map<Step, Outcome>();
  for (const step of values.resume ? steps : []) {
    const outcome = record.outcomeOf(step);
    if (outcome !== undefined) outcomes.set(step, outcome);
  }
  if (values.resume) console.log(`${outcomes.size} of ${steps.length} steps have passed before`);
  const ended = (step: Step, outcome: Outcome): void => {
    outcomes.set(step, outcome);
    record.note(step, outcome);
    const { passed, failed, seconds } = outcome;
    const verdict = failed > 0 ? 'FAIL' : passed > 0 ? 'ok' : 'skip';
    const lacks = describeMissing(step.needs ?? []);
    const place = `${outcomes.size}/${steps.length}`.padStart(7);
    const details = lacks === undefined ? countsText(outcome) : `it needs ${lacks}`;
    console.log(`${place} ${verdict.padEnd(4)} ${seconds.toFixed(1).padStart(6)} s  ${step.name} (${details})`);
    if (failed > 0) console.log(readFileSync(record.logOf(step), 'utf8').split('\n').slice(-SHOWN_LINES).join('\n'));
  };
  const left = steps.filter((step) => !outcomes.has(step));
  const deadlineMs = 1000 * Number(values.seconds ?? Infinity);
  await runSteps(left, { deadlineMs, logOf: (step) => record.logOf(step), ended });
  if (values['save-durations'])
    saveDurations([...stepsOf('short'), ...stepsOf('full')], (step) => record.outcomeOf(step)?.seconds);
  const leftOut = steps.filter((step) => !outcomes.has(step)).map(({ name }) => name);

  const total = (name: keyof Outcome): number => [...outcomes.values()].reduce((sum, each) => sum + each[name], 0);
  console.log(`\n${left.length - leftOut.length} steps took ${Math.round((performance.now() - startMs) / 1000)} s`);
  if (leftOut.length > 0)
    console.log(`${leftOut.length} steps were left out for lack of time:\n  ${leftOut.join('\n  ')}`);
  if (positionals.length === 0)
    console.log(`${testFiles().length - steps.length} slower test files are left to npm run check`);
  if (missing !== undefined) console.log(`Tests that need these missing programs were skipped: ${missing}`);
  for (const [step, { failed }] of outcomes) {
    if (failed === 0) continue;
    console.log(`FAIL ${step.name}: see ${relative('.', record.logOf(step))}`);
    for (const line of replaysIn(readFileSync(record.logOf(step), 'utf8'))) console.log(`  ${line}`);
  }
  console.log(countsText({ passed: total('passed'), failed: total('failed'), skipped: total('skipped') }));
  return total('failed') === 0;
}

if (values.list) for (const { name } of chosenSteps()) console.log(name);
else process.exitCode = (await check(chosenSteps())) ? 0 : 1;
