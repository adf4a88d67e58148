/** `npm run suite -- upgrade`: clusters of released versions go to this one and back, again and again, under load. */

import { commandLine } from '../support/command-line.ts';
import { KVORUM_MAIN } from '../support/server-process.ts';
import { releasedMain, RELEASES } from './release.ts';
import { upgrade } from './upgrade.ts';

const help = `npm run suite -- upgrade [--release NAME] [--rounds N] [--slowest-ms MS] [--untimed]

Starts a cluster of a released version, and restarts it node by node with this version and then with the released one
again, while clients count. Exit code 1: an acknowledged increment was lost, or one took too long.

  --release NAME    one of ${RELEASES.join(', ')}; all by default
  --rounds N        there and back so many times; 2 by default
  --slowest-ms MS   what an increment may take with its retries; 3000 by default
  --untimed         sets no such limit, for a machine that has other work
`;

const { values } = commandLine(
  help,
  {
    options: {
      release: { type: 'string' },
      rounds: { type: 'string', default: '2' },
      'slowest-ms': { type: 'string', default: '3000' },
      untimed: { type: 'boolean', default: false },
    },
  },
  ['rounds', 'slowest-ms'],
);

for (const release of values.release === undefined ? RELEASES : [values.release]) {
  const old = releasedMain(release);
  const rounds = Array.from({ length: Number(values.rounds) }, () => [KVORUM_MAIN, old]);
  const outcome = await upgrade([old, ...rounds.flat()]);
  console.log(`${release}: ${JSON.stringify(outcome)}`);
  const isSlow = !values.untimed && outcome.slowestMs > Number(values['slowest-ms']);
  if (outcome.problems.length > 0 || outcome.done <= 100 || isSlow) process.exitCode = 1;
}
