/**
 * Tracks the slots that have recently gained a replica. A move ends when a majority has each row, so the new replica
 * may still lack some rows. A read below `quorum` must not conclude from the new replica's answer alone that a row does
 * not exist.
 *
 * Each node finds the new replicas by comparing the topologies that it has seen. A replica counts as new for a minute,
 * by which time hints and anti-entropy have delivered nearly all missing rows.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { changedStretches } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';

const NEW_MS = 60_000;

export class NewReplicas {
  private readonly nowMs: () => number;
  /** For each slot that has gained a replica, the time until which that replica is assumed to lack some rows. */
  private readonly untilMs = new Float64Array(SLOT_COUNT);
  /** The latest time in `untilMs`, or 0 if no slot has gained a replica. */
  private lastMs = 0;

  constructor(options: { readonly view: Pick<ClusterView, 'onTopology'>; nowMs(): number }) {
    this.nowMs = () => options.nowMs();
    options.view.onTopology((next, previous) => {
      if (previous?.clusterId === next.clusterId && previous.slots !== next.slots) this.follow(next, previous);
    });
  }

  has(slot: number): boolean {
    return this.lastMs > 0 && this.nowMs() < Math.min(this.lastMs, this.untilMs[slot] as number);
  }

  private follow(next: Topology, previous: Topology): void {
    const untilMs = this.nowMs() + NEW_MS;
    for (const { from, end, entry, before } of changedStretches(next.slots, previous.slots)) {
      if (entry.replicas.current.every((id) => before.replicas.current.includes(id))) continue;
      this.untilMs.fill(untilMs, from, end);
      this.lastMs = untilMs;
    }
  }
}
