/**
 * Checks what reads rely on and no single table shows: for each key, the records in a level are newer than those
 * below. All levels are walked in parallel, in key order.
 */

import { compareRanges } from '../util/bytes.ts';
import { tableName, type TableMeta } from '../engine/table/format.ts';
import { TableScan } from '../engine/table/scan.ts';
import type { Version } from '../engine/manifest/version.ts';
import type { Disk } from '../env/env.ts';
import { printable } from './tool.ts';

export interface LevelOrderOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly version: Version;
  /** Called with the bytes of each finished table. */
  readonly advance: (bytes: number) => void;
}

/** One table of level 0, or a whole deeper level. */
class Run {
  readonly #options: LevelOrderOptions;
  readonly #tables: readonly TableMeta[];
  #next = 0;
  #scan: TableScan | undefined;

  constructor(options: LevelOrderOptions, tables: readonly TableMeta[]) {
    this.#options = options;
    this.#tables = tables;
  }

  get table(): TableMeta {
    return this.#tables[this.#next - 1] as TableMeta;
  }

  get cursor(): TableScan['cursor'] {
    return (this.#scan as TableScan).cursor;
  }

  next(): boolean {
    for (;;) {
      if (this.#scan?.next() === true) return true;
      if (this.#scan !== undefined) this.#options.advance(this.table.bytes);
      this.close();
      const table = this.#tables[this.#next];
      if (table === undefined) return false;
      this.#next++;
      this.#scan = new TableScan(this.#options.disk, this.#options.directory, table);
    }
  }

  close(): void {
    this.#scan?.close();
    this.#scan = undefined;
  }
}

/**
 * Describes the first record out of order. Returns undefined if there is none. Requires: the tables themselves are
 * valid.
 */
export function checkLevelOrder(options: LevelOrderOptions): string | undefined {
  const [level0 = [], ...deeper] = options.version.levels.map((tables) => tables.slice());
  const runs = [...level0.map((table) => [table]), ...deeper.filter((tables) => tables.length > 0)];
  const all = runs.map((tables) => new Run(options, tables));
  try {
    return walk(all.filter((run) => run.next()));
  } finally {
    for (const run of all) run.close();
  }
}

/** `live` is sorted from newest to oldest, each run on its first record. */
function walk(live: Run[]): string | undefined {
  while (live.length > 1) {
    let first = live[0] as Run;
    for (const run of live) if (compareKeys(run, first) < 0) first = run;
    const { keyBytes, keyStart, keyEnd } = first.cursor;
    const key = keyBytes.slice(keyStart, keyEnd);
    // The oldest record of the key in the newer runs, and its run.
    let oldest = Number.POSITIVE_INFINITY;
    let holder: Run | undefined;
    const ended = new Set<Run>();
    for (const run of live) {
      let newest = -1;
      let last = -1;
      while (!ended.has(run) && isAt(run, key)) {
        if (newest < 0) newest = run.cursor.sequence;
        last = run.cursor.sequence;
        if (!run.next()) ended.add(run);
      }
      if (newest < 0) continue;
      if (holder !== undefined && newest >= oldest) {
        const above = tableName(holder.table.number);
        return `key ${printable(key)} has sequence ${newest} below ${oldest} (table ${above}): levels are out of order`;
      }
      oldest = last;
      holder = run;
    }
    if (ended.size > 0) live = live.filter((run) => !ended.has(run));
  }
  return undefined;
}

function isAt(run: Run, key: Uint8Array): boolean {
  const { keyBytes, keyStart, keyEnd } = run.cursor;
  return compareRanges(keyBytes, keyStart, keyEnd, key, 0, key.length) === 0;
}

function compareKeys(a: Run, b: Run): number {
  const x = a.cursor;
  const y = b.cursor;
  return compareRanges(x.keyBytes, x.keyStart, x.keyEnd, y.keyBytes, y.keyStart, y.keyEnd);
}
