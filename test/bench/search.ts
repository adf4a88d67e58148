/** Secondary indexes: queries, the cost of writes, the backfill, memory, restarts, text and vectors. */

import { setTimeout as delay } from 'node:timers/promises';

import { startNodes } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { type ServerProcess, startKvorum } from '../support/server-process.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { type Command, type Latency, SearchPeer } from './search-peer.ts';
import { fixed, machine, markdownTable } from './statistics.ts';
import { hasRediSearch, REDISEARCH_HELP, startRediSearch, text } from './search-text.ts';
import { knn, knnOfHnswlib } from './search-vectors.ts';

const PARTS = ['query', 'write', 'text', 'knn', 'flat'];

const HELP = `npm run bench -- search [options]
  --documents N     hashes with three indexed fields (default 1000000). The part write uses a quarter as many
  --texts N         documents of the part text (default 100000)
  --vectors N       vectors of 384 dimensions, for the parts knn and flat (default 100000)
  --hnswlib PYTHON  runs the part knn with hnswlib too. For DIR/bin/python:
                    micromamba create -p DIR -c conda-forge hnswlib numpy
  --nodes N         nodes (default 1)
  --only LIST       parts (default ${PARTS.join(',')}). query includes the backfill, memory and a restart
  --no-kvrocks      leave Kvrocks out. It runs the parts query and write, beside a single node
  --node-flags=TEXT options for the node processes, such as --cpu-prof
${KVROCKS_HELP}
${REDISEARCH_HELP}
`;

const SCHEMA = 'ON HASH PREFIX 1 doc: SCHEMA user TAG status TAG price NUMERIC';

/** A prime that scatters consecutive numbers over the documents. */
const STRIDE = 7_919;

const MIB = 1 << 20;

type Report = (row: string, figure: string) => void;

/** Each user has ten documents, each status a tenth of all, and each price one. */
function hset(documents: number, i: number, version = 0): Command {
  const user = `u${(i + version) % Math.ceil(documents / 10)}`;
  const price = ((i + version) * STRIDE) % documents;
  return [
    'HSET',
    `doc:${i}`,
    'user',
    user,
    'status',
    `s${(Math.floor(i / 7) + version) % 10}`,
    'price',
    price,
    'note',
    'n'.repeat(60),
  ];
}

function latencyText({ p50Ms, p99Ms }: Latency): string {
  return `${fixed(p50Ms, 2)} / ${fixed(p99Ms, 2)}`;
}

interface Query {
  readonly name: string;
  words(i: number): Command;
  /** Kvrocks stops at the limit and has no total, so queries that mostly count are not compared. */
  readonly isInKvrocks?: boolean;
}

function queriesOver(documents: number): Query[] {
  const some = (i: number, limit: number): number => (i * STRIDE) % Math.max(1, Math.floor(limit));
  const user = (i: number): string => `@user:{u${some(i, documents / 10)}}`;
  const prices = (i: number, count: number): string => {
    const least = some(i, documents - count);
    return `@price:[${least} ${least + count - 1}]`;
  };
  return [
    { name: 'TAG, 10 matches', words: (i) => [user(i)], isInKvrocks: true },
    { name: 'NUMERIC, 100 matches', words: (i) => [prices(i, 100)], isInKvrocks: true },
    { name: 'NUMERIC, 1,000 matches', words: (i) => [prices(i, 1_000)], isInKvrocks: true },
    { name: 'selective TAG and wide NUMERIC', words: (i) => [`${user(i)} @price:[10 +inf]`], isInKvrocks: true },
    { name: 'wide TAG and selective NUMERIC', words: (i) => [`@status:{s1} ${prices(i, 100)}`], isInKvrocks: true },
    { name: '*', words: () => ['*'] },
    { name: '* SORTBY price DESC', words: () => ['*', 'SORTBY', 'price', 'DESC'], isInKvrocks: true },
    { name: 'TAG, a tenth of all', words: (i) => [`@status:{s${i % 10}}`] },
    { name: 'TAG, a tenth of all, SORTBY price', words: (i) => [`@status:{s${i % 10}}`, 'SORTBY', 'price'] },
  ];
}

