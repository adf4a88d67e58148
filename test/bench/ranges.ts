/** What ranges in an ordered prefix cost as the keys grow tenfold, and what the order adds to a new key. */

import assert from 'node:assert/strict';
import { setTimeout as sleep } from 'node:timers/promises';
import { type ClusterProcess, startNodes } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { must } from '../../src/util/assert.ts';
import { cpuUs } from './process-cpu.ts';
import { measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, quantile, ratios, whole } from './statistics.ts';

const HELP = `npm run bench -- ranges [options]
  --nodes LIST     sizes of the clusters (default 1,3)
  --keys N         keys in the end, divided by the number of nodes; ranges are also timed at a tenth (default 1000000)
  --bytes N        size of a value (default 100)
  --rounds N       fills with and without the policy, in turns and on new nodes (default 2)
  --requests N     timed requests of each kind (default 1000)
`;

/** redis-benchmark draws the numbers in its keys from this many, so nearly every SET creates a key. */
const KEY_NUMBERS = 2_000_000_000;

/** Without the order, a request reads every slot or every key. */
const UNORDERED_REQUESTS = 1;

interface Options {
  readonly nodes: number;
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
      rounds: { type: 'string', default: '2' },
      requests: { type: 'string', default: '1000' },
    },
  });
  console.log(`${await machine()}; ${values.bytes}-byte values\n`);
  const reads: string[][] = [];
  const writes: string[][] = [];
  for (const nodes of values.nodes.split(',').map(Number)) {
    const shape = { nodes, keys: Number(values.keys) / nodes, bytes: Number(values.bytes) };
    const plain: number[] = [];
    const ordered: number[] = [];
    for (let round = 0; round < Number(values.rounds); round++) {
      plain.push(await measure({ ...shape, requests: round === 0 ? UNORDERED_REQUESTS : 0 }, false, reads));
      ordered.push(await measure({ ...shape, requests: round === 0 ? Number(values.requests) : 0 }, true, reads));
    }
    writes.push([String(nodes), ...[plain, ordered, ratios(ordered, plain)].map((all) => fixed(median(all), 2))]);
  }
  console.log(markdownTable(['nodes', 'keys', 'ordered', 'LIMIT 10', 'REV', 'WITHVALUES', 'KEYS'], reads));
  console.log('\nMilliseconds at one client, median / p99. The pattern of KEYS matches at most about ten keys.\n');
  console.log(markdownTable(['nodes', 'CPU µs for a new key', 'in an ordered prefix', 'ratio'], writes));
  console.log('\nPipelined SETs in random order; CPU is summed over all threads and nodes.');
}

/** Fills new nodes, and adds their latencies to `lines`. Returns the CPU time of a new key after the first tenth. */
async function measure(options: Options, isOrdered: boolean, lines: string[][]): Promise<number> {
  const cluster = await startNodes({ nodes: options.nodes });
  try {
    const client = await RawClient.connect(must(cluster.nodes[0], 'a node'));
    if (isOrdered) assert.equal(String(await client.call('KV.POLICY', 'SET', 'user:', 'ORDERED')), 'OK');
    let usPerKey = 0;
    for (const share of [0.1, 0.9]) {
      usPerKey = await fill(cluster, Math.round(share * options.keys), options.bytes);
      if (options.requests === 0) continue;
      const keys = Number(await client.call('DBSIZE'));
      const cells = await latencies(client, keys, options.requests);
      lines.push([String(options.nodes), whole(keys), isOrdered ? 'yes' : 'no', ...cells]);
    }
    await client.close();
    return usPerKey;
  } finally {
    await cluster.stop();
  }
}

async function fill({ nodes }: ClusterProcess, requests: number, valueBytes: number): Promise<number> {
  const usedUs = (): number => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const beforeUs = usedUs();
  const shape = { requests, valueBytes, keys: KEY_NUMBERS, clients: 16, pipeline: 32 };
  await measureWords(must(nodes[0], 'a node'), shape, ['SET', 'user:__rand_int__', 'v'.repeat(valueBytes)]);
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
