/** `npm run check` and `npm test`: runs the chosen steps, prints a line for each, and ends with one total. */

import { readFileSync } from 'node:fs';
import { relative } from 'node:path';
import { commandLine, refuse } from '../support/command-line.ts';
import { describeMissing, PROGRAMS_ARE_REQUIRED } from '../support/programs.ts';
import { CheckRecord } from './record.ts';
import { type Outcome, runSteps } from './run-steps.ts';
import type { Step } from './steps.ts';
import { shortTests, stepsOf, SUITES } from './suites.ts';

const HELP = `npm run check -- quick|full|SUITE|TEXT ... [--resume] [--list]
npm test -- [TEXT ...]

  quick           the suite lint, and npm test
  full            all suites
${Object.entries(SUITES)
  .map(([name, { about }]) => `  ${name.padEnd(16)}${about}`)
  .join('\n')}
  TEXT            the steps of full whose names contain it; for npm test, the test files

  --resume        leaves out the steps that have passed since the sources last changed
  --list          prints the steps instead of running them
  --short         runs test files without their long tests, as npm test does

The output of each step is kept in .check/logs. The exit code is 1 if a step has failed.`;

/** So many lines of a failed step's output are printed. */
const SHOWN_LINES = 150;

const flag = { type: 'boolean', default: false } as const;
const { values, positionals } = commandLine(HELP, {
  options: { resume: flag, list: flag, short: flag },
  allowPositionals: true,
});

function chosenSteps(): Step[] {
  if (!values.short && positionals.length === 0) refuse('name quick, full or a suite');
  const stepsFor = (name: string): Step[] => (values.short ? shortTests([name]) : stepsOf(name));
  const unknown = positionals.find((name) => stepsFor(name).length === 0);
  if (unknown !== undefined) refuse(`no test or suite matches ${unknown}`);
  const steps = positionals.length === 0 ? shortTests([]) : positionals.flatMap(stepsFor);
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
  await runSteps(left, { logOf: (step) => record.logOf(step), ended });

  const total = (name: keyof Outcome): number => [...outcomes.values()].reduce((sum, each) => sum + each[name], 0);
  console.log(`\n${left.length} steps took ${Math.round((performance.now() - startMs) / 1000)} s`);
  if (missing !== undefined) console.log(`Tests that need these missing programs were skipped: ${missing}`);
  for (const [step, { failed }] of outcomes)
    if (failed > 0) console.log(`FAIL ${step.name}: see ${relative('.', record.logOf(step))}`);
  console.log(countsText({ passed: total('passed'), failed: total('failed'), skipped: total('skipped') }));
  return total('failed') === 0;
}

if (values.list) for (const { name } of chosenSteps()) console.log(name);
else process.exitCode = (await check(chosenSteps())) ? 0 : 1;
