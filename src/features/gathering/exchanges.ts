/**
 * Plans the moves that bring each group into one replica set. It is pure.
 *
 * A gathered slot changes places with an idle slot of that set. So the new table is a permutation of the old one: it has
 * the same replica sets, and each member stores and coordinates as many slots as before. No rule of placement can break.
 */

import type { MemberId } from '../../cluster/member.ts';
import { setNameOf } from '../../cluster/replicas.ts';
import { isAnyMoving, type SlotStretch, stretchesOf } from '../../cluster/slot-stretches.ts';
import type { Move, Topology } from '../../cluster/topology.ts';
import { groupBy, sum } from '../../util/arrays.ts';
import { assert, must } from '../../util/assert.ts';
import type { Group } from './groups.ts';
import { gatherLimits } from './limits.ts';

/** A group stays in a set that has this share of its transactions already. That keeps a settled group where it is. */
const SETTLED_SHARE = 0.25;

export interface Exchange {
  /** The slot of a group, and the idle slot that takes its place. */
  readonly slot: number;
  readonly partner: number;
}

export interface ExchangeTerms {
  /** Requires: no slot is moving. */
  readonly topology: Topology;
  readonly isHealthy: (id: MemberId) => boolean;
  /** Whether the slot must stay where it is. */
  readonly isFixed: (slot: number) => boolean;
  readonly isIdle: (slot: number) => boolean;
  readonly maxExchanges: number;
}

interface ReplicaSet {
  readonly members: readonly MemberId[];
  /** The longest come first. A short one may be a slot that was gathered earlier. */
  readonly stretches: readonly SlotStretch[];
  /** The transactions of the groups that lie here, or are going to. */
  count: number;
}

/** A group is gathered wholly or not at all, because a transaction with one slot outside still takes locks. */
export function planExchanges(groups: readonly Group[], terms: ExchangeTerms): Exchange[] {
  const plan = new Plan(terms);
  const settled = groups.map((group) => plan.settledSetOf(group));
  for (const [i, set] of settled.entries()) if (set !== undefined) plan.count(groups[i] as Group, set);
  for (const [i, group] of groups.entries()) {
    const { slots, count, strays } = group;
    if (slots.length <= gatherLimits.maxGroupSlots && strays <= gatherLimits.maxStrayShare * (count + strays))
      plan.gather(group, settled[i]);
  }
  return plan.exchanges;
}

export function movesOf(topology: Topology, exchanges: readonly Exchange[]): Move[] {
  const moves = exchanges.flatMap(({ slot, partner }) => [
    { slot, to: replicasAt(topology, partner) },
    { slot: partner, to: replicasAt(topology, slot) },
  ]);
  assert(new Set(moves.map(({ slot }) => slot)).size === moves.length, 'a slot takes part in only one exchange');
  return moves;
}

export function replicasAt({ slots }: Topology, slot: number): readonly MemberId[] {
  return must(slots[slot], 'the document lists every slot').replicas.current;
}

class Plan {
  readonly exchanges: Exchange[] = [];
  private readonly terms: ExchangeTerms;
  private readonly sets = new Map<string, ReplicaSet>();
  private readonly knownSets = new Map<readonly MemberId[], ReplicaSet>();
  private readonly memberCounts = new Map<MemberId, number>();
  private readonly partners = new Set<number>();

  constructor(terms: ExchangeTerms) {
    this.terms = terms;
    for (const stretches of stretchesBySet(terms.topology)) {
      const set = { members: (stretches[0] as SlotStretch).entry.replicas.current, stretches, count: 0 };
      this.sets.set(setNameOf(set.members), set);
    }
  }

  settledSetOf({ footprints, count }: Group): ReplicaSet | undefined {
    const inside = new Map<ReplicaSet, number>();
    for (const { slots, count: its } of footprints) {
      const set = this.setOf(slots[0] as number);
      if (slots.every((slot) => this.setOf(slot) === set)) inside.set(set, (inside.get(set) ?? 0) + its);
    }
    const [set, most = 0] = [...inside].sort(([, a], [, b]) => b - a)[0] ?? [];
    return most >= SETTLED_SHARE * count ? set : undefined;
  }

  count({ count }: Group, set: ReplicaSet): void {
    set.count += count;
    for (const id of set.members) this.memberCounts.set(id, (this.memberCounts.get(id) ?? 0) + count);
  }

  gather(group: Group, settled: ReplicaSet | undefined): void {
    const { isFixed, isHealthy, maxExchanges } = this.terms;
    const isUp = ({ members }: ReplicaSet): boolean => members.every(isHealthy);
    if (!group.slots.every((slot) => isUp(this.setOf(slot)))) return;
    const fixed = new Set(group.slots.filter(isFixed).map((slot) => this.setOf(slot)));
    if (fixed.size > 1) return;
    const [bound = settled] = fixed;
    for (const set of bound === undefined ? this.quietestFirst(group).filter(isUp) : [bound]) {
      const outside = group.slots.filter((slot) => this.setOf(slot) !== set);
      if (this.exchanges.length + outside.length > maxExchanges) return;
      const partners = this.idleSlotsOf(set, outside.length);
      if (partners.length < outside.length) continue;
      for (const [i, partner] of partners.entries()) {
        this.partners.add(partner);
        this.exchanges.push({ slot: outside[i] as number, partner });
      }
      if (set !== settled) this.count(group, set);
      return;
    }
  }

  /** Independent groups go to different sets, and so get different leases. Among equal sets, the fewest slots move. */
  private quietestFirst({ slots }: Group): ReplicaSet[] {
    const present = groupBy(slots, (slot) => this.setOf(slot));
    return [...this.sets.values()]
      .map((set) => ({
        set,
        ofMembers: sum(set.members.map((id) => this.memberCounts.get(id) ?? 0)),
        present: present.get(set)?.length ?? 0,
      }))
      .sort((a, b) => a.set.count - b.set.count || a.ofMembers - b.ofMembers || b.present - a.present)
      .map(({ set }) => set);
  }

  /** Takes them from the ends of stretches, which adds the fewest ranges to the slot map of clients. */
  private idleSlotsOf({ stretches }: ReplicaSet, wanted: number): number[] {
    const { isIdle, isFixed } = this.terms;
    const found: number[] = [];
    for (const { from, end } of stretches) {
      for (let slot = end - 1; slot >= from; slot--) {
        if (found.length === wanted) return found;
        if (isIdle(slot) && !isFixed(slot) && !this.partners.has(slot)) found.push(slot);
      }
    }
    return found;
  }

  private setOf(slot: number): ReplicaSet {
    const replicas = replicasAt(this.terms.topology, slot);
    const set = this.knownSets.get(replicas) ?? must(this.sets.get(setNameOf(replicas)), 'a slot is in a replica set');
    this.knownSets.set(replicas, set);
    return set;
  }
}

/** The rebalancer plans for the same slots in every window of a settled load. */
const knownStretches = new WeakMap<Topology['slots'], readonly SlotStretch[][]>();

function stretchesBySet({ slots }: Topology): readonly SlotStretch[][] {
  const known = knownStretches.get(slots);
  if (known !== undefined) return known;
  assert(!isAnyMoving(slots), 'slots are gathered only while none moves');
  const longestFirst = stretchesOf(slots).toSorted((a, b) => b.end - b.from - (a.end - a.from));
  const sets = [...groupBy(longestFirst, ({ entry }) => setNameOf(entry.replicas.current)).values()];
  knownStretches.set(slots, sets);
  return sets;
}
