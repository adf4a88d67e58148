/** Time series on one node, beside a SET and beside Kvrocks, and the size of a sample. */

import assert from 'node:assert/strict';
import { Prng } from '../sim/prng.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { type Measured, measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, rate } from './statistics.ts';

const HELP = `npm run bench -- series [options]
  --seconds N      length of a measurement, about (default 1)
  --clients N      connections (default 50)
  --pipeline N     commands that each has in flight (default 1)
There are 1,000 series with labels, and three of 100,000 samples. A size is that of TS.INFO, before the engine compresses it.
A dash means that this release of Kvrocks has no time series.
${KVROCKS_HELP}
`;

const SERIES = 1_000;
const SAMPLES = 100_000;

/** `#` is a random number below SERIES. */
const CASES = {
  SET: 'SET key:# #',
  'TS.ADD': 'TS.ADD s:# * 1.#',
  'TS.GET': 'TS.GET s:#',
  'TS.RANGE, 100 samples': 'TS.RANGE gauge 5000000 5099000',
  'TS.RANGE, 10 averages of 1,000': 'TS.RANGE gauge 5000000 14999000 AGGREGATION avg 1000000',
  'TS.MGET, 10 series': 'TS.MGET FILTER group=7',
  'TS.MREVRANGE, 10 samples of 10 series': 'TS.MREVRANGE - + COUNT 10 FILTER group=7',
};

/** Each gives the next value of a series that has a sample every second. */
const SHAPES: Readonly<Record<string, (last: number, random: Prng) => number>> = {
  gauge: (last, random) => (Math.round(10 * last) + random.below(7) - 3) / 10,
  counter: (last, random) => last + random.below(10),
  noise: (_last, random) => random.next(),
};

type Load = Readonly<Record<'seconds' | 'clients' | 'pipeline', number>>;

async function fill(client: RawClient): Promise<void> {
  const send = async (...words: readonly Word[]): Promise<void> => {
    assert.ifError([await client.call(...words)].flat().find((reply) => reply instanceof RespError));
  };
  for (let i = 0; i < SERIES; i++)
    await send('TS.CREATE', `s:${String(i).padStart(12, '0')}`, 'DUPLICATE_POLICY', 'LAST', 'LABELS', 'group', i % 100);
  const random = new Prng(1);
  for (const [key, next] of Object.entries(SHAPES)) {
    await send('TS.CREATE', key);
    let [time, value] = [0, 200];
    const sample = (): Word[] => [key, (time += 1000), (value = next(value, random))];
    for (let n = 0; n < SAMPLES; n += 1000) await send('TS.MADD', ...Array.from({ length: 1000 }, sample).flat());
  }
}

async function measure(server: ServerProcess, command: string, load: Load): Promise<Measured> {
  const words = command.replaceAll('#', '__rand_int__').split(' ');
  const once = (wanted: number): Promise<Measured> => {
    const requests = Math.max(4 * load.clients * load.pipeline, Math.round(wanted));
    return measureWords(server, { ...load, requests, keys: SERIES, valueBytes: 1 }, words);
  };
  // The earlier runs warm the server up, and find how many requests fill the time.
  let measured = await once(0);
  for (const share of [0.25, 0.25, 1]) measured = await once(Math.min(measured.perSecond, 1e6) * load.seconds * share);
  return measured;
}

async function measureAll(server: ServerProcess, load: Load): Promise<{ rates: Measured[]; sizes: string[][] }> {
  const client = await RawClient.connect({ port: server.port });
  try {
    if ((await client.callRaw('TS.GET', 'gauge')).includes('unknown command'))
      return { rates: [await measure(server, CASES.SET, load)], sizes: [] };
    await fill(client);
    // Otherwise the first case would pay for compiling the code that all share.
    for (const command of [CASES.SET, CASES['TS.ADD']]) await measure(server, command, load);
    const rates: Measured[] = [];
    for (const command of Object.values(CASES)) rates.push(await measure(server, command, load));
    const sizes: string[][] = [];
    for (const key of Object.keys(SHAPES)) {
      const bytes = /memoryUsage\r\n:(\d+)/.exec(String(await client.callRaw('TS.INFO', key)))?.[1];
      sizes.push([key, fixed(Number(bytes) / SAMPLES, 2)]);
    }
    return { rates, sizes };
  } finally {
    await client.close();
    await server.stop();
  }
}

export async function run(args: readonly string[]): Promise<void> {
  const options = {
    seconds: { type: 'string', default: '1' },
    clients: { type: 'string', default: '50' },
    pipeline: { type: 'string', default: '1' },
  } as const;
  const { values } = commandLine(HELP, { args, options }, ['seconds', 'clients', 'pipeline']);
  const load = { seconds: Number(values.seconds), clients: Number(values.clients), pipeline: Number(values.pipeline) };
  const ours = await measureAll(await startKvorum({ flags: ['--appendfsync', 'everysec'] }), load);
  const theirs = hasKvrocks() ? await measureAll(await startKvrocks(), load) : undefined;
  const rows = Object.keys(CASES).map((name, i) => {
    const { perSecond, cpuUs } = ours.rates[i] as Measured;
    const peer = theirs?.rates[i];
    const inSets = cpuUs / (ours.rates[0] as Measured).cpuUs;
    return [
      name,
      rate(perSecond),
      peer ? rate(peer.perSecond) : theirs ? '-' : 'not run',
      fixed(cpuUs, 1),
      fixed(inSets, 1),
    ];
  });
  console.log(await machine());
  console.log(markdownTable(['command', 'Kvorum /s', 'Kvrocks /s', 'CPU µs', 'CPU in SETs'], rows));
  console.log(markdownTable(['values', 'bytes of a sample in Kvorum'], ours.sizes));
}
