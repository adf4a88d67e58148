/**
 * The service level over time: values of 1 kB and 80 % reads of any key, at a fixed rate. Each bad window is printed with the
 * longest tick that Kvorum has reported in it, and with the latency of an idle redis-server, which shows a busy machine.
 */

import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';

import { commandLine, refuse } from '../support/command-line.ts';
import { RawClient } from '../support/raw-client.ts';
import { startRedis } from '../support/redis-process.ts';
import { errorText, fill, sendAtFixedRate, type Traffic, uniformKeys } from './fixed-rate-load.ts';
import { hasKvrocks, KVROCKS_HELP } from './kvrocks.ts';
import { highestRate } from './mixed.ts';
import { MixedServer, SERVER_KINDS } from './mixed-servers.ts';
import { stolenUs } from './process-cpu.ts';
import { GOOD_SHARE, isGood, SERVICE_LEVEL_MS, WINDOW_SECONDS, windowOf, windowsOf } from './service-windows.ts';
import { fixed, machine, markdownTable, mebibytes, whole } from './statistics.ts';

const HELP = `npm run bench -- service-level [options]
A window of ${WINDOW_SECONDS} s is good if nothing fails, and p99 is under ${SERVICE_LEVEL_MS.reads} ms for reads and ${SERVICE_LEVEL_MS.writes} ms for writes.
  --servers LIST      of node,kvrocks,cluster (default node,kvrocks); cluster: three nodes
  --keys N            (default 1000000)
  --rates LIST        requests a second (default 3000)
  --seconds N         of each rate (default 120)
  --caches LIST       of warm,cold (default warm); cold drops the files from the page cache every second
  --search            finds the highest rate with 99 % good windows, beginning at the first rate
  --flags WORDS       for Kvorum, as --flags='--compression lz4'
  --node-flags WORDS  for Node.js, as --node-flags=--trace-gc
  --main MAIN         another Kvorum, by the path of its main.js
${KVROCKS_HELP}
`;

const CACHES = ['warm', 'cold'];

/** These windows are not judged. V8 compiles the code in them, and the caches adjust to the rate. */
const LEAD_IN_WINDOWS = 2;

const LOAD = { valueBytes: 1_000, readShare: 0.8, connections: 48, maxInFlight: 30_000 };
const PROBE = { ...LOAD, keys: 1, nextKey: () => 0, readShare: 1, connections: 1, perSecond: 100 };

/** The machine counts as busy in a window in which the idle server's p99 is above this. */
const BUSY_MS = 5;

const HEADER = [
  'server',
  'cache',
  'requests/s',
  'good windows',
  'busy machine',
  'p99 ms, reads',
  'writes',
  'CPU µs',
  'MiB',
  'stolen % of a core',
  'errors',
];

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    servers: { type: 'string', default: 'node,kvrocks' },
    keys: { type: 'string', default: '1000000' },
    rates: { type: 'string', default: '3000' },
    seconds: { type: 'string', default: '120' },
    caches: { type: 'string', default: 'warm' },
    search: { type: 'boolean', default: false },
    flags: { type: 'string', default: '' },
    'node-flags': { type: 'string', default: '' },
    main: { type: 'string' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['keys', 'seconds']);
  const rates = values.rates.split(',').map(Number);
  if (!rates.every((rate) => rate > 0)) refuse(`--rates takes positive numbers, not '${values.rates}'`);
  const caches = values.caches
    .split(',')
    .map((each) => (CACHES.includes(each) ? each : refuse(`no such cache: ${each}`)));
  const keys = Number(values.keys);
  const seconds = WINDOW_SECONDS * (LEAD_IN_WINDOWS + Math.ceil(Number(values.seconds) / WINDOW_SECONDS));
  const traffic = { ...LOAD, keys, seconds, nextKey: uniformKeys(keys) };
  const split = (text: string): string[] => text.split(' ').filter((word) => word !== '');
  const kvorum = { flags: split(values.flags), nodeFlags: split(values['node-flags']), main: values.main };
  const kinds = values.servers
    .split(',')
    .filter((name) => name !== 'kvrocks' || hasKvrocks())
    .map((name) => SERVER_KINDS[name] ?? refuse(`no such server: ${name}`));
  console.log(`${await machine()}; ${whole(keys)} keys`);
  const probe = await startRedis({});
  const rows: string[][] = [];
  const limits: string[] = [];
  try {
    await fill([probe.port], PROBE);
    for (const kind of kinds) {
      const directory = mkdtempSync(join(tmpdir(), 'kvorum-service-'));
      const server = new MixedServer(kind, directory, traffic);
      try {
        await server.start(kvorum);
        const errors = await fill(server.ports, traffic);
        if (errors.size > 0) throw new Error(`${kind.title} has refused writes of the fill: ${errorText(errors)}`);
        for (const cache of caches) {
          const holds = async (perSecond: number): Promise<boolean> => {
            const { cells, goodShare } = await measure(server, cache, { ...traffic, perSecond }, probe.port);
            console.error(cells.join('  '));
            rows.push(cells);
            return goodShare >= GOOD_SHARE;
          };
          if (values.search)
            limits.push(`${kind.title}, ${cache}: ${whole(await highestRate(rates[0] as number, holds))}`);
          else for (const rate of rates) await holds(rate);
        }
      } finally {
        await server.stop();
        rmSync(directory, { recursive: true, force: true });
      }
    }
  } finally {
    await probe.stop();
  }
  console.log(`\n${markdownTable(HEADER, rows)}`);
  if (limits.length > 0) console.log(`\nThe highest rate that holds:\n${limits.join('\n')}`);
}

