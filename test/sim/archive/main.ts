/** Runs scene.ts for many seeds. Exits with 1 if one fails. */

import { commandLine } from '../../support/command-line.ts';
import { applyMutant, useSlots } from '../node/mutant-run.ts';
import { archiveMutants } from './mutants.ts';

const HELP = `npm run suite -- sim:archive [--seed S] [--seeds N] [--events] [--mutant NAME]

--events prints what has happened in each seed. With a mutant, the run ends at the first failure.
Mutants: ${Object.keys(archiveMutants).join(', ')}`;

const { values } = commandLine(HELP, {
  options: {
    seed: { type: 'string', default: '1' },
    seeds: { type: 'string', default: '100' },
    events: { type: 'boolean', default: false },
    mutant: { type: 'string' },
  },
});
useSlots(64);
if (values.mutant !== undefined) applyMutant(values.mutant, archiveMutants);
// The product is loaded only after it has been patched.
const { ArchiveScene, settingOf } = await import('./scene.ts');

const first = Number(values.seed);
const total = { restores: 0, losses: 0, removals: 0, changes: 0 };
let failed = 0;
console.log(`seeds ${first} to ${first + Number(values.seeds) - 1}`);
for (let seed = first; seed < first + Number(values.seeds); seed++) {
  const scene = new ArchiveScene(seed);
  const failure = await scene.run().then(() => undefined, String);
  for (const name of Object.keys(total) as (keyof typeof total)[]) total[name] += scene.counts[name];
  if (values.events) console.log(scene.bank.events.join('\n'));
  if (failure === undefined) continue;
  failed++;
  console.log(`seed ${seed} fails, ${JSON.stringify(settingOf(seed))}:\n  ${failure}`);
  if (values.mutant !== undefined) break;
  console.log(`replay: npm run suite -- sim:archive --seeds 1 --seed ${seed} --events`);
}
console.log(
  `${failed} seeds failed; ${total.restores} moments restored, ${total.losses} files lost, ${total.removals} pruned, ${total.changes} changes of members`,
);
process.exitCode = failed === 0 ? 0 : 1;
