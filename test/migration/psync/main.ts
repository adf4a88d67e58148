/** `npm run suite -- followers`: real servers follow Kvorum under random commands and faults (run.ts). */

import { messageOf } from '../../../src/env/env.ts';
import { commandLine } from '../../support/command-line.ts';
import { runFollowers } from './run.ts';

const HELP = `npm run suite -- followers [options]
Random commands go to Kvorum under faults. Real servers follow it, and must hold the same data after each phase.
  --programs PATHS   redis-server 7 or newer, or valkey-server, separated by commas (default: redis-server)
  --nodes N          nodes of Kvorum (default: 1, and then 3)
  --seed N           draws the same commands and faults again
  --phases N         the first copy, and then one fault in each (default 7, which has every fault of a cluster)
  --commands N       the least number of commands in each phase (default 4000)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      programs: { type: 'string', default: 'redis-server' },
      nodes: { type: 'string' },
      seed: { type: 'string', default: String(Date.now() % 1_000_000) },
      phases: { type: 'string', default: '7' },
      commands: { type: 'string', default: '4000' },
    },
  },
  ['nodes', 'seed', 'phases', 'commands'],
);

// Servers are killed when this process exits, which a signal would skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const [seed, phases, commands] = [Number(values.seed), Number(values.phases), Number(values.commands)];
const programs = values.programs.split(',');
for (const nodes of values.nodes === undefined ? [1, 3] : [Number(values.nodes)]) {
  const name = `--nodes ${nodes} --seed ${seed}`;
  console.log(name);
  try {
    await runFollowers({ programs, nodes, seed, phases, commands, say: (line) => console.log(`  ${line}`) });
    console.log(`passed: ${name}`);
  } catch (error) {
    console.log(`${messageOf(error)}\nFAILED: ${name}`);
    process.exitCode = 1;
  }
}
