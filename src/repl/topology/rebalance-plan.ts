/** Plans the moves for a topology document without holding up clients, and estimates how much they will copy. */

import type { MemberId } from '../../cluster/member.ts';
import { hasQuorumWithout, type Replicas, sameList, sameMembers } from '../../cluster/replicas.ts';
import { isAnyMoving, stretchesOf } from '../../cluster/slot-stretches.ts';
import { type Move, planMovesInSteps, type SlotEntry, type Topology } from '../../cluster/topology.ts';
import { type Env, monotonicMs } from '../../env/env.ts';

/** The estimated bytes of one replica of each slot. */
export type SlotBytes = ArrayLike<number>;

export interface RebalancePlan {
  /** The moves that are needed besides those that the document lists. */
  readonly moves: readonly Move[];
  /** Empty if nothing has to move, or if the sizes are unknown. */
  readonly slotBytes: SlotBytes;
}

export interface PlanDeps {
  readonly env: Pick<Env, 'clock' | 'jobs'>;
  /** Asks the replicas for the sizes of their slots. Never rejects. */
  measure(): Promise<SlotBytes>;
}

/** A move that changes the set of a slot's replicas. `gaining` are the members that receive a copy. */
export interface Transfer extends Move {
  readonly from: readonly MemberId[];
  readonly gaining: readonly MemberId[];
}

export async function planRebalance(topology: Topology, deps: PlanDeps): Promise<RebalancePlan> {
  if (topology.members.every(({ weight }) => weight === 0)) return { moves: [], slotBytes: [] };
  const steps = planMovesInSteps(topology);
  let step = steps.next();
  const { clock, jobs } = deps.env;
  for (let restedMs = monotonicMs(clock); step.done !== true; step = steps.next()) {
    await jobs.pace({ name: 'move-plan' }, monotonicMs(clock) - restedMs);
    restedMs = monotonicMs(clock);
  }
  const moves = step.value;
  const isMoving = isAnyMoving(topology.slots);
  return { moves, slotBytes: moves.length > 0 || isMoving ? await deps.measure() : [] };
}

/** Returns the moves that the document lists, and those of `planned` that have not begun and are no mere reordering. */
export function transfersLeft({ slots }: Topology, planned: readonly Move[]): Transfer[] {
  const transfers: Transfer[] = [];
  const add = (slot: number, from: readonly MemberId[], to: readonly MemberId[]): void => {
    const last = transfers.at(-1);
    // Most slots move like the one before them.
    const isAlike = last?.from === from && sameList(last.to, to);
    transfers.push({ slot, from, to, gaining: isAlike ? last.gaining : to.filter((id) => !from.includes(id)) });
  };
  for (const { from, end, entry } of stretchesOf(slots)) {
    const { current, incoming } = entry.replicas;
    if (incoming.length > 0) for (let slot = from; slot < end; slot++) add(slot, current, incoming);
  }
  let last: { replicas: Replicas; to: readonly MemberId[]; isLeft: boolean } | undefined;
  for (const { slot, to } of planned) {
    const { replicas } = slots[slot] as SlotEntry;
    if (last?.replicas !== replicas || last.to !== to)
      last = { replicas, to, isLeft: replicas.incoming.length === 0 && !sameMembers(replicas.current, to) };
    if (last.isLeft) add(slot, replicas.current, to);
  }
  return transfers;
}

/**
 * Returns the members that are down and keep a move from starting. During a move every write needs a majority of the
 * incoming replicas, so that majority must be healthy, and so must every replica that is to receive a copy.
 */
export function obstaclesTo(
  current: readonly MemberId[],
  to: readonly MemberId[],
  isHealthy: (id: MemberId) => boolean,
): MemberId[] {
  const down = to.filter((id) => !isHealthy(id));
  return hasQuorumWithout(to, (id) => down.includes(id)) ? down.filter((id) => !current.includes(id)) : down;
}

export function bytesToCopy(transfers: readonly Transfer[], slotBytes: SlotBytes): number {
  return transfers.reduce((sum, { slot, gaining }) => sum + gaining.length * (slotBytes[slot] ?? 0), 0);
}
