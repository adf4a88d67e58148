/** Two linked centres, joined by a proxy that delays their bytes: one group of rows for each target. */

import { setTimeout as sleep } from 'node:timers/promises';
import { startNodes } from '../support/cluster-process.ts';
import { commandLine, refuse } from '../support/command-line.ts';
import { freePort } from '../support/free-port.ts';
import { RawClient, type Word } from '../support/raw-client.ts';
import { RespError } from '../support/resp-decoder.ts';
import { type ServerProcess } from '../support/server-process.ts';
import { SlowLinks } from '../support/slow-link.ts';
import { type Outcome, sendAtFixedRate, uniformKeys } from './fixed-rate-load.ts';
import { cpuUs } from './process-cpu.ts';
import { measureWords } from './redis-benchmark.ts';
import { fixed, machine, markdownTable, median, quantile, ratios } from './statistics.ts';

const HELP = `npm run bench -- linked [options]
  --only LIST      of latency,cpu,lag,catch-up,unlinked (default all)
  --nodes N        nodes in each centre (default 1)
  --rtt MS         round trip between the centres (default 60)
  --rate N         writes a second for the lag; the latency is measured at a fifth of it (default 5000)
  --seconds N      duration of each load at a fixed rate (default 10)
  --requests N     writes of one round of cpu and unlinked (default 50000)
  --rounds N       such rounds, after one in which the nodes warm up (default 3)
  --keys N         keys that are written (default 10000)
  --beside MAIN    the Kvorum beside which unlinked keys are measured (default: this one, without a link)
`;

/** The keys of fixed-rate-load.ts have this prefix. */
const LINKED = 'user:';
const UNLINKED = 'plain:';

const FLAGS = ['--appendfsync', 'everysec'];
const VALUE = 'x'.repeat(100);
const LONG_ROUND_TRIP_MS = 200;
const WRITES_PER_KEY = 20;
const DRAIN_TIMEOUT_MS = 300_000;

/** A figure that should not change at all may be this many times as large, because measurements vary. */
const TOLERANCE = 1.1;

const WRITES: Readonly<Record<string, readonly string[]>> = {
  SET: [VALUE],
  INCR: [],
  SADD: ['member:__rand_int__'],
  HSET: ['field', VALUE],
};

interface Setting {
  readonly nodes: number;
  readonly rtt: number;
  readonly rate: number;
  readonly seconds: number;
  readonly requests: number;
  readonly rounds: number;
  readonly keys: number;
  readonly beside: string | undefined;
}

interface Centre {
  readonly nodes: readonly ServerProcess[];
  /** One connection to each node. */
  readonly clients: readonly RawClient[];
}

interface Bench extends Setting {
  readonly home: Centre;
  readonly away: Centre;
  readonly links: SlowLinks;
}

interface Row {
  readonly name: string;
  readonly measured: string;
  readonly target: string;
  readonly isMet: boolean;
}

const GROUPS: Readonly<Record<string, (bench: Bench) => Promise<Row[]>>> = {
  latency: measureLatency,
  cpu: measureCpu,
  lag: measureLag,
  'catch-up': measureCatchUp,
  unlinked: measureUnlinked,
};

export async function run(words: readonly string[]): Promise<void> {
  const defaults = { nodes: 1, rtt: 60, rate: 5_000, seconds: 10, requests: 50_000, rounds: 3, keys: 10_000 };
  const numbers = Object.keys(defaults);
  const options = Object.fromEntries([...numbers, 'only', 'beside'].map((name) => [name, { type: 'string' } as const]));
  const { values } = commandLine(HELP, { args: words, options }, numbers);
  const given = numbers.flatMap((name) => (values[name] === undefined ? [] : [[name, Number(values[name])] as const]));
  const setting: Setting = { ...defaults, ...Object.fromEntries(given), beside: values['beside'] };
  const groups = (values['only']?.split(',') ?? Object.keys(GROUPS)).map(
    (name) => GROUPS[name] ?? refuse(`there is no group '${name}'`),
  );
  console.log(`${await machine()}; two centres of ${setting.nodes} node(s), ${setting.rtt} ms apart`);
  const flags = [...FLAGS, '--link-secret', 'bench'];
  const [home, away] = [await startCentre(setting.nodes, flags), await startCentre(setting.nodes, flags)];
  const bench = { ...setting, home, away, links: new SlowLinks(setting.rtt) };
  try {
    await link(bench);
    const rows: Row[] = [];
    for (const measure of groups) rows.push(...(await measure(bench)));
    const cells = rows.map(({ name, measured, target, isMet }) => [name, measured, target, isMet ? 'yes' : 'no']);
    console.log(`\n${markdownTable(['linked centres', 'measured', 'target', 'met'], cells)}`);
  } finally {
    bench.links.close();
    await Promise.all([stopCentre(home), stopCentre(away)]);
  }
}

