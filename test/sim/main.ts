/**
 * `npm run suite -- sim [--nodes N] …`: with `--nodes` whole nodes of the product (node/main.ts), else the engine alone
 * (engine-main.ts); with `--transactions` transactions alone (transaction/main.ts). All take `--seed S --seeds N --seconds T --keep`; `--trace` prints every event of nodes.
 * `--mutant M` breaks the product in one place (node/mutants.ts) and looks for a seed that notices; `--mutant all`: each.
 */

import { commandLine, refuse } from '../support/command-line.ts';
import { applyMutant, hunt, useSlots } from './node/mutant-run.ts';
import { MUTANT_SLOTS, mutantOf, mutants } from './node/mutants.ts';
import { transactionMutants } from './transaction/mutants.ts';
import { combinedMutants, FAVOURED, INGREDIENTS, oneFailureMutants } from './node/combined-mutants.ts';
import type { FailureName } from './node/swarm.ts';

const HELP = `npm run suite -- sim [options]
  --nodes N        whole nodes of the product; without it the engine alone
  --slots N        a power of two: so many slots instead of 16384, which saves most of a seed's time
  --purges         whole nodes, long absences, late hints and deleted rows that are removed
  --one-copy       whole nodes with a replication factor of 1, as the shards of a single machine are
  --combined       whole nodes; each seed combines features and faults, on 3 or 5 nodes or in linked centres
  --one-failure    with --combined: one node at a time fails, and the clients of the others must not notice
  --clocks         with --combined: every seed has wrong clocks
  --shards         with --combined: three machines of two shards
  --fault F        with --one-failure: only this fault; none runs the load alone
  --transactions   transactions over simulated rows
  --seed S         the first seed (default 1)
  --seeds N        how many (default 1000 of the engine, else 100)
  --seconds T      no further seed after so long
  --keep           goes on after a seed that failed
  --trace          prints every event (whole nodes)
  --mutant M       breaks the product in one place and looks for a seed that notices; all: each place in turn
  --intact         makes the runs of --mutant without breaking the product, so no seed may notice anything
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      nodes: { type: 'string' },
      slots: { type: 'string' },
      purges: { type: 'boolean', default: false },
      'one-copy': { type: 'boolean', default: false },
      combined: { type: 'boolean', default: false },
      'one-failure': { type: 'boolean', default: false },
      clocks: { type: 'boolean', default: false },
      shards: { type: 'boolean', default: false },
      fault: { type: 'string' },
      engine: { type: 'boolean', default: false },
      transactions: { type: 'boolean', default: false },
      seed: { type: 'string', default: '1' },
      seeds: { type: 'string' },
      seconds: { type: 'string', default: 'Infinity' },
      keep: { type: 'boolean', default: false },
      trace: { type: 'boolean', default: false },
      intact: { type: 'boolean', default: false },
      mutant: { type: 'string' },
    },
  },
  ['nodes', 'slots', 'seed', 'seeds', 'seconds'],
);

if (values['one-failure'] && !values.combined) refuse('--one-failure needs --combined');
if (values.clocks && (!values.combined || values['one-failure'])) refuse('--clocks needs --combined alone');
if (values.shards && (!values.combined || values['one-failure'] || values.clocks || (values.nodes ?? '6') !== '6'))
  refuse('--shards needs --combined alone, and has six nodes');
if (values.fault !== undefined && !values['one-failure']) refuse('--fault needs --one-failure');

const common = { seed: Number(values.seed), seconds: Number(values.seconds), keep: values.keep };

async function run(): Promise<boolean> {
  const { mutant, trace, combined } = values;
  const slots = values.slots ?? (mutant === undefined || values.transactions ? undefined : MUTANT_SLOTS);
  if (slots !== undefined) useSlots(Number(slots));
  const seeds = Number(values.seeds ?? 100);
  if (values.transactions) {
    if (mutant !== undefined) breakProduct(mutant, transactionMutants);
    const { runTransactionSeeds } = await import('./transaction/main.ts');
    return runTransactionSeeds({ ...common, seeds, mutant });
  }
  if (mutant === 'all') return huntAll(seeds);
  if (mutant !== undefined) {
    breakProduct(mutant, combined ? { ...mutants, ...combinedMutants, ...oneFailureMutants } : mutants);
    const { huntSeeds } = await import('./node/main.ts');
    const runs = combined ? { needs: INGREDIENTS[mutant], favoured: FAVOURED[mutant] } : { mutant: mutantOf(mutant) };
    return huntSeeds({ ...common, seeds, trace, ...runs, ...(await failureOptions()) });
  }
  if ((values.nodes !== undefined || combined) && !values.engine) {
    const { runNodeSeeds } = await import('./node/main.ts');
    const nodes = values.shards ? 6 : values.nodes === undefined ? undefined : Number(values.nodes);
    return runNodeSeeds({
      ...common,
      seeds,
      nodes,
      trace,
      purges: values.purges,
      combined,
      ...(await failureOptions()),
      clocks: values.clocks,
      oneCopy: values['one-copy'],
      hasShards: values.shards,
    });
  }
  const { runEngineSeeds } = await import('./engine-main.ts');
  return runEngineSeeds({ ...common, seeds: Number(values.seeds ?? 1000) });
}

/** Requires: all patches are registered, since this loads a part of the product. */
async function failureOptions(): Promise<{ oneFailure: boolean; fault: FailureName | undefined }> {
  const { failures } = await import('./node/swarm.ts');
  const oneFailure = values['one-failure'];
  const fault = failures.find((name) => name === values.fault);
  if (fault !== values.fault) refuse(`no fault ${values.fault}; there are ${failures.join(', ')}`);
  return { oneFailure, fault };
}

function breakProduct(mutant: string, among: Parameters<typeof applyMutant>[1]): void {
  if (among[mutant] === undefined) refuse(`no mutant ${mutant}; there are ${Object.keys(among).join(', ')}`);
  if (!values.intact) applyMutant(mutant, among);
}

async function huntAll(seeds: number): Promise<boolean> {
  let missed = 0;
  for (const name of Object.keys(mutants)) {
    const { caught, output } = await hunt(name, { seed: common.seed, seeds });
    console.log(`${name}: ${output.trim().split('\n').at(-1)}`);
    if (!caught) missed++;
  }
  return missed === 0;
}

process.exitCode = (await run()) ? 0 : 1;
