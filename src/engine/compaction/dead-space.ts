/**
 * Finds dead bytes in the tables, and has them compacted away. Compaction by size is driven by writes, so it would
 * leave deleted data on the disk of an idle store for ever, and a tombstone does not say how much it deletes.
 *
 * ```
 * survey    sample records of all tables; a record is dead if its own table or a newer filter or range tombstone says so
 * verify    sample the tables in which dead records were found more closely
 * reclaim   if enough is dead (reclaim-plan.ts): flush if necessary, compact level by level, and survey again
 * ```
 *
 * A survey reads a fixed number of blocks whatever the size of the store, costs writes nothing, and needs no stored
 * statistics, so it also finds what was deleted before a restart.
 *
 * Invariants:
 * - A store that has not changed since its last survey is neither read nor written.
 * - Each compaction moves records down or drops some, so reclaiming ends when the writes end.
 * - An estimate only chooses compactions. What they drop is decided record by record (record-sieve.ts).
 */

import { Lifetime } from '../../background/lifetime.ts';
import { type Log, type Timers, tickEnd } from '../../env/env.ts';
import { EngineError } from '../engine-error.ts';
import { LEVELS, type Placed, type Version } from '../manifest/version.ts';
import { hashKey } from '../table/bloom-filter.ts';
import { bytesWithValues, type TableMeta } from '../table/format.ts';
import { isDead, MEMTABLES, needsFlush, planReclaim, tablesToCompact } from './reclaim-plan.ts';
import type { ReclaimLimits, Sample, SampledTable } from './reclaim-plan.ts';
import type { Tree } from './tree.ts';

export interface ReclaimOptions {
  readonly intervalMs: number;
  /** A store is busy if this much was written to it since the previous survey. */
  readonly busyBytes: number;
  readonly quiet: ReclaimLimits;
  /** These are higher, since writes cause compactions anyway, and dead bytes that they would soon drop. */
  readonly busy: ReclaimLimits;
}

export const defaultReclaimOptions: ReclaimOptions = {
  intervalMs: 15_000,
  busyBytes: 1 << 20,
  quiet: { tablePart: 0.25, minBytes: 4 << 20 },
  busy: { tablePart: 0.5, minBytes: 64 << 20 },
};

/** So many samples miss dead bytes that are 3 % of the store in one survey out of fifty. */
const SURVEY_SAMPLES = 128;

/** So many samples take a table with a tenth of dead bytes for one with a quarter less than once in a thousand times. */
const TABLE_SAMPLES = 64;
const MAX_VERIFIED_TABLES = 16;

/** Its multiples, modulo 1, are spread evenly and never repeat. */
const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

export interface DeadSpaceDeps {
  readonly timers: Pick<Timers, 'every' | 'atTickEnd'>;
  readonly log: Log;
  readonly options: ReclaimOptions;
  readonly tree: Pick<Tree, 'versions' | 'cache' | 'sample' | 'compactTables'>;
  /** The bytes of all batches since the store was opened. */
  writtenBytes(): number;
  /** The sequence of the oldest snapshot or cursor, if there is one. */
  oldestSnapshot(): number | undefined;
  /** Whether a memtable has a record or a range delete for the key, up to this sequence. */
  isInMemtable(key: Uint8Array, sequence: number): boolean;
  /** Whether the caller's filter will drop more once the memtables are flushed. */
  filterAwaitsFlush(): boolean;
  flush(): Promise<void>;
}

export class DeadSpace {
  /** The estimate of the last survey. */
  deadBytes = 0;
  readonly #deps: DeadSpaceDeps;
  #isRunning = false;
  readonly #life = new Lifetime();
  #writtenBefore = 0;
  /** The state of the store in which the last survey found nothing to do. */
  #surveyed: { readonly version: Version; readonly writtenBytes: number } | undefined;
  #position = 0;

  constructor(deps: DeadSpaceDeps) {
    this.#deps = deps;
    this.#life.own(deps.timers.every(deps.options.intervalMs, () => void this.#look()));
  }

  close(): void {
    this.#life.end();
  }

