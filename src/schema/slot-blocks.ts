/** Blocks of neighbouring slots. A sum over many slots is kept by block, and is computed again only where it changed. */

import { SLOT_COUNT } from './slot.ts';

/** It is 7, except in simulations with fewer slots. */
const BLOCK_SHIFT = Math.log2(SLOT_COUNT) >>> 1;

/** The square root of the number of slots. It is part of the format of COUNT_SUMS, so it never changes. */
export const BLOCK_SLOTS: number = 1 << BLOCK_SHIFT;

export const BLOCK_COUNT: number = SLOT_COUNT / BLOCK_SLOTS;

export function blockOf(slot: number): number {
  return slot >>> BLOCK_SHIFT;
}

/** Cuts the slots [from, end) where blocks end, and visits the parts in order. */
export function eachBlockPart(from: number, end: number, visit: (from: number, end: number) => void): void {
  for (let slot = from; slot < end;) {
    const next = Math.min(end, (blockOf(slot) + 1) * BLOCK_SLOTS);
    visit(slot, next);
    slot = next;
  }
}

/** A number for each block, which rises whenever one of its slots changes. */
export class BlockRevisions {
  private readonly ofBlock = new Float64Array(BLOCK_COUNT);
  private ofAll = 0;

  of(block: number): number {
    return (this.ofBlock[block] as number) + this.ofAll;
  }

  raise(slot: number): void {
    const block = blockOf(slot);
    this.ofBlock[block] = (this.ofBlock[block] as number) + 1;
  }

  raiseAll(): void {
    this.ofAll++;
  }
}
