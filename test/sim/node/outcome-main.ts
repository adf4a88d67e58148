/** Runs outcome-scene.ts for many seeds: `npm run suite -- sim:outcomes --seed S --seeds N [--mutant NAME]`. Exits with 1 if one fails. */

import { commandLine } from '../../support/command-line.ts';
import { applyMutant, useSlots } from './mutant-run.ts';
import { outcomeMutants } from './outcome-mutants.ts';

const HELP = `npm run suite -- sim:outcomes [--seed S] [--seeds N] [--mutant NAME]

Mutants: ${Object.keys(outcomeMutants).join(', ')}`;

const { values } = commandLine(HELP, {
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '100' },
    mutant: { type: 'string' },
  },
});
useSlots(256);
if (values.mutant !== undefined) applyMutant(values.mutant, outcomeMutants);
// The product is loaded only after it has been patched.
const { runOutcomeScene, settingOf } = await import('./outcome-scene.ts');

const first = Number(values.seed);
const total = { failed: 0, applied: 0, retried: 0 };
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const { wrong, applied, retried } = await runOutcomeScene(seed);
  total.applied += applied;
  total.retried += retried;
  if (wrong.length === 0) continue;
  total.failed++;
  console.log(`seed ${seed} fails, ${JSON.stringify(settingOf(seed))}:\n  ${wrong.join('\n  ')}`);
}
console.log(
  `${total.failed} seeds failed; ${total.applied} writes were found applied, ${total.retried} were made again`,
);
process.exit(total.failed === 0 ? 0 : 1);
