/** What it costs that pipelined commands take effect in order: `cluster-pipeline-order all` and `slot` in turns, on the same nodes. */

import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { measureAll } from './cluster.ts';
import type { Load, Measured } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, rate } from './statistics.ts';

const HELP = `npm run bench -- order [options]
  --nodes LIST     sizes of the clusters (default 3,5)
  --rounds N       rounds of each row, after one in which the nodes warm up (default 3)
  --requests N     operations of one round (default 60000)
  --clients N      connections, spread over the nodes (default 50)
  --pipeline N     commands in a pipeline (default 16)
  --keys N         size of the key space (default 100000)
`;

const ORDERS = ['all', 'slot'] as const;
const VALUE_BYTES = 100;

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      nodes: { type: 'string', default: '3,5' },
      rounds: { type: 'string', default: '3' },
      requests: { type: 'string', default: '60000' },
      clients: { type: 'string', default: '50' },
      pipeline: { type: 'string', default: '16' },
      keys: { type: 'string', default: '100000' },
    },
  });
  const shape = {
    requests: Number(values.requests),
    clients: Number(values.clients),
    pipeline: Number(values.pipeline),
    keys: Number(values.keys),
    valueBytes: VALUE_BYTES,
  };
  console.log(`${await machine()}; ${shape.clients} clients, ${shape.keys} keys, ${VALUE_BYTES}-byte values\n`);
  const lines: string[][] = [];
  for (const nodes of values.nodes.split(',')) {
    const cluster = await startCluster({ nodes: Number(nodes) });
    try {
      for (const workload of ['set', 'get'] as const) {
        const cells = await compare(cluster, { ...shape, workload }, Number(values.rounds));
        lines.push([`${nodes} nodes, ${workload.toUpperCase()} P${shape.pipeline}`, ...cells]);
      }
    } finally {
      await cluster.stop();
    }
  }
  console.log(markdownTable(['', 'op/s, all / slot', 'ratio', 'CPU µs/op, all / slot', 'ratio'], lines));
  console.log('\nMedians of interleaved rounds; CPU is summed over the nodes.');
}

async function compare(cluster: ClusterProcess, load: Load, rounds: number): Promise<string[]> {
  const samples = { all: [] as Measured[], slot: [] as Measured[] };
  for (let round = 0; round <= rounds; round++) {
    for (const order of ORDERS) {
      await setOrder(cluster, order);
      const measured = await measureAll({ asked: cluster.nodes, servers: cluster.nodes }, load);
      if (round > 0) samples[order].push(measured);
    }
  }
  const cellsOf = (field: keyof Measured, text: (value: number) => string): string[] => {
    const [all = 0, slot = 0] = ORDERS.map((order) => median(samples[order].map((sample) => sample[field])));
    return [`${text(all)} / ${text(slot)}`, fixed(all / slot, 2)];
  };
  return [...cellsOf('perSecond', rate), ...cellsOf('cpuUs', (us) => fixed(us, 1))];
}

async function setOrder({ nodes }: ClusterProcess, order: string): Promise<void> {
  for (const node of nodes) {
    const client = await RawClient.connect(node);
    const reply = await client.callRaw('CONFIG', 'SET', 'cluster-pipeline-order', order);
    await client.close();
    if (reply.toString() !== '+OK\r\n') throw new Error(`CONFIG SET failed: ${reply.toString()}`);
  }
}
