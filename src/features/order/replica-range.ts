/**
 * Answers RANGE from this node's key order.
 *
 * Invariant: a page reflects every write that this replica had accepted when the request arrived, or else names the
 * written key as locked. So the replica first waits as it does for a READ. Then, within one tick, it checks that it serves
 * the slots, lists the locked keys and takes its snapshot.
 */

import type { ClusterView } from '../../cluster/cluster-view.ts';
import { overTicks } from '../../commands/sliced.ts';
import type { Timers } from '../../env/env.ts';
import { NOT_ASKED } from '../../keyspace/rows/buckets.ts';
import { keyText } from '../../keyspace/rows/row-key.ts';
import type { KeyOrder } from '../../keyspace/order/key-order.ts';
import { hasKey, isPassed } from '../../keyspace/order/key-range.ts';
import { slotOfRow } from '../../keyspace/rows/row-name.ts';
import type { Replica } from '../../repl/replica/replica.ts';
import { type RangeAnswer, rangeOutcome, type RangeRequest } from '../../routing/scans/range-message.ts';
import { layoutOf } from '../../routing/scans/bucket-layout.ts';
import { bytesOf } from '../../util/bytes.ts';

/** The most requests that are answered at once, since each holds a snapshot. The senders of further ones retry. */
const MAX_RANGES = 1_024;

interface ReplicaRangeDeps {
  readonly timers: Timers;
  readonly view: Pick<ClusterView, 'topology'>;
  readonly replica: Replica;
  readonly order: KeyOrder;
}

export class ReplicaRange {
  private readonly deps: ReplicaRangeDeps;
  private running = 0;

  constructor(deps: ReplicaRangeDeps) {
    this.deps = deps;
  }

  /** Rejects with an `EngineError`. */
  async answer(request: RangeRequest, epoch: number): Promise<RangeAnswer> {
    if (this.running >= MAX_RANGES) return this.withoutKeys(rangeOutcome.REFUSED);
    this.running++;
    try {
      return (await this.list(request, epoch)) ?? this.withoutKeys(rangeOutcome.REFUSED);
    } finally {
      this.running--;
    }
  }

  /** Returns undefined if this node cannot answer for these slots in this epoch. */
  private async list(request: RangeRequest, epoch: number): Promise<RangeAnswer | undefined> {
    const { timers, view, replica, order } = this.deps;
    const { range, reverse, needsTypes, database, expiryMs } = request;
    const { topology } = view;
    // Bucket numbers are derived from the topology, so the sender and this node must have the same epoch.
    if (topology?.epoch !== epoch) return undefined;
    const buckets = layoutOf(topology).select(request.buckets);
    const isServed = (): boolean => view.topology === topology && replica.ownsAll(buckets.slots);
    await replica.claims.whenReadable();
    if ((await replica.journals.whenEntriesWritten(buckets.slots)) === false || !isServed()) return undefined;
    if (!order.isBuilt(range)) return this.withoutKeys(rangeOutcome.UNORDERED);
    const locks = order.state.locked.select(
      (row) => row.charCodeAt(2) === database && buckets.ofSlot[slotOfRow(row)] !== NOT_ASKED,
    );
    const sequence = order.store.lastSequence;
    const pages = order.pages({ range, reverse, needsTypes, database, expiryMs, buckets });
    try {
      const slices = pages.next(request.count);
      const first = slices.next();
      const { keys, last } = first.done === true ? first.value : await overTicks(slices, first.value, timers);
      if (!replica.isDurable(sequence)) await new Promise<void>((resolve) => replica.whenDurable(sequence, resolve));
      const locked = [...locks.keys()]
        .map((row) => keyText(bytesOf(row), row.length))
        .filter((key) => hasKey(range, key) && isPassed(key, last, reverse));
      // If a slot has moved away meanwhile, some of its keys may have been left out.
      return isServed() ? { outcome: rangeOutcome.LISTED, epoch, keys, last, locked } : undefined;
    } finally {
      pages.close();
    }
  }

  private withoutKeys(outcome: number): RangeAnswer {
    return { outcome, epoch: this.deps.view.topology?.epoch ?? 0, keys: [], last: undefined, locked: [] };
  }
}
