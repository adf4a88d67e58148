/**
 * `--shards N` beside one process, in CPU per operation. That shows whether throughput can grow with the cores, even on a
 * machine that has too few to show the growth itself.
 */

import { commandLine, refuse } from '../support/command-line.ts';
import { shardProcesses, startMachine } from '../support/machine-process.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { cpuUs } from './process-cpu.ts';
import { measureWords, type Shape } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, ratios } from './statistics.ts';

const HELP = `npm run bench -- shards [options]
  --shards N        shards of the machine (default 2)
  --tests A,B       tests of redis-benchmark (default set,get,incr)
  --pipelines A,B   commands that a connection sends at once (default 1,16)
  --kinds A,B       what is compared with one process (default all): the shards with a cluster or a plain client, and as
                    many separate processes, which shows what it costs only to run side by side
  --clients N       connections for each node process (default 50)
  --requests N      requests of one round without pipelining; five times as many with it (default 100000)
  --rounds N        rounds of each row, after one that warms up (default 3)
  --warm-up N       seconds for which the first row warms up, since each process compiles its own code (default 40)
`;

const TITLES: Readonly<Record<string, string>> = {
  cluster: 'shards, cluster client',
  plain: 'shards, plain client',
  separate: 'separate processes',
};

const KEYS = 100_000;
const VALUE_BYTES = 100;
const PIPELINED_FACTOR = 5;

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    shards: { type: 'string', default: '2' },
    tests: { type: 'string', default: 'set,get,incr' },
    pipelines: { type: 'string', default: '1,16' },
    kinds: { type: 'string', default: 'cluster,plain,separate' },
    clients: { type: 'string', default: '50' },
    requests: { type: 'string', default: '100000' },
    rounds: { type: 'string', default: '3' },
    'warm-up': { type: 'string', default: '40' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, [
    'shards',
    'clients',
    'requests',
    'rounds',
    'warm-up',
  ]);
  const shards = Number(values.shards);
  const kinds = values.kinds.split(',');
  if (shards < 2) refuse('--shards needs at least 2');
  if (!kinds.every((kind) => kind in TITLES)) refuse('--kinds takes cluster, plain and separate');
  console.log(`${await machine()}\n`);
  const servers = [await startKvorum()];
  try {
    servers.push(await startMachine(shards));
    while (kinds.includes('separate') && servers.length < 2 + shards) servers.push(await startKvorum());
    const [single, sharded, ...separate] = servers as [ServerProcess, ServerProcess, ...ServerProcess[]];
    const lines: string[][] = [];
    const warmAtMs = performance.now() + 1_000 * Number(values['warm-up']);
    for (const test of values.tests.split(',')) {
      for (const pipeline of values.pipelines.split(',').map(Number)) {
        const requests = Number(values.requests) * (pipeline > 1 ? PIPELINED_FACTOR : 1);
        const shape = { pipeline, requests, clients: Number(values.clients), keys: KEYS, valueBytes: VALUE_BYTES };
        // All sides have the same number of keys. With --cluster, each shard gets keys of its own.
        const keys = Math.round(KEYS / shards);
        const clients = shards * shape.clients;
        const side = (kind: string) => async (): Promise<number> => {
          if (kind === 'plain') return cpuPerRequest(sharded, { ...shape, clients }, ['-t', test]);
          if (kind === 'cluster') return cpuPerRequest(sharded, { ...shape, clients, keys }, ['-t', test, '--cluster']);
          const part = { ...shape, keys, requests: Math.round(requests / shards) };
          return median(await Promise.all(separate.map((server) => cpuPerRequest(server, part, ['-t', test]))));
        };
        const sides = [() => cpuPerRequest(single, shape, ['-t', test]), ...kinds.map(side)];
        while (performance.now() < warmAtMs) await inTicks(sides, 0);
        const [alone = [], ...others] = await inTicks(sides, Number(values.rounds));
        const cells = others.flatMap((figures) => [
          fixed(median(figures), 2),
          fixed(median(ratios(figures, alone)), 2),
        ]);
        lines.push([`${test.toUpperCase()} P${pipeline}`, fixed(median(alone), 2), ...cells]);
      }
    }
    const columns = kinds.flatMap((kind) => [`${shards} ${TITLES[kind]}`, '×']);
    console.log(markdownTable(['CPU µs/op', 'one process', ...columns], lines));
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
}

/** Returns the figures of each side. The sides take turns, so that a change in the machine's speed hits them alike. */
async function inTicks(sides: readonly (() => Promise<number>)[], rounds: number): Promise<number[][]> {
  const figures = sides.map((): number[] => []);
  for (let round = 0; round <= rounds; round++) {
    for (const [at, side] of sides.entries()) {
      const figure = await side();
      if (round > 0) figures[at]?.push(figure);
    }
  }
  return figures;
}

/** The CPU of all processes of the server, including a supervisor. */
async function cpuPerRequest(server: ServerProcess, shape: Shape, words: readonly string[]): Promise<number> {
  const pids = [server.pid, ...shardProcesses(server).values()];
  const total = (): number => pids.reduce((sum, pid) => sum + cpuUs(pid), 0);
  const before = total();
  await measureWords(server, shape, words);
  return (total() - before) / shape.requests;
}