  get #version(): Version {
    return this.#deps.tree.versions.current.version;
  }

  async #look(): Promise<void> {
    const { options, log } = this.#deps;
    const writtenBytes = this.#deps.writtenBytes();
    const isBusy = writtenBytes - this.#writtenBefore >= options.busyBytes;
    this.#writtenBefore = writtenBytes;
    if (this.#isRunning) return;
    if (this.#surveyed?.version === this.#version && this.#surveyed.writtenBytes === writtenBytes) return;
    this.#isRunning = true;
    try {
      if (isBusy) await this.#reclaim(options.busy);
      else
        while (await this.#reclaim(options.quiet))
          if (this.#deps.writtenBytes() - writtenBytes >= options.busyBytes) break;
    } catch (error) {
      if (!this.#life.isOver)
        log.warn('failed to reclaim the space of deleted data; will retry', { cause: String(error) });
    } finally {
      this.#isRunning = false;
    }
  }

  /** Surveys the store once, and compacts what is worth it. Returns whether that has changed any table. */
  async #reclaim(limits: ReclaimLimits): Promise<boolean> {
    const deps = this.#deps;
    if (this.#version.tables.bytes < limits.minBytes) {
      this.deadBytes = 0;
      return false;
    }
    if (deps.filterAwaitsFlush()) await deps.flush();
    const surveyed = { version: this.#version, writtenBytes: deps.writtenBytes() };
    // What a snapshot keeps alive may die without a write, and the limits of a quiet store may let more be reclaimed.
    const isFinal = deps.oldestSnapshot() === undefined && limits === deps.options.quiet;
    const plan = planReclaim(surveyed.version, await this.#survey(), limits);
    this.#surveyed = plan.length === 0 && isFinal ? surveyed : undefined;
    if (plan.length === 0) return false;
    this.#checkOpen();
    if (needsFlush(plan)) await deps.flush();
    const flushed = this.#version;
    for (let level = 0; level < LEVELS; level++) {
      await deps.tree.compactTables(tablesToCompact(this.#version, plan, level));
    }
    return this.#version !== flushed;
  }

  /** Returns the tables in which the most dead records were found, with samples of their own. */
  async #survey(): Promise<SampledTable[]> {
    const { versions } = this.#deps.tree;
    const reader = versions.retain();
    try {
      const { version } = reader;
      const bytes = version.levelBytes + version.referencedBlobBytes;
      const found = await this.#sample(version, locate(version, this.#offsets(SURVEY_SAMPLES, bytes)));
      const suspects = found
        .map((table) => ({ ...table, deadBytes: (table.samples.filter(isDead).length * bytes) / SURVEY_SAMPLES }))
        .filter(({ deadBytes }) => deadBytes > 0);
      this.deadBytes = Math.round(suspects.reduce((sum, { deadBytes }) => sum + deadBytes, 0));
      // The last key spreads equal suspects, so that successive surveys do not verify the same part of the store.
      const spread = ({ table }: Placed): number => (this.#position + table.number * GOLDEN_RATIO) % 1;
      suspects.sort((a, b) => b.deadBytes - a.deadBytes || spread(a) - spread(b));
      const closer = suspects
        .slice(0, MAX_VERIFIED_TABLES)
        .map((suspect) => ({ ...suspect, offsets: this.#offsets(TABLE_SAMPLES, bytesWithValues(suspect.table)) }));
      return await this.#sample(version, closer);
    } finally {
      versions.release(reader);
    }
  }

  /** Returns ascending offsets that are spread evenly over so many bytes, and differ from call to call. */
  #offsets(count: number, bytes: number): number[] {
    const offsets = Array.from({ length: count }, () => {
      this.#position = (this.#position + GOLDEN_RATIO) % 1;
      return Math.floor(this.#position * bytes);
    });
    return offsets.sort((a, b) => a - b);
  }

  async #sample<T extends Located>(version: Version, tables: readonly T[]): Promise<(T & { samples: Sample[] })[]> {
    if (tables.length === 0) return [];
    this.#checkOpen();
    const records = await this.#deps.tree.sample(tables);
    const sampled: (T & { samples: Sample[] })[] = [];
    let judged = 0;
    for (const [i, placed] of tables.entries()) {
      const samples: Sample[] = [];
      for (const record of records[i] ?? []) {
        samples.push({
          key: record.key,
          killer: record.isDead ? 'itself' : await this.#killerOf(version, placed, record.key),
        });
      }
      sampled.push({ ...placed, samples });
      // Judging a sample takes several lookups, and all samples together would hold up clients.
      if ((judged += samples.length) < TABLE_SAMPLES) continue;
      judged = 0;
      await tickEnd(this.#deps.timers);
      this.#checkOpen();
    }
    return sampled;
  }

  /** Finds the nearest level with a newer record of the key. One that a snapshot does not see frees nothing yet. */
  async #killerOf(version: Version, victim: Placed, key: Uint8Array): Promise<number | 'live'> {
    const visible = this.#deps.oldestSnapshot() ?? Number.MAX_SAFE_INTEGER;
    for (let level = Math.max(victim.level - 1, 0); level >= 0; level--) {
      for (const table of version.spanning(level, key)) {
        if (table === victim.table) break;
        if (table.maxSequence <= visible && (await this.#mayKill(table, key))) return level;
      }
    }
    return this.#deps.isInMemtable(key, visible) ? MEMTABLES : 'live';
  }

  /** Asks only the table's filter, whose rare false positives are too few to make a table look dead. */
  async #mayKill(meta: TableMeta, key: Uint8Array): Promise<boolean> {
    if (meta.rangeTombstones.fragmentOf(key, 0, key.length) >= 0) return true;
    this.#checkOpen();
    const { cache } = this.#deps.tree;
    const table = cache.table(meta);
    if (table.damage !== undefined) return false;
    const hash = hashKey(key, 0, key.length);
    // The summary and a page of the filter may be missing. If they are evicted again at once, the record counts as live.
    for (let loads = 0; loads < 2 && table.mayContain(hash) === undefined; loads++)
      await cache.load(table, table.missing);
    return (table.summary()?.filterLines ?? 0) > 0 && table.mayContain(hash) === true;
  }

  #checkOpen(): void {
    if (this.#life.isOver) throw new EngineError('closed', 'the store is closing');
  }
}

interface Located extends Placed {
  readonly offsets: readonly number[];
}

/** Turns ascending offsets in the concatenation of the tables into offsets in each table. */
function locate(version: Version, offsets: readonly number[]): Located[] {
  const located: (Placed & { offsets: number[] })[] = [];
  let start = 0;
  for (const [level, tables] of version.levels.entries()) {
    for (const inStore of offsets.filter((offset) => offset >= start)) {
      const found = tables.locate(inStore - start);
      if (found === undefined) break;
      const last = located.at(-1);
      if (last?.table === found.table) last.offsets.push(found.offset);
      else located.push({ level, table: found.table, offsets: [found.offset] });
    }
    start += tables.bytes + tables.blobBytes;
  }
  return located;
}
