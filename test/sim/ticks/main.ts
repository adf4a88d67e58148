/** Walks the command table with large input, and exits with 1 if a node does too much in one tick. */

import { commandLine, refuse } from '../../support/command-line.ts';
import { useSlots } from '../node/mutant-run.ts';

const HELP = `npm run suite -- ticks [--only REGEX] [--shapes 1,3,3-leased,5,5-leased] [--ways alone,multi,script] [--counts]

--only chooses the cases that match. --counts prints the busiest tick of every node, with its real time.`;

const { values } = commandLine(HELP, {
  options: {
    only: { type: 'string', default: '' },
    shapes: { type: 'string' },
    ways: { type: 'string' },
    counts: { type: 'boolean', default: false },
  },
});
useSlots(256);
// The product is loaded only after it has been patched.
const { gapsIn, SHAPES, unusedExcuses, walk } = await import('./walk.ts');
const { HEAVY_CASES } = await import('./heavy-cases.ts');
const { WAYS } = await import('./heavy-scene.ts');

const cases = HEAVY_CASES.filter((text) => new RegExp(values.only, 'i').test(text));
if (cases.length === 0) refuse(`no case matches ${values.only}`);
const ways = WAYS.filter((way) => values.ways?.split(',').includes(way) ?? true);
const total = { runs: 0, failures: 0 };
for (const line of gapsIn(HEAVY_CASES)) {
  total.failures++;
  console.log(line);
}
for (const name of values.shapes?.split(',') ?? Object.keys(SHAPES)) {
  for await (const { where, counts, failure } of walk(
    name,
    SHAPES[name] ?? refuse(`there is no shape ${name}`),
    cases,
    ways,
  )) {
    total.runs++;
    if (failure !== undefined) total.failures++;
    if (failure !== undefined || values.counts)
      console.log(`${where}: ${failure ?? 'ok'}${values.counts ? `; ${counts}` : ''}`);
  }
}
if (values.only === '' && values.shapes === undefined && values.ways === undefined) {
  total.failures += unusedExcuses.size;
  for (const pattern of unusedExcuses) console.log(`${String(pattern)} in stoppers.ts excuses nothing`);
}
console.log(`${cases.length} cases, ${total.runs} runs, ${total.failures} failures`);
process.exit(total.failures === 0 ? 0 : 1);
