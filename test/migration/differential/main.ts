/** `npm run suite -- follow`: the differential test of REPLICAOF (run.ts). */

import { messageOf } from '../../../src/env/env.ts';
import { commandLine, refuse } from '../../support/command-line.ts';
import { runDifferential } from './run.ts';
import { SHAPES } from './source.ts';

const HELP = `npm run suite -- follow [options]
Random commands go to a real source. Kvorum and a real replica follow it under faults, and must hold the same data.
  --program PATH   redis-server 7 or newer, or valkey-server (default: redis-server)
  --shape NAME     single, replica or cluster (default: all three)
  --nodes N        nodes of Kvorum (default: 1, and then 3)
  --seed N         draws the same commands and faults again
  --phases N       faults in each run (default 8)
  --commands N     commands in each phase (default 2000)
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      program: { type: 'string', default: 'redis-server' },
      shape: { type: 'string' },
      nodes: { type: 'string' },
      seed: { type: 'string', default: String(Date.now() % 1_000_000) },
      phases: { type: 'string', default: '8' },
      commands: { type: 'string', default: '2000' },
    },
  },
  ['nodes', 'seed', 'phases', 'commands'],
);
const shapes = SHAPES.filter((shape) => values.shape === undefined || shape === values.shape);
if (shapes.length === 0) refuse(`--shape is one of ${SHAPES.join(', ')}`);

// Servers are killed when this process exits, which a signal would skip.
for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));

const { program } = values;
const [seed, phases, commands] = [Number(values.seed), Number(values.phases), Number(values.commands)];
console.log(`seed ${seed}`);
for (const nodes of values.nodes === undefined ? [1, 3] : [Number(values.nodes)]) {
  for (const shape of shapes) {
    const name = `--program ${program} --shape ${shape} --nodes ${nodes} --seed ${seed}`;
    const say = (line: string): void => console.log(`  ${line}`);
    console.log(name);
    try {
      await runDifferential({ program, shape, nodes, seed, phases, commands, say });
      console.log(`passed: ${name}`);
    } catch (error) {
      console.log(`${messageOf(error)}\nFAILED: ${name}`);
      process.exitCode = 1;
    }
  }
}
