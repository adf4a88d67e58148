/**
 * A *span* is the set of slots that one lease covers: a single slot, or all slots with the same replicas (a *wide*
 * span). The lease's journal is stored in the span's lowest slot, which is called its *home* (`anchor` in forwarding/).
 *
 * A span is kept as ranges. All its writes wait while a lease opens or closes, and a node that stopped to visit 16,384 slots
 * would be found late and lose the lease again.
 */

import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { ClusterView } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { sameMembers, setNameOf } from '../../cluster/replicas.ts';
import type { Topology } from '../../cluster/topology.ts';
import { hasSlot, joinedRanges, sameRanges, type SlotRange, slotRanges } from './slot-list.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';

export interface Span {
  readonly home: number;
  readonly isWide: boolean;
  /** They ascend, and do not touch. */
  readonly ranges: readonly SlotRange[];
  has(slot: number): boolean;
}

export function spanOfSlot(slot: number): Span {
  return { home: slot, isWide: false, ranges: slotRanges([slot]), has: (each) => each === slot };
}

export function wideSpan(home: number, ranges: readonly SlotRange[]): Span {
  return { home, isWide: true, ranges, has: (slot) => hasSlot(ranges, slot) };
}

/** Returns the ranges of a span together with further slots, which may come in any order. */
export function withSlots(ranges: readonly SlotRange[], slots: Iterable<number>): readonly SlotRange[] {
  const added = [...new Set(slots)].filter((slot) => !hasSlot(ranges, slot));
  if (added.length === 0) return ranges;
  return joinedRanges([...ranges, ...added.map((from) => ({ from, end: from + 1 }))].sort((a, b) => a.from - b.from));
}

/** Whether the span has all slots of these ascending ranges. */
export function coversAll(span: Span, ranges: readonly SlotRange[]): boolean {
  let at = 0;
  return ranges.every(({ from, end }) => {
    while ((span.ranges[at]?.end ?? end) < end) at++;
    return (span.ranges[at]?.from ?? end) <= from;
  });
}

/**
 * Groups the slots of the current topology into wide spans: sets of slots that have the same replicas, and that one
 * wide lease can cover. A slot that is moving belongs to no wide span.
 */
export class WideSpans {
  private readonly view: Pick<ClusterView, 'topology'>;
  private topology: Topology | undefined = undefined;
  private spans: readonly Span[] = [];
  /** For each slot, the index of its span plus 1, or 0. */
  private readonly places = new Uint16Array(SLOT_COUNT);

  constructor(view: WideSpans['view']) {
    this.view = view;
  }

  /**
   * Returns the slots of the wide lease whose journal would be stored in the slot `home`, or undefined if there are
   * none.
   */
  at(home: number): Span | undefined {
    const span = this.around(home);
    return span?.home === home ? span : undefined;
  }

  around(slot: number): Span | undefined {
    return this.all()[(this.places[slot] as number) - 1];
  }

  /** Returns the slots of the wide lease that could cover all these slots, or undefined if no single lease could. */
  of(slots: Iterable<number>): Span | undefined {
    let found: Span | undefined;
    for (const slot of slots) {
      found ??= this.around(slot);
      if (found?.has(slot) !== true) return undefined;
    }
    return found;
  }

  /**
   * Returns the wide span whose home slot is `home`, extended by `slots`, even if those slots are moving. Returns
   * undefined if one of them has different current replicas than `home`.
   */
  including(home: number, slots: readonly number[]): Span | undefined {
    const replicasOf = (slot: number): readonly MemberId[] => this.view.topology?.slots[slot]?.replicas.current ?? [];
    if (!slots.every((slot) => sameMembers(replicasOf(slot), replicasOf(home)))) return undefined;
    return wideSpan(home, withSlots(this.at(home)?.ranges ?? [], [home, ...slots]));
  }

  /** Whether a lease on this span would still cover the same slots in the current topology. */
  isInForce(span: Omit<Span, 'has'>): boolean {
    if (!span.isWide) return true;
    const now = this.at(span.home);
    return now !== undefined && sameRanges(now.ranges, span.ranges);
  }

  all(): readonly Span[] {
    const { view } = this;
    const { topology } = view;
    if (topology !== this.topology) {
      this.topology = topology;
      this.spans = topology === undefined ? [] : spansOf(topology);
      this.places.fill(0);
      for (const [i, { ranges }] of this.spans.entries())
        for (const { from, end } of ranges) this.places.fill(i + 1, from, end);
    }
    return this.spans;
  }
}

function spansOf({ slots }: Topology): readonly Span[] {
  const slotsBy = new Map<string, SlotRange[]>();
  for (const { from, end, entry } of stretchesOf(slots)) {
    const { current, incoming } = entry.replicas;
    const name = setNameOf(current);
    if (incoming.length > 0) continue;
    const span = slotsBy.get(name) ?? [];
    slotsBy.set(name, span);
    span.push({ from, end });
  }
  return [...slotsBy.values()].map((span) => wideSpan((span[0] as SlotRange).from, joinedRanges(span)));
}
