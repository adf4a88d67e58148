/** The slots whose rows have vanished without the row writer, by a flush or a move, so that entries may be left over. */

import { EMPTY } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Store } from '../../engine/store.ts';
import { staleKey } from './order-keys.ts';

/** A slot is SWEPT if it has been stale since before the running sweep began, which therefore finds all its entries. */
const slotState = { CLEAN: 0, STALE: 1, SWEPT: 2 } as const;

export class StaleSlots {
  count = 0;
  private readonly states = new Uint8Array(SLOT_COUNT);

  has(slot: number): boolean {
    return this.states[slot] !== slotState.CLEAN;
  }

  /** Returns an array with a 0 for each slot that is not stale now, or undefined if none is stale. */
  copy(): Uint8Array | undefined {
    return this.count === 0 ? undefined : this.states.slice();
  }

  /** Changes only the memory. */
  add(slot: number): void {
    if (!this.has(slot)) this.count++;
    this.states[slot] = slotState.STALE;
  }

  /** Changes only the memory. */
  clear(): void {
    this.states.fill(slotState.CLEAN);
    this.count = 0;
  }

  /** Throws `EngineError`. */
  mark(store: Store, slots: readonly number[]): void {
    const batch = store.newBatch();
    for (const slot of slots) batch.put(staleKey(slot), EMPTY);
    store.write(batch, true);
    for (const slot of slots) this.add(slot);
  }

  beginSweep(): void {
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (this.has(slot)) this.states[slot] = slotState.SWEPT;
  }

  /** Trusts up to `most` of the swept slots again. Returns false if none was left. Throws `EngineError`. */
  endSweep(store: Store, most: number): boolean {
    const { states } = this;
    const slots: number[] = [];
    for (let slot = 0; slot < SLOT_COUNT && slots.length < most; slot++) {
      if (states[slot] === slotState.SWEPT) slots.push(slot);
    }
    if (slots.length === 0) return false;
    const batch = store.newBatch();
    for (const slot of slots) batch.delete(staleKey(slot));
    store.write(batch, true);
    for (const slot of slots) states[slot] = slotState.CLEAN;
    this.count -= slots.length;
    return true;
  }
}
