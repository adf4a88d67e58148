/**
 * Transactions in clusters of several sizes beside the real redis-server, and beside another Kvorum if one is named: on rows that all clients
 * share, and on rows that they do not. The servers take turns, round by round; medians are printed.
 */

import { commandLine } from '../support/command-line.ts';
import { startCluster } from '../support/cluster-process.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import type { ServerProcess } from '../support/server-process.ts';
import type { Measured } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, rate } from './statistics.ts';
import { measureTransactions } from './transaction-load.ts';

const HELP = `npm run bench -- transactions [options]
  --beside PATH    main.js of another Kvorum, which is measured too
  --nodes LIST     sizes of the clusters, as 3,4,5,7 (default 3)
  --rounds N       rounds of each line (default 3)
  --requests N     transactions of one round; a tenth of that for a client alone (default 5000)
  --seconds N      rounds of so many seconds instead: a fast server then gets as much time to warm up as a slow one
  --clients N      connections, spread over the nodes (default 50)
  --only LIST      lines, as multi,lmove or own (default all)
  --journals KIND  the nodes' cluster-journals; with slot, no lease covers all slots (default all)
`;

type Words = readonly string[];

interface Line {
  readonly name: string;
  readonly commands: (number: number, tags: readonly string[]) => readonly Words[];
  /** `commands` gets a number below it. */
  readonly keys: number;
  readonly isAlone?: boolean;
  readonly before?: readonly Words[];
}

const NAMES = ['a', 'b', 'c', 'd'];
const TAGS_TRIED = 32;
const FREE_KEYS = 100_000;
const ELEMENTS = Array.from({ length: 100 }, () => 'xxx');
const LISTS = [
  ['DEL', 'l1', 'l2'],
  ['RPUSH', 'l1', ...ELEMENTS],
  ['RPUSH', 'l2', ...ELEMENTS],
];

const increments = (key: (name: string) => string): Words[] => NAMES.map((name) => ['INCR', key(name)]);
const mset = (prefix: string): Words => [
  'MSET',
  ...NAMES.concat('efghij'.split('')).flatMap((n) => [prefix + n, 'xxx']),
];

const LINES: readonly Line[] = [
  { name: 'MULTI of four INCR, shared', keys: 0, commands: () => increments((name) => name) },
  { name: 'MULTI of four INCR, shared, one hash tag', keys: 0, commands: () => increments((name) => `{t}${name}`) },
  { name: 'MSET of ten, shared', keys: 0, commands: () => [mset('m')] },
  {
    name: 'LMOVE between two lists',
    keys: 2,
    before: LISTS,
    commands: (number) => [['LMOVE', `l${1 + number}`, `l${2 - number}`, 'LEFT', 'RIGHT']],
  },
  {
    name: 'MULTI of four INCR, own keys',
    keys: FREE_KEYS,
    commands: (number) => increments((name) => `${name}:${number}`),
  },
  { name: 'MSET of ten, own keys', keys: FREE_KEYS, commands: (number) => [mset(`${number}:`)] },
  {
    name: 'one client: MULTI, one hash tag',
    keys: 0,
    isAlone: true,
    commands: (_number, tags) => increments((name) => `{${tags[0]}}${name}`),
  },
  { name: 'one client: SET', keys: 0, isAlone: true, commands: (_number, tags) => [['SET', `{${tags[1]}}x`, 'xxx']] },
  {
    name: 'one client: SET at its coordinator',
    keys: 0,
    isAlone: true,
    commands: (_number, tags) => [['SET', `{${tags[2]}}x`, 'xxx']],
  },
];

