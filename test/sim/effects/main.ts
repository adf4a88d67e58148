/** Compares the effects of commands on each path with those on a standalone node. Exits with 1 if any differ. */

import { commandLine } from '../../support/command-line.ts';
import { applyMutant, useSlots } from '../node/mutant-run.ts';
import { effectMutants } from './mutants.ts';

const HELP = `npm run suite -- sim:effects [--seed S] [--seeds N] [--sessions N] [--path NAME] [--mutant NAME]

Mutants: ${Object.keys(effectMutants).join(', ')}`;

const { values } = commandLine(HELP, {
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '10' },
    sessions: { type: 'string', default: '40' },
    path: { type: 'string' },
    mutant: { type: 'string' },
  },
});
useSlots(256);
if (values.mutant !== undefined) applyMutant(values.mutant, effectMutants);
// The product is loaded only after it has been patched.
const { compare } = await import('./comparison.ts');
const { FORCED_PATHS } = await import('./forced-paths.ts');

const all = ['standalone', ...Object.keys(FORCED_PATHS)];
if (values.path !== undefined && !all.includes(values.path)) throw new Error(`the paths are ${all.join(', ')}`);
const first = Number(values.seed);
let found = 0;
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  for (const path of values.path === undefined ? all : [values.path]) {
    for (const { aspect, text } of await compare(path, seed, Number(values.sessions))) {
      found++;
      console.log(`${aspect} differs, with --path ${path} --seed ${seed}: ${text}`);
    }
  }
}
console.log(`${found} differences`);
process.exit(found === 0 ? 0 : 1);
