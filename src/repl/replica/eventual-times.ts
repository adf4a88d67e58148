/** When this replica was last sent an eventual write in each slot. Such a write ends a lease, so leases avoid these slots. */

import { type Clock, monotonicMs } from '../../env/env.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { SlotRange } from './slot-list.ts';

export class EventualTimes {
  private readonly clock: Clock;
  /** Most clusters never have an eventual write. */
  private lastMs: Float64Array | undefined = undefined;

  constructor(clock: Clock) {
    this.clock = clock;
  }

  note(slot: number): void {
    (this.lastMs ??= new Float64Array(SLOT_COUNT).fill(Number.NEGATIVE_INFINITY))[slot] = monotonicMs(this.clock);
  }

  /** Whether one of these slots has had an eventual write less than `ms` ago. */
  hasWithin(ranges: readonly SlotRange[], ms: number): boolean {
    const { lastMs } = this;
    if (lastMs === undefined) return false;
    const sinceMs = monotonicMs(this.clock) - ms;
    return ranges.some(({ from, end }) => lastMs.subarray(from, end).some((atMs) => atMs > sinceMs));
  }
}
