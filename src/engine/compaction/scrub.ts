/**
 * Reads every table once in PERIOD_MS, so that bits that have rotted are found while other copies are still whole. It runs in
 * a thread of its own, at a few megabytes a second at most for a terabyte, and one table at a time.
 *
 * A table was read back when it was written. Afterwards only this process remembers when it was read last, so after a
 * restart old tables are due again, in an order that differs from start to start.
 */

import { Lifetime } from '../../background/lifetime.ts';
import type { Clock, Thread, Threads, Timers } from '../../env/env.ts';
import type { EngineJob, EngineResult, VerifyResult } from '../engine-thread.ts';
import type { Level } from '../manifest/level.ts';
import type { TableMeta } from '../table/format.ts';
import { toWire } from './table-wire.ts';

const PERIOD_MS = 7 * 86_400_000;

/** How often to look for a table that is due, and at how many tables. */
const LOOK_MS = 60_000;
const LOOK_TABLES = 512;

/** Bytes read a second at least; more if everything could not be read twice in a period otherwise. */
const MIN_BYTES_PER_SECOND = 1 << 20;

export interface ScrubOptions {
  readonly clock: Clock;
  readonly timers: Timers;
  readonly threads: Threads;
  readonly threadModule: string;
  readonly directory: string;
  readonly tables: () => Level;
  readonly isDamaged: (table: TableMeta) => boolean;
  /** The table was read twice, and is damaged. */
  readonly onDamage: (table: TableMeta, message: string) => void;
}

export class Scrub {
  private readonly options: ScrubOptions;
  /** When tables were read last. */
  private readonly readMs = new WeakMap<TableMeta, number>();
  /** The index of the table that was considered last. */
  private position: number;
  private thread: Thread<EngineJob, EngineResult> | undefined = undefined;
  private running: Promise<void> | undefined = undefined;
  private readonly life = new Lifetime();
  /** Since the start. */
  readonly counts = { tables: 0, bytes: 0 };

  constructor(options: ScrubOptions) {
    this.options = options;
    this.position = Math.floor(options.clock.wallMs());
    this.life.own(options.timers.every(LOOK_MS, () => this.look()));
  }

  /** Reads a table that is due, unless one is being read. */
  look(): void {
    if (this.running !== undefined) return;
    const all = this.options.tables();
    const table = this.nextDue(all);
    if (table === undefined) return;
    const bytesPerSecond = Math.max(MIN_BYTES_PER_SECOND, (2 * all.bytes) / (PERIOD_MS / 1_000));
    const readBefore = this.counts.tables;
    this.running = this.read(table, bytesPerSecond).finally(() => {
      this.running = undefined;
      // A large store has more files than a period has looks.
      if (all.length > PERIOD_MS / LOOK_MS / 4 && this.counts.tables > readBefore && !this.life.isOver) this.look();
    });
  }

  private nextDue(all: Level): TableMeta | undefined {
    const { clock, isDamaged } = this.options;
    const nowMs = clock.wallMs();
    for (let left = Math.min(all.length, LOOK_TABLES); left > 0; left--) {
      this.position = (this.position + 1) % all.length;
      const table = all.get(this.position) as TableMeta;
      if (nowMs - (this.readMs.get(table) ?? table.createdMs) >= PERIOD_MS && !isDamaged(table)) return table;
    }
    return undefined;
  }

  /** Reads all tables one after another, without rests. */
  async all(): Promise<void> {
    await this.running;
    for (const table of this.options.tables().slice()) if (!this.options.isDamaged(table)) await this.read(table, 0);
  }

  /** Never rejects: what cannot be read now is read later. */
  private async read(table: TableMeta, bytesPerSecond: number): Promise<void> {
    const { clock, threads, threadModule, onDamage } = this.options;
    const thread = (this.thread = threads.start<EngineJob, EngineResult>(threadModule, 'scrub', { yields: true }));
    const job = { kind: 'verify', directory: this.options.directory, table: toWire(table), bytesPerSecond } as const;
    try {
      let { damage } = (await thread.run(job)) as VerifyResult;
      // One bad transfer does not mean a bad table.
      if (damage !== '') ({ damage } = (await thread.run({ ...job, bytesPerSecond: 0 })) as VerifyResult);
      if (damage !== '') onDamage(table, damage);
      this.readMs.set(table, clock.wallMs());
      this.counts.tables++;
      this.counts.bytes += table.bytes;
    } catch {
      // Compaction may have deleted it, or the disk has failed, which others notice.
    } finally {
      this.thread = undefined;
      await thread.close();
    }
  }

  async close(): Promise<void> {
    this.life.end();
    await this.thread?.close();
    await this.running;
  }
}
