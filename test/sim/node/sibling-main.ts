/** Runs sibling-scene.ts: `npm run suite -- sim:siblings --seed S --seeds N [--mutant NAME]`. Stops at the first seed that fails. */

import { commandLine } from '../../support/command-line.ts';
import { applyMutant, useSlots } from './mutant-run.ts';
import { siblingMutants } from './sibling-mutants.ts';

const HELP = `npm run suite -- sim:siblings [--seed S] [--seeds N] [--mutant NAME]

Mutants: ${Object.keys(siblingMutants).join(', ')}`;

const { values } = commandLine(HELP, {
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '100' },
    mutant: { type: 'string' },
  },
});
useSlots(256);
if (values.mutant !== undefined) applyMutant(values.mutant, siblingMutants);
// The product is loaded only after it has been patched.
const { runSiblingScene } = await import('./sibling-scene.ts');

const first = Number(values.seed);
let total = 0;
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const { wrong, acknowledged } = await runSiblingScene(seed);
  total += acknowledged;
  if (wrong.length === 0) continue;
  console.log(`seed ${seed} fails:\n  ${wrong.join('\n  ')}`);
  process.exit(1);
}
console.log(`no seed failed; ${total} writes were acknowledged`);
process.exit(0);