// --- the centres -------------------------------------------------------------------------------------------------------

async function startCentre(count: number, flags: readonly string[], main?: string): Promise<Centre> {
  const nodes = (await startNodes({ nodes: count, flags, main })).nodes;
  return { nodes, clients: await Promise.all(nodes.map(({ port }) => RawClient.connect({ port }))) };
}

async function stopCentre({ nodes, clients }: Centre): Promise<void> {
  await Promise.all(clients.map((client) => client.close()));
  await Promise.all(nodes.map((node) => node.stop()));
}

async function call({ clients }: Centre, ...words: readonly Word[]): Promise<unknown> {
  const reply = await (clients[0] as RawClient).call(...words);
  if (reply instanceof RespError) throw new Error(`${words.join(' ')}: ${reply.message}`);
  return reply;
}

async function link(bench: Bench): Promise<void> {
  const centres = [bench.home, bench.away];
  for (const centre of centres) await call(centre, 'KV.POLICY', 'SET', LINKED, 'CONFLICT', 'crdt');
  for (const [to, { nodes }] of centres.entries()) {
    const addresses: string[] = [];
    for (const { port } of nodes) {
      const at = { host: '127.0.0.1', port: await freePort() };
      await bench.links.forward({ at, target: { ...at, port }, to, centreOf: () => 1 - to });
      addresses.push(`${at.host}:${at.port}`);
    }
    await call(centres[1 - to] as Centre, 'KV.LINK', 'ADD', to === 0 ? 'home' : 'away', ...addresses);
  }
  // The nodes warm up.
  await write(bench, bench.rate / 5, 2);
  await drain(bench);
}

/** Waits until the home centre has sent everything. */
async function drain({ home }: Bench): Promise<void> {
  const deadlineMs = performance.now() + DRAIN_TIMEOUT_MS;
  for (const client of home.clients) {
    while (!String(await client.call('INFO', 'links')).includes('unsent_keys=0,')) {
      if (performance.now() > deadlineMs) throw new Error('the link does not catch up');
      await sleep(20);
    }
  }
}

/** Sends SETs of linked keys to the home centre at a fixed rate. */
async function write({ home, keys }: Bench, perSecond: number, seconds: number): Promise<Outcome> {
  const shape = { keys, valueBytes: VALUE.length, connections: 12, readShare: 0, maxInFlight: 10_000 };
  const ports = home.nodes.map(({ port }) => port);
  const outcome = await sendAtFixedRate(ports, { ...shape, perSecond, seconds, nextKey: uniformKeys(keys) });
  if (outcome.errors.size > 0) throw new Error(`writes failed: ${JSON.stringify([...outcome.errors])}`);
  return outcome;
}

/** Returns the CPU time of all nodes of a centre for one write, including the time that they take to send it. */
async function cpuOfWrite(bench: Bench, { nodes }: Centre, command: string, prefix: string): Promise<number> {
  const { requests, keys } = bench;
  const usedUs = (): number => nodes.reduce((sum, { pid }) => sum + cpuUs(pid), 0);
  const beforeUs = usedUs();
  const words = [command, `${prefix}${command}:__rand_int__`, ...(WRITES[command] ?? [])];
  await measureWords(nodes[0] as ServerProcess, { clients: 50, pipeline: 1, requests, keys, valueBytes: 3 }, words);
  await drain(bench);
  return (usedUs() - beforeUs) / requests;
}

/** Measures two things in turns, and returns a row that compares the first with the second. */
async function compare(
  { rounds }: Bench,
  row: { name: string; limit: number },
  measures: readonly [() => Promise<number>, () => Promise<number>],
): Promise<Row> {
  const [first, second]: [number[], number[]] = [[], []];
  for (const measure of measures) await measure();
  for (let round = 0; round < rounds; round++) {
    first.push(await measures[0]());
    second.push(await measures[1]());
  }
  const ratio = median(ratios(first, second));
  const measured = `${fixed(median(first), 1)} / ${fixed(median(second), 1)} µs = ${fixed(ratio, 2)}`;
  return { name: row.name, measured, target: `≤ ${row.limit}`, isMet: ratio <= row.limit };
}

// --- the targets -------------------------------------------------------------------------------------------------------

