/** `npm run suite -- soak`: real nodes under everyday load, an operator and faults, for as long as you like (README.md). */

import { mkdirSync, rmSync } from 'node:fs';
import { ROOT } from '../check/steps.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { enterNamespaces } from '../support/namespaces.ts';
import { ENOUGH_CORES, IS_CROWDED } from './host.ts';
import { installPackage, PLANTS } from './package.ts';
import { Site } from './site.ts';
import { Soak } from './soak.ts';
import { Timeline } from './timeline.ts';

const CROWDED_SLACK = 20;

const HELP = `npm run suite -- soak [options]
  --minutes N        after this time no step or fault begins (default 20)
  --seed N           repeats the choices, but not the timing
  --reshaping SHARE  the part of the time in which nodes, shards and replicas change (default 0.4)
  --pace SHARE       the clients' steps a second, as a share of the SETs that redis-server sustains (default 0.001)
  --slack N          multiplies the limits of the service level (default 1, or ${CROWDED_SLACK} with fewer than ${ENOUGH_CORES} cores)
  --no-upgrade       founds the cluster with this build, which leaves a short run more time for faults
  --io-threads N     starts every machine with this value of io-threads (default 1)
  --plant NAME       runs a package with a planted fault, which must fail: ${Object.keys(PLANTS).join(', ')}
It needs root. The steps, the logs and a chart are left in .check/soak/SEED. The exit code is 1 after a violation.`;

const { values } = commandLine(
  HELP,
  {
    options: {
      minutes: { type: 'string', default: '20' },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
      reshaping: { type: 'string', default: '0.4' },
      pace: { type: 'string', default: '0.001' },
      slack: { type: 'string', default: String(IS_CROWDED ? CROWDED_SLACK : 1) },
      'no-upgrade': { type: 'boolean', default: false },
      'io-threads': { type: 'string', default: '1' },
      plant: { type: 'string' },
    },
  },
  ['minutes', 'seed', 'reshaping', 'pace', 'slack', 'io-threads'],
);
const share = Number(values.pace);
if (!(share > 0)) refuse('--pace must be above 0');
const plant =
  values.plant === undefined ? undefined : (PLANTS[values.plant] ?? refuse(`there is no plant ${values.plant}`));

async function soak(): Promise<number> {
  const directory = `${ROOT}.check/soak/${values.seed}`;
  rmSync(directory, { recursive: true, force: true });
  mkdirSync(directory, { recursive: true });
  const timeline = new Timeline(directory);
  process.on('uncaughtException', (error) => timeline.violate(error));
  timeline.note(`soak with seed ${values.seed}: ${process.argv.slice(2).join(' ')}`);
  const plan = {
    seed: Number(values.seed),
    lengthMs: 60_000 * Number(values.minutes),
    reshaping: Number(values.reshaping),
    share,
    slack: Number(values.slack),
    upgrades: !values['no-upgrade'],
  };
  const run = new Soak(new Site(timeline, installPackage(plant), Number(values['io-threads'])), plan);
  const failure = await Promise.race([run.run(), timeline.violated]).then(
    () => undefined,
    (error: unknown) => (error instanceof Error ? error.stack : undefined) ?? String(error),
  );
  run.report();
  timeline.note(`seed ${values.seed} has ${failure === undefined ? 'passed' : `FAILED: ${failure}`}\nsee ${directory}`);
  return failure === undefined ? 0 : 1;
}

enterNamespaces('tar');
process.exit(await soak());
