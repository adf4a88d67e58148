/**
 * The comparison that runs after an event in which a replica may have missed writes (open-slots.ts). Two replicas list
 * all rows of the slots whose Merkle digests differ.
 *
 * ```
 * digests of the slots ─▶ equal: done
 *                     └─▶ different or unknown ─▶ LIST at both replicas, page by page ─▶ found
 * ```
 *
 * After a crash the trees are being rebuilt. The job waits for them while that makes progress, because a node builds its
 * trees in one pass over its rows, but would list them twice for each other replica. Unlike tree-job.ts, it also works
 * without trees, which a node of an earlier release may lack.
 */

import type { MemberId } from '../../cluster/member.ts';
import { ANY_DATABASE, slotRanges, LIST } from '../replica/slot-list.ts';
import { type JobDeps, PAGE_ROWS } from './job-deps.ts';
import { compareLists } from './list-comparison.ts';
import type { Pair } from './open-slots.ts';
import { unequalSlots, unknownCount } from './tree-answers.ts';

const LIST_TIMEOUT_MS = 5_000;

/** The job asks at this interval whether the trees are built, and stops waiting after this many answers without a new one. */
const TREE_POLL_MS = 250;
const MAX_FRUITLESS_POLLS = 12;

/**
 * Compares two replicas in the given slots. Returns false if a replica did not answer. The differences found up to that
 * point have still been reported.
 */
export async function runListJob({ member, against, slots }: Pair, deps: JobDeps): Promise<boolean> {
  const { env, view } = deps;
  const replicas = [member, against] as const;
  const [one, other] = await digestsOf(replicas, slots, deps);
  const ranges = slotRanges(unequalSlots(slots, one, other) ?? slots);
  if (ranges.length === 0) return true;
  const epoch = view.topology?.epoch ?? 0;
  const list = { slots: ranges, database: ANY_DATABASE, deleted: true, limit: PAGE_ROWS };
  return await compareLists({
    clock: env.clock,
    page: (side, after) =>
      deps.peers.ask(replicas[side], LIST, { ...list, after }, { epoch, timeoutMs: LIST_TIMEOUT_MS }),
    found: ({ row, version, side }) => deps.found({ row, version, to: replicas[side] }),
    pause: (workedMs) => deps.yieldStep(workedMs),
  });
}

/** Returns each replica's digests of the slots, or undefined for one that does not answer. */
async function digestsOf(
  replicas: readonly MemberId[],
  slots: readonly number[],
  deps: JobDeps,
): Promise<(Uint8Array | undefined)[]> {
  const request = { kind: 'digests', slots: slotRanges(slots) } as const;
  for (let fewest = Infinity, fruitless = 0; ;) {
    const answers = await Promise.all(replicas.map((replica) => deps.askTrees(replica, request)));
    if (answers.includes(undefined)) return answers;
    const unbuilt = answers.reduce((sum, answer) => sum + unknownCount(answer as Uint8Array), 0);
    fruitless = unbuilt < fewest ? 0 : fruitless + 1;
    fewest = Math.min(fewest, unbuilt);
    if (unbuilt === 0 || fruitless >= MAX_FRUITLESS_POLLS) return answers;
    await deps.yieldStep(0, TREE_POLL_MS);
  }
}
