/**
 * A binary heap of entries, ordered by due time. An entry cannot be removed early; when it is due, the caller decides
 * whether it still matters.
 *
 * Invariant: entries due at the same time come out in the order in which they were added, so that a simulation
 * replays exactly.
 */

interface Entry<T> {
  readonly dueMs: number;
  readonly order: number;
  readonly item: T;
}

function isBefore<T>(a: Entry<T>, b: Entry<T>): boolean {
  return a.dueMs < b.dueMs || (a.dueMs === b.dueMs && a.order < b.order);
}

export class DueHeap<T> {
  private readonly entries: Entry<T>[] = [];
  private order = 0;

  get size(): number {
    return this.entries.length;
  }

  /** When the next entry is due, or Infinity if there is none. */
  get nextMs(): number {
    return this.entries[0]?.dueMs ?? Number.POSITIVE_INFINITY;
  }

  add(dueMs: number, item: T): void {
    const entries = this.entries;
    const entry = { dueMs, order: this.order++, item };
    let at = entries.push(entry) - 1;
    while (at > 0) {
      const parent = (at - 1) >> 1;
      const above = entries[parent] as Entry<T>;
      if (!isBefore(entry, above)) break;
      entries[at] = above;
      at = parent;
    }
    entries[at] = entry;
  }

  /** Removes and returns the first entry that is due at `nowMs`, or returns undefined if there is none. */
  take(nowMs: number): T | undefined {
    const top = this.entries[0];
    if (top === undefined || top.dueMs > nowMs) return undefined;
    const last = this.entries.pop() as Entry<T>;
    if (this.entries.length > 0) this.sink(last);
    return top.item;
  }

  private sink(entry: Entry<T>): void {
    const entries = this.entries;
    let at = 0;
    for (;;) {
      let child = 2 * at + 1;
      if (child >= entries.length) break;
      if (child + 1 < entries.length && isBefore(entries[child + 1] as Entry<T>, entries[child] as Entry<T>)) child++;
      const below = entries[child] as Entry<T>;
      if (!isBefore(below, entry)) break;
      entries[at] = below;
      at = child;
    }
    entries[at] = entry;
  }
}
