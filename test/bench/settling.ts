/** How long a new cluster takes to balance, and how much one light client slows down a backfill. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis';
import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { KVORUM_MAIN, type ServerProcess, startKvorum } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { forAllKeys } from './bad-day/subject.ts';
import { fixed, machine, markdownTable, median } from './statistics.ts';

const HELP = `npm run bench -- settling [options]
  --keys N       hashes that one node indexes (default 50000)
  --rounds N     (default 3)
  --other MAIN   also measures this build of Kvorum, for example a release
`;

const NODES = 5;
/** The light client pauses this long after each GET. */
const THINK_MS = 5;
const TIMEOUT_MS = 600_000;

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    keys: { type: 'string', default: '50000' },
    rounds: { type: 'string', default: '3' },
    other: { type: 'string' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['keys', 'rounds']);
  console.log(`${await machine()}; medians in seconds`);
  const rows: string[][] = [];
  for (const [name, main] of Object.entries({ kvorum: KVORUM_MAIN, other: values.other })) {
    if (main === undefined) continue;
    const rounds = Number(values.rounds);
    const formed: number[] = [];
    while (formed.length < rounds) formed.push(await formCluster(main));
    const { alone, beside } = await backfills(main, Number(values.keys), rounds);
    rows.push([name, ...[formed, alone, beside].map((seconds) => fixed(median(seconds), 1))]);
  }
  console.log(markdownTable(['build', `${NODES} empty nodes balance`, 'backfill', 'beside a light client'], rows));
}

async function secondsOf(work: () => Promise<unknown>): Promise<number> {
  const beganMs = performance.now();
  await work();
  return (performance.now() - beganMs) / 1000;
}

/** The time counts from the moment at which the last node accepts clients. */
async function formCluster(main: string): Promise<number> {
  const cluster = await startCluster({ nodes: 1, main });
  try {
    while (cluster.nodes.length < NODES) await cluster.add();
    return await secondsOf(() => cluster.settleAll());
  } finally {
    await cluster.destroy();
  }
}

async function backfills(main: string, keys: number, rounds: number): Promise<Record<'alone' | 'beside', number[]>> {
  const server = await startKvorum({ main });
  const client = new Redis(server.port, server.host);
  const seconds = { alone: Array<number>(), beside: Array<number>() };
  try {
    await forAllKeys({ name: 'plain', keys }, (key) => client.hset(`user:${key}`, 'city', `c${key % 250}`));
    // The first one warms the code up.
    await backfill(server, client, false);
    for (let round = 0; round < rounds; round++) {
      seconds.alone.push(await backfill(server, client, false));
      seconds.beside.push(await backfill(server, client, true));
    }
    return seconds;
  } finally {
    client.disconnect();
    await server.stop();
  }
}

/** It watches the log, because asking for the progress would be load too. */
async function backfill(server: ServerProcess, client: Redis, hasClient: boolean): Promise<number> {
  const loggedBefore = server.output.length;
  const isBuilt = (): boolean => server.output.includes('finished building an index', loggedBefore);
  const read = async (): Promise<void> => {
    while (!isBuilt()) await client.get('page').then(() => sleep(THINK_MS));
  };
  await client.call('FT.CREATE', 'users', 'PREFIX', 1, 'user:', 'SCHEMA', 'city', 'TAG');
  const seconds = await secondsOf(() =>
    Promise.all([hasClient ? read() : undefined, until('the index is built', isBuilt, TIMEOUT_MS)]),
  );
  await client.call('FT.DROPINDEX', 'users');
  return seconds;
}
