/**
 * `npm run suite -- applications`: unchanged Sidekiq, Celery and BullMQ, a subscriber and node-redis, on three nodes that are set up as
 * docs/connecting.md says. No worker may exit, work resumes soon after the application's own node has failed, and
 * otherwise every job is done once while there is a majority.
 *
 * No setting gives the BRPOP of a Celery worker a timeout, and the kernel of a frozen node keeps its connection alive. So that
 * worker may stay at a frozen Sentinel master, but only if its producer leaves, and if it stays at a frozen Redis in the same run.
 */

import assert from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { Prng } from '../sim/prng.ts';
import { commandLine, listOf } from '../support/command-line.ts';
import { enterNamespaces } from '../support/namespaces.ts';
import { Bridge } from './bridge.ts';
import {
  type Deployment,
  deployKvorum,
  deployRedis,
  type Fault,
  FAULTS,
  inflict,
  MACHINES,
  watchMaster,
} from './deployment.ts';
import { JobStream } from './job-stream.ts';
import { type QueueLoad, startLoad } from './queue-load.ts';

const HELP = `npm run suite -- applications [options]
  --ways LIST       of haproxy,sentinel,redis (default haproxy,sentinel); redis is Redis with Sentinel, whose pauses are only shown
  --libraries LIST  of sidekiq,celery,bullmq,pubsub,node-redis (default all)
  --healthy N       seconds without faults, in which the master must not change (default 600)
  --failures N      pauses and kills of nodes that the applications are not connected to (default 50)
  --outage N        seconds without a majority (default 10)
  --restarts N      graceful restarts, each of the node that they are connected to (default 20)
  --faults LIST     of ${FAULTS.join()}, which happen to the node that they are connected to (default all)
  --rounds N        how often each of these happens (default 1)
  --busy            keeps every core busy meanwhile
  --seed N          repeats the choices, but not the timing
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      ways: { type: 'string', default: 'haproxy,sentinel' },
      libraries: { type: 'string' },
      healthy: { type: 'string', default: '600' },
      failures: { type: 'string', default: '50' },
      outage: { type: 'string', default: '10' },
      restarts: { type: 'string', default: '20' },
      faults: { type: 'string' },
      rounds: { type: 'string', default: '1' },
      busy: { type: 'boolean', default: false },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['healthy', 'failures', 'outage', 'restarts', 'rounds', 'seed'],
);
const ways = listOf(values.ways, ['haproxy', 'sentinel', 'redis']);
const libraries = listOf(values.libraries, ['sidekiq', 'celery', 'bullmq', 'pubsub', 'node-redis']);
const faults = listOf(values.faults, FAULTS);
enterNamespaces(
  'iptables',
  ...ways.map((way) => (way === 'haproxy' ? way : 'redis-server')),
  ...libraries.filter((name) => name === 'sidekiq' || name === 'celery'),
);

const MAX_PAUSE_MS = 10_000;
/** A fault outlasts the limit, so an application cannot pass by waiting for its node. */
const FAULT_MS = 15_000;

console.log(`seed ${values.seed}`);
const random = new Prng(Number(values.seed));
const bridge = new Bridge();
/** The longest pause of each library, in seconds, by way and fault. */
const pauses: Record<string, Record<string, number>> = {};

async function unusedMachines(deployment: Deployment): Promise<number[]> {
  const used = await deployment.used();
  return MACHINES.filter((i) => i !== used);
}

async function failUnusedNodes(deployment: Deployment, times: number): Promise<void> {
  const unused = await unusedMachines(deployment);
  for (let i = 0; i < times; i++) {
    const on = { deployment, bridge, machine: random.pick(unused) };
    if (i % 3 === 1) await inflict('killed', on, () => sleep(0));
    else await inflict('frozen', on, () => sleep(random.between(200, 1_500)));
    await sleep(300);
    await deployment.allReady();
    assert.deepEqual(await unusedMachines(deployment), unused, 'the applications stay at their node');
  }
}

async function loseMajority(deployment: Deployment, seconds: number): Promise<void> {
  const unused = await unusedMachines(deployment);
  await Promise.all(
    unused.map((machine) => inflict('killed', { deployment, bridge, machine }, () => sleep(seconds * 1000))),
  );
  await deployment.allReady();
}

async function restartUsedNodes(deployment: Deployment, times: number): Promise<void> {
  for (let i = 0; i < times; i++) {
    const used = await deployment.used();
    const processes = deployment.processesOf(used);
    await deployment.restart(used);
    for (const old of processes) assert.equal((await old.exited).code, 0, old.output);
    await deployment.allReady();
  }
}

async function failUsedNode(
  deployment: Deployment,
  streams: readonly JobStream[],
  way: string,
  fault: Fault,
): Promise<void> {
  const row = (pauses[`${way}, ${fault}`] ??= {});
  const measure = async (stream: JobStream): Promise<void> => {
    const [pauseMs, producerMs] = await Promise.all([
      stream.longestPauseMs(FAULT_MS, 'worker'),
      stream.longestPauseMs(FAULT_MS, 'producer'),
    ]);
    row[stream.library] = Math.max(row[stream.library] ?? 0, Math.round(pauseMs / 100) / 10);
    const isComparedWithRedis = way === 'sentinel' && fault === 'frozen' && stream.library === 'celery';
    const [what, ms] = isComparedWithRedis ? ['no job was added', producerMs] : ['no work was done', pauseMs];
    if (ms <= MAX_PAUSE_MS || way === 'redis') return;
    console.log(`  FAILED ${stream.library}: ${what} for ${Math.round(ms)} ms`);
    process.exitCode = 1;
  };
  await inflict(fault, { deployment, bridge, machine: await deployment.used() }, () =>
    Promise.all(streams.map(measure)),
  );
  await deployment.allReady();
}

const PHASES = [
  { size: Number(values.healthy), what: 'seconds without faults', run: watchMaster, isExact: true },
  { size: Number(values.failures), what: 'pauses and kills of other nodes', run: failUnusedNodes, isExact: true },
  // A write that is in flight when the majority goes has an unknown outcome, as when Redis crashes.
  { size: Number(values.outage), what: 'seconds without a majority', run: loseMajority, isExact: false },
  { size: Number(values.restarts), what: 'graceful restarts', run: restartUsedNodes, isExact: true },
];

async function runThrough(way: (typeof ways)[number], chosen = { libraries, faults }): Promise<void> {
  const deployment = await (way === 'redis' ? deployRedis(bridge) : deployKvorum(bridge, way));
  const loads: QueueLoad[] = [];
  const streams: JobStream[] = [];
  const judge = async (what: string, events: Promise<unknown>, isExact: boolean): Promise<void> => {
    console.log(`${way}: ${what}, from second ${Math.round(process.uptime())}`);
    // A subscriber misses what is published while it reconnects.
    const verdicts = await Promise.all(
      streams.map((each) => each.during(events, isExact && each.library !== 'pubsub')),
    );
    if (verdicts.includes(false) && way !== 'redis') process.exitCode = 1;
  };
  try {
    await deployment.allReady();
    for (const library of chosen.libraries) {
      const load = await startLoad(library, [deployment.endpoint, deployment.endpoint], 'default');
      loads.push(load);
      streams.push(new JobStream(library, load));
    }
    await judge('the first jobs', sleep(1_000), true);
    for (const { size, what, run, isExact } of way === 'redis' ? [] : PHASES)
      if (size > 0) await judge(`${size} ${what}`, run(deployment, size), isExact);
    for (let round = 0; round < Number(values.rounds); round++)
      for (const fault of chosen.faults)
        await judge(`their own node is ${fault}`, failUsedNode(deployment, streams, way, fault), false);
  } finally {
    await Promise.all(loads.map((load) => load.close()));
    await deployment.close();
  }
}

async function compareCeleryWithRedis(): Promise<void> {
  const hasStayed = (way: string): boolean => 1000 * (pauses[`${way}, frozen`]?.['celery'] ?? 0) > MAX_PAUSE_MS;
  if (!hasStayed('sentinel')) return;
  if (!ways.includes('redis')) await runThrough('redis', { libraries: ['celery'], faults: ['frozen'] });
  if (hasStayed('redis')) console.log('  ok     celery: its worker stays at a frozen master of Redis too');
  else {
    console.log('  FAILED celery: its worker leaves a frozen master of Redis, but not one of Kvorum');
    process.exitCode = 1;
  }
}

for (let i = values.busy ? availableParallelism() : 0; i > 0; i--) new Worker('for (;;);', { eval: true }).unref();
for (const way of ways) await runThrough(way);
await compareCeleryWithRedis();
console.log(`The longest pauses in seconds, during faults of ${FAULT_MS / 1000} seconds:`);
console.table(pauses, libraries);
