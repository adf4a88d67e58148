/** Clients' latency at a fixed rate, without background work and during a move, a backfill and a purge at once. */

import { setTimeout as delay } from 'node:timers/promises';
import { type ClusterProcess, startCluster } from '../support/cluster-process.ts';
import { commandLine } from '../support/command-line.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { until } from '../support/until.ts';
import { errorText, fill, type Outcome, sendAtFixedRate, uniformKeys } from './fixed-rate-load.ts';
import { fixed, machine, markdownTable, quantile, whole } from './statistics.ts';
import { RespError, RespSimple } from '../support/resp-decoder.ts';

const HELP = `npm run bench -- background [options]

  --rate N         requests a second, half GET and half SET (1000)
  --keys N         hashes that are moved and indexed; as many other keys are deleted (100000)
  --beside MAIN    also measure another Kvorum, by the path of its main.js
`;

const DATA = { keys: 10_000, valueBytes: 100 };
const PIPELINE = 500;
const ROUND_SECONDS = 5;
const POLL_MS = 500;
/** Early in a backfill FT.INFO scans all documents, which is a client's query and not background work. */
const FIRST_INFO_MS = 3_000;

/** A purge is under way once it removes this many tombstones between two polls. */
const MIN_PURGED = 200;
const TIMEOUT_MS = 240_000;

/** The time before the purge that serves as the baseline, and its distance from the purge's preparatory steps. */
const BASELINE_MS = 20_000;
const BASELINE_GAP_MS = 3_000;

interface Round extends Outcome {
  readonly startMs: number;
}

const JOBS = ['move', 'backfill', 'purge'] as const;

/** The time between two polls, and the jobs that were in progress during it. */
interface Interval extends Readonly<Record<(typeof JOBS)[number], boolean>> {
  readonly fromMs: number;
  readonly toMs: number;
}

interface Work {
  readonly startMs: number;
  readonly intervals: readonly Interval[];
  readonly purged: number;
}

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(HELP, {
    args: words,
    options: {
      rate: { type: 'string', default: '1000' },
      keys: { type: 'string', default: '100000' },
      beside: { type: 'string' },
    },
  });
  console.log(`${await machine()}; ${values.rate} requests a second, ${values.keys} hashes`);
  for (const main of values.beside === undefined ? [undefined] : [undefined, values.beside]) {
    console.log(`\n${main ?? 'This build'}\n`);
    const cluster = await startCluster({ nodes: 3, ...(main === undefined ? {} : { main }) });
    try {
      await measure(cluster, Number(values.rate), Number(values.keys));
    } finally {
      await cluster.destroy();
    }
  }
}

async function measure(cluster: ClusterProcess, perSecond: number, keys: number): Promise<void> {
  const ports = cluster.nodes.map(({ port }) => port);
  const clients = await Promise.all(cluster.nodes.map((node) => RawClient.connect(node)));
  const first = clients[0] as RawClient;
  // With three replicas on three nodes, no slot could move.
  await call(first, 'KV.REBALANCE', 'APPLY', 'REPLICAS', 2);
  await until('every slot has two replicas', async () => !(await isMoving(first)), TIMEOUT_MS);
  await forKeys(first, keys, (i) => ['SET', `gone:${i}`, 'x']);
  await forKeys(first, keys, (i) => ['DEL', `gone:${i}`]);
  await forKeys(first, keys, (i) => ['HSET', `item:${i}`, 'price', i, 'kind', `k${i % 100}`, 'note', 'n'.repeat(100)]);
  await fill(ports, DATA);
  // The move is prepared now, so that it can begin before the purge is over.
  await call(first, 'KV.REBALANCE', 'PAUSE');
  await call(first, 'KV.REBALANCE', 'APPLY', 'WEIGHT', cluster.node(2).address, 2);
  const traffic = { ...DATA, perSecond, seconds: ROUND_SECONDS, connections: 12, readShare: 0.5, maxInFlight: 10_000 };
  const rounds: Round[] = [];
  const done = new AbortController();
  const load = async (): Promise<void> => {
    while (!done.signal.aborted) {
      const startMs = performance.now();
      rounds.push({ startMs, ...(await sendAtFixedRate(ports, { ...traffic, nextKey: uniformKeys(DATA.keys) })) });
    }
  };
  const [work] = await Promise.all([runWork(clients).finally(() => done.abort()), load()]);
  await Promise.all(clients.map((client) => client.close()));
  report(work, rounds, perSecond);
}

