/**
 * Carries out the rebalancer's moves. Slots that are requested in the same tick and have the same current and incoming
 * replicas are moved as one batch (slot-move.ts).
 *
 * If a move disappears from the topology, because it was completed elsewhere or cancelled, the `Promise` that `run`
 * returned for it is rejected.
 */

import { sameReplicas } from '../../cluster/replicas.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { SlotEntry, Topology } from '../../cluster/topology.ts';
import type { Env, Timer } from '../../env/env.ts';
import { batchesOf, type SlotBatch, SlotMove, type SlotMoveDeps } from './slot-move.ts';

/**
 * The first requests of a batch are not throttled, and hundreds of batches may be requested at once. So only this many
 * start at a time. Another may follow when one has ended or has run for `STARTING_MS`, so that batches which wait for a
 * dead replica do not hold up the rest.
 */
const MAX_STARTING = 4;
const STARTING_MS = 250;

interface Asked {
  readonly resolve: () => void;
  readonly reject: (error: Error) => void;
}

interface Running {
  readonly batch: SlotBatch;
  readonly move: SlotMove;
}

export interface SlotMovesOptions {
  readonly env: Pick<Env, 'timers'>;
  readonly view: Pick<ClusterView, 'topology' | 'onTopology'>;
  readonly deps: SlotMoveDeps;
}

export class SlotMoves {
  private readonly options: SlotMovesOptions;
  private readonly asked = new Map<number, Asked>();
  /** The slots whose move was requested in this tick. They are grouped into batches at the end of the tick. */
  private fresh: number[] = [];
  private readonly running = new Set<Running>();
  /** The batches in `running` that have yet to start, and those that have just started. */
  private readonly queued = new Set<Running>();
  private readonly starting = new Map<Running, Timer>();
  private readonly stopListening: () => void;

  constructor(options: SlotMovesOptions) {
    this.options = options;
    this.stopListening = options.view.onTopology((next) => this.giveUpEnded(next));
  }

  /**
   * `found` is the number of rows that the running moves have found so far, and `settled` is the number of those that
   * need no more work.
   */
  get progress(): { readonly settled: number; readonly found: number } {
    let settled = 0;
    let found = 0;
    for (const { move } of this.running) {
      settled += move.progress.settled;
      found += move.progress.found;
    }
    return { settled, found };
  }

  /** Moves a slot. Resolves when the topology may assign it to its incoming replicas. */
  run(slot: number): Promise<void> {
    return new Promise((resolve, reject) => {
      this.asked.set(slot, { resolve, reject });
      if (this.fresh.push(slot) === 1) this.options.env.timers.atTickEnd(() => this.begin());
    });
  }

  close(): void {
    this.stopListening();
    for (const running of this.running) this.remove(running);
    this.asked.clear();
  }

  private begin(): void {
    const { topology } = this.options.view;
    const wanted = this.fresh.sort((a, b) => a - b);
    this.fresh = [];
    if (topology === undefined) return;
    const entries = wanted.map((slot): [number, SlotEntry] => [slot, topology.slots[slot] as SlotEntry]);
    for (const [slot, { replicas }] of entries) if (replicas.incoming.length === 0) this.reject(slot);
    for (const batch of batchesOf(entries, topology.epoch)) {
      const move = new SlotMove(this.options.deps, batch, () => this.end(running));
      const running: Running = { batch, move };
      this.running.add(running);
      this.queued.add(running);
    }
    this.startQueued();
  }

  private startQueued(): void {
    for (const running of this.queued) {
      if (this.starting.size >= MAX_STARTING) return;
      this.queued.delete(running);
      const timer = this.options.env.timers.after(STARTING_MS, () => {
        this.starting.delete(running);
        this.startQueued();
      });
      this.starting.set(running, timer);
      running.move.start();
    }
  }

  private remove(running: Running): void {
    running.move.cancel();
    this.running.delete(running);
    this.queued.delete(running);
    this.starting.get(running)?.cancel();
    this.starting.delete(running);
  }

  private end(running: Running): void {
    this.remove(running);
    for (const slot of running.batch.slots) {
      this.asked.get(slot)?.resolve();
      this.asked.delete(slot);
    }
    this.startQueued();
  }

  private giveUpEnded(next: Topology): void {
    for (const running of this.running) {
      const { replicas, slots, epoch } = running.batch;
      // `entry.since` is the epoch in which the slot's replicas last changed. It reveals a move that was cancelled and
      // then ordered again with the same replicas. Such a move must start over, because writes in between did not have
      // to reach the incoming replicas.
      const isUnchanged = slots.every((slot) => {
        const entry = next.slots[slot] as SlotEntry;
        return entry.since <= epoch && sameReplicas(entry.replicas, replicas);
      });
      if (isUnchanged) continue;
      this.remove(running);
      for (const slot of slots) this.reject(slot);
    }
    this.startQueued();
  }

  private reject(slot: number): void {
    this.asked.get(slot)?.reject(new Error('the slot move is no longer in the topology'));
    this.asked.delete(slot);
  }
}
