/**
 * The ingested SSTables (ingestion.ts) that some reader must not see, or that a crash could still take back. Compaction
 * leaves them alone. Two stored formats tell the next start which of them were committed:
 *
 * ```
 * named value "ingesting"   the numbers of the *listed* SSTables, in decimal, separated by spaces
 * commit record             a delete of the key 0xff 0xff "ingested " and such a number
 * ```
 *
 * An SSTable of the manifest counts if and only if it is not listed, or the WAL has its commit record.
 */

import { concatBytes, EMPTY, textOf, utf8 } from '../../util/bytes.ts';
import type { ManifestStore } from '../manifest/manifest.ts';
import type { TableMeta } from '../table/format.ts';

export const INGESTING_VALUE = 'ingesting';

export function encodeListed(numbers: readonly number[]): Uint8Array {
  return utf8(numbers.join(' '));
}

export function decodeListed(value: Uint8Array = EMPTY): number[] {
  return value.length === 0 ? [] : textOf(value).split(' ').map(Number);
}

/** A listed number is not used again, even if a crash has kept its SSTable out of the manifest. */
export function firstFreeNumber(manifest: ManifestStore): number {
  const listed = decodeListed(manifest.getValue(INGESTING_VALUE));
  return listed.reduce((first, number) => Math.max(first, number + 1), manifest.state.nextFileNumber);
}

export function commitKey(table: number): Uint8Array {
  return concatBytes(Uint8Array.of(0xff, 0xff), utf8(`ingested ${table}`));
}

export function isCommitKey(key: Uint8Array): boolean {
  return key[0] === 0xff && key[1] === 0xff;
}

export interface PendingTable {
  readonly table: TableMeta;
  /** The sequence of its commit; Infinity if there is none. */
  visibleFrom: number;
  isListed: boolean;
  isAbandoned: boolean;
}

export class PendingTables {
  #tables: readonly PendingTable[];
  readonly #pinned: () => readonly number[];

  /** `pinned` returns the sequences of all open snapshots and cursors, ascending. */
  constructor(tables: readonly PendingTable[], pinned: () => readonly number[]) {
    this.#tables = tables;
    this.#pinned = pinned;
  }

  get all(): readonly PendingTable[] {
    this.#tables = this.#tables.filter(
      ({ isListed, isAbandoned, visibleFrom }) =>
        isListed || (!isAbandoned && (this.#pinned()[0] ?? Infinity) < visibleFrom),
    );
    return this.#tables;
  }

  get listed(): PendingTable[] {
    return this.#tables.filter(({ isListed }) => isListed);
  }

  add(table: TableMeta): PendingTable {
    const pending = { table, visibleFrom: Infinity, isListed: true, isAbandoned: false };
    this.#tables = [...this.#tables, pending];
    return pending;
  }
}
