/**
 * One node with far more data than memory, beside Kvrocks: a fill in random order, a restart after kill -9, overwrites,
 * and the load of `bench mixed`. The servers run one after another, and each one's data is deleted before the next starts.
 */

import { mkdtempSync, rmSync, statfsSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';

import { commandLine, refuse } from '../support/command-line.ts';
import { startKvorum } from '../support/server-process.ts';
import { type DataSet, errorText, fill, keyText, sendAtFixedRate, uniformKeys } from './fixed-rate-load.ts';
import { hasKvrocks, KVROCKS_HELP, startKvrocks } from './kvrocks.ts';
import { type Kind, type KvorumOptions, MixedServer } from './mixed-servers.ts';
import { highestRate, LOWEST_RATE, TARGET_P99_MS } from './mixed.ts';
import { fixed, machine, markdownTable, mebibytes, quantile, whole } from './statistics.ts';

const HELP = `npm run bench -- deep [options]
  --gigabytes N       of keys and values (default 30); the disk needs room for 1.8 times as much
  --servers LIST      of node,kvrocks,kvrocks-blob (default all)
  --step-seconds N    of each step of the search for the sustainable rate (default 4); 0: no search
  --settle-seconds N  the longest wait for compactions to end, after the fill and the overwrites (default 180)
  --dir DIR           where the temporary data directory is made (default ${tmpdir()})
  --flags WORDS       for Kvorum, as --flags='--preserve-downgrade yes'
  --main MAIN         another Kvorum, by the path of its main.js
${KVROCKS_HELP}
`;

const VALUE_BYTES = 1000;
const PAIR_BYTES = keyText(0).length + VALUE_BYTES;
const PARTS = 10;
const TRAFFIC = { connections: 48, readShare: 0.8, maxInFlight: 30_000 };
const FIRST_RATE = 8_000;

/** At that rate, a server's own cache takes this long to reach its steady state. */
const WARM_UP_SECONDS = 24;

/** The room that a run needs, as a multiple of its data, and what it always leaves free. */
const DISK_FACTOR = 1.8;
const SPARE_DISK_BYTES = 2e9;

/**
 * Like Kvorum's, these add up to about 1 GiB: four memtables of 64 MiB, and a cache that holds indexes and filters too.
 * Both servers write their WAL before they reply and do not wait for an fsync; only Kvorum syncs it every second.
 */
const ROCKSDB = {
  block_cache_size: 704,
  write_buffer_size: 64,
  max_write_buffer_number: 4,
  cache_index_and_filter_blocks: 'yes',
  compression: 'no',
  // By default it keeps up to 16 GB of old WALs for its replicas.
  wal_ttl_seconds: 0,
  wal_size_limit_mb: 0,
};

/** The default threshold of 4 KiB would leave these values in the SSTables. */
const BLOB_FILES = { enable_blob_files: 'yes', min_blob_size: 512, enable_blob_garbage_collection: 'yes' };

function kvrocks(title: string, settings: Readonly<Record<string, string | number>>): Kind {
  const flags = Object.entries(settings).flatMap(([name, value]) => [`--rocksdb.${name}`, String(value)]);
  return { title, start: async (place) => [await startKvrocks({ ...place(0), flags })] };
}

const KINDS: Readonly<Record<string, Kind>> = {
  node: {
    title: 'Kvorum',
    isKvorum: true,
    start: async (place, options) => [await startKvorum({ ...place(0), ...options })],
  },
  kvrocks: kvrocks('Kvrocks', ROCKSDB),
  'kvrocks-blob': kvrocks('Kvrocks, blob files', { ...ROCKSDB, ...BLOB_FILES }),
};

interface Plan extends DataSet {
  readonly root: string;
  readonly kvorum: KvorumOptions;
  readonly stepSeconds: number;
  readonly settleMs: number;
  /** Every key once, in random order. */
  readonly order: Uint32Array;
}

export async function run(words: readonly string[]): Promise<void> {
  const options = {
    gigabytes: { type: 'string', default: '30' },
    servers: { type: 'string', default: Object.keys(KINDS).join(',') },
    'step-seconds': { type: 'string', default: '4' },
    'settle-seconds': { type: 'string', default: '180' },
    dir: { type: 'string', default: tmpdir() },
    flags: { type: 'string', default: '' },
    main: { type: 'string' },
  } as const;
  const { values } = commandLine(HELP, { args: words, options }, ['gigabytes', 'step-seconds', 'settle-seconds']);
  const keys = Math.round((Number(values.gigabytes) * 1e9) / PAIR_BYTES);
  if (!(keys >= 3 * PARTS)) refuse('--gigabytes is too small');
  const [needed, free] = [DISK_FACTOR * keys * PAIR_BYTES + SPARE_DISK_BYTES, freeBytes(values.dir)];
  if (free < needed)
    refuse(`${values.dir} has ${whole(free / 1e9)} GB free, but this run needs ${whole(needed / 1e9)}`);
  const asked = values.servers.split(',').map((name) => KINDS[name] ?? refuse(`no such server: ${name}`));
  const kinds = asked.filter(({ isKvorum }) => isKvorum ?? hasKvrocks());
  if (kinds.length < asked.length) console.log('Kvrocks was not found, and is left out.');
  const plan: Plan = {
    keys,
    valueBytes: VALUE_BYTES,
    root: mkdtempSync(join(values.dir, 'kvorum-deep-')),
    kvorum: {
      flags: ['--memory-budget', '1gb', ...values.flags.split(' ').filter((word) => word !== '')],
      main: values.main,
    },
    stepSeconds: Number(values['step-seconds']),
    settleMs: 1000 * Number(values['settle-seconds']),
    order: Uint32Array.from({ length: keys }, (_, i) => i),
  };
  const removeData = (): void => rmSync(plan.root, { recursive: true, force: true, maxRetries: 3 });
  process.once('exit', removeData);
  for (const signal of ['SIGINT', 'SIGTERM']) process.once(signal, () => process.exit(1));
  console.log(`${await machine()}; ${whole(keys)} keys with values of ${VALUE_BYTES} bytes`);
  const runs = kinds.map((kind) => new DeepRun(kind, plan));
  for (const each of runs) await each.measure().finally(removeData);
  const names = new Set(runs.flatMap(({ figures }) => [...figures.keys()]));
  const rows = [...names].map((name) => [name, ...runs.map(({ figures }) => figures.get(name) ?? '–')]);
  console.log(`\n${markdownTable(['', ...kinds.map(({ title }) => title)], rows)}`);
  console.log('\nBytes written include the WAL, and the compactions that follow the load.');
  console.log('Warm means that the page cache has as much of the files as fits. Cold steps begin with none of them.');
}

function freeBytes(path: string): number {
  const { bavail, bsize } = statfsSync(path);
  return bavail * bsize;
}

/** Makes the first `count` keys a random choice in random order (Fisher and Yates). */
function shuffle(order: Uint32Array, count: number): void {
  for (let i = 0; i < count; i++) {
    const other = i + Math.floor(Math.random() * (order.length - i));
    const key = order[other] as number;
    order[other] = order[i] as number;
    order[i] = key;
  }
}

class DeepRun {
  readonly figures = new Map<string, string>();
  private readonly server: MixedServer;
  private readonly plan: Plan;
  /** These two outlast a restart, unlike the counters of a process. */
  private writtenBeforeKill = 0;
  private peakResidentBytes = 0;

  constructor(kind: Kind, plan: Plan) {
    this.server = new MixedServer(kind, plan.root, { keys: plan.keys, valueBytes: plan.valueBytes });
    this.plan = plan;
  }

  /** A failure ends only this server's run, since the others may have taken an hour. */
  async measure(): Promise<void> {
    const { server, plan } = this;
    try {
      await server.start(plan.kvorum);
      await this.write('fill', plan.keys, () => this.restart());
      await this.write('overwrite', Math.round(plan.keys / 3));
      if (plan.stepSeconds > 0) for (const cache of ['warm', 'cold'] as const) await this.searchRate(cache);
      this.report('at the end: disk / live data', this.diskFactor());
      this.report('peak resident MiB', mebibytes(Math.max(this.peakResidentBytes, server.takePeakResidentBytes())));
    } catch (error) {
      this.progress(`failed: ${String(error)}`);
      process.exitCode = 1;
    } finally {
      await server.kill();
    }
  }

  private async write(phase: string, count: number, afterLoad?: () => Promise<void>): Promise<void> {
    const { server, plan } = this;
    shuffle(plan.order, count);
    const written = (): number => this.writtenBeforeKill + server.deviceWrittenBytes;
    const [writtenBefore, startUs] = [written(), server.cpuUs];
    const amplification = (keys: number): string => fixed((written() - writtenBefore) / (keys * PAIR_BYTES), 2);
    const seconds: number[] = [];
    for (let part = 1, done = 0; part <= PARTS; part++) {
      const keys = Math.round((count * part) / PARTS) - done;
      if (freeBytes(plan.root) < SPARE_DISK_BYTES + keys * PAIR_BYTES) throw new Error('the disk is nearly full');
      const order = plan.order.subarray(done);
      const startMs = performance.now();
      const errors = await fill(server.ports, { keys, valueBytes: VALUE_BYTES }, (i) => order[i] as number);
      const took = (performance.now() - startMs) / 1000;
      if (errors.size > 0) throw new Error(`SETs were refused: ${errorText(errors)}`);
      seconds.push(took);
      done += keys;
      this.progress(
        `${phase} ${part}/${PARTS}: ${whole(keys / took)} SET/s, ${amplification(done)} bytes written for each so far`,
      );
    }
    this.report(`${phase}: SET/s`, whole(count / seconds.reduce((sum, each) => sum + each)));
    this.report(
      `${phase}: rate of the last tenth / first`,
      fixed((seconds[0] as number) / (seconds.at(-1) as number), 2),
    );
    this.report(`${phase}: CPU µs for a SET`, fixed((server.cpuUs - startUs) / count, 0));
    await afterLoad?.();
    await server.untilIdle(plan.settleMs);
    this.report(`${phase}: bytes written for each byte`, amplification(count));
    this.report(`${phase}: disk / live data`, this.diskFactor());
  }

  /** It follows the load at once, when the WAL is longest. */
  private async restart(): Promise<void> {
    const { server, plan } = this;
    server.markFilled();
    this.writtenBeforeKill += server.deviceWrittenBytes;
    this.peakResidentBytes = server.takePeakResidentBytes();
    await server.kill();
    const startMs = performance.now();
    await server.start(plan.kvorum);
    await server.callAll(['GET', keyText(0)]);
    this.report('start after kill -9, s', fixed((performance.now() - startMs) / 1000, 2));
  }

  private async searchRate(cache: 'warm' | 'cold'): Promise<void> {
    const { server } = this;
    for (let left = cache === 'warm' ? WARM_UP_SECONDS : 0; left > 0; left -= this.plan.stepSeconds) {
      server.warmPageCache();
      await this.step('warming up', FIRST_RATE);
    }
    const p99At = (perSecond: number): Promise<number> => {
      // Some virtual machines reclaim idle pages within seconds, although they have free memory.
      if (cache === 'warm') server.warmPageCache();
      else server.dropPageCache();
      return this.step(cache, perSecond);
    };
    const rate = await highestRate(FIRST_RATE, async (perSecond) => {
      const p99Ms = await p99At(perSecond);
      // One hiccup of the machine spoils a short step, so a narrow miss gets a second try.
      return p99Ms < TARGET_P99_MS || (p99Ms < 10 * TARGET_P99_MS && (await p99At(perSecond)) < TARGET_P99_MS);
    });
    this.report(
      `${cache}: requests/s with p99 under ${TARGET_P99_MS} ms`,
      rate === 0 ? `under ${LOWEST_RATE}` : whole(rate),
    );
  }

  /** Returns p99 in ms, or Infinity if a request was refused. */
  private async step(name: string, perSecond: number): Promise<number> {
    const { server, plan } = this;
    const readBefore = server.deviceReadBytes;
    const traffic = { ...plan, ...TRAFFIC, perSecond, seconds: plan.stepSeconds, nextKey: uniformKeys(plan.keys) };
    const { latenciesMs, errors, answered } = await sendAtFixedRate(server.ports, traffic);
    if (errors.has('wrong')) throw new Error(`values are missing or wrong: ${errorText(errors)}`);
    const p99Ms = quantile(latenciesMs.sort(), 0.99);
    const readKb = fixed((server.deviceReadBytes - readBefore) / answered / 1000, 1);
    this.progress(
      `${name}, ${whole(perSecond)}/s: p99 ${fixed(p99Ms, 1)} ms, ${readKb} kB read for each, errors: ${errorText(errors)}`,
    );
    return errors.size === 0 ? p99Ms : Infinity;
  }

  private diskFactor(): string {
    return fixed(this.server.diskBytes / (this.plan.keys * PAIR_BYTES), 2);
  }

  private report(name: string, value: string): void {
    this.figures.set(name, value);
    console.log(`${this.server.kind.title}: ${name}: ${value}`);
  }

  private progress(text: string): void {
    console.error(`  ${whole(process.uptime())} s  ${this.server.kind.title}: ${text}`);
  }
}
