/**
 * `npm run suite -- applications`: unchanged Sidekiq, Celery and BullMQ, behind HAProxy and three nodes
 * that are set up as docs/load-balancers.md says. No worker may exit, and while there is a majority every job is done once.
 */

import assert from 'node:assert/strict';
import { availableParallelism } from 'node:os';
import { setTimeout as sleep } from 'node:timers/promises';
import { Worker } from 'node:worker_threads';
import { Prng } from '../sim/prng.ts';
import { startCluster } from '../support/cluster-process.ts';
import { commandLine, listOf, refuse } from '../support/command-line.ts';
import { freePort } from '../support/free-port.ts';
import { describeMissing } from '../support/programs.ts';
import { until } from '../support/until.ts';
import { type Backend, HaProxy } from './haproxy.ts';
import { JobStream } from './job-stream.ts';
import { type QueueLoad, startLoad } from './queue-load.ts';

const HELP = `npm run suite -- applications [options]
  --libraries LIST  of sidekiq,celery,bullmq (default all)
  --failures N      pauses and kills of nodes that the applications are not connected to (default 50)
  --outage N        seconds without a majority (default 10)
  --restarts N      graceful restarts, each of the node that they are connected to (default 20)
  --busy            keeps every core busy meanwhile
  --seed N          repeats the choices, but not the timing
`;

const { values } = commandLine(
  HELP,
  {
    options: {
      libraries: { type: 'string' },
      failures: { type: 'string', default: '50' },
      outage: { type: 'string', default: '10' },
      restarts: { type: 'string', default: '20' },
      busy: { type: 'boolean', default: false },
      seed: { type: 'string', default: String(Math.floor(Math.random() * 1e9)) },
    },
  },
  ['failures', 'outage', 'restarts', 'seed'],
);
const libraries = listOf(values.libraries, ['sidekiq', 'celery', 'bullmq']);
const missing = describeMissing(['haproxy', ...libraries.filter((name) => name !== 'bullmq')]);
if (missing !== undefined) refuse(`this suite needs ${missing}`);

const NODES = [0, 1, 2];
/** HAProxy needs one second to notice. */
const SHUTDOWN_DELAY_MS = 1_500;

console.log(`seed ${values.seed}`);
const random = new Prng(Number(values.seed));
const backends: Backend[] = [];
const cluster = await startCluster({
  nodes: NODES.length,
  flags: ['--emulate-standalone', 'yes', '--shutdown-delay', String(SHUTDOWN_DELAY_MS)],
  each: async (i) => {
    const { port, metricsPort } = (backends[i] = { port: await freePort(), metricsPort: await freePort() });
    return { port, flags: ['--metrics-port', String(metricsPort)] };
  },
});
const proxy = await HaProxy.start(backends);
/** Until the restarts, the applications are connected only to the third node. */
const unused = random.shuffle([...NODES]).slice(1);

async function allReady(): Promise<void> {
  for (const [i, { metricsPort }] of backends.entries()) {
    await until(
      () => `node ${i} is ready:\n${cluster.node(i).output}`,
      async () => (await fetch(`http://127.0.0.1:${metricsPort}/ready`)).ok && (await proxy.statusOf(i)).isReady,
    );
  }
}

async function failUnusedNodes(times: number): Promise<void> {
  for (let i = 0; i < times; i++) {
    const victim = random.pick(unused);
    const node = cluster.node(victim);
    assert.equal((await proxy.statusOf(victim)).connections, 0);
    if (i % 3 === 1) {
      await node.kill();
      await cluster.restart(victim);
    } else {
      node.signal('SIGSTOP');
      await sleep(random.between(200, 1_500));
      node.signal('SIGCONT');
    }
    await sleep(300);
    await allReady();
  }
}

async function loseMajority(seconds: number): Promise<void> {
  await Promise.all(unused.map((i) => cluster.node(i).kill()));
  await sleep(seconds * 1000);
  await Promise.all(unused.map((i) => cluster.restart(i)));
  await allReady();
}

async function restartUsedNodes(times: number): Promise<void> {
  for (const i of unused) await proxy.setState(i, 'ready');
  for (let i = 0; i < times; i++) {
    const counts = await Promise.all(NODES.map(async (node) => (await proxy.statusOf(node)).connections));
    const busiest = counts.indexOf(Math.max(...counts));
    const old = cluster.node(busiest);
    await cluster.restart(busiest);
    assert.equal((await old.exited).code, 0, old.output);
    await allReady();
  }
}

const PHASES = [
  { size: 2, what: 'seconds without faults', run: (seconds: number) => sleep(seconds * 1000), isExact: true },
  { size: Number(values.failures), what: 'pauses and kills of other nodes', run: failUnusedNodes, isExact: true },
  // A write that is in flight when the majority goes has an unknown outcome, as when Redis crashes.
  { size: Number(values.outage), what: 'seconds without a majority', run: loseMajority, isExact: false },
  { size: Number(values.restarts), what: 'graceful restarts', run: restartUsedNodes, isExact: true },
];

const loads: QueueLoad[] = [];
try {
  await allReady();
  for (const i of unused) await proxy.setState(i, 'drain');
  const { port } = proxy.process;
  const streams: JobStream[] = [];
  for (const library of libraries) {
    const load = await startLoad(library, [port, port], 'default');
    loads.push(load);
    streams.push(new JobStream(library, load));
  }
  for (let i = values.busy ? availableParallelism() : 0; i > 0; i--) new Worker('for (;;);', { eval: true }).unref();
  for (const { size, what, run, isExact } of PHASES.filter((phase) => phase.size > 0)) {
    console.log(`${size} ${what}, from second ${Math.round(process.uptime())}`);
    const events = run(size);
    const verdicts = await Promise.all(streams.map((stream) => stream.during(events, isExact)));
    if (verdicts.includes(false)) process.exitCode = 1;
  }
} finally {
  await Promise.all(loads.map((load) => load.close()));
  await proxy.process.stop();
  await cluster.destroy();
}
