/** Samples the clients' latency and the veteran's resources. */

import { readdirSync, readFileSync, statSync } from 'node:fs';
import { join } from 'node:path';
import { setTimeout as sleep } from 'node:timers/promises';
import { defaultCollectorOptions } from '../../src/engine/blob/collector.ts';
import { cpuUs, residentBytes } from '../bench/process-cpu.ts';
import { fixed, markdownTable, quantile } from '../bench/statistics.ts';
import { infoCounter } from '../support/counters.ts';
import { until } from '../support/until.ts';
import type { Application } from './application.ts';
import { fixedWorkUs } from './machine-speed.ts';
import { type Allowance, type Point, trendOf } from './trend.ts';

const INTERVAL_MS = 5_000;
const MIB = 2 ** 20;

/** A shorter time does not cover enough cycles of compaction and purge to tell them from growth. */
export const MIN_STEADY_MS = 7 * 60_000;

const ALLOWANCES = {
  'heap, MiB': { amount: 3, share: 0 },
  'resident memory, MiB': { amount: 0, share: 0.2 },
  // Each flush makes a blob file, and the engine merges small ones only when it has this many.
  'blob files': { amount: defaultCollectorOptions.smallFiles, share: 0 },
  'other descriptors': { amount: 15, share: 0 },
  'other files': { amount: 15, share: 0 },
  'disk, MiB': { amount: 16, share: 0.25 },
  tombstones: { amount: 300, share: 0.5 },
  'CPU for a command, µs': { amount: 0, share: 0.4 },
  // This is the machine's speed, which only helps to explain a failure.
  'CPU for fixed work, µs': { amount: Infinity, share: 0 },
} as const satisfies Record<string, Allowance>;

type Sample = Record<keyof typeof ALLOWANCES | 'p50, ms' | 'p99, ms', number>;

export class Resources {
  readonly series = new Map<string, Point[]>();
  private readonly application: Application;
  private readonly heapFile: string;
  private last = { usedUs: NaN, commands: NaN };

  /** The heap is measured from the veteran's next start on. */
  constructor(application: Application) {
    const { site } = application;
    this.application = application;
    this.heapFile = site.file('heap', 'NaN');
    const types = join(site.timeline.directory, 'heap.log');
    const probe = new URL(`heap-probe.js?file=${this.heapFile}&types=${types}`, import.meta.url);
    site.veteran.nodeFlags = [
      '--import',
      probe.href,
      '--heapsnapshot-signal=SIGUSR2',
      `--diagnostic-dir=${site.timeline.directory}`,
    ];
  }

  /** This stops the veteran for a second, and for up to seven on a busy machine. Requires: it runs with the probe. */
  async measureHeap(): Promise<void> {
    const writtenMs = (): number => statSync(this.heapFile).mtimeMs;
    const beforeMs = writtenMs();
    process.kill(this.application.site.veteran.pid, 'SIGWINCH');
    await until('the veteran has measured its heap', () => writtenMs() !== beforeMs);
  }

  async watch(): Promise<never> {
    for (; ; await sleep(INTERVAL_MS)) {
      const sample = await this.sample();
      const atMs = Math.round(performance.now());
      this.application.site.timeline.append('samples', JSON.stringify({ atMs, ...sample }));
      for (const [name, value] of Object.entries(sample)) {
        if (!this.series.has(name)) this.series.set(name, []);
        if (Number.isFinite(value)) this.series.get(name)?.push({ atMs, value });
      }
    }
  }

  /** Returns a table of the trends between these times, and the names of the resources that are not flat. */
  judge(fromMs: number, untilMs: number): { table: string; growing: string[] } {
    const trends = Object.entries(ALLOWANCES).map(([name, allowance]) => {
      const points = (this.series.get(name) ?? []).filter(({ atMs }) => fromMs <= atMs && atMs <= untilMs);
      return { name, ...trendOf(points, allowance) };
    });
    const rows = trends.map(({ name, usual, perHour, growth, limit }) =>
      [name].concat([usual, perHour, growth, limit].map((figure) => fixed(figure, 1))),
    );
    return {
      table: markdownTable(['resource', 'median', 'slope per hour', 'growth', 'allowed'], rows),
      // A resource without samples has no trend, and fails too.
      growing: trends.filter(({ growth, limit }) => !(growth <= limit)).map(({ name }) => name),
    };
  }

  private async sample(): Promise<Sample> {
    const { site } = this.application;
    const { veteran } = site;
    const info = String(await site.ask(veteran, 'INFO', 'everything'));
    const blobFiles = infoCounter(info, 'blob_files');
    const waitsMs = this.application.takeWaitsMs();
    const before = this.last;
    this.last = { usedUs: cpuUs(veteran.pid), commands: site.timeline.counts.get('commands') ?? 0 };
    return {
      'p50, ms': quantile(waitsMs, 0.5),
      'p99, ms': quantile(waitsMs, 0.99),
      'heap, MiB': Number(readFileSync(this.heapFile, 'latin1')) / MIB,
      'resident memory, MiB': residentBytes(veteran.pid) / MIB,
      'blob files': blobFiles,
      'other descriptors': readdirSync(`/proc/${veteran.pid}/fd`).length - blobFiles,
      'other files': veteran.usedInodes - blobFiles,
      'disk, MiB': veteran.usedBytes / MIB,
      tombstones: infoCounter(info, 'tombstones'),
      'CPU for a command, µs': (this.last.usedUs - before.usedUs) / (this.last.commands - before.commands),
      'CPU for fixed work, µs': fixedWorkUs(),
    };
  }
}
