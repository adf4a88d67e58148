/**
 * How far a consumer has read each member's change log, and whether it may have missed a change. All functions are
 * pure.
 *
 * A chosen write has entries on at least two machines, unless its slot has only one replica. So a consumer may lose the
 * entries of one machine, until it has read all other logs to their ends.
 */

import type { MemberId } from '../../cluster/member.ts';
import { wire } from '../../util/wire.ts';
import type { ChangeEntry } from './log/change-entry.ts';
import { maxOf, minOf } from '../../util/arrays.ts';
import { assert } from '../../util/assert.ts';
import type { LogPage } from './log-page.ts';
import type { Roster } from './roster.ts';

/** The position in the log of a member that has joined since the consumer began, and has not answered yet. */
const UNREAD = 0;

export const wireProgress = wire.struct({
  epoch: wire.u64,
  nextId: wire.u32,
  /** `isDrained` says that the member had no slots, and that its log was read to the end. */
  logs: wire.list(wire.struct({ id: wire.u32, machine: wire.u32, position: wire.u64, isDrained: wire.flag })),
  /** The machines whose entries the consumer has lost since it last caught up. */
  lost: wire.list(wire.u32),
});
export type Progress = ReturnType<typeof wireProgress.decode>;

/** The pages of the members that have answered. */
export type Pages = ReadonlyMap<MemberId, LogPage>;

export interface Advance {
  readonly progress: Progress;
  /** In the order of their positions. */
  readonly entries: readonly ChangeEntry[];
  readonly hasMore: boolean;
}

export function positionOf({ logs }: Progress, member: MemberId): number {
  return logs.find(({ id }) => id === member)?.position ?? UNREAD;
}

/** Whether the pages show every write that a majority has. */
export function coversAllSlots({ replicaSets }: Roster, pages: Pages): boolean {
  return replicaSets.every((replicas) => 2 * replicas.filter((id) => pages.has(id)).length >= replicas.length);
}

/** Begins at the ends of the logs. `earliest` is a position that the clocks of the silent members have passed. */
export function progressAtEnd({ epoch, nextId, members }: Roster, pages: Pages, earliest: number): Progress {
  const logs = members.map(({ id, machine }) => ({
    id,
    machine,
    position: pages.get(id)?.upTo ?? earliest,
    isDrained: false,
  }));
  return { epoch, nextId, logs, lost: [] };
}

/** Whether the cursor is from a topology that a rollback has undone, rather than one that this node has yet to learn. */
export function hasLostEpoch({ epoch, nextId }: Progress, roster: Roster, pages: Pages): boolean {
  if (roster.members.some(({ id }) => (pages.get(id)?.epoch ?? Infinity) >= epoch)) return false;
  // The node that made the cursor knew its topology, and has answered unless it is a new member.
  return nextId <= roster.nextId || [...pages.values()].some(({ isRolledBack }) => isRolledBack === true);
}

/** Returns undefined if a change may have been missed. */
export function advance(before: Progress, roster: Roster, pages: Pages): Advance | undefined {
  assert(roster.epoch >= before.epoch, 'a roster must know every member that the cursor knows');
  const answers = [...pages.values()];
  const losses = lossesOf(before, roster, pages);
  const lost = [...new Set([...before.lost, ...losses.map(({ machine }) => machine)])];
  const soleUntil = maxOf(answers.map((page) => page.soleUntil));
  if (lost.length > 1 || losses.some(({ position }) => position < soleUntil)) return undefined;

  // All logs are read up to the same time, so that the replicas' entries of one write meet and are merged.
  const cut = minOf(answers.flatMap(({ isCut, upTo }) => (isCut ? [upTo] : [])));
  const hasMore = cut < Infinity;
  const logs = roster.members.map(({ id, machine, hasSlots }) => {
    const page = pages.get(id);
    const position = positionOf(before, id);
    if (page === undefined) return { id, machine, position, isDrained: staysDrained(before, roster, id) };
    const from = position === UNREAD ? page.since : position;
    return { id, machine, position: Math.max(from, Math.min(page.upTo, cut)), isDrained: !hasSlots && !hasMore };
  });
  const hasCaughtUp = !hasMore && logs.every(({ id, isDrained }) => pages.has(id) || isDrained);
  const entries = answers.flatMap((page) => page.entries.filter(({ position }) => position <= cut));
  return {
    progress: { epoch: roster.epoch, nextId: roster.nextId, logs, lost: hasCaughtUp ? [] : lost },
    entries: entries.sort((a, b) => a.position - b.position),
    hasMore,
  };
}

/** Returns the logs that may have lost entries above the consumer's position, or entries that it has seen. */
function lossesOf(before: Progress, roster: Roster, pages: Pages): { machine: number; position: number }[] {
  const ids = new Set(roster.members.map(({ id }) => id));
  const oldest = minOf(before.logs.flatMap(({ position }) => (position === UNREAD ? [] : [position])));
  const losses = before.logs
    .filter(({ id }) => !ids.has(id) && !staysDrained(before, roster, id))
    .map(({ machine, position }) => ({ machine, position }));
  // These members have come and gone between two reads. Their machines are unknown, so each counts as one.
  for (let id = before.nextId; id < roster.nextId; id++)
    if (!ids.has(id)) losses.push({ machine: id, position: UNREAD });
  for (const { id, machine } of roster.members) {
    const page = pages.get(id);
    const position = positionOf(before, id);
    if (page === undefined) continue;
    if (page.isRolledBack === true || position < page.floor || (position !== UNREAD && position < page.since))
      losses.push({ machine, position });
  }
  return losses.map(({ machine, position }) => ({ machine, position: position === UNREAD ? oldest : position }));
}

function staysDrained({ logs, epoch }: Progress, { movedIn }: Roster, member: MemberId): boolean {
  return movedIn <= epoch && logs.some(({ id, isDrained }) => id === member && isDrained);
}
