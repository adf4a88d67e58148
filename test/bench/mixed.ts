/**
 * A typical load on data that need not fit in memory: 1 kB values and 80 % reads at a fixed rate (fixed-rate-load.ts).
 * The servers are measured one after another, so that the background work of one does not disturb the next.
 */

import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { commandLine, refuse } from '../support/command-line.ts';
import {
  errorText,
  fill,
  type Outcome,
  sendAtFixedRate,
  type Traffic,
  uniformKeys,
  zipfianKeys,
} from './fixed-rate-load.ts';
import { hasKvrocks, KVROCKS_HELP } from './kvrocks.ts';
import { type Curve, latencyChart } from './latency-chart.ts';
import { MixedServer, SERVER_KINDS } from './mixed-servers.ts';
import { fixed, machine, markdownTable, mebibytes, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- mixed [options]
  --servers LIST      of node,kvrocks,redis,cluster (default all); cluster: three nodes
  --only LIST         rows (default all):
                        filled       right after a fill at full speed, at the last of the rates
                        warm, cold   with the server's files in the page cache, and dropped from it
                        zipf         warm and cold, with Zipfian instead of uniform keys
                        warm-limit, cold-limit   the highest rate at which p99 stays under 10 ms
                        overload     twice and ten times the warm limit
                        compaction   during and after a compaction of all data
  --keys N            (default 2000000)
  --bytes N           size of a value (default 1000)
  --reads N           percentage of GETs; the rest are SETs (default 80)
  --connections N     (default 48)
  --rates LIST        requests a second (default 4000,8000)
  --seconds N         of each row (default 10)
  --step-seconds N    of each step of the search for a limit (default 3)
  --limit N           the rate that overload multiplies, instead of searching for it
  --in-flight N       unanswered requests beyond which the client drops new ones (default 30000)
  --dir DIR           keeps the data there, and uses it again in the next run with the same sizes
  --svg FILE          draws p99 against the rate, from the warm and cold rows and their limits
  --flags WORDS       for Kvorum, as --flags='--compression lz4'
  --node-flags WORDS  for Node.js, as --node-flags=--cpu-prof
  --main MAIN         another Kvorum, by the path of its main.js
${KVROCKS_HELP}
`;

const ROWS = ['filled', 'warm', 'cold', 'zipf', 'warm-limit', 'cold-limit', 'overload', 'compaction'];

export const TARGET_P99_MS = 10;

/** The search doubles the rate until the target is missed, and then halves the interval this many times. */
const BISECTIONS = 3;
export const LOWEST_RATE = 500;

/** Load before the first row on a reused directory, so that Node has compiled the code. */
const WARM_UP_SECONDS = 8;

/** Multiples of the limit. The last one is for Kvorum only, which then refuses what has waited too long. */
const OVERLOADS = [
  { factor: 2, maxQueueWaitMs: 0 },
  { factor: 10, maxQueueWaitMs: 0 },
  { factor: 10, maxQueueWaitMs: 250 },
];

/** A second, light client runs during an overload and after it. Latency is normal again once it meets the target for a whole window. */
const BYSTANDER = { perSecond: 200, connections: 6, secondsAfter: 3, windowRequests: 40 };

type Cache = 'warm' | 'cold';

interface Plan {
  readonly rows: readonly string[];
  readonly rates: readonly number[];
  readonly stepSeconds: number;
  readonly limit: number | undefined;
  readonly traffic: Traffic;
}

interface Results {
  readonly latencies: string[][];
  readonly limits: string[][];
  readonly overloads: string[][];
  readonly curves: Curve[];
}

const HEADERS = {
  latencies: ['server', 'row', 'requests/s', 'p50 ms', 'p99', 'p99.9', 'max', 'CPU µs', 'disk kB', 'MiB', 'errors'],
  limits: ['server', 'page cache', `requests/s with p99 under ${TARGET_P99_MS} ms`],
  overloads: [
    'server',
    'load',
    'offered/s',
    'served/s',
    'of the peak',
    'MiB',
    'errors',
    "another client's p99 ms",
    'normal after ms',
    'all answered after ms',
  ],
};

export async function run(words: readonly string[]): Promise<void> {
  const { values } = commandLine(
    HELP,
    {
      args: words,
      options: {
        servers: { type: 'string', default: Object.keys(SERVER_KINDS).join(',') },
        only: { type: 'string', default: ROWS.join(',') },
        keys: { type: 'string', default: '2000000' },
        bytes: { type: 'string', default: '1000' },
        reads: { type: 'string', default: '80' },
        connections: { type: 'string', default: '48' },
        rates: { type: 'string', default: '4000,8000' },
        seconds: { type: 'string', default: '10' },
        'step-seconds': { type: 'string', default: '3' },
        limit: { type: 'string' },
        'in-flight': { type: 'string', default: '30000' },
        dir: { type: 'string' },
        svg: { type: 'string' },
        flags: { type: 'string', default: '' },
        'node-flags': { type: 'string', default: '' },
        main: { type: 'string' },
      },
    },
    ['keys', 'bytes', 'reads', 'connections', 'seconds', 'step-seconds', 'limit', 'in-flight'],
  );
  const data = { keys: Number(values.keys), valueBytes: Number(values.bytes) };
  const rates = values.rates.split(',').map(Number);
  if (!rates.every((rate) => rate > 0)) refuse(`--rates takes positive numbers, not '${values.rates}'`);
  const plan: Plan = {
    rows: values.only.split(',').map((row) => (ROWS.includes(row) ? row : refuse(`no such row: ${row}`))),
    rates,
    stepSeconds: Number(values['step-seconds']),
    limit: values.limit === undefined ? undefined : Number(values.limit),
    traffic: {
      ...data,
      perSecond: rates.at(-1) as number,
      seconds: Number(values.seconds),
      connections: Number(values.connections),
      readShare: Number(values.reads) / 100,
      nextKey: uniformKeys(data.keys),
      maxInFlight: Number(values['in-flight']),
    },
  };
  const split = (text: string): string[] => text.split(' ').filter((word) => word !== '');
  const kvorum = { flags: split(values.flags), nodeFlags: split(values['node-flags']), main: values.main };
  const root = values.dir ?? mkdtempSync(join(tmpdir(), 'kvorum-mixed-'));
  const servers = values.servers
    .split(',')
    .filter((name) => name !== 'kvrocks' || hasKvrocks())
    .map((name) => new MixedServer(SERVER_KINDS[name] ?? refuse(`no such server: ${name}`), join(root, name), data));
  const load = `${data.keys.toLocaleString('en')} keys of ${values.bytes} bytes, ${values.reads} % reads`;
  console.log(`${await machine()}; ${load}, ${values.connections} connections`);
  const results: Results = { latencies: [], limits: [], overloads: [], curves: [] };
  for (const server of servers) {
    try {
      await new ServerRun(server, plan, results).measureAll(await server.start(kvorum));
    } finally {
      await server.stop();
      if (values.dir === undefined) rmSync(root, { recursive: true, force: true });
    }
  }
  for (const table of ['latencies', 'limits', 'overloads'] as const) {
    if (results[table].length > 0) console.log(`\n${markdownTable(HEADERS[table], results[table])}`);
  }
  console.log(
    '\nCPU and disk reads are for one request, summed over the nodes. A warm row with disk reads was not fully warm.',
  );
  console.log('MiB is the resident memory of the largest process.');
  if (values.svg !== undefined) writeFileSync(values.svg, latencyChart(`p99: ${load}`, results.curves, TARGET_P99_MS));
}

/** The rows of one server. */
class ServerRun {
  private readonly server: MixedServer;
  private readonly plan: Plan;
  private readonly results: Results;

  constructor(server: MixedServer, plan: Plan, results: Results) {
    this.server = server;
    this.plan = plan;
    this.results = results;
  }

  async measureAll(isFilled: boolean): Promise<void> {
    const { server } = this;
    const { rows, traffic } = this.plan;
    const { compact } = server.kind;
    if (!isFilled) await this.fill();
    if (!isFilled && rows.includes('filled')) await this.row('right after the fill', traffic);
    else await sendAtFixedRate(server.ports, { ...traffic, seconds: WARM_UP_SECONDS });
    const limit = await this.measureWith('warm');
    if (compact !== undefined) await this.measureWith('cold');
    if (rows.includes('overload')) await this.overload(this.plan.limit ?? Math.max(limit, LOWEST_RATE));
    if (rows.includes('compaction') && compact !== undefined) {
      await this.prepare('warm');
      await Promise.all([server.callAll(compact), this.row('during a compaction', traffic)]);
      await this.prepare('warm');
      await this.row('after a compaction', traffic);
    }
  }

  private async fill(): Promise<void> {
    const { server } = this;
    const { keys } = this.plan.traffic;
    const [startMs, startUs] = [performance.now(), server.cpuUs];
    const errors = await fill(server.ports, this.plan.traffic);
    const perSecond = (1000 * keys) / (performance.now() - startMs);
    const cost = [fixed((server.cpuUs - startUs) / keys, 0), '', mebibytes(server.residentBytes), errorText(errors)];
    this.report('latencies', ['fill', whole(perSecond), '', '', '', '', ...cost]);
    if (errors.size === 0) server.markFilled();
  }

  /** Measures the rows of one state of the page cache. Returns the limit, or 0 if it was not searched for. */
  private async measureWith(cache: Cache): Promise<number> {
    const { rows, rates, traffic, stepSeconds } = this.plan;
    const p99ByRate = new Map<number, number>();
    for (const perSecond of rows.includes(cache) ? rates : []) {
      await this.prepare(cache);
      p99ByRate.set(perSecond, await this.row(cache, { ...traffic, perSecond }));
    }
    if (rows.includes('zipf')) {
      await this.prepare(cache);
      await this.row(`${cache}, Zipfian`, { ...traffic, nextKey: zipfianKeys(traffic.keys) });
    }
    const meetsTarget = async (perSecond: number): Promise<boolean> => {
      // One hiccup of the machine spoils a short step, so a step that misses the target narrowly gets a second try.
      for (let tries = 0; tries < 2; tries++) {
        const bestMs = p99ByRate.get(perSecond) ?? Infinity;
        if (bestMs < TARGET_P99_MS || (tries > 0 && bestMs > 10 * TARGET_P99_MS)) break;
        await this.prepare(cache);
        const { p99Ms, cells } = await this.measure({ ...traffic, perSecond, seconds: stepSeconds });
        console.error([this.server.kind.title, `${cache}, searching`, ...cells].join('  '));
        p99ByRate.set(perSecond, Math.min(bestMs, p99Ms));
      }
      return (p99ByRate.get(perSecond) as number) < TARGET_P99_MS;
    };
    const isNeeded = cache === 'warm' && rows.includes('overload') && this.plan.limit === undefined;
    let limit = 0;
    if (isNeeded || rows.includes(`${cache}-limit`)) {
      limit = await highestRate(traffic.perSecond, meetsTarget);
      this.report('limits', [cache, limit === 0 ? `under ${LOWEST_RATE}` : whole(limit)]);
    }
    const points = [...p99ByRate].map(([perSecond, p99Ms]) => ({ perSecond, p99Ms }));
    if (points.length > 0)
      this.results.curves.push({ server: this.server.kind.title, isCold: cache === 'cold', points });
    return limit;
  }

  /** The peak is the highest throughput at the limit or at any multiple of it. A load below it counts as its own peak. */
  private async overload(limit: number): Promise<void> {
    const { server } = this;
    const { traffic } = this.plan;
    const runs = [];
    for (const { factor, maxQueueWaitMs } of OVERLOADS) {
      if (maxQueueWaitMs > 0 && server.kind.isKvorum !== true) continue;
      if (maxQueueWaitMs > 0) await server.callAll(['CONFIG', 'SET', 'max-queue-wait', String(maxQueueWaitMs)]);
      await this.prepare('warm');
      let mostBytes = 0;
      const sampler = setInterval(() => (mostBytes = Math.max(mostBytes, server.residentBytes)), 100);
      const [load, bystander] = await Promise.all([
        sendAtFixedRate(server.ports, { ...traffic, perSecond: factor * limit }),
        sendAtFixedRate(server.ports, { ...traffic, ...BYSTANDER, seconds: traffic.seconds + BYSTANDER.secondsAfter }),
      ]).finally(() => clearInterval(sampler));
      if (maxQueueWaitMs > 0) await server.callAll(['CONFIG', 'SET', 'max-queue-wait', '0']);
      const name = maxQueueWaitMs > 0 ? `${factor} ×, max-queue-wait ${maxQueueWaitMs}` : `${factor} ×`;
      runs.push({ name, factor, load, bystander, mostBytes, served: load.servedInTime / traffic.seconds });
    }
    const peak = runs.reduce((most, { served }) => Math.max(most, served), limit);
    const during = Math.round(BYSTANDER.perSecond * traffic.seconds);
    for (const { name, factor, load, bystander, mostBytes, served } of runs) {
      this.report('overloads', [
        name,
        whole(factor * limit),
        whole(served),
        fixed(served / Math.min(peak, factor * limit), 2),
        mebibytes(mostBytes),
        errorText(load.errors, bystander.errors),
        fixed(quantile(bystander.latenciesMs.slice(0, during).sort(), 0.99), 1),
        normalAfter(bystander.latenciesMs.subarray(during)),
        whole(load.drainMs),
      ]);
    }
  }

  private async prepare(cache: Cache): Promise<void> {
    await this.server.untilIdle();
    if (cache === 'cold') this.server.dropPageCache();
    else if (this.server.kind.compact !== undefined) this.server.warmPageCache();
  }

  /** Returns p99. */
  private async row(name: string, traffic: Traffic): Promise<number> {
    const { p99Ms, cells } = await this.measure(traffic);
    this.report('latencies', [name, ...cells]);
    return p99Ms;
  }

  /** A run with errors counts as infinitely slow. */
  private async measure(traffic: Traffic): Promise<{ p99Ms: number; cells: string[] }> {
    const { server } = this;
    const [startUs, startBytes] = [server.cpuUs, server.deviceReadBytes];
    const { latenciesMs, answered, errors } = await sendAtFixedRate(server.ports, traffic);
    const cpu = fixed((server.cpuUs - startUs) / answered, 0);
    const disk = fixed((server.deviceReadBytes - startBytes) / answered / 1000, 1);
    latenciesMs.sort();
    const quantiles = [0.5, 0.99, 0.999, 1].map((share) => fixed(quantile(latenciesMs, share), 1));
    return {
      p99Ms: errors.size > 0 ? Infinity : quantile(latenciesMs, 0.99),
      cells: [whole(traffic.perSecond), ...quantiles, cpu, disk, mebibytes(server.residentBytes), errorText(errors)],
    };
  }

  private report(table: keyof typeof HEADERS, cells: readonly string[]): void {
    const row = [this.server.kind.title, ...cells];
    console.error(row.join('  '));
    this.results[table].push(row);
  }
}

/** Returns 0 if not even the lowest rate meets the target. */
export async function highestRate(
  start: number,
  meetsTarget: (perSecond: number) => Promise<boolean>,
): Promise<number> {
  let [good, bad] = [0, Infinity];
  for (let rate = start; good === 0 || bad === Infinity; rate = good === 0 ? rate / 2 : rate * 2) {
    if (rate < LOWEST_RATE) return 0;
    if (await meetsTarget(rate)) good = rate;
    else bad = rate;
  }
  for (let i = 0; i < BISECTIONS; i++) {
    const rate = (good + bad) / 2;
    if (await meetsTarget(rate)) good = rate;
    else bad = rate;
  }
  return good;
}

/** The milliseconds until the bystander's first window in which every request meets the target. */
function normalAfter(latenciesMs: Outcome['latenciesMs']): string {
  let start = 0;
  for (const [i, ms] of latenciesMs.entries()) {
    if (ms >= TARGET_P99_MS) start = i + 1;
    else if (i + 1 - start === BYSTANDER.windowRequests) return whole((1000 * start) / BYSTANDER.perSecond);
  }
  return `over ${whole(1000 * BYSTANDER.secondsAfter)}`;
}
