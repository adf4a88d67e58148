/** Finds the rows in which this node and another replica differ, for a caller that keeps clients waiting meanwhile. */

import type { MemberId } from '../../cluster/member.ts';
import type { RowName } from '../../keyspace/rows/row-name.ts';
import { ANY_DATABASE, LIST, type SlotRange, slotRanges } from '../replica/slot-list.ts';
import type { JobDeps } from './job-deps.ts';
import { compareLists } from './list-comparison.ts';
import { TREE } from './tree-answers.ts';

/** Anything more is left to anti-entropy, which is paced. */
const MAX_DIFFERENCES = 256;
const PAGE_ROWS = 2_048;
const MAX_PAGES = 16;

const DIGEST_BYTES = 8;

/** Resolves to undefined if they differ in too much, or if the replica is late or does not answer. */
export async function fewDifferences(
  { env, view, peers }: Pick<JobDeps, 'env' | 'view' | 'peers'>,
  member: MemberId,
  ranges: readonly SlotRange[],
  timeoutMs: number,
): Promise<RowName[] | undefined> {
  const replicas = [member, view.self] as const;
  const options = { timeoutMs, untilLate: true };
  const [there, here] = await Promise.all(
    replicas.map((replica) => peers.ask(replica, TREE, { kind: 'digests', slots: ranges }, options)),
  );
  if (here === undefined || there?.length !== here.length) return undefined;
  const slots = differingSlots(ranges, here, there);
  if (slots.length === 0) return [];
  const list = { slots: slotRanges(slots), database: ANY_DATABASE, deleted: true, limit: PAGE_ROWS };
  const rows: RowName[] = [];
  let pages = 0;
  const areFew = (): boolean => Math.max(slots.length, rows.length) <= MAX_DIFFERENCES;
  const isComplete = await compareLists({
    clock: env.clock,
    page: (side, after) =>
      areFew() && ++pages <= MAX_PAGES
        ? peers.ask(replicas[side], LIST, { ...list, after }, options)
        : Promise.resolve(undefined),
    found: ({ row }) => void rows.push(row),
    pause: () => Promise.resolve(),
  });
  return isComplete && areFew() ? rows : undefined;
}

/** Bisects, since nearly all digests are equal. It stops when it has found too many. */
function differingSlots(ranges: readonly SlotRange[], here: Uint8Array, there: Uint8Array): number[] {
  const slots: number[] = [];
  const search = (from: number, end: number, at: number): void => {
    const to = at + DIGEST_BYTES * (end - from);
    if (slots.length > MAX_DIFFERENCES || Buffer.compare(here.subarray(at, to), there.subarray(at, to)) === 0) return;
    const middle = (from + end) >>> 1;
    if (middle === from) slots.push(from);
    else {
      search(from, middle, at);
      search(middle, end, at + DIGEST_BYTES * (middle - from));
    }
  };
  let at = 0;
  for (const { from, end } of ranges) {
    search(from, end, at);
    at += DIGEST_BYTES * (end - from);
  }
  return slots;
}