async function measureLatency(bench: Bench): Promise<Row[]> {
  const at = async (roundTripMs: number): Promise<{ p50: number; p99: number }> => {
    bench.links.roundTripMs = roundTripMs;
    const sorted = (await write(bench, bench.rate / 5, bench.seconds)).latenciesMs.toSorted();
    await drain(bench);
    return { p50: quantile(sorted, 0.5), p99: quantile(sorted, 0.99) };
  };
  const [near, far] = [await at(0), await at(LONG_ROUND_TRIP_MS)];
  bench.links.roundTripMs = bench.rtt;
  const both = (field: 'p50' | 'p99'): string => `${field} ${fixed(far[field], 2)} / ${fixed(near[field], 2)} ms`;
  return [
    {
      name: `latency of SET, with a round trip of ${LONG_ROUND_TRIP_MS} / 0 ms`,
      measured: `${both('p50')}, ${both('p99')}`,
      target: `p50 ratio ≤ ${TOLERANCE}`,
      isMet: far.p50 <= near.p50 * TOLERANCE,
    },
  ];
}

async function measureCpu(bench: Bench): Promise<Row[]> {
  const rows: Row[] = [];
  for (const command of Object.keys(WRITES)) {
    const of = (prefix: string) => (): Promise<number> => cpuOfWrite(bench, bench.home, command, prefix);
    const row = { name: `CPU of ${command} at its own centre, linked / unlinked`, limit: 2 };
    rows.push(await compare(bench, row, [of(LINKED), of(UNLINKED)]));
  }
  return rows;
}

/** During the load, one client writes a key at home again and again, and polls the other centre until it is there. */
async function measureLag(bench: Bench): Promise<Row[]> {
  const load = { isOver: false };
  const writing = write(bench, bench.rate, bench.seconds).finally(() => (load.isOver = true));
  const lagsMs: number[] = [];
  while (!load.isOver) {
    const key = `${LINKED}probe:${lagsMs.length}`;
    await call(bench.home, 'SET', key, VALUE);
    const writtenMs = performance.now();
    while ((await call(bench.away, 'GET', key)) === null) await sleep(2);
    lagsMs.push(performance.now() - writtenMs);
  }
  const { servedInTime } = await writing;
  await drain(bench);
  lagsMs.sort((a, b) => a - b);
  const [p50, p99] = [quantile(lagsMs, 0.5), quantile(lagsMs, 0.99)];
  return [
    {
      name: `lag at ${Math.round(servedInTime / bench.seconds)} writes a second`,
      measured: `p50 ${fixed(p50, 0)} ms, p99 ${fixed(p99, 0)} ms`,
      target: `p99 < ${bench.rtt + 100} ms`,
      isMet: p99 < bench.rtt + 100,
    },
  ];
}

async function measureCatchUp(bench: Bench): Promise<Row[]> {
  const { home, links, keys } = bench;
  let outages = 0;
  const after = async (changedKeys: number, writesPerKey: number): Promise<{ kB: number; ms: number }> => {
    await call(home, 'KV.LINK', 'PAUSE', 'away');
    const prefix = `${LINKED}outage${++outages}:`;
    const commands = Array.from({ length: changedKeys }, (_, i) => ['INCR', `${prefix}${i}`]);
    for (let i = 0; i < writesPerKey; i++) await (home.clients[0] as RawClient).pipeline(commands);
    const [startMs, startBytes] = [performance.now(), links.bytes];
    await call(home, 'KV.LINK', 'RESUME', 'away');
    await drain(bench);
    return { kB: (links.bytes - startBytes) / 1000, ms: performance.now() - startMs };
  };
  const fewer = Math.ceil(keys / 4);
  const base = await after(fewer, 1);
  const row = (name: string, { kB, ms }: typeof base, factor: number): Row => ({
    name,
    measured: `${fixed(kB, 0)} / ${fixed(base.kB, 0)} kB, ${fixed(ms, 0)} / ${fixed(base.ms, 0)} ms`,
    target: `kB ratio ≤ ${fixed(factor * TOLERANCE, 1)}`,
    isMet: kB <= base.kB * factor * TOLERANCE,
  });
  return [
    row(`catching up on ${fewer} keys, written ${WRITES_PER_KEY} times / once`, await after(fewer, WRITES_PER_KEY), 1),
    row(`catching up on ${keys} / ${fewer} keys`, await after(keys, 1), keys / fewer),
  ];
}

async function measureUnlinked(bench: Bench): Promise<Row[]> {
  const plain = await startCentre(bench.nodes, FLAGS, bench.beside);
  try {
    const at = (centre: Centre) => (): Promise<number> => cpuOfWrite(bench, centre, 'SET', UNLINKED);
    const name = `CPU of an unlinked SET, in a linked centre / ${bench.beside === undefined ? 'without a link' : 'beside'}`;
    return [await compare(bench, { name, limit: TOLERANCE }, [at(bench.home), at(plain)])];
  } finally {
    await stopCentre(plain);
  }
}
