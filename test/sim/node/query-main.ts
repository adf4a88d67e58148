/** Runs the scenes of query-swarm.ts for many seeds. Exits with 1 if one fails. */

import { setImmediate } from 'node:timers/promises';
import { commandLine, refuse } from '../../support/command-line.ts';
import { applyMutant, useSlots } from './mutant-run.ts';
import { queryMutants } from './query-mutants.ts';

const HELP = `npm run suite -- sim:queries [options]
  --seed S     the first seed (default 1)
  --seeds N    how many (default 100)
  --keep       goes on after a seed that failed
  --trace      prints every event
  --mutant M   breaks the product in one place: ${Object.keys(queryMutants).join(', ')}
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      seed: { type: 'string', default: '1' },
      seeds: { type: 'string', default: '100' },
      keep: { type: 'boolean', default: false },
      trace: { type: 'boolean', default: false },
      mutant: { type: 'string' },
    },
  },
  ['seed', 'seeds'],
);
useSlots(256);
if (values.mutant !== undefined) {
  if (!(values.mutant in queryMutants)) refuse(`no mutant ${values.mutant}`);
  applyMutant(values.mutant, queryMutants);
}
// The product is loaded only after it has been patched.
const { runScene } = await import('./scene.ts');
const { querySceneOf } = await import('./query-swarm.ts');

const first = Number(values.seed);
const total = { seeds: 0, failed: 0, queries: 0, crashes: 0, cuts: 0, joins: 0, merges: 0 };
const onNote = (line: string): void => {
  if (/ FT\.(?:SEARCH|AGGREGATE) .*: [[*]/.test(line)) total.queries++;
  if (values.trace) console.log(line);
};
console.log(`seeds from ${first}`);
for (let seed = first; seed < first + Number(values.seeds) && (values.keep || total.failed === 0); seed++) {
  const { violations, swarm, crashes, cuts, segmentMerges } = await runScene({ ...querySceneOf(seed), onNote });
  await setImmediate();
  total.seeds++;
  total.merges += segmentMerges;
  total.crashes += crashes;
  total.cuts += cuts;
  total.joins += Number(swarm.joins);
  if (violations.length === 0) continue;
  total.failed++;
  console.log(`seed ${seed} fails on ${swarm.nodes} nodes:\n  ${violations.join('\n  ')}`);
  console.log(`replay: npm run suite -- sim:queries --seed ${seed} --seeds 1 --trace`);
}
console.log(
  `${total.failed} of ${total.seeds} seeds failed; ${total.queries} queries were judged, ` +
    `with ${total.merges} merges of segments, ${total.crashes} crashes, ${total.cuts} partitions and ${total.joins} joins`,
);
process.exit(total.failed === 0 ? 0 : 1);
