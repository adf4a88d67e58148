/** Reads all levels of a store side by side, in key order, with every record of each key. */

import { compareRanges } from '../util/bytes.ts';
import type { TableMeta } from '../engine/table/format.ts';
import { TableScan } from '../engine/table/scan.ts';
import type { Version } from '../engine/manifest/version.ts';
import type { Disk } from '../env/env.ts';

export interface RunOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly version: Version;
  /** Called with the bytes of each finished table. */
  readonly advance?: (bytes: number) => void;
}

/** One table of level 0, or a whole deeper level. */
export class Run {
  readonly #options: RunOptions;
  readonly #tables: readonly TableMeta[];
  #next = 0;
  #scan: TableScan | undefined;

  constructor(options: RunOptions, tables: readonly TableMeta[]) {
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
      if (this.#scan !== undefined) this.#options.advance?.(this.table.bytes);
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

/** Calls `walk` with the runs that have records, from the newest to the oldest, each on its first record. */
export function withRuns<T>(options: RunOptions, walk: (runs: Run[]) => T): T {
  const [level0 = [], ...deeper] = options.version.levels.map((tables) => tables.slice());
  const runs = [...level0.map((table) => [table]), ...deeper.filter((tables) => tables.length > 0)];
  const all = runs.map((tables) => new Run(options, tables));
  try {
    return walk(all.filter((run) => run.next()));
  } finally {
    for (const run of all) run.close();
  }
}

/** Returns the newest of the runs that are at the lowest key. Requires: there is one. */
export function lowestOf(runs: readonly Run[]): Run {
  return runs.reduce((first, run) => (compareKeys(run, first) < 0 ? run : first));
}

export function isAt(run: Run, key: Uint8Array): boolean {
  const { keyBytes, keyStart, keyEnd } = run.cursor;
  return compareRanges(keyBytes, keyStart, keyEnd, key, 0, key.length) === 0;
}

function compareKeys(a: Run, b: Run): number {
  const x = a.cursor;
  const y = b.cursor;
  return compareRanges(x.keyBytes, x.keyStart, x.keyEnd, y.keyBytes, y.keyStart, y.keyEnd);
}
