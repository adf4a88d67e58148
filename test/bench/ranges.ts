/** What ranges in an ordered prefix cost as the keys grow tenfold, and what the order adds to a new key. */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { must } from '../../src/util/assert.ts';
import { cpuUs } from './process-cpu.ts';
import { measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- ranges [options]
  --nodes LIST     sizes of the clusters (default 1,3)
  --keys N         keys in the end, divided by the number of nodes; ranges are also timed at a tenth (default 1000000)
  --bytes N        size of a value (default 100)
  --requests N     timed requests of each kind (default 1000)
`;

/** redis-benchmark draws the numbers in its keys from this many, so nearly every SET creates a key. */
const KEY_NUMBERS = 2_000_000_000;

/** Without the order, a request reads every slot or every key. */
const UNORDERED_REQUESTS = 1;

/** The two clusters are filled in turns, so that a busy machine slows both alike. The first part warms them up. */
const PARTS = 10;

interface Options {
  readonly keys: number;
  readonly bytes: number;
  readonly requests: number;
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      nodes: { type: 'string', default: '1,3' },
      keys: { type: 'string', default: '1000000' },
      bytes: { type: 'string', default: '100' },
      requests: { type: 'string', default: '1000' },
    },
  });
  console.log(`${await machine()}; ${values.bytes}-byte values\n`);
  const reads: string[][] = [];
  const writes: string[][] = [];
  for (const nodes of values.nodes.split(',').map(Number)) {
    const options = {
      keys: Number(values.keys) / nodes,
      bytes: Number(values.bytes),
      requests: Number(values.requests),
    };
    const clusters: ClusterProcess[] = [];
    try {
      while (clusters.length < 2) clusters.push(await startNodes({ nodes, flags: ['--request-timeout', '30000'] }));
      const [plainUs = 0, orderedUs = 0] = await compare(clusters, options, reads);
      writes.push([String(nodes), fixed(plainUs, 1), fixed(orderedUs, 1), fixed(orderedUs / plainUs, 2)]);
    } finally {
      await Promise.all(clusters.map((cluster) => cluster.stop()));
    }
  }
  console.log(markdownTable(['nodes', 'keys', 'ordered', 'LIMIT 10', 'REV', 'WITHVALUES', 'KEYS'], reads));
  console.log('\nMilliseconds at one client, median / p99. The pattern of KEYS matches at most about ten keys.\n');
  console.log(markdownTable(['nodes', 'CPU µs for a new key', 'in an ordered prefix', 'ratio'], writes));
  console.log('\nPipelined SETs in random order; CPU is summed over all threads and nodes.');
}

/** Orders the keys of the second cluster, and adds the latencies of both to `lines`. Returns their CPU for a new key. */
async function compare(clusters: readonly ClusterProcess[], options: Options, lines: string[][]): Promise<number[]> {
  const clients = await Promise.all(clusters.map((cluster) => RawClient.connect(cluster.node(0))));
  assert.equal(String(await clients[1]?.callRaw('KV.POLICY', 'SET', 'user:', 'ORDERED')), '+OK\r\n');
  const requests = Math.round(options.keys / PARTS);
  const usPerKey = clusters.map(() => 0);
  for (let part = 1; part <= PARTS; part++) {
    for (const [i, cluster] of clusters.entries()) {
      const us = await fill(cluster, part, requests, options.bytes);
      if (part > 1) usPerKey[i] = (usPerKey[i] ?? 0) + us / (PARTS - 1);
      if (part > 1 && part < PARTS) continue;
      const client = must(clients[i], 'a client');
      const keys = Number(await client.call('DBSIZE'));
      const cells = await latencies(client, keys, i === 1 ? options.requests : UNORDERED_REQUESTS);
      lines.push([String(cluster.nodes.length), whole(keys), i === 1 ? 'yes' : 'no', ...cells]);
    }
  }
  await Promise.all(clients.map((client) => client.close()));
  return usPerKey;
}

async function fill({ nodes }: ClusterProcess, part: number, requests: number, valueBytes: number): Promise<number> {
  const usedUs = (): number => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const beforeUs = usedUs();
  const shape = { requests, valueBytes, keys: KEY_NUMBERS, clients: 16, pipeline: 32 };
  // Two runs of redis-benchmark may draw the same numbers, so each part has its own suffix.
  await measureWords(must(nodes[0], 'a node'), shape, ['SET', `user:__rand_int__:${part}`, 'v'.repeat(valueBytes)]);
  // Flushes and compactions are a part of the cost, so wait until the nodes are nearly idle.
  for (let lastUs = beforeUs; usedUs() - lastUs > 20_000 * nodes.length; await sleep(250)) lastUs = usedUs();
  return (usedUs() - beforeUs) / requests;
}

async function latencies(client: RawClient, keys: number, requests: number): Promise<string[]> {
  const digits = Math.floor(Math.log10((11 * KEY_NUMBERS) / keys));
  const kinds = [
    { length: 10, words: (key: string) => ['KV.RANGE', `[${key}`, '(user;', 'LIMIT', '10'] },
    { length: 10, words: (key: string) => ['KV.RANGE', '[user:', `[${key}`, 'LIMIT', '10', 'REV'] },
    { length: 20, words: (key: string) => ['KV.RANGE', `[${key}`, '(user;', 'LIMIT', '10', 'WITHVALUES'] },
    { length: undefined, words: (key: string) => ['KEYS', `${key.slice(0, -digits)}*`] },
  ];
  const cells: string[] = [];
  for (const { length, words } of kinds) {
    const times: number[] = [];
    // The requests before the timed ones warm the code up.
    for (let i = -Math.floor(requests / 2); i < requests; i++) {
      const number = Math.floor(KEY_NUMBERS * (0.1 + 0.8 * Math.random()));
      const beganMs = performance.now();
      const reply = await client.call(...words(`user:${String(number).padStart(12, '0')}`));
      if (i >= 0) times.push(performance.now() - beganMs);
      assert.ok(Array.isArray(reply) && reply.length === (length ?? reply.length), 'the reply has the wrong length');
    }
    times.sort((a, b) => a - b);
    cells.push(
      requests === 1 ? whole(median(times)) : `${fixed(median(times), 2)} / ${fixed(quantile(times, 0.99), 2)}`,
    );
  }
  return cells;
}
