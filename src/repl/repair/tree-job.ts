/**
 * The periodic and the manual comparison: this node and one peer descend their Merkle trees for a range of slots. The
 * comparison finds replicas that have diverged without any known cause, for example through a damaged disk or a bug.
 *
 * ```
 * digests of the slots ─▶ equal: done
 *                     └─▶ leaves of the slots that differ ─▶ rows of the leaves that differ ─▶ found
 * ```
 *
 * Each of the two replicas runs its own comparison, so neither has to report results to the other.
 *
 * Invariant: a range counts as compared only if both replicas had the trees of all its slots, and both listed the rows
 * of every leaf that differed.
 */

import type { MemberId } from '../../cluster/member.ts';
import { SLOT_WORDS } from '../replica/hash-trees.ts';
import { listOf, slotCount, slotRanges, slotsIn } from '../replica/slot-list.ts';
import { type JobDeps, PAGE_ROWS } from './job-deps.ts';
import { compareLists } from './list-comparison.ts';
import type { RangeBlocker, RangeOutcome, SharedRange } from './range-table.ts';
import { isSameAt, isUnknownAt } from './tree-answers.ts';

/** The wait between comparing digests and comparing leaves. It lets writes that were in flight reach both replicas. */
const IN_FLIGHT_MS = 300;

export async function runTreeJob({ member, slots }: SharedRange, deps: JobDeps): Promise<RangeOutcome> {
  const { topology } = deps.view;
  const stable = slotsIn(slots).filter((slot) => topology?.slots[slot]?.replicas.incoming.length === 0);
  const digests = await differingHashes(member, stable, 'digests', deps);
  if (typeof digests === 'string') return { blocker: digests };
  let rowsDiffered = 0;
  if (digests.size > 0) {
    await deps.yieldStep(0, IN_FLIGHT_MS);
    const leaves = await differingHashes(member, [...digests.keys()], 'leaves', deps);
    if (typeof leaves === 'string') return { blocker: leaves };
    for (const [slot, mask] of leaves) {
      const rows = await compareRows(member, slot, mask, deps);
      if (rows === undefined) return { blocker: 'no answer' };
      rowsDiffered += rows;
    }
  }
  return stable.length < slotCount(slots) ? { blocker: 'moving', rowsDiffered } : { rowsDiffered };
}

/**
 * Compares the digests or the leaves of the slots with those at `member`. Returns the slots that differ, each with a
 * mask that has one bit for each differing hash. If the slots cannot be compared, returns the reason.
 */
async function differingHashes(
  member: MemberId,
  slots: readonly number[],
  kind: 'digests' | 'leaves',
  deps: JobDeps,
): Promise<Map<number, number> | RangeBlocker> {
  const request = { kind, slots: slotRanges(slots) } as const;
  const [here, there] = await Promise.all([deps.askTrees(deps.view.self, request), deps.askTrees(member, request)]);
  if (here === undefined || there?.length !== here.length) return 'no answer';
  const differing = new Map<number, number>();
  const hashes = kind === 'digests' ? 1 : SLOT_WORDS / 2;
  let blocker: RangeBlocker | undefined;
  for (const [i, slot] of slots.entries()) {
    let mask = 0;
    for (let hash = 0; hash < hashes; hash++) {
      const at = 8 * (i * hashes + hash);
      if (isUnknownAt(here, at)) blocker = 'building here';
      else if (isUnknownAt(there, at)) blocker ??= 'building there';
      else if (!isSameAt(here, there, at)) mask |= 1 << hash;
    }
    if (mask !== 0) differing.set(slot, mask);
  }
  return blocker ?? differing;
}

/**
 * Compares the rows under the Merkle leaves in the bit mask `leaves` at this node and at `member`. Returns how many
 * rows differ, or undefined if a replica did not answer.
 */
async function compareRows(member: MemberId, slot: number, leaves: number, deps: JobDeps): Promise<number | undefined> {
  const { env, view } = deps;
  const replicas = [view.self, member] as const;
  let count = 0;
  const isCompared = await compareLists({
    clock: env.clock,
    page: async (side, after) => {
      const page = await deps.askTrees(replicas[side], { kind: 'rows', slot, leaves, limit: PAGE_ROWS, after });
      return listOf(page, replicas[side], env.log);
    },
    found: ({ row, version, side }) => {
      count++;
      deps.found({ row, version, to: replicas[side] });
    },
    pause: (workedMs) => deps.yieldStep(workedMs),
  });
  return isCompared ? count : undefined;
}
