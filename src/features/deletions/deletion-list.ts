/**
 * The running and recent deletions, oldest first. The list is a shared value in JSON, so each change is idempotent.
 *
 * Invariants: a prefix of a database has at most one entry; an entry that has ended never runs again.
 */

import { SLOT_COUNT } from '../../schema/slot.ts';
import { CommandError } from '../../commands/errors.ts';
import { slotOfCursor } from '../../commands/keys/scan-tokens.ts';
import { slotOfPrefix } from '../../commands/keys/scan.ts';
import { bytesOf } from '../../util/bytes.ts';

/** These keep the list small, since it is rewritten every second while a deletion runs. */
export const MAX_DELETIONS = 64;
export const MAX_PREFIX_BYTES = 256;

export interface Target {
  /** The physical number, so that a deletion follows its keys through SWAPDB. */
  readonly database: number;
  /** One character for each byte. */
  readonly prefix: string;
}

export interface Progress {
  readonly state: 'running' | 'done' | 'cancelled';
  /** The cursor of SCAN. All keys before it have been dealt with. */
  readonly cursor: number;
  readonly deleted: number;
  /** Why the last turn has failed. */
  readonly error: string | null;
}

export interface Deletion extends Target, Progress {
  /** Keys that were last written up to this timestamp are deleted. */
  readonly cutoff: number;
  /** How often progress has been recorded. If two nodes take the same turn, only the first counts. */
  readonly turns: number;
}

export type DeletionList = readonly Deletion[];

export function isRunning({ state }: Progress): boolean {
  return state === 'running';
}

export function entryOf(list: DeletionList, { database, prefix }: Target): Deletion | undefined {
  return list.find((each) => each.database === database && each.prefix === prefix);
}

/** A deletion replaces an earlier one of the same prefix, whose keys it includes. Throws `CommandError`. */
export function withStarted(list: DeletionList, target: Target, cutoff: number): DeletionList {
  const earlier = entryOf(list, target);
  if (earlier?.cutoff === cutoff || (earlier !== undefined && isRunning(earlier) && earlier.cutoff > cutoff))
    return list;
  const leaving = earlier ?? (list.length < MAX_DELETIONS ? undefined : list.find((each) => !isRunning(each)));
  const others = list.filter((each) => each !== leaving);
  if (others.length >= MAX_DELETIONS) throw new CommandError(`TRYAGAIN ${MAX_DELETIONS} deletions are running already`);
  return [...others, { ...target, cutoff, state: 'running', cursor: 0, deleted: 0, error: null, turns: 0 }];
}

export function withCancelled(list: DeletionList, target: Target): DeletionList {
  const entry = entryOf(list, target);
  if (entry === undefined || !isRunning(entry)) return list;
  return list.with(list.indexOf(entry), { ...entry, state: 'cancelled', error: null });
}

/** The entry of this deletion, unless it has been replaced or another turn has been recorded. */
export function entryAtTurn(list: DeletionList, deletion: Deletion): Deletion | undefined {
  const entry = entryOf(list, deletion);
  return entry?.cutoff === deletion.cutoff && entry.turns === deletion.turns ? entry : undefined;
}

/** Records a turn that began at `before`. Its keys count even if the deletion was cancelled meanwhile. */
export function withTurn(list: DeletionList, before: Deletion, progress: Progress): DeletionList {
  const entry = entryAtTurn(list, before);
  if (entry === undefined) return list;
  const changed = isRunning(entry) ? progress : { deleted: progress.deleted };
  return list.with(list.indexOf(entry), { ...entry, ...changed, turns: entry.turns + 1 });
}

/** Returns undefined if the cursor does not tell: in an ordered prefix, and within one slot. */
export function percentOf({ state, cursor, prefix }: Deletion): number | undefined {
  if (state === 'done') return 100;
  const slot = slotOfCursor(cursor);
  return slot === 0 || slotOfPrefix(bytesOf(prefix)) !== undefined ? undefined : Math.floor((100 * slot) / SLOT_COUNT);
}