async function measure(
  server: MixedServer,
  cache: string,
  traffic: Traffic,
  probePort: number,
): Promise<{ cells: string[]; goodShare: number }> {
  const { perSecond, seconds } = traffic;
  await server.untilIdle();
  if (cache === 'warm') server.warmPageCache();
  else server.dropPageCache();
  const endCold = cache === 'cold' ? server.keepCold() : undefined;
  const [startUs, startStolenUs] = [server.cpuUs, stolenUs()];
  const [load, probed, ticks] = await Promise.all([
    sendAtFixedRate(server.ports, traffic),
    sendAtFixedRate([probePort], { ...PROBE, seconds }),
    server.kind.isKvorum === true ? longestTicks(server.ports, seconds / WINDOW_SECONDS) : ([] as string[]),
  ]).finally(endCold);
  const probes = windowsOf(probed, PROBE.perSecond);
  const windows = windowsOf(load, perSecond)
    .map((window, i) => ({
      ...window,
      atSeconds: i * WINDOW_SECONDS,
      idleMs: probes[i]?.readsP99Ms ?? 0,
      tick: ticks[i],
    }))
    .slice(LEAD_IN_WINDOWS);
  const bad = windows.filter((window) => !isGood(window));
  for (const { atSeconds, readsP99Ms, writesP99Ms, errors, idleMs, tick = '' } of bad) {
    const p99 = `reads ${fixed(readsP99Ms, 1)}, writes ${fixed(writesP99Ms, 1)}, idle server ${fixed(idleMs, 1)}`;
    console.error(`  bad window at ${atSeconds} s: p99 of ${p99}; ${errors} errors${tick}`);
  }
  const all = windowOf(load, Math.round(LEAD_IN_WINDOWS * WINDOW_SECONDS * perSecond), load.latenciesMs.length);
  const cells = [
    server.kind.title,
    cache,
    whole(perSecond),
    `${windows.length - bad.length} of ${windows.length}`,
    whole(windows.filter(({ idleMs }) => idleMs > BUSY_MS).length),
    fixed(all.readsP99Ms, 1),
    fixed(all.writesP99Ms, 1),
    fixed((server.cpuUs - startUs) / load.answered, 0),
    mebibytes(server.residentBytes),
    fixed((stolenUs() - startStolenUs) / seconds / 1e4, 1),
    errorText(load.errors),
  ];
  return { cells, goodShare: 1 - bad.length / windows.length };
}

/** Returns a text for each window that describes the longest tick of any node, or an empty one. */
async function longestTicks(ports: readonly number[], windows: number): Promise<string[]> {
  const clients = await Promise.all(ports.map((port) => RawClient.connect({ port })));
  const takeTicks = async (client: RawClient): Promise<Map<string, string>[]> => {
    const [entries] = await client.pipeline([
      ['LATENCY', 'TICKS', 128],
      ['LATENCY', 'RESET'],
    ]);
    return (entries as unknown[][]).map(
      (words) =>
        new Map(words.flatMap((word, i) => (i % 2 === 0 ? [[String(word), String(words[i + 1])] as const] : []))),
    );
  };
  const msOf = (tick: ReadonlyMap<string, string>): number => Number(tick.get('microseconds')) / 1000;
  await Promise.all(clients.map(takeTicks));
  const startMs = performance.now();
  const texts: string[] = [];
  for (let i = 1; i <= windows; i++) {
    await sleep(startMs + 1000 * WINDOW_SECONDS * i - performance.now());
    const ticks = (await Promise.all(clients.map(takeTicks))).flat().sort((a, b) => msOf(b) - msOf(a));
    const [longest] = ticks;
    const described = longest && `${fixed(msOf(longest), 0)} ms in ${longest.get('work')} (${longest.get('cause')})`;
    texts.push(described === undefined ? '' : `; ${ticks.length} long ticks, the longest ${described}`);
  }
  await Promise.all(clients.map((client) => client.close()));
  return texts;
}
