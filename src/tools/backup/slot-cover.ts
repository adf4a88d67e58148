/** Which slots a backup has for certain: those of which it has a majority of the replicas. */

import { slotRanges } from '../../repl/replica/slot-list.ts';
import type { Topology } from '../../cluster/topology.ts';
import type { CopiedNode } from './copy-tables.ts';

/** Returns the slots of which some write may be missing from these copies. Without a topology there is one node. */
export function unsureSlots(topology: Topology | undefined, copied: readonly CopiedNode[]): number[] {
  if (topology === undefined) return [...(copied[0]?.omissions?.slots ?? [])].sort((a, b) => a - b);
  const sound = copied.filter(({ from }) => !from.mayLackWrites);
  const copies = new Map(
    topology.members.map(({ id, identity }) => [id, sound.find(({ from }) => from.node === identity)]),
  );
  return topology.slots.flatMap(({ replicas: { current } }, slot) => {
    const count = current.map((id) => copies.get(id)).filter((copy) => copy && !copy.omissions?.slots.has(slot)).length;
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
