/**
 * The slots in which this replica may have the journal of a wide lease. A starting replica must read all those journals
 * before it answers for any slot, and reading one for each of 16,384 slots could take seconds.
 *
 * The manifest's value `wide-homes` lists those from `FIRST_HOMES` on, each as u16 BE.
 *
 * Invariant: a slot is durably listed before an open wide journal is stored in it.
 */

import { EngineError } from '../../engine/engine-error.ts';
import type { DurableValues } from '../../schema/durable-values.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { EMPTY } from '../../util/bytes.ts';

/** Releases up to 0.5.0 keep wide journals only in the first 64 slots, and look for them only there. */
export const FIRST_HOMES = Math.ceil(SLOT_COUNT / 256);
const VALUE = 'wide-homes';

export class WideHomes {
  /** The list only grows at its end. */
  readonly slots = Array.from({ length: FIRST_HOMES }, (_, slot) => slot);
  /** The further slots, including those whose write has not ended. */
  private readonly further = new Set<number>();
  private readonly values: DurableValues;

  constructor(values: DurableValues) {
    this.values = values;
    for (const from = new ByteReader(values.getValue(VALUE) ?? EMPTY); from.left > 0;) this.further.add(from.u16());
    for (const slot of this.further) this.slots.push(slot);
  }

  has(slot: number): boolean {
    return slot < FIRST_HOMES || (this.further.has(slot) && this.slots.includes(slot));
  }

  /** Rejects with an `EngineError`. */
  async add(slot: number): Promise<void> {
    if (this.has(slot)) return;
    const out = new ByteWriter();
    for (const each of this.further.add(slot)) out.u16(each);
    try {
      await this.values.setValue(VALUE, out.finish());
    } catch (error) {
      throw new EngineError('refused', `the home of a lease could not be recorded: ${String(error)}`);
    }
    if (!this.has(slot)) this.slots.push(slot);
  }
}