async function measureQuery(peer: SearchPeer, report: Report, index: string, { name, words }: Query): Promise<void> {
  const latency = await peer.latency((i) => ['FT.SEARCH', index, ...words(i), 'LIMIT', 0, 10]);
  if (!latency.hasMatched) throw new Error(`the query '${name}' never matched a document`);
  report(`${name}, LIMIT 10: p50 / p99 (CPU) ms`, `${latencyText(latency)} (${fixed(latency.cpuMs, 2)})`);
}

async function queries(peer: SearchPeer, report: Report, documents: number): Promise<void> {
  await peer.cost(documents, (i) => hset(documents, i));
  report('memory before FT.CREATE, MiB', fixed(peer.residentBytes() / MIB, 0));
  const other = (i: number): Command =>
    i % 2 === 0 ? ['HGET', `doc:${(i * STRIDE) % documents}`, 'user'] : ['SET', 'other', i];
  report('another client without a backfill: p50 / p99 ms', latencyText(await peer.latencyDuring(delay(1_000), other)));
  if (peer.isKvorum) {
    // The first index switches a stored format on, which in a cluster is a change of the topology. That happens only once.
    const first = await peer.latencyDuring(
      peer.call('FT.CREATE', 'first', 'PREFIX', 1, '{first}', 'SCHEMA', 'a', 'TAG'),
      other,
    );
    report('another client during the first FT.CREATE: longest, ms', fixed(first.maxMs, 1));
    await peer.call('FT.DROPINDEX', 'first');
    await peer.untilQuiet();
  }
  const beganMs = performance.now();
  const beforeUs = peer.cpuUs();
  const during = await peer.latencyDuring(peer.createIndex('docs', SCHEMA), other);
  report('backfill, s', fixed((performance.now() - beganMs) / 1000, 1));
  report('backfill: CPU µs per document', fixed((peer.cpuUs() - beforeUs) / documents, 1));
  report('another client during the backfill: p50 / p99 ms', latencyText(during));
  report('another client during the backfill: longest, ms', fixed(during.maxMs, 1));
  await peer.untilQuiet();
  await peer.untilSettled();
  const all = queriesOver(documents);
  for (const query of all)
    if (peer.isKvorum || query.isInKvrocks === true) await measureQuery(peer, report, 'docs', query);
  report('memory after the queries, MiB', fixed(peer.residentBytes() / MIB, 0));
  if (!peer.isKvorum) return;
  const sizes = (await peer.call('CONFIG', 'GET', 'block-cache-size', 'memtable-size')) as readonly string[];
  for (let i = 0; i < sizes.length; i += 2) report(`${sizes[i]}, MiB`, fixed(Number(sizes[i + 1]) / MIB, 0));
  if (peer.servers.length === 1) await restart(peer, report, all[0] as Query);
}

async function restart(peer: SearchPeer, report: Report, query: Query): Promise<void> {
  const old = peer.servers[0] as ServerProcess;
  await old.kill();
  old.disown();
  const server = await startKvorum({ directory: old.directory, ownsDirectory: true });
  peer.servers[0] = server;
  await peer.reconnect();
  report('start after kill -9, ms', fixed(server.startMs, 0));
  const beganMs = performance.now();
  await peer.call('FT.SEARCH', 'docs', ...query.words(1));
  report('first query after the start, ms', fixed(performance.now() - beganMs, 1));
  report('percent_indexed after the start', await peer.info('docs', 'percent_indexed'));
}

