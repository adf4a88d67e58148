/** A real Redis follows Kvorum: its first copy beside an export, its lag, and what it adds to a write. */

import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { Redis } from 'ioredis-5';
import { lineOf, startFollower, untilConfirmed } from '../migration/psync/support.ts';
import { ask, infoOf } from '../migration/replication-support.ts';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { runProgram } from '../support/redis-process.ts';
import { scratch } from '../support/scratch.ts';
import { KVORUM_MAIN, type ServerProcess } from '../support/server-process.ts';
import { until } from '../support/until.ts';
import { writeAtRate } from './changes.ts';
import { cpuUs } from './process-cpu.ts';
import { fixed, machine, markdownTable, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- followers [options]
  --nodes LIST     sizes of the clusters (default 1,3)
  --keys N         strings of 100 bytes that are copied (default 200000)
  --rate N         writes a second while the lag and the CPU are measured (default 2000)
  --seconds N      for which they are measured, with a follower and without (default 10)
`;

const TIMEOUT_MS = 900_000;
const WARM_UP_SECONDS = 5;
const VALUE = 'v'.repeat(100);

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    nodes: { type: 'string', default: '1,3' },
    keys: { type: 'string', default: '200000' },
    rate: { type: 'string', default: '2000' },
    seconds: { type: 'string', default: '10' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['keys', 'rate', 'seconds']);
  const [keys, rate, seconds] = [Number(values.keys), Number(values.rate), Number(values.seconds)];
  console.log(`${await machine()}; ${whole(keys)} keys; ${whole(rate)} SETs a second\n`);
  const rows: string[][] = [];
  for (const nodes of values.nodes.split(',').map(Number)) {
    const cluster = await startNodes({ nodes, flags: ['--request-timeout', '30000'] });
    const source = cluster.node(0);
    const writer = new Redis({ host: '127.0.0.1', port: source.port });
    let follower: ServerProcess | undefined;
    try {
      await fill(writer, keys);
      const exportSeconds = await timeExport(source);
      const load = { cluster, writer, rate, seconds };
      const aloneUs = await costOfWrites(load, () => sleep(100));
      const startMs = performance.now();
      const at = (follower = await startFollower(source));
      await until('the copy is loaded', async () => (await infoOf(at))['master_link_status'] === 'up', TIMEOUT_MS);
      const copySeconds = (performance.now() - startMs) / 1000;
      const lags: number[] = [];
      const followedUs = await costOfWrites(load, async () => {
        await sleep(93);
        lags.push(Number((await lineOf(source, at))?.['lag_ms']));
      });
      await untilConfirmed(source, at);
      if ((await ask(at, 'DBSIZE')) !== (await ask(source, 'DBSIZE'))) throw new Error('the follower lacks keys');
      lags.sort((a, b) => a - b);
      const times = [exportSeconds, copySeconds].map((each) => fixed(each, 1));
      const lag = [quantile(lags, 0.5), quantile(lags, 1)].map((each) => whole(each));
      rows.push([String(nodes), ...times, ...lag, whole(aloneUs), whole(followedUs)]);
    } finally {
      writer.disconnect();
      await Promise.all([cluster.destroy(), follower?.stop()]);
    }
  }
  const header = [
    'nodes',
    'export, s',
    'first copy, s',
    'lag p50, ms',
    'highest',
    'CPU µs for a SET',
    'with a follower',
  ];
  console.log(markdownTable(header, rows));
}

async function fill(writer: Redis, keys: number): Promise<void> {
  for (let at = 0; at < keys;) {
    const pipeline = writer.pipeline();
    for (const end = Math.min(keys, at + 1_000); at < end; at++) pipeline.set(`key:${at}`, VALUE);
    await pipeline.exec();
  }
}

async function timeExport(source: ServerProcess): Promise<number> {
  const words = [KVORUM_MAIN, 'export', join(scratch(), 'dump.rdb'), '--server', source.address];
  const startMs = performance.now();
  const { code, stderr } = await runProgram(process.execPath, words, { timeoutMs: TIMEOUT_MS });
  if (code !== 0) throw new Error(stderr);
  return (performance.now() - startMs) / 1000;
}

/** Returns the processor time of all nodes for each write. `sample` runs again and again while that is measured. */
async function costOfWrites(
  { cluster, writer, rate, seconds }: { cluster: ClusterProcess; writer: Redis; rate: number; seconds: number },
  sample: () => Promise<unknown>,
): Promise<number> {
  const usedUs = (): number => cluster.nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const writing = writeAtRate(writer, rate * (WARM_UP_SECONDS + seconds), rate, performance.now());
  await sleep(1000 * WARM_UP_SECONDS);
  const [beforeUs, startMs] = [usedUs(), performance.now()];
  while (performance.now() < startMs + 1000 * seconds) await sample();
  const cost = (usedUs() - beforeUs) / ((rate * (performance.now() - startMs)) / 1000);
  await writing;
  return cost;
}
