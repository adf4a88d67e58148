/** The commands of filters and sketches on one node, beside a SET and beside Kvrocks. */

import { commandLine } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { type Measured, measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, rate } from './statistics.ts';

const HELP = `npm run bench -- sketches [options]
  --seconds N      length of a measurement, about (default 1)
  --clients N      connections (default 50)
  --pipeline N     commands that each has in flight (default 1)
Items are random, so nearly every addition changes its filter. A dash means that the server lacks the command.
${KVROCKS_HELP}
`;

interface Case {
  readonly name: string;
  readonly setup?: string;
  /** `#` is a random number. */
  readonly command: string;
  /** Kvrocks rewrites a whole layer for each addition, which is not feasible at every size. */
  readonly skipsKvrocks?: true;
}

const CASES: readonly Case[] = [
  { name: 'SET', command: 'SET key:# value' },
  { name: 'BF.ADD, a new filter each time', command: 'BF.ADD filter:# #' },
  { name: 'BF.ADD, growing from 1 kB', setup: 'BF.RESERVE small 0.01 700', command: 'BF.ADD small #' },
  { name: 'BF.ADD, 1 MB', setup: 'BF.RESERVE medium 0.01 725000', command: 'BF.ADD medium #' },
  { name: 'BF.EXISTS, 1 MB', command: 'BF.EXISTS medium #' },
  { name: 'CF.ADD, 1 MB', setup: 'CF.RESERVE cuckoo 1000000', command: 'CF.ADD cuckoo #' },
  { name: 'CMS.INCRBY', setup: 'CMS.INITBYPROB counts 0.001 0.01', command: 'CMS.INCRBY counts # 1' },
  { name: 'TOPK.ADD', setup: 'TOPK.RESERVE top 50 1000 5 0.9', command: 'TOPK.ADD top #' },
  { name: 'TDIGEST.ADD', setup: 'TDIGEST.CREATE digest', command: 'TDIGEST.ADD digest #' },
  { name: 'TDIGEST.QUANTILE', command: 'TDIGEST.QUANTILE digest 0.99' },
  {
    name: 'BF.ADD, 1 GB, nearly empty',
    setup: 'BF.RESERVE large 0.01 725000000',
    command: 'BF.ADD large #',
    skipsKvrocks: true,
  },
];

const WARM_UP_SETS = 50_000;
const FIRST_REQUESTS = 3_000;

type Load = Readonly<Record<'seconds' | 'clients' | 'pipeline', number>>;

async function measureAll(server: ServerProcess, cases: readonly Case[], load: Load): Promise<Map<Case, Measured>> {
  const results = new Map<Case, Measured>();
  const client = await RawClient.connect({ port: server.port });
  try {
    // Otherwise the first case, with which the others are compared, would pay for compiling the server.
    await measureWords(server, { ...load, requests: WARM_UP_SETS, keys: 1e9, valueBytes: 1 }, ['-t', 'set']);
    for (const each of cases) {
      const words = each.command.replaceAll('#', '__rand_int__').split(' ');
      if (each.setup !== undefined) await client.call(...each.setup.split(' '));
      const reply = await client.call(...each.command.replaceAll('#', '1').split(' '));
      if (reply instanceof RespError && reply.message.includes('unknown command')) continue;
      const least = 4 * load.clients * load.pipeline;
      let requests = Math.max(least, FIRST_REQUESTS);
      // The first two runs warm the server up, and find how many requests fill the time.
      for (const nextSeconds of [load.seconds / 2, load.seconds, 0]) {
        const measured = await measureWords(server, { ...load, requests, keys: 1e9, valueBytes: 1 }, words);
        results.set(each, measured);
        requests = Math.max(least, Math.round(Math.min(measured.perSecond, 1e6) * nextSeconds));
      }
    }
  } finally {
    await client.close();
    await server.stop();
  }
  return results;
}

export async function run(args: readonly string[]): Promise<void> {
  const options = {
    seconds: { type: 'string', default: '1' },
    clients: { type: 'string', default: '50' },
    pipeline: { type: 'string', default: '1' },
  } as const;
  const { values } = commandLine(HELP, { args, options }, ['seconds', 'clients', 'pipeline']);
  const load = { seconds: Number(values.seconds), clients: Number(values.clients), pipeline: Number(values.pipeline) };
  const ours = await measureAll(await startKvorum({ flags: ['--appendfsync', 'everysec'] }), CASES, load);
  const shared = CASES.filter(({ skipsKvrocks }) => skipsKvrocks !== true);
  const theirs = hasKvrocks() ? await measureAll(await startKvrocks(), shared, load) : undefined;
  const [set] = ours.values();
  const rows = [...ours].map(([each, { perSecond, cpuUs }]) => {
    const peer = theirs?.get(each);
    const peerText = theirs === undefined || each.skipsKvrocks ? 'not run' : peer ? rate(peer.perSecond) : '-';
    return [each.name, rate(perSecond), peerText, fixed(cpuUs, 1), fixed(cpuUs / (set as Measured).cpuUs, 1)];
  });
  console.log(await machine());
  console.log(markdownTable(['command', 'Kvorum /s', 'Kvrocks /s', 'CPU µs', 'CPU in SETs'], rows));
}