/** Each load runs on a fresh server without an index, and on one with it. */
async function writes(start: () => Promise<SearchPeer>, report: Report, documents: number): Promise<void> {
  const changed = (i: number, version: number): Command => hset(documents, (i * STRIDE) % documents, version);
  const loads: Readonly<Record<string, (peer: SearchPeer) => Promise<number>>> = {
    'new keys, pipelined': (peer) => peer.cost(documents, (i) => hset(documents, i)),
    'three fields changed, pipelined': (peer) => peer.cost(documents, (i) => changed(i, 1)),
    'three fields changed, 50 clients': (peer) =>
      peer.cost(Math.ceil(documents / 4), (i) => changed(i, 2), { clients: 50, pipeline: 1 }),
    'another field changed, pipelined': (peer) => peer.cost(documents, (i) => ['HSET', `doc:${i}`, 'note', i]),
    'keys outside the prefix, pipelined': (peer) =>
      peer.cost(documents, (i) => ['HSET', `other:${i}`, ...hset(documents, i).slice(2)]),
  };
  const plain = new Map<string, number>();
  for (const hasIndex of [false, true]) {
    await using(start, async (peer) => {
      if (hasIndex) await peer.createIndex('docs', SCHEMA);
      for (const [name, load] of Object.entries(loads)) {
        const us = await load(peer);
        const without = plain.get(name);
        plain.set(name, us);
        if (without === undefined) continue;
        report(
          `HSET, ${name}: CPU µs without / with the index`,
          `${fixed(without, 1)} / ${fixed(us, 1)} (${fixed(us / without, 1)}×)`,
        );
      }
    });
  }
}

async function using(start: () => Promise<SearchPeer>, work: (peer: SearchPeer) => Promise<void>): Promise<void> {
  const peer = await start();
  try {
    await work(peer);
  } finally {
    await peer.stop();
  }
}

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    documents: { type: 'string', default: '1000000' },
    texts: { type: 'string', default: '100000' },
    vectors: { type: 'string', default: '100000' },
    hnswlib: { type: 'string' },
    nodes: { type: 'string', default: '1' },
    only: { type: 'string', default: PARTS.join(',') },
    'no-kvrocks': { type: 'boolean', default: false },
    'node-flags': { type: 'string' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['documents', 'texts', 'vectors', 'nodes']);
  const [documents, vectors, nodes] = [Number(values.documents), Number(values.vectors), Number(values.nodes)];
  const parts = values.only.split(',');
  for (const part of parts) if (!PARTS.includes(part)) refuse(`no such part: ${part}`);
  if (documents < 10_000) refuse('--documents must be at least 10000');
  if (vectors < 1_000) refuse('--vectors must be at least 1000');
  const nodeFlags = values['node-flags']?.split(' ') ?? [];
  const peers = new Map<string, () => Promise<SearchPeer>>();
  peers.set('Kvorum', async () => SearchPeer.over((await startNodes({ nodes, nodeFlags })).nodes, true));
  if (nodes === 1 && !values['no-kvrocks'] && hasKvrocks()) {
    peers.set('Kvrocks', async () => SearchPeer.over([await startKvrocks()], false));
  }
  if (parts.includes('text') && hasRediSearch()) peers.set('RediSearch', startRediSearch);
  const rows = new Map<string, Map<string, string>>();
  const columns = new Set<string>();
  const reportOf =
    (name: string): Report =>
    (row, figure) => {
      columns.add(name);
      rows.set(row, (rows.get(row) ?? new Map<string, string>()).set(name, figure));
      console.error(`${name}: ${row}: ${figure}`);
    };
  for (const [name, start] of peers) {
    const report = reportOf(name);
    if (parts.includes('text') && name !== 'Kvrocks')
      await using(start, (peer) => text(peer, report, Number(values.texts)));
    if (name === 'RediSearch') continue;
    if (parts.includes('query')) await using(start, (peer) => queries(peer, report, documents));
    if (parts.includes('write')) await writes(start, report, Math.ceil(documents / 4));
    if (name !== 'Kvorum') continue;
    if (parts.includes('knn')) await using(start, (peer) => knn(peer, report, vectors, 'HNSW'));
    if (parts.includes('flat')) await using(start, (peer) => knn(peer, report, vectors, 'FLAT'));
  }
  if (parts.includes('knn') && values.hnswlib !== undefined) knnOfHnswlib(values.hnswlib, reportOf('hnswlib'), vectors);
  const names = [...columns];
  const size =
    parts.includes('query') || parts.includes('write') ? `${documents.toLocaleString('en')} documents, ` : '';
  console.log(`${size}${nodes === 1 ? 'one node' : `${nodes} nodes`}; ${await machine()}\n`);
  console.log(
    markdownTable(
      ['', ...names],
      [...rows].map(([row, figures]) => [row, ...names.map((name) => figures.get(name) ?? '')]),
    ),
  );
}
