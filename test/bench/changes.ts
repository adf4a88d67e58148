/** What the change feed adds to a write, and how far a consumer and the archive are behind. */

import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis-5';
import { withKvorum } from '../../src/client/index.ts';
import { archiveField, ArchiverProcess } from '../support/archiver-process.ts';
import { scratch } from '../support/scratch.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { cpuUs } from './process-cpu.ts';
import { measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- changes [options]
  --nodes LIST     sizes of the clusters (default 1,3)
  --writes N       SETs of each kind whose CPU is measured, divided by the number of nodes (default 1200000)
  --rate N         writes a second while the lag is measured (default 5000)
  --seconds N      for which it is measured (default 10)
`;

/** The two clusters are written in turns, so that a busy machine slows both alike. The first turn warms them up. */
const TURNS = 6;
const KEYS = 100_000;
const VALUE = 'v'.repeat(100);
const WARM_UP_SECONDS = 4;

interface Load {
  readonly rate: number;
  readonly seconds: number;
}

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    nodes: { type: 'string', default: '1,3' },
    writes: { type: 'string', default: '1200000' },
    rate: { type: 'string', default: '5000' },
    seconds: { type: 'string', default: '10' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['writes', 'rate', 'seconds']);
  const load = { rate: Number(values.rate), seconds: Number(values.seconds) };
  console.log(`${await machine()}; ${whole(KEYS)} keys with values of ${VALUE.length} bytes\n`);
  const costs: string[][] = [];
  const lags: string[][] = [];
  const archives: string[][] = [];
  for (const nodes of values.nodes.split(',').map(Number)) {
    const start = (): Promise<ClusterProcess> => startNodes({ nodes, flags: ['--request-timeout', '30000'] });
    const [off, on] = [await start(), await start()];
    const writer = new Redis({ host: '127.0.0.1', port: on.node(0).port });
    try {
      await writer.call('KV.POLICY', 'SET', 'user:', 'CHANGES');
      for (const pipeline of [32, 1]) {
        const requests = Math.round(Number(values.writes) / nodes / TURNS / (pipeline === 1 ? 4 : 1));
        let [offUs, onUs] = [0, 0];
        for (let turn = 0; turn < TURNS; turn++) {
          const share = turn === 0 ? 0 : 1 / (TURNS - 1);
          offUs += share * (await costOf(off, requests, pipeline));
          onUs += share * (await costOf(on, requests, pipeline));
        }
        costs.push([String(nodes), String(pipeline), fixed(offUs, 1), fixed(onUs, 1), fixed(onUs / offUs, 2)]);
      }
      lags.push([String(nodes), ...(await feedLag(on, writer, load))]);
      archives.push([String(nodes), ...(await archiveLag(off, load))]);
    } finally {
      writer.disconnect();
      await Promise.all([off.stop(), on.stop()]);
    }
  }
  console.log(markdownTable(['nodes', 'pipeline', 'CPU µs for a SET', 'with the feed on', 'ratio'], costs));
  console.log(`\n${markdownTable(['nodes', 'lag p50, ms', 'p99', 'changes for each write'], lags)}`);
  console.log(
    `\nThe lag is from the time at which a write is due, at ${whole(load.rate)} a second, until a consumer has its value.`,
  );
  console.log(
    `\n${markdownTable(['nodes', 'archive lag p50, s', 'highest', "archiver's share of a core, %"], archives)}`,
  );
  console.log('\nThat is the age of the last moment that can be restored from a directory, at the same rate.');
}

async function costOf(cluster: ClusterProcess, requests: number, pipeline: number): Promise<number> {
  const usedUs = (): number => cluster.nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const beforeUs = usedUs();
  const shape = { requests, valueBytes: VALUE.length, keys: KEYS, clients: 50, pipeline };
  await measureWords(cluster.node(0), shape, ['SET', 'user:__rand_int__', VALUE]);
  // Flushes and compactions are a part of the cost.
  for (let lastUs = beforeUs; usedUs() - lastUs > 20_000 * cluster.nodes.length; await sleep(150)) lastUs = usedUs();
  return (usedUs() - beforeUs) / requests;
}

/** Writes new keys, of which number i is due i / rate seconds after `startMs`. */
export async function writeAtRate(writer: Redis, total: number, rate: number, startMs: number): Promise<void> {
  const replies: Promise<unknown>[] = [];
  for (let sent = 0; sent < total; await sleep(2)) {
    const pipeline = writer.pipeline();
    for (; sent < Math.min(total, ((performance.now() - startMs) * rate) / 1000); sent++)
      pipeline.set(`user:lag:${sent}`, VALUE);
    replies.push(pipeline.exec());
  }
  await Promise.all(replies);
}

async function archiveLag(cluster: ClusterProcess, { rate, seconds }: Load): Promise<string[]> {
  const { port } = cluster.node(0);
  const archiver = new ArchiverProcess(cluster.node(0), [scratch()]);
  const writer = new Redis({ host: '127.0.0.1', port });
  try {
    await archiver.catchUp();
    const writing = writeAtRate(writer, rate * (WARM_UP_SECONDS + seconds), rate, performance.now());
    await sleep(1000 * WARM_UP_SECONDS);
    const usedUs = (): number => cpuUs(archiver.child.pid as number);
    const [beforeUs, endMs] = [usedUs(), performance.now() + 1000 * seconds];
    const lags: number[] = [];
    for (; performance.now() < endMs; await sleep(70)) lags.push(await archiveField(port, 'lag_seconds'));
    const percent = (usedUs() - beforeUs) / seconds / 10_000;
    await writing;
    lags.sort((a, b) => a - b);
    return [fixed(quantile(lags, 0.5), 1), fixed(Math.max(...lags), 1), whole(percent)];
  } finally {
    writer.disconnect();
    await archiver.end();
  }
}

async function feedLag(cluster: ClusterProcess, writer: Redis, { rate, seconds }: Load): Promise<string[]> {
  const reader = withKvorum(new Redis({ host: '127.0.0.1', port: cluster.node(cluster.nodes.length - 1).port }));
  const total = rate * (WARM_UP_SECONDS + seconds);
  const pages = reader.kv.changes({
    prefix: 'user:lag:',
    values: true,
    signal: AbortSignal.timeout(60_000 + 2_000 * seconds),
  });
  await pages.next();
  const startMs = performance.now();
  const writing = writeAtRate(writer, total, rate, startMs);
  const lagsMs = new Map<number, number>();
  let received = 0;
  for await (const { changes } of pages) {
    received += changes.length;
    for (const change of changes) {
      const number = Number('key' in change && change.key.slice('user:lag:'.length));
      if (!lagsMs.has(number)) lagsMs.set(number, performance.now() - startMs - (1000 * number) / rate);
    }
    if (lagsMs.size === total) break;
  }
  await writing;
  reader.disconnect();
  if (lagsMs.size < total) throw new Error(`only ${lagsMs.size} of ${total} writes have arrived`);
  const sorted = [...lagsMs]
    .flatMap(([number, ms]) => (number < rate * WARM_UP_SECONDS ? [] : [ms]))
    .sort((a, b) => a - b);
  return [whole(quantile(sorted, 0.5)), whole(quantile(sorted, 0.99)), fixed(received / total, 2)];
}
