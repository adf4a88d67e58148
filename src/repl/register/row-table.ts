/**
 * What is under way, by its row. A `Map` would hash each name again, and replace its memory whenever it has filled with deleted
 * entries: a twentieth of the cost of a change. Here the entries are their own links, and the hash is that of row-records.ts.
 */

import type { RowName } from '../../keyspace/rows/row-name.ts';
import { hashOfRow } from './row-records.ts';

/** A power of two. With the most changes that a coordinator takes, a chain has some twenty. */
const CHAINS = 4_096;

export interface Chained<T> {
  readonly row: RowName;
  /** Both belong to the table. */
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

  /** Requires: its row has no entry. */
  insert(entry: T): void {
    const chain = (entry.chain = chainOf(entry.row));
    entry.behind = this.first[chain];
    this.first[chain] = entry;
    this.size++;
  }

  /** Does nothing if it is not in the table. */
  delete(entry: T): void {
    let before: T | undefined;
    let each = this.first[entry.chain];
    for (; each !== entry; before = each, each = each.behind) if (each === undefined) return;
    if (before === undefined) this.first[entry.chain] = entry.behind;
    else before.behind = entry.behind;
    entry.behind = undefined;
    this.size--;
  }

  /** A copy, in no order. */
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
