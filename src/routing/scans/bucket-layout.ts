/**
 * Divides the slots of a topology into buckets. All slots of a bucket have the same replicas. A search query names
 * buckets instead of slots, and replicas count their matches by bucket. So the cost of a query does not depend on the
 * number of slots.
 *
 * Every node must derive the same buckets from the same topology, so the following rule is part of SEARCH and RANGE.
 * The distinct replica sets (*groups*) are numbered in the order of their first slots. Each group gets the same number
 * of consecutive buckets. The slot number modulo that number selects one of the group's buckets.
 */

import type { MemberId } from '../../cluster/member.ts';
import type { Replicas } from '../../cluster/replicas.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Topology } from '../../cluster/topology.ts';
import { type Buckets, NOT_ASKED } from '../../keyspace/rows/buckets.ts';
import { type SlotRange, slotRanges } from '../../repl/replica/slot-list.ts';

/**
 * The approximate number of buckets. An answer has a match count for each bucket, so more buckets make it longer. If
 * replicas disagree about a bucket, they must list its matching keys, so fewer buckets make those lists longer.
 */
const TARGET_BUCKETS = 256;

/**
 * The most `Selection`s that are cached. Each takes 32 KiB, and about one is in use for each node that sends queries.
 */
const MAX_SELECTIONS = 64;

/** The buckets from `from` up to, but not including, `end`. */
export type BucketRange = SlotRange;

/** The buckets that a query asks a replica about, together with the slots in those buckets. */
export interface Selection extends Buckets {
  readonly slots: readonly SlotRange[];
}

export class BucketLayout {
  readonly epoch: number;
  readonly groups: readonly Replicas[];
  readonly bucketsPerGroup: number;
  readonly ofSlot = new Uint16Array(SLOT_COUNT);
  /** A cache of the results of `select`, with the most recently used one last. */
  private readonly selections = new Map<string, Selection>();

  constructor({ epoch, slots }: Topology) {
    const groups: Replicas[] = [];
    const byMembers = new Map<string, number>();
    const byObject = new Map<Replicas, number>();
    const groupOfSlot = slots.slice(0, SLOT_COUNT).map(({ replicas }) => {
      let group = byObject.get(replicas);
      if (group !== undefined) return group;
      const members = `${sortedText(replicas.current)} ${sortedText(replicas.incoming)}`;
      group = byMembers.get(members) ?? groups.push(replicas) - 1;
      byMembers.set(members, group);
      byObject.set(replicas, group);
      return group;
    });
    const perGroup = Math.max(1, Math.floor(TARGET_BUCKETS / groups.length));
    for (const [slot, group] of groupOfSlot.entries()) this.ofSlot[slot] = group * perGroup + (slot % perGroup);
    this.epoch = epoch;
    this.groups = groups;
    this.bucketsPerGroup = perGroup;
  }

  get bucketCount(): number {
    return this.groups.length * this.bucketsPerGroup;
  }

  groupOf(bucket: number): number {
    return Math.floor(bucket / this.bucketsPerGroup);
  }

  /** Returns the slots in these buckets. Results are cached, so repeated calls usually return the same object. */
  select(buckets: readonly BucketRange[]): Selection {
    const { selections } = this;
    const name = buckets.map(({ from, end }) => `${from}-${end}`).join();
    const selection = selections.get(name) ?? this.newSelection(buckets);
    selections.delete(name);
    selections.set(name, selection);
    const [oldest] = selections.keys();
    if (selections.size > MAX_SELECTIONS && oldest !== undefined) selections.delete(oldest);
    return selection;
  }

  private newSelection(buckets: readonly BucketRange[]): Selection {
    const isAsked = new Uint8Array(this.bucketCount);
    for (const { from, end } of buckets) isAsked.fill(1, from, end);
    const ofSlot = this.ofSlot.map((bucket) => (isAsked[bucket] === 1 ? bucket : NOT_ASKED));
    const slots: number[] = [];
    for (let slot = 0; slot < SLOT_COUNT; slot++) if (ofSlot[slot] !== NOT_ASKED) slots.push(slot);
    return { count: this.bucketCount, ofSlot, hasAllSlots: slots.length === SLOT_COUNT, slots: slotRanges(slots) };
  }
}

const layouts = new WeakMap<Topology, BucketLayout>();

export function layoutOf(topology: Topology): BucketLayout {
  let layout = layouts.get(topology);
  if (layout === undefined) layouts.set(topology, (layout = new BucketLayout(topology)));
  return layout;
}

function sortedText(members: readonly MemberId[]): string {
  return members.toSorted((a, b) => a - b).join();
}
