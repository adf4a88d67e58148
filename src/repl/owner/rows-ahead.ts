/** Fetches the memory that requests about some rows will need, side by side: one by one each would wait for it several times. */

import { SLOT_MASK } from '../../cluster/slot.ts';
import type { Store } from '../../engine/store.ts';
import { isDigestRequest, nameEndOf, nameStartOf } from '../register/owner-codec.ts';
import type { PromiseTable } from '../register/promise-table.ts';

/** Slots announced at a time; more are looked at as if they had not been. */
const MAX_SLOTS = 512;

export class RowsAhead {
  private readonly store: Store;
  private readonly promises: PromiseTable;
  private readonly slots = new Uint16Array(MAX_SLOTS);
  private count = 0;
  /** A result of the reads, so that the compiler cannot remove them. */
  seen = 0;

  constructor(store: Store, promises: PromiseTable) {
    this.store = store;
    this.promises = promises;
  }

  /** Announces the request in bytes[start, end). */
  expectRequest(bytes: Uint8Array, start: number, end: number): void {
    const nameStart = nameStartOf(start);
    const nameEnd = nameEndOf(bytes, start, end);
    // Digests are mostly answered from memory.
    if (isDigestRequest(bytes, start, end)) this.promises.rows.expect(bytes, nameStart, nameEnd);
    else this.expect(bytes, nameEnd - nameStart, nameStart);
  }

  /** Announces a request about the row whose name is bytes[start, start + length). */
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
