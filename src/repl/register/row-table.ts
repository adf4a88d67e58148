/**
 * An intrusive hash table of the writes in progress, keyed by row. A `Map` would hash each name again, and reallocate
 * whenever it has filled with deleted entries. This table reuses the hash of row-records.ts and allocates nothing.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { hashOfRow } from './row-records.ts';

/**
 * The number of buckets, a power of two. Even when a node has the maximum number of pending writes (MAX_CHANGES), a
 * bucket has only about 25 entries.
 */
const CHAINS = 4_096;

export interface Chained<T> {
  readonly row: RowName;
  /** The entry's bucket and its successor in that bucket. Only the table may change these two fields. */
  chain: number;
  behind: T | undefined;
}

export class RowTable<T extends Chained<T>> {
  private readonly first = Array.from<T | undefined>({ length: CHAINS });
  private size = 0;

  get(row: RowName): T | undefined {
    let entry = this.size === 0 ? undefined : this.first[chainOf(row)];
    while (entry !== undefined && entry.row !== row) entry = entry.behind;
    return entry;
  }

  /** Adds an entry. Requires: the table has no entry for the same row. */
  insert(entry: T): void {
    const chain = (entry.chain = chainOf(entry.row));
    entry.behind = this.first[chain];
    this.first[chain] = entry;
    this.size++;
  }

  /** Removes the entry. Returns false if it was not in the table. */
  delete(entry: T): boolean {
    let before: T | undefined;
    let each = this.first[entry.chain];
    for (; each !== entry; before = each, each = each.behind) if (each === undefined) return false;
    if (before === undefined) this.first[entry.chain] = entry.behind;
    else before.behind = entry.behind;
    entry.behind = undefined;
    this.size--;
    return true;
  }

  /** Returns a copy of all entries, in no particular order. */
  values(): T[] {
    const all: T[] = [];
    for (let chain = 0; all.length < this.size; chain++) {
      for (let entry = this.first[chain]; entry !== undefined; entry = entry.behind) all.push(entry);
    }
    return all;
  }
}

function chainOf(row: RowName): number {
  return hashOfRow(row) & (CHAINS - 1);
}
