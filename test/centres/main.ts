/** `npm run suite -- centres [options]`: real nodes in several data centres. Exits with 1 if anything is violated. */

import { spawnSync } from 'node:child_process';
import { messageOf } from '../../src/env/env.ts';
import { Prng } from '../sim/prng.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import type { Run } from './faults.ts';
import { runLinked } from './linked.ts';
import { runLostCentre } from './lost-centre.ts';
import { runSiblings } from './siblings.ts';
import { World } from './world.ts';

const HELP = `npm run suite -- centres [SHAPE ...] [options]
  siblings        one cluster over three centres: siblings are written on all sides of partitions
  lost-centre     one cluster over two centres: one is destroyed, and declared lost
  linked          three linked clusters: carts, counters and siblings are written while links are cut

  --rtt MS        round trip between centres (default 60)
  --seconds N     time under faults (default 30)
  --nodes N       nodes in each centre (default: 1 to 3, depending on the shape)
  --replicas N    replicas of each key in a cluster over several centres
  --clients N     concurrent clients (default 12)
  --seed N        repeats the choices (not the timing)

Without a shape, all run. Each centre is a network namespace. That needs unshare, nsenter and ip, and either root or
unprivileged user namespaces. The machine's own network is not touched.
`;

const SHAPES: Readonly<Record<string, (world: World, run: Run) => Promise<string[]>>> = {
  siblings: runSiblings,
  'lost-centre': runLostCentre,
  linked: runLinked,
};

/** Is set once this program has restarted itself in a network namespace of its own. */
const INSIDE = 'KVORUM_CENTRES_INSIDE';

const { values, positionals } = commandLine(
  HELP,
  {
    allowPositionals: true,
    options: {
      rtt: { type: 'string', default: '60' },
      seconds: { type: 'string', default: '30' },
      nodes: { type: 'string' },
      replicas: { type: 'string' },
      clients: { type: 'string', default: '12' },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['rtt', 'seconds', 'nodes', 'replicas', 'clients', 'seed'],
);
for (const name of positionals) if (!Object.hasOwn(SHAPES, name)) refuse(`there is no shape '${name}'`);

if (process.env[INSIDE] === undefined) {
  const { status, error } = spawnSync('unshare', ['--map-root-user', '--net', ...process.argv], {
    stdio: 'inherit',
    env: { ...process.env, [INSIDE]: '1' },
  });
  if (error !== undefined) console.error(`cannot run unshare: ${error.message}`);
  process.exit(status ?? 1);
}

console.log(`seed ${values.seed}, ${values.rtt} ms between centres`);
let failed = 0;
for (const [name, runShape] of Object.entries(SHAPES)) {
  if (positionals.length > 0 && !positionals.includes(name)) continue;
  console.log(`${name}:`);
  const world = new World(Number(values.rtt));
  const wrong = await runShape(world, {
    random: new Prng(Number(values.seed)).split(name),
    seconds: Number(values.seconds),
    nodes: values.nodes === undefined ? undefined : Number(values.nodes),
    replicas: values.replicas === undefined ? undefined : Number(values.replicas),
    clients: Number(values.clients),
  }).catch((error: unknown) => [messageOf(error)]);
  await world.stop();
  if (wrong.length > 0) {
    failed++;
    for (const { host, output } of world.processes)
      console.log(`--- the end of the log of ${host}\n${output.split('\n').slice(-12).join('\n')}`);
  }
  console.log(wrong.length === 0 ? '  passed' : `  FAILED\n    ${wrong.slice(0, 20).join('\n    ')}`);
}
process.exit(failed === 0 ? 0 : 1);
