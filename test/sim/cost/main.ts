/** Walks the command table, and exits with 1 if a command costs more than it should. */

import { commandLine, refuse } from '../../support/command-line.ts';
import { applyMutant, useSlots } from '../node/mutant-run.ts';
import { EXCEPTIONS } from './exceptions.ts';
import type { Outcome } from './walk.ts';
import { costMutants } from './mutants.ts';

const HELP = `npm run suite -- cost [--only REGEX] [--shapes 1,3,leased,5,s2] [--counts] [--strict] [--mutant NAME]

--only chooses the cases whose counted command matches. --counts prints every count, and --strict ignores the exceptions.
Counts are shown as small/medium/large keys. Mutants: ${Object.keys(costMutants).join(', ')}`;

const { values } = commandLine(HELP, {
  options: {
    only: { type: 'string' },
    shapes: { type: 'string' },
    counts: { type: 'boolean', default: false },
    strict: { type: 'boolean', default: false },
    mutant: { type: 'string' },
  },
});
useSlots(256);
if (values.mutant !== undefined) applyMutant(values.mutant, costMutants);
// The product is loaded only after it has been patched.
const { CASES, TABLE } = await import('./cases.ts');
const { gapsOf, Verdict } = await import('./verdict.ts');
const { SHAPES, Walk } = await import('./walk.ts');

const cases = CASES.filter(({ line }) => new RegExp(values.only ?? '', 'i').test(line));
if (cases.length === 0) refuse(`no case matches ${values.only}`);
const verdict = new Verdict(values.strict ? [] : EXCEPTIONS);
let failures = 0;
let measurements = 0;

function fail(line: string): void {
  failures++;
  console.log(line);
}

function report(outcome: Outcome): void {
  measurements++;
  if (values.counts) {
    console.log(`${outcome.where}: ${outcome.sample.line}`);
    console.table(outcome.costs);
  }
  const failure = verdict.judge(outcome);
  if (failure !== undefined) fail(failure);
}

gapsOf([...TABLE.values()], CASES).forEach(fail);
for (const name of values.shapes?.split(',') ?? Object.keys(SHAPES)) {
  const shape = SHAPES[name] ?? refuse(`there is no shape ${name}`);
  const walk = new Walk(name, shape, (outcome) => verdict.expects(outcome));
  for (const sample of cases) (await walk.visit(sample)).forEach(report);
}
if (values.only === undefined && values.shapes === undefined) verdict.outdated().forEach(fail);
console.log(`${cases.length} cases, ${measurements} measurements, ${failures} failures`);
process.exitCode = failures === 0 ? 0 : 1;
