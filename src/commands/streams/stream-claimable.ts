/**
 * Which pending entries XREADGROUP CLAIM takes, and in which order: first those that XNACK has released, in the order of
 * their release, then the others from the oldest delivery on.
 *
 * There is no index by time, which every delivery would have to maintain. A call walks over all pending entries of the
 * group, unless the group's oldest delivery shows that none can be due.
 */

import { type Group, isNacked, type PendingEntry } from './stream-group.ts';
import { GREATEST_ID, idAfter, LEAST_ID, type StreamId } from './stream-id.ts';
import type { Draft } from '../../keyspace/cells/draft.ts';
import { sortSliced } from '../keys/sort-sliced.ts';
import type { Sliced } from '../sliced.ts';

/** Up to `count` entries that have been idle for `minIdleMs` and are still in the stream. Throws `Miss`. */
export function claimable(group: Group, nowMs: number, minIdleMs: number, count: number): PendingEntry[] {
  const isDue = (deliveredMs: number): boolean => Math.max(nowMs - deliveredMs, 0) >= minIdleMs;
  if (!isDue(group.oldestDeliveryMs)) return [];
  const due = new Map<number, PendingEntry[]>();
  let oldestMs = nowMs;
  group.eachPending(LEAST_ID, GREATEST_ID, (id, pending) => {
    oldestMs = Math.min(oldestMs, pending.deliveredMs);
    if (!isDue(pending.deliveredMs)) return;
    const time = isNacked(pending.consumer) ? -1 : pending.deliveredMs;
    const sameTime = due.get(time) ?? [];
    if (sameTime.push({ id, ...pending }) === 1) due.set(time, sameTime);
  });
  group.oldestDeliveryMs = oldestMs;
  const entries: PendingEntry[] = [];
  for (const [, sameTime] of [...due].sort(([a], [b]) => a - b)) {
    for (const entry of group.inOrderOfAssignment(sameTime)) {
      if (group.stream.entry(entry.id) !== undefined && entries.push(entry) === count) return entries;
    }
  }
  return entries;
}

/** Like `claimable`, but returns the ids of all due entries, including deleted ones. */
export function* claimableInSteps(
  draft: Draft,
  groupNow: () => Group,
  nowMs: number,
  minIdleMs: number,
): Sliced<StreamId[]> {
  const due: { id: StreamId; time: number; age: number }[] = [];
  for (let next: StreamId | undefined = LEAST_ID; next !== undefined;) {
    const first: StreamId = next;
    const page: typeof due = yield* draft.step((items) => {
      const group = groupNow();
      const entries: PendingEntry[] = [];
      group.eachPending(first, GREATEST_ID, (id, pending) => entries.push({ id, ...pending }) < items);
      return entries.map((each) => {
        const { id, consumer, deliveredMs } = each;
        const age = nowMs - deliveredMs >= minIdleMs || minIdleMs === 0 ? group.ageOf(each) : -1;
        return { id, time: isNacked(consumer) ? -1 : deliveredMs, age };
      });
    });
    for (const each of page) if (each.age >= 0) due.push(each);
    const last = page.at(-1);
    next = last && idAfter(last.id);
  }
  const sorted = yield* sortSliced(due, (a, b) => a.time - b.time || b.age - a.age);
  return sorted.map(({ id }) => id);
}

/** The time until the next pending entry has been idle for `minIdleMs`; undefined if there is none. Throws `Miss`. */
export function claimableInMs(group: Group, nowMs: number, minIdleMs: number): number | undefined {
  if (group.pending === 0) return undefined;
  const earliestMs = group.oldestDeliveryMs + minIdleMs - nowMs;
  if (earliestMs > 0) return earliestMs;
  let nextMs: number | undefined;
  group.eachPending(LEAST_ID, GREATEST_ID, (_id, { deliveredMs }) => {
    // An entry that is due and was not claimed has been deleted from the stream.
    const leftMs = deliveredMs + minIdleMs - nowMs;
    if (leftMs > 0) nextMs = Math.min(nextMs ?? leftMs, leftMs);
  });
  return nextMs;
}
