/**
 * Finds the slots with a large collection that clients are writing. Gathering may replace all replicas of a slot at once,
 * and the writers of such a collection would then wait until a new replica has copied it.
 */

import { priority } from '../../cluster/frame.ts';
import { method } from '../../cluster/rpc.ts';
import { type Clock, monotonicMs } from '../../env/env.ts';
import type { Extent } from '../../keyspace/cells/collection-size.ts';
import { readCollectionHead } from '../../keyspace/cells/element-pack.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import { wholeLength } from '../../keyspace/state/row-delta.ts';
import { decodeRowState } from '../../keyspace/state/row-state.ts';
import type { DeltaLog } from '../../repl/replica/delta-log.ts';
import { wire } from '../../util/wire.ts';

/** A replica copies a collection up to these sizes in a few round trips. */
const MOST_ELEMENTS = 2_000;
const MOST_BYTES = 1024 * 1024;

/** The delta log has the collections that were written in about this time. */
const RECENT_MS = 60_000;

export const HEAVY_SLOTS = method<readonly number[], readonly number[]>({
  name: 'HEAVY_SLOTS',
  number: 108,
  since: 'next',
  route: 'rebalancer → replicas',
  purpose: 'ask which slots have a large collection that clients are writing',
  priority: priority.REPAIR,
  request: wire.list(wire.u16),
  answer: wire.list(wire.u16),
});

export class HeavySlots {
  private readonly deltas: Pick<DeltaLog, 'latest'>;
  private readonly clock: Clock;
  /** When this node last wrote a large collection in each slot as its sole replica. */
  private readonly writtenMs = new Map<number, number>();

  constructor(deltas: Pick<DeltaLog, 'latest'>, clock: Clock) {
    this.deltas = deltas;
    this.clock = clock;
  }

  noteCollection(slot: number, extent: Extent): void {
    if (isLarge(extent)) this.writtenMs.set(slot, monotonicMs(this.clock));
  }

  among(slots: readonly number[]): number[] {
    const sinceMs = monotonicMs(this.clock) - RECENT_MS;
    const heavy = new Set(slots.filter((slot) => (this.writtenMs.get(slot) ?? sinceMs) > sinceMs));
    const asked = new Set(slots);
    for (const [row, delta] of this.deltas.latest()) {
      const slot = slotOfRow(row);
      if (asked.has(slot) && !heavy.has(slot) && isLarge(extentOf(delta))) heavy.add(slot);
    }
    return [...heavy];
  }
}

function extentOf(delta: Uint8Array): Extent {
  return { count: readCollectionHead(decodeRowState(delta).value).count, bytes: wholeLength(delta) };
}

function isLarge({ count, bytes }: Extent): boolean {
  return bytes > MOST_BYTES || count > MOST_ELEMENTS;
}
