/**
 * Reuses the memory of flushed memtables.
 *
 * V8 does not count shared memory when it decides whether to collect, and every thread that has seen it holds on to it
 * until its own next collection: without a pool a steady load kept a dozen dropped arenas. The arrays of an index do
 * count, and caused a full collection with each memtable. Invariant: memory in the pool has no readers.
 */

import { IndexMemory } from './memtable.ts';

/** Spare arenas kept: as many as are frozen at once when writers are being delayed. */
const MAX_SPARE = 4;

export class ArenaPool {
  readonly #capacity: number;
  readonly #spare: SharedArrayBuffer[] = [];
  #spareIndex: IndexMemory | undefined;

  /** `capacity`: size of the arenas that are kept; others (for one batch larger than a memtable) are dropped. */
  constructor(capacity: number) {
    this.#capacity = roundUp(capacity);
  }

  /** At least `capacity` bytes, not cleared. */
  take(capacity: number): SharedArrayBuffer {
    const spare = roundUp(capacity) === this.#capacity ? this.#spare.pop() : undefined;
    return spare ?? new SharedArrayBuffer(roundUp(capacity));
  }

  /**
   * Cleared memory for an index with this many slots. A spare index of another size is dropped, since the load has
   * changed.
   */
  takeIndex(slots: number): IndexMemory {
    const spare = this.#spareIndex;
    this.#spareIndex = undefined;
    if (spare?.slotCount !== slots) return new IndexMemory(slots);
    spare.slots.fill(0);
    return spare;
  }

  /** Whether the next arena of the usual capacity will be new memory. */
  get isEmpty(): boolean {
    return this.#spare.length === 0;
  }

  give({ arena, index }: { readonly arena: SharedArrayBuffer; readonly index: IndexMemory }): void {
    if (arena.byteLength === this.#capacity && this.#spare.length < MAX_SPARE) this.#spare.push(arena);
    this.#spareIndex = index;
  }
}

function roundUp(bytes: number): number {
  return (bytes + 7) & ~7;
}
