/**
 * Versions: which tables make up the store, by level, as immutable values. Successive versions share most of their
 * memory (level.ts), so an edit costs what it changes.
 *
 * Invariants of a `Version`, checked whenever one is made:
 * - Level 0 holds flushed memtables, newest first; their ranges may overlap, their sequences do not.
 * - In each deeper level tables ascend and do not overlap: `upper` of one ≤ `lower` of the next.
 * - For every key, the records in a level are newer than those in deeper ones.
 * - No table is in two places.
 */

import { assert, must } from '../../util/assert.ts';
import { compareBytes } from '../../util/bytes.ts';
import type { TableMeta } from '../table/format.ts';
import { Level, type TableOrder } from './level.ts';

/** Level 6 is 10^6 times as large as level 0: more than a disk. */
export const LEVELS = 7;
export const LAST_LEVEL = LEVELS - 1;

/** Where blob files are placed. It is not one of `Version.levels`. */
export const BLOB_LEVEL = LEVELS;

export interface Placed {
  readonly level: number;
  readonly table: TableMeta;
}

/** Places a file that a job has written for this level. */
export function placeAt(level: number, table: TableMeta): Placed {
  return { level: table.isBlobFile ? BLOB_LEVEL : level, table };
}

/** A change of the store, made durable as one. Absent numbers stay as they were. */
export interface VersionEdit {
  readonly added: readonly Placed[];
  /** Numbers of tables that leave their level; a table that is in `added` too is moved. */
  readonly removed: readonly number[];
  /** The next free file number. */
  readonly nextFileNumber?: number;
  /** WALs with smaller numbers are flushed. */
  readonly oldestWal?: number;
  /** All records up to here are in tables (or dead). */
  readonly flushedSequence?: number;
}

export class Version {
  static readonly EMPTY = new Version(
    Array.from({ length: BLOB_LEVEL + 1 }, () => Level.EMPTY),
    Level.EMPTY,
  );
  readonly levels: readonly Level[];
  /** By number. Their key ranges may overlap. */
  readonly blobFiles: Level;
  /** The levels, and then the blob files. */
  readonly #places: readonly Level[];
  /** The tables of all levels and the blob files, by number. */
  readonly tables: Level;
  /** Writers are held back before this list becomes long. */
  readonly level0: readonly TableMeta[];

  private constructor(places: readonly Level[], tables: Level) {
    this.#places = places;
    this.levels = places.slice(0, LEVELS);
    this.blobFiles = this.level(BLOB_LEVEL);
    this.tables = tables;
    this.level0 = this.level(0).slice();
  }

  /** The version with these tables, in any order. Throws an assertion error if they break an invariant. */
  static of(placed: readonly Placed[]): Version {
    return Version.EMPTY.with({ added: placed, removed: [] });
  }

