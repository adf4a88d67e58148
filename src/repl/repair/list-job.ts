/**
 * The comparison that runs after an event in which a replica may have missed writes (open-slots.ts). Two replicas list
 * all rows of the slots whose Merkle digests differ.
 *
 * ```
 * digests of the slots ─▶ equal: done
 *                     └─▶ different or unknown ─▶ LIST at both replicas, page by page ─▶ found
 * ```
 *
 * Unlike tree-job.ts, this job works without Merkle trees. After a crash the trees are still being rebuilt, and a node
 * of an earlier release may have none.
 */

import { busMethod } from '../../cluster/bus-method.ts';
import { ANY_DATABASE, encodeListRequest, listOf, slotRanges } from '../owner/slot-list.ts';
import { type JobDeps, PAGE_ROWS } from './job-deps.ts';
import { compareLists } from './list-comparison.ts';
import type { Pair } from './open-slots.ts';
import { unequalSlots } from './tree-answers.ts';

const LIST_TIMEOUT_MS = 5_000;

/**
 * Compares two replicas in the given slots. Returns false if a replica did not answer. The differences found up to that
 * point have still been reported.
 */
export async function runListJob({ member, against, slots }: Pair, deps: JobDeps): Promise<boolean> {
  const { env, view } = deps;
  const owners = [member, against] as const;
  const digests = { kind: 'digests', slots: slotRanges(slots) } as const;
  const [one, other] = await Promise.all(owners.map((owner) => deps.askTrees(owner, digests)));
  const ranges = slotRanges(unequalSlots(slots, one, other) ?? slots);
  if (ranges.length === 0) return true;
  const epoch = view.topology?.epoch ?? 0;
  const list = { slots: ranges, database: ANY_DATABASE, deleted: true, limit: PAGE_ROWS };
  return await compareLists({
    clock: env.clock,
    page: (side, after) =>
      new Promise((resolve) => {
        const payload = encodeListRequest({ ...list, after });
        const request = { method: busMethod.LIST, payload, epoch, timeoutMs: LIST_TIMEOUT_MS };
        deps.ask(owners[side], request, (answer) => resolve(listOf(answer, owners[side], env.log)));
      }),
    found: ({ row, version, side }) => deps.found({ row, version, to: owners[side] }),
    pause: (workedMs) => deps.yieldStep(workedMs),
  });
}
