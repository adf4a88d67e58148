/** Which slots a backup has for certain: those of which it has a majority of the replicas. */

import { slotRanges } from '../../repl/replica/slot-list.ts';
import type { Topology } from '../../cluster/topology.ts';

/** Slots of which some write may be missing, if only these nodes (by identity) are there. */
export function unsureSlots({ members, slots }: Topology, nodes: ReadonlySet<string>): number[] {
  const there = new Set(members.filter(({ identity }) => nodes.has(identity)).map(({ id }) => id));
  return slots.flatMap(({ replicas: { current } }, slot) => {
    const count = current.filter((id) => there.has(id)).length;
    return 2 * count > current.length ? [] : [slot];
  });
}

/** Ranges that are shown. */
const SHOWN = 8;

/** `0-5 7 9-16383`; only the first ones of many. */
export function slotsText(slots: readonly number[]): string {
  const ranges = slotRanges(slots).map(({ from, end }) => (end - from === 1 ? `${from}` : `${from}-${end - 1}`));
  return ranges.length > SHOWN ? `${ranges.slice(0, SHOWN).join(' ')} …` : ranges.join(' ');
}
