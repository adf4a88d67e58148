/** What idle blocked clients cost a cluster, and how soon they are woken. */

import { setTimeout as sleep } from 'node:timers/promises';

import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { cpuUs } from './process-cpu.ts';
import { fixed, machine, markdownTable, median } from './statistics.ts';

const HELP = `npm run bench -- waiting [options]
  --nodes LIST     sizes of the clusters (default 3,5)
  --clients N      blocked clients, spread over the nodes, each on a key of its own (default 1000)
  --timeout N      seconds after which a client's command times out and is sent again (default 0: never)
  --seconds N      how long the processor time is measured (default 5)
  --only LIST      commands, as brpop,xread (default all)
`;

/** Time for the subscriptions to be confirmed, and for the compiler threads to finish. */
const SETTLE_MS = 3_000;

type Words = readonly string[];

interface Kind {
  readonly before?: (key: string) => Words;
  readonly wait: (key: string, seconds: number) => Words;
  readonly wake: (key: string) => Words;
}

const push = (key: string): Words => ['LPUSH', key, 'job'];
const add = (key: string): Words => ['XADD', key, '*', 'job', '1'];

const KINDS: Readonly<Record<string, Kind>> = {
  brpop: { wait: (key, seconds) => ['BRPOP', key, `${seconds}`], wake: push },
  blmove: { wait: (key, seconds) => ['BLMOVE', key, `${key}:active`, 'RIGHT', 'LEFT', `${seconds}`], wake: push },
  blmpop: { wait: (key, seconds) => ['BLMPOP', `${seconds}`, '1', key, 'RIGHT'], wake: push },
  bzpopmin: { wait: (key, seconds) => ['BZPOPMIN', key, `${seconds}`], wake: (key) => ['ZADD', key, '1', 'job'] },
  xread: { wait: (key, seconds) => ['XREAD', 'BLOCK', `${seconds * 1000}`, 'STREAMS', key, '0'], wake: add },
  xreadgroup: {
    before: (key) => ['XGROUP', 'CREATE', key, 'g', '$', 'MKSTREAM'],
    wait: (key, seconds) => ['XREADGROUP', 'GROUP', 'g', 'c', 'BLOCK', `${seconds * 1000}`, 'STREAMS', key, '>'],
    wake: add,
  },
};

interface Shape {
  readonly clients: number;
  readonly timeout: number;
  readonly seconds: number;
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      nodes: { type: 'string', default: '3,5' },
      clients: { type: 'string', default: '1000' },
      timeout: { type: 'string', default: '0' },
      seconds: { type: 'string', default: '5' },
      only: { type: 'string', default: Object.keys(KINDS).join(',') },
    },
  });
  const shape = { clients: Number(values.clients), timeout: Number(values.timeout), seconds: Number(values.seconds) };
  const kinds = Object.entries(KINDS).filter(([name]) => values.only.toLowerCase().split(',').includes(name));
  console.log(`${await machine()}; ${shape.clients} blocked clients, timeout ${shape.timeout} s\n`);
  const lines: string[][] = [];
  for (const nodes of values.nodes.split(',')) {
    const cluster = await startCluster({ nodes: Number(nodes) });
    try {
      lines.push([nodes, 'no clients', await idlePercent(cluster, shape), '', '', '']);
      for (const [name, kind] of kinds)
        lines.push([nodes, name.toUpperCase(), ...(await measure(cluster, name, kind, shape))]);
    } finally {
      await cluster.stop();
    }
  }
  console.log(markdownTable(['nodes', 'blocked in', '% of a core', 'woken after ms, median', 'p99', 'errors'], lines));
  console.log('\nCPU is summed over the nodes. A wake-up is timed from the sending of the write, at another node.');
}

async function idlePercent({ nodes }: ClusterProcess, { seconds }: Shape): Promise<string> {
  const cpu = (): number => nodes.reduce((sum, node) => sum + cpuUs(node.pid), 0);
  await sleep(SETTLE_MS);
  const before = cpu();
  await sleep(seconds * 1000);
  return fixed((cpu() - before) / seconds / 10_000, 1);
}

async function measure(cluster: ClusterProcess, name: string, kind: Kind, shape: Shape): Promise<string[]> {
  const writers = await Promise.all(cluster.nodes.map((node) => RawClient.connect(node)));
  const workers: { key: string; writer: RawClient; wokenAtMs: Promise<number | undefined> }[] = [];
  for (let i = 0; i < shape.clients; i++) {
    const key = `${name}:${i}`;
    const client = await RawClient.connect(cluster.node(i % writers.length));
    if (kind.before !== undefined) await client.call(...kind.before(key));
    const writer = writers[(i + 1) % writers.length] as RawClient;
    workers.push({ key, writer, wokenAtMs: work(client, kind.wait(key, shape.timeout)) });
  }
  const percent = await idlePercent(cluster, shape);
  const delays: number[] = [];
  for (const { key, writer, wokenAtMs } of workers) {
    const startMs = performance.now();
    const isRefused = (await writer.callRaw(...kind.wake(key))).toString().startsWith('-');
    const atMs = isRefused ? undefined : await wokenAtMs;
    if (atMs !== undefined) delays.push(atMs - startMs);
  }
  await Promise.all(writers.map((writer) => writer.close()));
  delays.sort((a, b) => a - b);
  return [
    percent,
    fixed(median(delays), 1),
    fixed(delays[Math.floor(0.99 * delays.length)] ?? 0, 1),
    `${workers.length - delays.length}`,
  ];
}

/** Repeats the command until it gets a job, and returns the time of that. Returns undefined after an error. */
async function work(client: RawClient, words: Words): Promise<number | undefined> {
  for (;;) {
    const reply = String(await client.callRaw(...words).catch(() => '-closed'));
    const nowMs = performance.now();
    if (!reply.startsWith('-') && !reply.includes('job')) continue;
    await client.close();
    return reply.startsWith('-') ? undefined : nowMs;
  }
}