/** No command starts a purge, so this waits for one, and then starts the move and the backfill. */
async function runWork(clients: readonly RawClient[]): Promise<Work> {
  const first = clients[0] as RawClient;
  const deadlineMs = performance.now() + TIMEOUT_MS;
  const pollPurged = async (): Promise<number> => {
    if (performance.now() > deadlineMs) throw new Error('the background work did not finish in time');
    await delay(POLL_MS);
    const reports = await Promise.all(clients.map((client) => call(client, 'KV.REPAIR', 'STATUS')));
    return reports.reduce<number>((sum, each) => sum + Number(fieldOf(each, 'rows-purged')), 0);
  };
  let purged = await pollPurged();
  for (let before = purged; purged - before < MIN_PURGED; purged = await pollPurged()) before = purged;
  const startMs = performance.now();
  await Promise.all([
    call(first, 'KV.REBALANCE', 'RESUME'),
    call(clients[1] as RawClient, ...'FT.CREATE items ON HASH PREFIX 1 item: SCHEMA price NUMERIC kind TAG'.split(' ')),
  ]);
  const intervals: Interval[] = [];
  for (let [move, backfill, purge] = [true, true, true]; move || backfill || purge;) {
    const [fromMs, before] = [performance.now(), purged];
    purged = await pollPurged();
    purge = purged > before;
    move &&= await isMoving(first);
    if (fromMs - startMs >= FIRST_INFO_MS) {
      backfill &&= Number(fieldOf(await call(first, 'FT.INFO', 'items'), 'indexing')) === 1;
    }
    intervals.push({ fromMs, toMs: performance.now(), move, backfill, purge });
  }
  return { startMs, intervals, purged };
}

function report({ startMs, intervals, purged }: Work, rounds: readonly Round[], perSecond: number): void {
  const between = (fromMs: number, toMs: number): number[] =>
    rounds
      .flatMap((round) => {
        const at = (ms: number): number => Math.max(0, Math.round(((ms - round.startMs) * perSecond) / 1000));
        return [...round.latenciesMs.subarray(at(fromMs), at(toMs))];
      })
      .sort((a, b) => a - b);
  const baseline = between(startMs - BASELINE_GAP_MS - BASELINE_MS, startMs - BASELINE_GAP_MS);
  const during = (some: readonly Interval[]): number[] =>
    some.flatMap(({ fromMs, toMs }) => between(fromMs, toMs)).sort((a, b) => a - b);
  const together = during(intervals.filter((each) => JOBS.every((job) => each[job])));
  for (const job of JOBS) {
    const ms = intervals.reduce((sum, each) => sum + (each[job] ? each.toMs - each.fromMs : 0), 0);
    console.log(`The ${job} ran for ${fixed(ms / 1000, 1)} s.`);
  }
  console.log(`Tombstones purged: ${whole(purged)}. Errors: ${errorText(...rounds.map(({ errors }) => errors))}.\n`);
  const row = (name: string, sorted: readonly number[]): string[] => [
    name,
    whole(sorted.length),
    ...[0.5, 0.9, 0.99].map((share) => fixed(quantile(sorted, share), 2)),
    fixed(quantile(sorted, 0.99) / quantile(baseline, 0.99), 2),
  ];
  const rows = [row('none', baseline), row('all three', together), row('at least one', during(intervals))];
  console.log(markdownTable(['jobs in progress', 'requests', 'p50 ms', 'p90 ms', 'p99 ms', 'p99 ratio'], rows));
  if (together.length === 0) throw new Error('the three jobs did not overlap; use more --keys');
}

async function isMoving(client: RawClient): Promise<boolean> {
  return textOf(fieldOf(await call(client, 'KV.REBALANCE', 'STATUS'), 'state')) !== 'idle';
}

async function forKeys(client: RawClient, keys: number, command: (i: number) => Word[]): Promise<void> {
  for (let at = 0; at < keys; at += PIPELINE) {
    await Promise.all(
      Array.from({ length: Math.min(PIPELINE, keys - at) }, (_, i) => call(client, ...command(at + i))),
    );
  }
}

async function call(client: RawClient, ...words: Word[]): Promise<unknown> {
  const reply: unknown = await client.call(...words);
  if (reply instanceof RespError) throw new Error(`${String(words[0])} failed: ${JSON.stringify(reply)}`);
  return reply;
}

function textOf(item: unknown): string {
  return item instanceof RespSimple ? item.text : String(item);
}

function fieldOf(reply: unknown, name: string): unknown {
  const items: unknown[] = Array.isArray(reply) ? reply : [];
  const at = items.findIndex((item) => textOf(item) === name);
  if (at < 0) throw new Error(`the reply has no field ${name}: ${JSON.stringify(reply)}`);
  return items[at + 1];
}
