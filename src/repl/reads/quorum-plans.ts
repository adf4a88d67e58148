/** Chooses a quorum of replicas for each of many slots. */

import { type ClusterView, isPrompt } from '../../cluster/cluster-view.ts';
import type { MemberId } from '../../cluster/member.ts';
import { distinctReplicas, type Replicas } from '../../cluster/replicas.ts';
import { type SlotEntry, type SlotStretch, stretchesIn } from '../../cluster/slot-stretches.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { tallyOf } from '../register/quorum.ts';
import type { SlotRange } from '../replica/slot-list.ts';

/** The slots to request from each member. */
export type QuorumPlan = ReadonlyMap<MemberId, readonly SlotRange[]>;

export class QuorumPlans {
  private readonly view: ClusterView;
  /** By table, the plan for all slots while all members are prompt. It has hundreds of ranges, and DBSIZE always needs it. */
  private readonly usual = new WeakMap<readonly SlotEntry[], QuorumPlan | undefined>();

  constructor(view: ClusterView) {
    this.view = view;
  }

  /** Avoids the members in `failed`. Returns undefined if some slot has too few replicas left. */
  of(table: readonly SlotEntry[], slots: readonly SlotRange[], failed: ReadonlySet<MemberId>): QuorumPlan | undefined {
    const { view, usual } = this;
    const isWhole = slots[0]?.from === 0 && slots[0].end === SLOT_COUNT;
    const isUsual =
      isWhole && failed.size === 0 && view.topology?.members.every(({ id }) => isPrompt(view, id)) === true;
    const plan = (isUsual ? usual.get(table) : undefined) ?? this.quorums(stretchesIn(table, slots), failed);
    if (isUsual) usual.set(table, plan);
    return plan;
  }

  private quorums(stretches: readonly SlotStretch[], failed: ReadonlySet<MemberId>): QuorumPlan | undefined {
    const chosen = new Map<Replicas, readonly MemberId[]>();
    const byMember = new Map<MemberId, SlotRange[]>();
    let last: { from: number; end: number; members: readonly MemberId[] } | undefined;
    for (const { from, end, entry } of stretches) {
      let members = chosen.get(entry.replicas);
      if (members === undefined) {
        members = this.quorumOf(entry.replicas, failed);
        if (members === undefined) return undefined;
        chosen.set(entry.replicas, members);
      }
      if (last?.end === from && isSameQuorum(last.members, members)) last.end = end;
      else {
        last = { from, end, members };
        for (const member of members) if (byMember.get(member)?.push(last) === undefined) byMember.set(member, [last]);
      }
    }
    return byMember;
  }

  /**
   * Prefers the same members for all slots, so that few members are asked, and for long ranges. Each node prefers those
   * whose numbers follow its own, which spreads the load.
   */
  private quorumOf(replicas: Replicas, failed: ReadonlySet<MemberId>): readonly MemberId[] | undefined {
    const { self } = this.view;
    const tally = tallyOf(replicas);
    const cost = (id: MemberId): number =>
      id === self ? -1 : this.view.isHealthy(id) ? Number(this.view.isLate(id)) : 2;
    const ranked = distinctReplicas(replicas)
      .filter((id) => !failed.has(id))
      .sort((a, b) => cost(a) - cost(b) || Number(a < self) - Number(b < self) || a - b);
    let mask = 0;
    for (const [i, id] of ranked.entries()) {
      mask |= tally.bitOf(id);
      if (tally.isQuorum(mask)) return ranked.slice(0, i + 1);
    }
    return undefined;
  }
}

function isSameQuorum(a: readonly MemberId[], b: readonly MemberId[]): boolean {
  return a.length === b.length && a.every((member, i) => member === b[i]);
}
