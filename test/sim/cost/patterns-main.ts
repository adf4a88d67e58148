/** Compares the counts of the patterns with patterns.txt, or rewrites that table. Exits with 1 if they differ. */

import { readFileSync, writeFileSync } from 'node:fs';
import { chosenPatterns } from '../../bench/patterns/all-patterns.ts';
import { ROOT } from '../../check/steps.ts';
import { commandLine, refuse } from '../../support/command-line.ts';
import { useSlots } from '../node/mutant-run.ts';
import type { Cost } from './rig.ts';

const TABLE = 'test/sim/cost/patterns.txt';

const HELP = `npm run suite -- cost:patterns [--only NAME,NAME] [--shapes 1,3,5,3-1,s2,3x2] [--write] [--emulate] [--settled]

Prints the lines that differ from ${TABLE}. --write rewrites the whole table.
--emulate sets emulate-standalone, and lists the lines with a count that is more than a tenth higher. It passes no
verdict, because any further message changes the schedule, and with it the counts of contended patterns.
--settled first plays each pattern until its slots have been gathered, and only prints the counts.`;

const COLUMNS: readonly (readonly [title: string, count: keyof Cost, decimals: number])[] = [
  ['round trips', 'roundTrips', 1],
  ['messages', 'messages', 1],
  ['bytes sent', 'bytesSent', 0],
  ['records read', 'recordsRead', 1],
  ['records written', 'recordsWritten', 1],
  ['bytes written', 'bytesWritten', 0],
];

function lineOf(pattern: string, shape: string, cells: readonly string[]): string {
  return pattern.padEnd(18) + shape.padEnd(5) + cells.map((cell) => cell.padStart(17)).join('');
}

function hasRisen(line: string, before: string): boolean {
  const [now = [], then = []] = [line, before].map((each) => each.split(/ +/).slice(2).map(Number));
  return now.some((count, i) => count > 1.1 * (then[i] ?? 0));
}

const { values } = commandLine(HELP, {
  options: {
    only: { type: 'string' },
    shapes: { type: 'string' },
    write: { type: 'boolean', default: false },
    settled: { type: 'boolean', default: false },
    emulate: { type: 'boolean', default: false },
  },
});
const isWhole = values.only === undefined && values.shapes === undefined;
if (values.write && !isWhole) refuse('--write needs all patterns and shapes');
if (values.write && (values.emulate || values.settled))
  refuse('the table has the counts without --emulate and --settled');
const flags = values.emulate ? ['--emulate-standalone', 'yes'] : [];
useSlots(256);
// The product is loaded only after it has been patched.
const { costOfStep, SHAPES } = await import('./pattern-counts.ts');

const recorded = readFileSync(ROOT + TABLE, 'utf8')
  .trimEnd()
  .split('\n');
const lines = [
  lineOf(
    'one step of',
    'on',
    COLUMNS.map(([title]) => title),
  ),
];
let differing = 0;
console.log(`  ${lines[0]}`);
for (const [name, pattern] of chosenPatterns(values.only)) {
  for (const shape of values.shapes?.split(',') ?? Object.keys(SHAPES)) {
    const known = SHAPES[shape] ?? refuse(`there is no shape ${shape}`);
    const cost = await costOfStep(pattern, { ...known, flags, settles: values.settled });
    const line = lineOf(
      name,
      shape,
      COLUMNS.map(([, count, decimals]) => cost[count].toFixed(decimals)),
    );
    const before = recorded.find((each) => each.startsWith(lineOf(name, shape, [])));
    const differs = values.emulate ? hasRisen(line, before ?? '') : values.settled || line !== before;
    if (differs) differing++;
    if (differs) console.log(`${before === undefined ? '' : `- ${before}\n`}+ ${line}`);
    lines.push(line);
  }
}

if (values.write) writeFileSync(ROOT + TABLE, `${lines.join('\n')}\n`);
else if (values.settled) console.log('The lines with + have the settled counts.');
else if (values.emulate) {
  console.log(`In ${differing} of ${lines.length - 1} lines a count is more than a tenth higher.`);
} else if (lines.every((line) => recorded.includes(line)) && (!isWhole || lines.length === recorded.length)) {
  console.log(`All ${lines.length - 1} lines are as recorded.`);
} else {
  console.log(`The counts differ from ${TABLE}. If that is intended, run: npm run suite -- cost:patterns --write`);
  process.exitCode = 1;
}
