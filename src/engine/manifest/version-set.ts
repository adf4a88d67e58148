/**
 * The versions that still have readers, and what becomes of tables that none of them uses.
 *
 * Versions are numbered in the order in which they became current. A table is in all versions from the one that added
 * it to the one before the one that dropped it. Invariants: `current` is alive; `#living` has the
 * living versions; a table is forgotten, and reported as obsolete, exactly when the last living version with it is
 * released. Requires: `install` is called only after the edit is durable in the manifest, since obsolete files are
 * deleted.
 */

import { assert } from '../../util/assert.ts';
import type { TableMeta } from '../table/format.ts';
import type { TableCache } from '../table/cache.ts';
import type { PendingTables } from '../ingest/pending-tables.ts';
import { Level } from './level.ts';
import type { Version } from './version.ts';
import { VersionReader } from './version-reader.ts';

/** A table that the current version no longer has, and the first version that did. */
interface Dropped {
  readonly table: number;
  readonly first: number;
}

interface Living {
  readonly reader: VersionReader;
  readonly number: number;
  /** The dropped tables that no newer living version has. */
  readonly dropped: Dropped[];
}

export class VersionSet {
  current: VersionReader;
  readonly #cache: TableCache;
  readonly #pending: PendingTables | undefined;
  readonly #onObsolete: (numbers: readonly number[]) => void;
  #currentNumber = 1;
  /** The version that added a table, by the table's number; absent: the first one. */
  readonly #broughtBy = new Map<number, number>();
  /** In the order of their numbers. */
  readonly #living: Living[] = [];

  /** `onObsolete` deletes the files of these tables. */
  constructor(
    version: Version,
    cache: TableCache,
    onObsolete: (numbers: readonly number[]) => void,
    pending?: PendingTables,
  ) {
    this.#pending = pending;
    this.#cache = cache;
    this.#onObsolete = onObsolete;
    this.current = this.#begin(version, version.tables.slice());
  }

  /** Makes `version` the current one. */
  install(version: Version): void {
    const before = this.#living.at(-1) as Living;
    const { dropped, brought } = Level.difference(before.reader.version.tables, version.tables);
    for (const { number } of dropped) {
      before.dropped.push({ table: number, first: this.#broughtBy.get(number) ?? 1 });
      this.#broughtBy.delete(number);
    }
    this.#currentNumber++;
    for (const { number } of brought) this.#broughtBy.set(number, this.#currentNumber);
    this.current = this.#begin(version, brought);
    this.release(before.reader);
  }

  #begin(version: Version, brought: readonly TableMeta[]): VersionReader {
    // The cache can quarantine only the tables that it knows.
    for (const table of brought) this.#cache.table(table);
    const reader = new VersionReader(version, this.#cache, this.#pending?.all);
    reader.references = 1;
    this.#living.push({ reader, number: this.#currentNumber, dropped: [] });
    return reader;
  }

  /** The current version, alive until `release`. */
  retain(): VersionReader {
    this.current.references++;
    return this.current;
  }

  release(reader: VersionReader): void {
    assert(reader.references > 0, 'a version must not be released more often than it was retained');
    reader.references--;
    if (reader.references > 0) return;
    const at = this.#living.findIndex((each) => each.reader === reader);
    const { dropped } = this.#living.splice(at, 1)[0] as Living;
    const older = this.#living[at - 1];
    const obsolete: number[] = [];
    for (const each of dropped) {
      if (older !== undefined && each.first <= older.number) older.dropped.push(each);
      else obsolete.push(each.table);
    }
    for (const table of obsolete) this.#cache.forget(table);
    if (obsolete.length > 0) this.#onObsolete(obsolete);
  }
}
