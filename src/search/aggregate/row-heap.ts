/** A binary heap with the last row of an order on top. Unlike `Array.sort`, it can sort in slices and keep only the first n. */

import { must } from '../../util/assert.ts';
import type { ResultRow } from './value.ts';
import { Heap } from '../../util/heap.ts';

interface Entry {
  readonly row: ResultRow;
  /** Rows that compare equal stay in the order in which they were added. */
  readonly arrival: number;
}

export class RowHeap {
  private readonly compare: (a: ResultRow, b: ResultRow) => number;
  private readonly entries = new Heap<Entry>((a, b) => this.compare(b.row, a.row) || b.arrival - a.arrival);
  private arrivals = 0;

  constructor(compare: (a: ResultRow, b: ResultRow) => number) {
    this.compare = compare;
  }

  get size(): number {
    return this.entries.size;
  }

  isBeforeLast(row: ResultRow): boolean {
    const last = this.entries.top;
    return last !== undefined && this.compare(row, last.row) < 0;
  }

  add(row: ResultRow): void {
    this.entries.push({ row, arrival: this.arrivals++ });
  }

  removeLast(): ResultRow {
    return must(this.entries.pop(), 'the heap must not be empty').row;
  }
}
