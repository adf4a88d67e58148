/**
 * Slots that have got a new owner lately. It may not have all rows yet, since a move ends when a majority of the owners
 * has each, and would tell a reader below level `quorum` that a row does not exist.
 *
 * Each node judges by the documents that it has seen, and for a minute: by then nearly everything that was missing has
 * come as a hint, or by comparing owners (repair/anti-entropy.ts).
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import { SLOT_COUNT } from '../../cluster/slot.ts';

const NEW_MS = 60_000;

export class NewOwners {
  private readonly nowMs: () => number;
  /** By slot: until when it counts as one with a new owner. */
  private readonly untilMs = new Float64Array(SLOT_COUNT);
  /** The latest of them: most of the time one test is enough. */
  private lastMs = 0;

  constructor(options: { readonly view: Pick<ClusterView, 'onTopology'>; nowMs(): number }) {
    this.nowMs = () => options.nowMs();
    options.view.onTopology((next, previous) => {
      if (previous?.clusterId === next.clusterId) this.follow(next, previous);
    });
  }

  has(slot: number): boolean {
    return this.lastMs > 0 && this.nowMs() < Math.min(this.lastMs, this.untilMs[slot] as number);
  }

  private follow(next: Topology, previous: Topology): void {
    const untilMs = this.nowMs() + NEW_MS;
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      const entry = next.slots[slot] as SlotEntry;
      const before = previous.slots[slot] as SlotEntry;
      if (entry === before || entry.owners.current.every((id) => before.owners.current.includes(id))) continue;
      this.untilMs[slot] = untilMs;
      this.lastMs = untilMs;
    }
  }
}
