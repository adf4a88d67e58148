/**
 * `npm run suite -- queues [options]`: BullMQ, Bull and Sidekiq on three real nodes, one of which is killed every few seconds. No job that was
 * acknowledged may be lost, and none done twice unless the library itself took it from a worker. Exit code 1 when any was.
 */

import { SeededRandom } from '../crash/seeded-random.ts';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { libraries, type Library, type QueueLoad, startLoad } from './queue-load.ts';

const HELP = `npm run suite -- queues [options]
  --libraries LIST  of bullmq,bull,sidekiq (default all; sidekiq needs Debian's ruby-sidekiq)
  --seconds N       time under kills, for each library (default 30)
  --every N         seconds between two kills (default 5)
  --producers N     that add one job after another (default 10)
  --seed N          repeats the choices (not the timing)
`;

const NODES = 3;
const DOWN_MS = 1_000;

/** Jobs named when something is wrong. */
const SHOWN = 10;

/** How long the jobs that are left may take: the library has to notice workers that were lost. */
const REST_MS = 60_000;

const { values } = commandLine(
  HELP,
  {
    options: {
      libraries: { type: 'string', default: libraries.join(',') },
      seconds: { type: 'string', default: '30' },
      every: { type: 'string', default: '5' },
      producers: { type: 'string', default: '10' },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['seconds', 'every', 'producers', 'seed'],
);

const sleep = (ms: number): Promise<void> => new Promise((resolve) => setTimeout(resolve, ms));

function isLibrary(word: string): word is Library {
  return (libraries as readonly string[]).includes(word);
}

async function killAgainAndAgain(cluster: ClusterProcess, random: SeededRandom, untilMs: number): Promise<number> {
  let kills = 0;
  while (performance.now() < untilMs) {
    await sleep(1_000 * Number(values.every) - DOWN_MS);
    const node = random.below(NODES);
    await cluster.node(node).kill();
    kills++;
    await sleep(DOWN_MS);
    await cluster.restart(node, { flags: cluster.joining((node + 1) % NODES) });
  }
  return kills;
}

/** Adds jobs one after another; returns those that were acknowledged. */
async function produce(load: QueueLoad, from: number, untilMs: number): Promise<number[]> {
  const added: number[] = [];
  for (let id = from; performance.now() < untilMs; id++) {
    try {
      await load.add(id);
      added.push(id);
    } catch {
      await sleep(100);
    }
  }
  return added;
}

async function tryOut(library: Library, cluster: ClusterProcess, random: SeededRandom): Promise<boolean> {
  const load = await startLoad(library, [cluster.node(0).port, cluster.node(1).port]);
  const untilMs = performance.now() + 1_000 * Number(values.seconds);
  const killing = killAgainAndAgain(cluster, random, untilMs);
  const producers = Array.from({ length: Number(values.producers) }, (_, i) =>
    produce(load, 1_000_000 * (i + 1), untilMs),
  );
  const kills = await killing;
  const added = (await Promise.all(producers)).flat();
  const endMs = performance.now() + REST_MS;
  const missing = (): number[] => {
    const { done } = load;
    return added.filter((id) => !done.has(id));
  };
  while (missing().length > load.mayLose * kills || (load.mayLose === 0 && missing().length > 0)) {
    if (performance.now() > endMs) break;
    await sleep(500);
  }
  // What would be done twice is done again now.
  await sleep(10_000);
  const lost = missing();
  const twice = [...load.done].filter(([id, times]) => times > 1 + (load.taken.get(id) ?? 0));
  const states = await Promise.all(lost.slice(0, SHOWN).map(async (id) => `${id}: ${await load.stateOf(id)}`));
  await load.close();
  const isRight = lost.length <= load.mayLose * kills && twice.length === 0;
  console.log(
    `${library}: ${kills} kills, ${added.length} jobs acknowledged, ${lost.length} lost (${load.mayLose * kills} may be), ` +
      `${load.taken.size} taken from a worker, ${twice.length} done twice without that`,
  );
  if (!isRight) console.log('lost:', states, 'done twice:', twice.slice(0, SHOWN));
  return isRight;
}

const seed = Number(values.seed);
console.log(`seed ${seed}`);
const cluster = await startCluster({ nodes: NODES, flags: ['--appendfsync', 'everysec'] });
let isRight = true;
try {
  const random = new SeededRandom(seed);
  for (const library of values.libraries.split(',').filter(isLibrary)) {
    if (!(await tryOut(library, cluster, random))) isRight = false;
  }
} finally {
  await cluster.destroy();
}
process.exit(isRight ? 0 : 1);
