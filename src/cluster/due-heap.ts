/**
 * A binary heap of entries, ordered by due time. An entry cannot be removed early; when it is due, the caller decides
 * whether it still matters.
 *
 * Invariant: entries due at the same time come out in the order in which they were added, so that a simulation
 * replays exactly.
 */

import { Heap } from '../util/heap.ts';

interface Entry<T> {
  readonly dueMs: number;
  readonly order: number;
  readonly item: T;
}

function byDueTime<T>(a: Entry<T>, b: Entry<T>): number {
  return a.dueMs === b.dueMs ? a.order - b.order : a.dueMs - b.dueMs;
}

export class DueHeap<T> {
  private readonly entries = new Heap<Entry<T>>(byDueTime);
  private order = 0;

  /** When the next entry is due, or Infinity if there is none. */
  get nextMs(): number {
    return this.entries.top?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  add(dueMs: number, item: T): void {
    this.entries.push({ dueMs, order: this.order++, item });
  }

  /** Removes and returns the first entry that is due at `nowMs`, or returns undefined if there is none. */
  take(nowMs: number): T | undefined {
    const top = this.entries.top;
    if (top === undefined || top.dueMs > nowMs) return undefined;
    this.entries.pop();
    return top.item;
  }
}
