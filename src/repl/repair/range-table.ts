/**
 * Records when each range of slots was last compared with each of its other replicas, and which ranges an operator has
 * requested with KV.REPAIR START. The scheduler takes its manual and periodic jobs from this table. The table is pure,
 * and is not stored: after a restart every range is due.
 */

import type { MemberId } from '../../cluster/member.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Topology } from '../../cluster/topology.ts';
import { minOf } from '../../util/arrays.ts';
import { joinedRanges, sameRanges, type SlotRange } from '../replica/slot-list.ts';

/** Anti-entropy compares slots in ranges of this many consecutive slots. */
export const RANGE_SLOTS = 1_024;

const NEVER = Number.NEGATIVE_INFINITY;

/**
 * Why a range of slots could not be compared with another replica. KV.REPAIR STATUS shows these words. "building" means
 * that the Merkle trees are still being built.
 */
export type RangeBlocker = 'absent' | 'no answer' | 'moving' | 'building here' | 'building there';

export interface RangeOutcome {
  /** Why the comparison is incomplete; undefined if every slot was compared. */
  readonly blocker?: RangeBlocker;
  /** The number of rows that differed; undefined if the job ended before it could count them. */
  readonly rowsDiffered?: number;
}

/**
 * The slots of one range that both this node and `member` store, and when the two last compared them. Times are from
 * the monotonic clock, and -Infinity means never.
 */
export interface SharedRange {
  readonly member: MemberId;
  /** The first slot of the range. */
  readonly from: number;
  /** The slots of which both nodes are replicas, in ascending order. */
  readonly slots: readonly SlotRange[];
  /** When the last complete comparison began. */
  comparedMs: number;
  triedMs: number;
  rowsDiffered: number;
  blocker: RangeBlocker | undefined;
}

/** The comparison status of one range of slots, summarised over all other replicas of those slots. */
export interface RangeStatus {
  readonly from: number;
  /**
   * When the least recently compared replica was last compared. It is undefined if some replica has not been compared
   * since this node started.
   */
  readonly comparedMs: number | undefined;
  /** The number of rows that differed in the last comparisons. */
  readonly rowsDiffered: number;
  readonly waitsFor: readonly { readonly member: MemberId; readonly why: RangeBlocker }[];
}

export class RangeTable {
  /** Ordered by member, so that consecutive comparisons can use one connection. */
  all: readonly SharedRange[] = [];
  /** Totals since this node started. */
  readonly counts = { rangesCompared: 0, rowsDiffered: 0 };
  /** The topology from which `all` was derived. */
  private topology: Topology | undefined = undefined;
  /** The pending KV.REPAIR START, if any: the first slot of each range that it covers, and the time of the command. */
  private requested: { readonly starts: ReadonlySet<number>; readonly atMs: number } | undefined = undefined;

  /**
   * Recomputes from the topology which ranges of slots this node shares with each other replica. A range whose slots
   * are unchanged keeps the record of its last comparison.
   */
  follow(topology: Topology | undefined, self: MemberId): void {
    if (topology?.slots === this.topology?.slots) return;
    this.topology = topology;
    const shared = new Map<number, { member: MemberId; from: number; slots: SlotRange[] }>();
    for (const stretch of stretchesOf(topology?.slots ?? [])) {
      const { current } = stretch.entry.replicas;
      if (!current.includes(self)) continue;
      for (let from = startOf(stretch.from); from < stretch.end; from += RANGE_SLOTS) {
        const end = Math.min(stretch.end, from + RANGE_SLOTS);
        for (const member of current) {
          if (member === self) continue;
          const range = shared.get(keyOf(member, from)) ?? { member, from, slots: [] };
          shared.set(keyOf(member, from), range);
          range.slots.push({ from: Math.max(from, stretch.from), end });
        }
      }
    }
    const before = new Map(this.all.map((range) => [keyOf(range.member, range.from), range]));
    const fresh = { comparedMs: NEVER, triedMs: NEVER, rowsDiffered: 0, blocker: undefined };
    this.all = [...shared]
      .sort(([a], [b]) => a - b)
      .map(([key, range]) => {
        const known = before.get(key);
        const slots = joinedRanges(range.slots);
        return known !== undefined && sameRanges(known.slots, slots) ? known : { ...range, slots, ...fresh };
      });
    this.endRequestIfDone();
  }

  /**
   * Requests a comparison of every range that contains one of `slots` (KV.REPAIR START). It replaces any earlier
   * request.
   */
  request(slots: readonly SlotRange[], nowMs: number): void {
    const starts = new Set<number>();
    for (const { from, end } of slots) for (let at = startOf(from); at < end; at += RANGE_SLOTS) starts.add(at);
    this.requested = { starts, atMs: nowMs };
    this.endRequestIfDone();
  }

  cancelRequest(): void {
    this.requested = undefined;
  }

  /** Returns whether KV.REPAIR START has asked for this range, and the range has not been compared since. */
  isRequested({ from, comparedMs }: SharedRange): boolean {
    return this.requested?.starts.has(from) === true && comparedMs < this.requested.atMs;
  }

  /** The progress of KV.REPAIR START, counted in ranges, or undefined if no such request is pending. */
  get progress(): { readonly done: number; readonly total: number; readonly sinceMs: number } | undefined {
    const { requested } = this;
    if (requested === undefined) return undefined;
    const wanted = this.all.filter(({ from }) => requested.starts.has(from));
    const done = wanted.filter((range) => !this.isRequested(range)).length;
    return { done, total: wanted.length, sinceMs: requested.atMs };
  }

  /** Records the outcome of a comparison of `range` that began at `startedMs`. */
  record(range: SharedRange, startedMs: number, { blocker, rowsDiffered }: RangeOutcome): void {
    range.blocker = blocker;
    range.rowsDiffered = rowsDiffered ?? range.rowsDiffered;
    this.counts.rowsDiffered += rowsDiffered ?? 0;
    if (blocker !== undefined) return;
    // Keep the later time: a manual comparison of this range may have begun after a periodic one and finished first.
    range.comparedMs = Math.max(range.comparedMs, startedMs);
    this.counts.rangesCompared++;
    this.endRequestIfDone();
  }

  status(isHealthy: (member: MemberId) => boolean): RangeStatus[] {
    return [...new Set(this.all.map(({ from }) => from))]
      .sort((a, b) => a - b)
      .map((from) => {
        const parts = this.all.filter((range) => range.from === from);
        const comparedMs = minOf(parts.map((part) => part.comparedMs));
        return {
          from,
          comparedMs: comparedMs === NEVER ? undefined : comparedMs,
          rowsDiffered: parts.reduce((sum, part) => sum + part.rowsDiffered, 0),
          waitsFor: parts.flatMap(({ member, blocker }) => {
            const why = isHealthy(member) ? blocker : 'absent';
            return why === undefined ? [] : [{ member, why }];
          }),
        };
      });
  }

  private endRequestIfDone(): void {
    if (this.requested !== undefined && !this.all.some((range) => this.isRequested(range))) this.requested = undefined;
  }
}

function startOf(slot: number): number {
  return slot - (slot % RANGE_SLOTS);
}

function keyOf(member: MemberId, from: number): number {
  return member * SLOT_COUNT + from;
}
