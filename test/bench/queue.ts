/**
 * A job queue: BullMQ adds jobs, 50 at a time, and then works them off with 50 workers. At redis-server without and with a log, one node, and clusters with
 * and without a hash tag; they take turns, round by round, and medians are printed.
 */

import { Queue, Worker } from 'bullmq';
import { startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { startRedis } from '../support/redis-process.ts';
import { startKvorum } from '../support/server-process.ts';
import { startReference } from './reference.ts';
import { fixed, machine, markdownTable, median, rate, ratios } from './statistics.ts';

const HELP = `npm run bench -- queue [options]
  --jobs N         jobs of one round (default 5000)
  --nodes LIST     sizes of the clusters, as 3,4,5,7 (default 3)
  --rounds N       rounds that count (default 5)
  --warm N         rounds before them, in which the nodes' code is compiled (default 1)
  --beside MAIN    beside another Kvorum, by the path of its main.js, instead of redis-server
`;

const CLIENTS = 50;

interface Rates {
  readonly added: number;
  readonly worked: number;
}

interface Contender {
  readonly name: string;
  /** BullMQ's prefix of all keys. */
  readonly prefix: string;
  readonly port: number;
}

async function measure(port: number, prefix: string, name: string, jobs: number): Promise<Rates> {
  const options = { connection: { host: '127.0.0.1', port, maxRetriesPerRequest: null }, prefix };
  const queue = new Queue(name, options);
  let left = jobs;
  const add = async (): Promise<void> => {
    while (left-- > 0) await queue.add('job', { left }, { removeOnComplete: true });
  };
  const beganMs = performance.now();
  await Promise.all(Array.from({ length: CLIENTS }, add));
  const addedMs = performance.now();
  const worker = new Worker(name, () => Promise.resolve(), { ...options, concurrency: CLIENTS });
  let done = 0;
  await new Promise<void>((resolve, reject) => {
    worker.on('error', reject).on('completed', () => {
      if (++done === jobs) resolve();
    });
  });
  const workedMs = performance.now();
  await worker.close();
  await queue.close();
  return { added: (1000 * jobs) / (addedMs - beganMs), worked: (1000 * jobs) / (workedMs - addedMs) };
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      jobs: { type: 'string', default: '5000' },
      nodes: { type: 'string', default: '3' },
      rounds: { type: 'string', default: '5' },
      warm: { type: 'string', default: '1' },
      beside: { type: 'string' },
    },
  });
  const started: { stop(): Promise<unknown> }[] = [];
  const kept = <T extends (typeof started)[number]>(server: T): T => {
    started.push(server);
    return server;
  };
  console.log(`${await machine()}; ${values.jobs} jobs, ${values.rounds} rounds\n`);
  try {
    const kvorums = async (label: string, main?: string): Promise<Contender[]> => {
      const all = [{ name: `${label}one node`, prefix: 'bull', port: kept(await startKvorum({ main })).port }];
      for (const nodes of values.nodes.split(',').map(Number)) {
        const { port } = kept(await startCluster({ nodes, main })).node(0);
        all.push({ name: `${label}${nodes} nodes`, prefix: 'bull', port });
        all.push({ name: `${label}${nodes} nodes, one hash tag`, prefix: '{b}', port });
      }
      return all;
    };
    const redises = async (): Promise<Contender[]> => [
      { name: 'redis-server', prefix: 'bull', port: kept(await startRedis()).port },
      { name: 'with a log', prefix: 'bull', port: kept(await startReference(['--appendfsync', 'everysec'])).port },
    ];
    const { beside } = values;
    const references = beside === undefined ? await redises() : await kvorums('other: ', beside);
    const contenders = [...references, ...(await kvorums(''))];
    const referenceOf = (i: number): number => (beside === undefined ? 0 : i % references.length);
    const samples = contenders.map((): Rates[] => []);
    for (let round = -Number(values.warm); round < Number(values.rounds); round++) {
      for (const [i, { name, port, prefix }] of contenders.entries()) {
        const rates = await measure(port, prefix, `q${round}`, Number(values.jobs)).catch((cause: unknown) => {
          throw new Error(`a job failed at "${name}"`, { cause });
        });
        if (round >= 0) samples[i]?.push(rates);
      }
    }
    const rowOf = (field: keyof Rates): string[] => {
      const all = samples.map((each) => each.map((rates) => rates[field]));
      const ratioOf = (each: number[], i: number): string => fixed(median(ratios(each, all[referenceOf(i)] ?? [])), 2);
      return [field, ...all.map((each, i) => `${rate(median(each))}, ${ratioOf(each, i)}`)];
    };
    const header = [
      `jobs a second, ratio to ${beside === undefined ? 'Redis' : 'the other'}`,
      ...contenders.map(({ name }) => name),
    ];
    console.log(markdownTable(header, [rowOf('added'), rowOf('worked')]));
  } finally {
    await Promise.all(started.map((server) => server.stop()));
  }
}
