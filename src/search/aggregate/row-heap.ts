/** A binary heap with the last row of an order on top. Unlike `Array.sort`, it can sort in slices and keep only the first n. */

import { must } from '../../util/assert.ts';
import type { ResultRow } from './value.ts';

interface Entry {
  readonly row: ResultRow;
  /** Rows that compare equal stay in the order in which they were added. */
  readonly arrival: number;
}

export class RowHeap {
  private readonly compare: (a: ResultRow, b: ResultRow) => number;
  private readonly entries: Entry[] = [];
  private arrivals = 0;

  constructor(compare: (a: ResultRow, b: ResultRow) => number) {
    this.compare = compare;
  }

  get size(): number {
    return this.entries.length;
  }

  isBeforeLast(row: ResultRow): boolean {
    const [last] = this.entries;
    return last !== undefined && this.compare(row, last.row) < 0;
  }

  add(row: ResultRow): void {
    const { entries } = this;
    const entry = { row, arrival: this.arrivals++ };
    let at = entries.length;
    while (at > 0 && this.isAfter(entry, entries[(at - 1) >> 1] as Entry)) {
      entries[at] = entries[(at - 1) >> 1] as Entry;
      at = (at - 1) >> 1;
    }
    entries[at] = entry;
  }

  removeLast(): ResultRow {
    const { entries } = this;
    const { row } = must(entries[0], 'the heap must not be empty');
    const moved = entries.pop() as Entry;
    if (entries.length === 0) return row;
    let at = 0;
    for (let child = 1; child < entries.length; child = 2 * at + 1) {
      if (child + 1 < entries.length && this.isAfter(entries[child + 1] as Entry, entries[child] as Entry)) child++;
      if (!this.isAfter(entries[child] as Entry, moved)) break;
      entries[at] = entries[child] as Entry;
      at = child;
    }
    entries[at] = moved;
    return row;
  }

  private isAfter(a: Entry, b: Entry): boolean {
    return (this.compare(a.row, b.row) || a.arrival - b.arrival) > 0;
  }
}
