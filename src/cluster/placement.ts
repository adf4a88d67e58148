/**
 * Assigns slots to members. It chooses a few replica sets (replica-sets.ts), deals the slots to them so that most copies stay
 * where they are, and orders each slot's replicas (first-replicas.ts). Without a limit on the scatter width, each slot is placed
 * by itself instead (scattered-placement.ts).
 *
 * Guarantees (checked by test/cluster/placement.test.ts and replica-sets.test.ts):
 * - Every slot has min(N, machines with a weight) replicas, each on another machine, and no more of them in one rack or
 *   data centre than `fairShares` allows.
 * - No member has more than 1.05 times its share with equal weights, or 1.10 times with mixed weights and racks. A
 *   member with a very small share may have a few slots too many.
 * - No slot moves while the slots use exactly the chosen sets, and every load is within 5 % of its share. So slots that were moved
 *   from one set to another stay there.
 *
 * The function is deterministic: the same members, settings and table give the same result on every node.
 */

import { SLOT_COUNT } from '../schema/slot.ts';
import { groupBy } from '../util/arrays.ts';
import { assert } from '../util/assert.ts';
import { balanceFirsts } from './first-replicas.ts';
import type { Member, MemberId } from './member.ts';
import { chooseSets, type ReplicaSet } from './replica-sets.ts';
import { sameList, setNameOf } from './replicas.ts';
import { NARROW, type Scatter } from './scatter.ts';
import { placeEachSlot } from './scattered-placement.ts';
import { fairShares, type Shares } from './share.ts';
import { atOnce, type SlotTable, STEP_SLOTS, type Steps } from './slot-table.ts';

export type { SlotTable };

/** How far a load may be from its share, as a fraction of the share, before the slots are dealt again. */
const TOLERANCE = 0.05;

/** Returns the next table for these members. `previous` is the current table, or empty for a new cluster. */
export function planTable(
  members: readonly Member[],
  replicas: number,
  previous: SlotTable,
  scatter = NARROW,
): MemberId[][] {
  return atOnce(planTableInSteps(members, replicas, previous, scatter));
}

export function* planTableInSteps(
  members: readonly Member[],
  replicas: number,
  previous: SlotTable,
  scatter: Scatter,
): Steps<MemberId[][]> {
  assert(replicas >= 1, 'at least one replica');
  const shares = fairShares(members, replicas);
  // With one copy, or with a copy on every member, there is no choice of sets.
  const isLimited = scatter.width > 0 && shares.n > 1 && shares.n < shares.perSlot.size;
  const table = yield* isLimited ? confine(shares, scatter, previous) : placeEachSlot(shares, previous);
  yield* balanceFirsts(table, shares);
  return table;
}

/** The slots that have the same replicas in the same order now, in ascending order. */
interface Holding {
  readonly members: readonly MemberId[];
  readonly slots: number[];
}

function* confine(shares: Shares, scatter: Scatter, previous: SlotTable): Steps<MemberId[][]> {
  const sets = yield* chooseSets(shares, scatter);
  const holdings = yield* holdingsOf(previous);
  const isInPlace = namesOf(holdings) === namesOf(sets) && isBalanced(holdings, sets, shares);
  const rows = isInPlace ? previous : yield* deal(holdings, sets, shares.n);
  return rows.map((row) => row.slice());
}

function namesOf(sets: readonly Pick<ReplicaSet, 'members'>[]): string {
  return [...new Set(sets.map(({ members }) => setNameOf(members)))].sort().join(' ');
}

function* holdingsOf(table: SlotTable): Steps<Holding[]> {
  const holdings = new Map<string, Holding>();
  let last: Holding | undefined;
  for (let slot = 0; slot < SLOT_COUNT; slot++) {
    if (slot % STEP_SLOTS === 0) yield;
    const members = table[slot] ?? [];
    if (last === undefined || !sameList(members, table[slot - 1] ?? [])) {
      const name = members.join();
      last = holdings.get(name) ?? { members, slots: [] };
      holdings.set(name, last);
    }
    last.slots.push(slot);
  }
  return [...holdings.values()];
}

/** A load that the chosen sets would give is good too, although rounding may put a small one beyond the tolerance. */
function isBalanced(holdings: readonly Holding[], sets: readonly ReplicaSet[], { perSlot }: Shares): boolean {
  const loads = loadsOf(holdings.map(({ members, slots }) => ({ members, slots: slots.length })));
  const planned = loadsOf(sets);
  return [...perSlot].every(([id, fraction]) => {
    const [load, share] = [loads.get(id) ?? 0, fraction * SLOT_COUNT];
    return load === (planned.get(id) ?? 0) || Math.abs(load - share) <= Math.max(1, TOLERANCE * share);
  });
}

function loadsOf(sets: readonly ReplicaSet[]): Map<MemberId, number> {
  const loads = new Map<MemberId, number>();
  for (const { members, slots } of sets) for (const id of members) loads.set(id, (loads.get(id) ?? 0) + slots);
  return loads;
}

/**
 * Gives each set its number of slots: first those that it has with the same coordinator, then the others that it has, then
 * those that need one new copy, two, and so on. Slots are dealt in ascending runs, so that neighbours stay together.
 */
function* deal(holdings: readonly Holding[], sets: readonly ReplicaSet[], n: number): Steps<SlotTable> {
  const table = Array<readonly MemberId[]>(SLOT_COUNT);
  let open = sets.map(({ members, slots }) => ({ members, room: slots }));
  let visited = 0;
  for (let likeness = 2 * n + 1; likeness >= 0; likeness--) {
    open = open.filter(({ room }) => room > 0);
    const byMember = groupBy(
      open.flatMap((set) => set.members.map((id) => ({ id, set }))),
      ({ id }) => id,
    );
    for (const { members, slots } of holdings) {
      if (slots.length === 0) continue;
      if (++visited % (STEP_SLOTS / 8) === 0) yield;
      const near = likeness === 0 ? open : members.flatMap((id) => byMember.get(id) ?? []).map(({ set }) => set);
      for (const set of near) {
        if (set.room === 0 || likenessOf(members, set.members) < likeness) continue;
        const taken = slots.splice(0, set.room);
        for (const slot of taken) table[slot] = set.members;
        set.room -= taken.length;
        if (slots.length === 0) break;
      }
    }
  }
  return table;
}

/** A common replica counts two, and a common coordinator one more. */
function likenessOf(a: readonly MemberId[], b: readonly MemberId[]): number {
  return 2 * a.filter((id) => b.includes(id)).length + Number(a[0] === b[0]);
}
