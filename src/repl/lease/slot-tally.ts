/**
 * Notices that the transactions of a wide lease have come down to a few busy slots. Leases of their own would spread those
 * over the replicas, whereas the wide lease runs them all at its holder.
 */

import type { MemberId } from '../../cluster/member.ts';
import { thresholds } from './lease-demand.ts';
import { LEASE_LIMITS } from './lease-limits.ts';
import { type RoundWork, SEVERAL_SLOTS } from './round-work.ts';

export class SlotTally {
  private readonly coordinatorOf: (slot: number) => MemberId;
  /** The slots of the transactions since `neededMs`, by their usual coordinator. */
  private readonly slots = new Map<MemberId, Set<number>>();
  /** Whether a transaction since the last review has needed the wide lease. */
  private isNeeded = false;
  /** The last review at which that was so. A lease that collisions have started has none, and would only start again. */
  private neededMs = Infinity;

  constructor(coordinatorOf: SlotTally['coordinatorOf']) {
    this.coordinatorOf = coordinatorOf;
  }

  note(work: RoundWork): void {
    if (this.isNeeded || work.transactions === 0) return;
    for (const slot of work.slotsOfTransactions()) {
      this.isNeeded = slot === SEVERAL_SLOTS || this.add(slot) > thresholds.busySlots;
      if (this.isNeeded) return;
    }
  }

  /** Returns true if the lease should make way for leases on single slots. */
  review(nowMs: number): boolean {
    if (this.isNeeded) {
      this.isNeeded = false;
      this.neededMs = nowMs;
      this.slots.clear();
    }
    return nowMs - this.neededMs > LEASE_LIMITS.idleMs && this.slots.size > 1;
  }

  /** Returns the number of slots that the same member coordinates. */
  private add(slot: number): number {
    const coordinator = this.coordinatorOf(slot);
    const slots = this.slots.get(coordinator) ?? new Set();
    this.slots.set(coordinator, slots.add(slot));
    return slots.size;
  }
}