interface Contender {
  readonly name: string;
  readonly servers: readonly ServerProcess[];
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      beside: { type: 'string' },
      nodes: { type: 'string', default: '3' },
      rounds: { type: 'string', default: '3' },
      requests: { type: 'string', default: '5000' },
      seconds: { type: 'string', default: 'Infinity' },
      clients: { type: 'string', default: '50' },
      only: { type: 'string', default: '' },
      journals: { type: 'string' },
    },
  });
  const tagsOf = new Map<readonly ServerProcess[], readonly string[]>();
  const measure = async (line: Line, servers: readonly ServerProcess[]): Promise<Measured> => {
    const clients = line.isAlone === true ? 1 : Number(values.clients);
    const requests = Math.ceil(Number(values.requests) / (line.isAlone === true ? 10 : 1));
    const shape = { clients, requests, keys: line.keys, pipeline: 1, valueBytes: 3 };
    await prepare(servers, line.before ?? []);
    if (line.isAlone === true && !tagsOf.has(servers)) tagsOf.set(servers, await loneTags(servers));
    const tags = tagsOf.get(servers) ?? [];
    return await measureTransactions(
      servers,
      servers,
      shape,
      (number) => line.commands(number, tags),
      Number(values.seconds),
    );
  };
  const started: { stop(): Promise<unknown> }[] = [];
  const rows: string[][] = [];
  console.log(`${await machine()}; ${values.clients} clients, ${values.rounds} rounds\n`);
  try {
    const contenders = await start(values.nodes.split(',').map(Number), values, started);
    const wanted = values.only.toLowerCase().split(',');
    const lines = LINES.filter(({ name }) => wanted.some((word) => name.toLowerCase().includes(word)));
    // Those of a client alone are compared with each other, so they take turns too; and come first, before any journal is open.
    const alone = lines.filter(({ isAlone }) => isAlone === true);
    for (const group of [alone, ...lines.filter((line) => !alone.includes(line)).map((line) => [line])]) {
      const samples = group.map(() => contenders.map((): Measured[] => []));
      for (let round = 0; round < Number(values.rounds); round++) {
        const tick = [...contenders.entries()];
        for (const [i, { servers }] of round % 2 === 0 ? tick : tick.toReversed()) {
          for (const [at, line] of group.entries()) samples[at]?.[i]?.push(await measure(line, servers));
        }
      }
      for (const [at, { name }] of group.entries()) {
        rows.push([name, ...(samples[at] ?? []).map(cellOf)]);
        console.error(rows.at(-1)?.join('  '));
      }
    }
    console.log(markdownTable(['a second / p50 ms / CPU µs', ...contenders.map(({ name }) => name)], rows));
  } finally {
    await Promise.all(started.map((server) => server.stop()));
  }
}

async function start(
  sizes: readonly number[],
  { beside, journals }: { readonly beside?: string | undefined; readonly journals?: string | undefined },
  started: { stop(): Promise<unknown> }[],
): Promise<readonly Contender[]> {
  const flags = ['--appendfsync', 'everysec'];
  const redis = await startRedis({ flags: ['--appendonly', 'yes', ...flags] });
  started.push(redis);
  const contenders: Contender[] = [{ name: 'redis', servers: [redis] }];
  for (const main of beside === undefined ? [undefined] : [beside, undefined]) {
    for (const nodes of sizes) {
      const leases = journals === undefined ? [] : ['--cluster-journals', journals];
      const cluster = await startCluster({ nodes, flags: [...flags, ...leases], main });
      started.push(cluster);
      contenders.push({ name: `${main === undefined ? 'kvorum' : 'beside'}, ${nodes} nodes`, servers: cluster.nodes });
    }
  }
  return contenders;
}

async function prepare([first]: readonly ServerProcess[], commands: readonly Words[]): Promise<void> {
  if (first === undefined || commands.length === 0) return;
  const client = await RawClient.connect({ port: first.port });
  await client.pipeline(commands);
  await client.close();
}

/**
 * Two hash tags that the first server does not coordinate, as it does not most, and one that it does. In one slot a SET would go
 * through the other's journal.
 */
async function loneTags([first]: readonly ServerProcess[]): Promise<string[]> {
  const client = await RawClient.connect({ port: (first as ServerProcess).port });
  const forwarded: string[] = [];
  const own: string[] = [];
  for (let i = 0; i < TAGS_TRIED; i++) {
    const explained = String(await client.call('KV.EXPLAIN', 'DEL', `{u${i}}`));
    (explained.includes('coordinator,1,') ? own : forwarded).push(`u${i}`);
  }
  await client.close();
  // redis-server coordinates nothing.
  return [...forwarded.slice(0, 2), own[0] ?? 'own'];
}

function cellOf(samples: readonly Measured[]): string {
  const of = (field: keyof Measured): number => median(samples.map((one) => one[field]));
  return `${rate(of('perSecond'))} / ${fixed(of('p50Ms'), 2)} / ${fixed(of('cpuUs'), 0)}`;
}
