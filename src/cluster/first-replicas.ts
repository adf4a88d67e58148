/**
 * Balances the role of first replica over the members. The first replica is a slot's preferred coordinator, and the master
 * that Redis Cluster clients see. Changing the order of a slot's replicas moves no data.
 */

import { SLOT_COUNT } from '../schema/slot.ts';
import { must } from '../util/assert.ts';
import type { MemberId } from './member.ts';
import type { Shares } from './share.ts';
import { STEP_SLOTS, type Steps } from './slot-table.ts';

/** A member that is first more often than this multiple of its part gives the role away. */
const GIVE_ABOVE = 1.03;

/** A member that has just taken the role takes it for the next slot too, while it is below this fraction of its part. */
const TAKE_BELOW = 0.97;

/** The number of passes. Further ones would change little. */
const ROUNDS = 3;

/** A new first replica gets as many consecutive slots as possible, because longer ranges make the clients' slot map smaller. */
export function* balanceFirsts(table: readonly MemberId[][], { n, perSlot }: Shares): Steps {
  const firsts = new Map<MemberId, number>();
  const count = (id: MemberId, more: number): void => void firsts.set(id, (firsts.get(id) ?? 0) + more);
  /** Returns the slots that the member coordinates, with `more` added, as a fraction of those that it should. */
  const leadership = (id: MemberId, more = 0): number =>
    (((firsts.get(id) ?? 0) + more) * n) / (must(perSlot.get(id), 'replicas are members with weight') * SLOT_COUNT);
  let visited = 0;
  for (const row of table) {
    if (++visited % STEP_SLOTS === 0) yield;
    if (row[0] !== undefined) count(row[0], 1);
  }
  const isUneven = (): boolean => [...firsts.keys()].some((id) => leadership(id) > GIVE_ABOVE);
  for (let round = 0; round < ROUNDS && isUneven(); round++) {
    let last: MemberId | undefined;
    for (const row of table) {
      if (++visited % STEP_SLOTS === 0) yield;
      const first = row[0] as MemberId;
      if (leadership(first) <= GIVE_ABOVE) continue;
      let next = first;
      for (const id of row) if (leadership(id) < leadership(next)) next = id;
      if (round === 0 && last !== undefined && row.includes(last) && leadership(last) < TAKE_BELOW) next = last;
      // With few slots, one more could put `next` as far above its share as `first` is now. The next plan would then
      // swap the two back, and so on for ever.
      if (leadership(next) >= 1 || leadership(next, 1) >= leadership(first)) continue;
      last = next;
      row[row.indexOf(next)] = first;
      row[0] = next;
      count(first, -1);
      count(next, 1);
    }
  }
}