  /** The version after `edit`. Throws an assertion error if that would break an invariant. */
  with(edit: Pick<VersionEdit, 'added' | 'removed'>): Version {
    const leaving = new Set(edit.removed);
    const removed = [...leaving].map((number) =>
      must(this.find(number), 'an SSTable that is removed from a version must be in it'),
    );
    const arriving = new Set<number>();
    for (const {
      table: { number },
    } of edit.added) {
      const isNew = !arriving.has(number) && (leaving.has(number) || this.#table(number) === undefined);
      assert(isNew, `SSTable ${number} must appear only once in a version`);
      arriving.add(number);
    }
    const levels = this.#places.map((before, level) => {
      const added = tablesOf(edit.added, level);
      const after = before.with(added, tablesOf(removed, level), orderOf(level));
      if (orderOf(level) === ascending) for (const table of added) checkDisjoint(after, table, level);
      return after;
    });
    return new Version(levels, this.tables.with(tablesOf(edit.added), tablesOf(removed), byNumber));
  }

  get tableCount(): number {
    return this.tables.length;
  }

  level(level: number): Level {
    return this.#places[level] ?? Level.EMPTY;
  }

  find(number: number): Placed | undefined {
    const table = this.#table(number);
    if (table === undefined) return undefined;
    const level = this.#places.findIndex((tables, i) => tables.get(indexIn(tables, table, orderOf(i))) === table);
    return { level, table };
  }

  blobFile(number: number): TableMeta | undefined {
    const table = this.#table(number);
    return table?.isBlobFile === true ? table : undefined;
  }

  get referencedBlobBytes(): number {
    return this.tables.blobBytes;
  }

  /** The size of all levels, without the blob files. */
  get levelBytes(): number {
    return this.tables.bytes - this.blobFiles.bytes;
  }

  #table(number: number): TableMeta | undefined {
    const table = this.tables.get(this.tables.search((each) => each.number >= number));
    return table?.number === number ? table : undefined;
  }

  /** Every table with its level. That takes milliseconds in a large store, so flushes and compactions do without it. */
  placed(): Placed[] {
    return this.#places.flatMap((tables, level) => tables.slice().map((table) => ({ level, table })));
  }

  bytesIn(level: number): number {
    return this.level(level).bytes;
  }

  /** The tables of a level that overlap [lower, upper). */
  overlapping(level: number, lower: Uint8Array, upper: Uint8Array): TableMeta[] {
    if (level === 0) return this.level0.filter((table) => overlaps(table, lower, upper));
    const tables = this.level(level);
    return tables.slice(tables.firstAbove(lower, 0, lower.length), tables.firstFrom(upper));
  }

  /** The tables of a level whose key range includes this key, newest first. Only level 0 can have several. */
  spanning(level: number, key: Uint8Array): TableMeta[] {
    const spans = ({ lower, upper }: TableMeta): boolean =>
      compareBytes(lower, key) <= 0 && compareBytes(key, upper) < 0;
    if (level === 0) return this.level0.filter(spans);
    const table = this.level(level).tableAbove(key, key.length);
    return table !== undefined && spans(table) ? [table] : [];
  }

  /** Whether no level deeper than `level` has a table that overlaps [lower, upper). */
  isBottommost(level: number, lower: Uint8Array, upper: Uint8Array): boolean {
    return this.levels.slice(level + 1).every((tables) => {
      const table = tables.tableAbove(lower, lower.length);
      return table === undefined || !overlaps(table, lower, upper);
    });
  }
}

function tablesOf(placed: readonly Placed[], level?: number): TableMeta[] {
  return placed.filter((each) => level === undefined || each.level === level).map(({ table }) => table);
}

function indexIn(tables: Level, table: TableMeta, order: TableOrder): number {
  return tables.search((each) => order(each, table) >= 0);
}

function checkDisjoint(tables: Level, table: TableMeta, level: number): void {
  const at = indexIn(tables, table, ascending);
  const isDisjoint =
    compareBytes(tables.get(at - 1)?.upper ?? table.lower, table.lower) <= 0 &&
    compareBytes(table.upper, tables.get(at + 1)?.lower ?? table.upper) <= 0;
  assert(isDisjoint, `SSTables of level ${level} must not overlap`);
}

function orderOf(level: number): TableOrder {
  if (level === BLOB_LEVEL) return byNumber;
  return level === 0 ? newestFirst : ascending;
}

function byNumber(a: TableMeta, b: TableMeta): number {
  return a.number - b.number;
}

function newestFirst(a: TableMeta, b: TableMeta): number {
  return b.maxSequence - a.maxSequence || b.number - a.number;
}

function ascending(a: TableMeta, b: TableMeta): number {
  return compareBytes(a.lower, b.lower) || byNumber(a, b);
}

export function overlaps(table: Pick<TableMeta, 'lower' | 'upper'>, lower: Uint8Array, upper: Uint8Array): boolean {
  return compareBytes(table.lower, upper) < 0 && compareBytes(lower, table.upper) < 0;
}

export function totalBytes(tables: readonly TableMeta[]): number {
  let sum = 0;
  for (const table of tables) sum += table.bytes;
  return sum;
}
