/**
 * Prefetches the promises and memtable entries of a batch of rows into the CPU cache. The cache misses of all rows then
 * overlap, whereas each request would otherwise stall on several misses of its own.
 */

import { SLOT_MASK } from '../../cluster/slot.ts';
import type { Store } from '../../engine/store.ts';
import { isDigestRequest, nameEndOf, nameStartOf } from '../register/owner-codec.ts';
import type { PromiseTable } from '../register/promise-table.ts';

/** The most slots that are prefetched at a time. Further slots are not prefetched, which only costs speed. */
const MAX_SLOTS = 512;

export class RowsAhead {
  private readonly store: Store;
  private readonly promises: PromiseTable;
  private readonly slots = new Uint16Array(MAX_SLOTS);
  private count = 0;
  /** Holds a result of the prefetching reads, so that the compiler cannot optimize them away. */
  seen = 0;

  constructor(store: Store, promises: PromiseTable) {
    this.store = store;
    this.promises = promises;
  }

  /** Adds the row of the encoded request in bytes[start, end) to the next prefetch. */
  expectRequest(bytes: Uint8Array, start: number, end: number): void {
    const nameStart = nameStartOf(start);
    const nameEnd = nameEndOf(bytes, start, end);
    // Digest reads are mostly answered from the row cache (held-rows.ts), so they do not need the memtable.
    if (isDigestRequest(bytes, start, end)) this.promises.rows.expect(bytes, nameStart, nameEnd);
    else this.expect(bytes, nameEnd - nameStart, nameStart);
  }

  /** Adds the row named bytes[start, start + length) to the next prefetch, which `touchExpected` performs. */
  expect(bytes: Uint8Array, length: number, start = 0): void {
    this.promises.rows.expect(bytes, start, start + length);
    this.store.expect(bytes, length, start);
    if (this.count < MAX_SLOTS)
      this.slots[this.count++] = ((bytes[start] as number) << 8) | (bytes[start + 1] as number);
  }

  touchExpected(): void {
    const { promises, slots, count } = this;
    let seen = 0;
    for (let i = 0; i < count; i++) seen += promises.touch((slots[i] as number) & SLOT_MASK);
    this.seen = seen;
    this.count = 0;
    promises.rows.touchExpected();
    this.store.touchExpected();
  }
}
