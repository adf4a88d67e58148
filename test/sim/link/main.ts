/** Runs scene.ts for many seeds: `npm run suite -- sim:links`. */

import { commandLine } from '../../support/command-line.ts';
import { applyMutant, useSlots } from '../node/mutant-run.ts';
import { HUNT_SETTING, linkMutants } from './mutants.ts';

const HELP = `npm run suite -- sim:links [--seed S] [--seeds N] [--slots N] [--mutant NAME] [--trace]

Simulates two or three linked centres. It stops at the first seed that fails, and then exits with 1.
Mutants: ${Object.keys(linkMutants).join(', ')}`;

const { values } = commandLine(
  HELP,
  {
    options: {
      seed: { type: 'string', default: '1' },
      seeds: { type: 'string', default: '100' },
      slots: { type: 'string', default: '64' },
      mutant: { type: 'string' },
      trace: { type: 'boolean', default: false },
    },
  },
  ['seed', 'seeds', 'slots'],
);
useSlots(Number(values.slots));
if (values.mutant !== undefined) applyMutant(values.mutant, linkMutants);
// The product is loaded only after it has been patched.
const { runScene, settingOf } = await import('./scene.ts');

const favoured = values.mutant === undefined ? {} : { ...HUNT_SETTING, ...linkMutants[values.mutant]?.setting };
const first = Number(values.seed);
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const setting = { ...settingOf(seed), ...favoured };
  console.log(`seed ${seed}: ${JSON.stringify(setting)}`);
  const { wrong, acknowledged, events } = await runScene(seed, setting);
  if (values.trace) console.log(events.join('\n'));
  if (wrong.length > 0) {
    console.log(`seed ${seed} fails:\n  ${wrong.join('\n  ')}`);
    process.exit(1);
  }
  console.log(`  passes, with ${acknowledged} acknowledged changes`);
}
process.exit(0);
