/**
 * What keeping the hash trees costs a SET at three nodes. It is timed inside the nodes (trees-main.ts), beside all their CPU in the
 * same round: two rounds, one with trees and one without, differ by far more than that.
 */

import { setTimeout as sleep } from 'node:timers/promises';
import { fileURLToPath } from 'node:url';

import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import type { ServerProcess } from '../support/server-process.ts';
import { cpuUs } from './process-cpu.ts';
import { type Load, measure } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median } from './statistics.ts';

const HELP = `npm run bench -- trees [options]
  --rounds N       rounds of each row (default 5)
  --requests N     SETs of one round (default 50000)
`;

const MAIN = fileURLToPath(new URL('trees-main.js', import.meta.url));
const KEYS = 100_000;
/** For the last replica's writes, and for what the nodes print. */
const PAUSE_MS = 200;

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: { rounds: { type: 'string', default: '5' }, requests: { type: 'string', default: '50000' } },
  });
  const load = {
    workload: 'set',
    clients: 50,
    keys: KEYS,
    valueBytes: 100,
    requests: Number(values.requests),
  } as const;
  console.log(`${await machine()}\n`);
  const cluster = await startCluster({ nodes: 3, flags: ['--appendfsync', 'everysec'], main: MAIN });
  try {
    await round(cluster.nodes, { ...load, pipeline: 16, requests: 3 * KEYS });
    const lines: string[][] = [];
    for (const pipeline of [1, 16]) {
      const rounds: number[][] = [];
      for (let i = 0; i < Number(values.rounds); i++) rounds.push(await round(cluster.nodes, { ...load, pipeline }));
      const medians = [0, 1, 2, 3].map((column) => median(rounds.map((figures) => figures[column] as number)));
      lines.push([`SET P${pipeline}`, ...medians.map((figure) => fixed(figure, 2))]);
    }
    console.log(markdownTable(['row', 'writes timed/op', 'CPU µs/op, all nodes', 'of it trees', '%'], lines));
  } finally {
    await cluster.stop();
  }
}

/** The figures of one line of the table. */
async function round(nodes: readonly ServerProcess[], load: Load): Promise<number[]> {
  const total = (of: (node: ServerProcess) => number): number => nodes.reduce((sum, node) => sum + of(node), 0);
  const before = total(({ pid }) => cpuUs(pid));
  await measure(nodes[0] as ServerProcess, load);
  await sleep(PAUSE_MS);
  const usedUs = total(({ pid }) => cpuUs(pid)) - before;
  for (const { pid } of nodes) process.kill(pid, 'SIGUSR2');
  await sleep(PAUSE_MS);
  const told = (field: number): number =>
    total(({ output }) => Number([...output.matchAll(/^trees: (\S+) (\S+)$/gm)].at(-1)?.[field]));
  const { requests } = load;
  return [told(1) / requests, usedUs / requests, told(2) / requests, (100 * told(2)) / usedUs];
}
