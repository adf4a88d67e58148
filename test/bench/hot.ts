/** Commands on one key that all clients share: on one node beside redis-server, and at three nodes beside a SET. */

import { commandLine } from '../support/command-line.ts';
import { startCluster } from '../support/cluster-process.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import type { Measured, Shape } from './redis-benchmark.ts';
import { BESIDE_HELP, referenceText, startReference } from './reference.ts';
import { fixed, machine, markdownTable, median, rate, ratios } from './statistics.ts';
import { HOT_LINES, type Line } from './types-lines.ts';
import { measureLine, prepare } from './types.ts';

const HELP = `npm run bench -- hot [options]
  --nodes LIST     1: one node beside redis-server; 3: three nodes, beside their own SET (default 1,3)
  --rounds N       rounds of each command, after one in which the nodes warm up (default 2)
  --requests N     operations of one round on one node; a cluster gets a fifth of them (default 100000)
  --clients N      connections (default 50)
  --pipeline N     commands in a pipeline (default 16)
  --only LIST      commands, as lpush,spop (default all)
${BESIDE_HELP}
`;

const FLAGS = ['--appendfsync', 'everysec'];

/** SET spreads over this many keys, and the other commands over as many members. */
const KEYS = 100_000;

const SET: Line = { name: 'SET, many keys', words: ['SET', 'key:__rand_int__', 'xxx'] };

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      nodes: { type: 'string', default: '1,3' },
      rounds: { type: 'string', default: '2' },
      requests: { type: 'string', default: '100000' },
      clients: { type: 'string', default: '50' },
      pipeline: { type: 'string', default: '16' },
      only: { type: 'string' },
      beside: { type: 'string' },
    },
  });
  const only = values.only?.toUpperCase().split(',');
  const lines = [SET, ...HOT_LINES.filter(({ name }) => only?.includes(name) ?? true)];
  const shape = {
    clients: Number(values.clients),
    pipeline: Number(values.pipeline),
    requests: Number(values.requests),
    keys: KEYS,
    valueBytes: 3,
  };
  const rounds = Number(values.rounds);
  console.log(`${await machine()}; ${referenceText(values.beside)}; ${shape.clients} clients, P${shape.pipeline}`);
  for (const nodes of values.nodes.split(',').map(Number)) {
    const table = nodes === 1 ? oneNode(lines, shape, rounds, values.beside) : cluster(nodes, lines, shape, rounds);
    console.log(`\n${await table}`);
  }
}

async function oneNode(lines: readonly Line[], shape: Shape, rounds: number, beside?: string): Promise<string> {
  const servers: ServerProcess[] = [];
  try {
    servers.push(await startReference(FLAGS, beside));
    servers.push(await startKvorum({ flags: FLAGS }));
    const rows: string[][] = [];
    for (const line of lines) {
      const [redis = [], kvorum = []] = await sample(
        servers.map((server) => [server]),
        line,
        shape,
        rounds,
      );
      const both = (field: keyof Measured, text: (value: number) => string): string =>
        `${text(median(of(redis, field)))} / ${text(median(of(kvorum, field)))}`;
      const ratio = median(ratios(of(kvorum, 'perSecond'), of(redis, 'perSecond')));
      rows.push([line.name, both('perSecond', rate), fixed(ratio, 2), both('p99Ms', tenths), both('cpuUs', tenths)]);
    }
    return markdownTable(['one node', 'op/s, redis / kvorum', 'ratio', 'p99 ms', 'CPU µs/op'], rows);
  } finally {
    await Promise.all(servers.map((server) => server.stop()));
  }
}

async function cluster(nodes: number, lines: readonly Line[], shape: Shape, rounds: number): Promise<string> {
  const started = await startCluster({ nodes, flags: FLAGS });
  try {
    const rows: string[][] = [];
    let setUs = 0;
    for (const line of lines) {
      // The first line also has to warm up the code that all commands share.
      const requests = line === SET ? shape.requests : Math.ceil(shape.requests / 5);
      const [samples = []] = await sample([started.nodes], line, { ...shape, requests }, rounds);
      const [perSecond, p99Ms, cpuUs] = (['perSecond', 'p99Ms', 'cpuUs'] as const).map((field) =>
        median(of(samples, field)),
      ) as [number, number, number];
      if (line === SET) setUs = cpuUs;
      rows.push([line.name, rate(perSecond), tenths(p99Ms), tenths(cpuUs), tenths(cpuUs / setUs)]);
    }
    return markdownTable([`${nodes} nodes`, 'op/s', 'p99 ms', 'CPU µs/op, all nodes', 'times a SET'], rows);
  } finally {
    await started.stop();
  }
}

/** Measures the groups of servers in turns. Returns the measurements of each group, without the first round. */
async function sample(
  groups: readonly ServerProcess[][],
  line: Line,
  shape: Shape,
  rounds: number,
): Promise<Measured[][]> {
  const samples = groups.map((): Measured[] => []);
  for (let round = 0; round <= rounds; round++) {
    for (const [i, servers] of groups.entries()) {
      // redis-benchmark fills its last pipelines, and a pop must not find the collection empty.
      await prepare({ asked: servers }, line.before?.(shape.requests + 2 * shape.clients * shape.pipeline) ?? []);
      const measured = await measureLine({ asked: servers, servers }, line, shape);
      if (round > 0) samples[i]?.push(measured);
    }
  }
  return samples;
}

function of(samples: readonly Measured[], field: keyof Measured): number[] {
  return samples.map((one) => one[field]);
}

function tenths(value: number): string {
  return fixed(value, 1);
}
