/**
 * Removes ranges of members from a sorted set: a few at once, many over several ticks (keyspace/cells/long-change.ts).
 */

import { copyOf } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { keyAfter } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { LONG_ELEMENTS, LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import { BulksReply } from '../collections/bulks-reply.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from '../collections/collection-steps.ts';
import type { Sliced } from '../sliced.ts';
import { addScored, memberOfOrder, scoreBulk, type Scored, scoreOfOrder, SortedSet } from './sorted-set-row.ts';

/** Members [skip, skip + most) of a walk over a range. */
export interface Selection {
  readonly range: TagRange;
  readonly skip: number;
  readonly most: number;
}

interface Taken {
  readonly count: number;
  /** Empty unless requested. */
  readonly members: readonly Scored[];
  /** Members and scores, alternating, if there are many and they were requested in this form. */
  readonly bulks?: BulksReply;
}

/** What to return about the removed members. */
type Told = 'number' | 'members' | 'bulks';

/** Removes the selected members of a live sorted set; returns their number. Throws `Miss`, `LongChange`. */
export function removeScored(view: View, row: Row, selection: Selection): number {
  const { range, skip, most } = selection;
  const { count } = view.elements(row);
  if (isUnbounded(range) && skip === 0 && most >= count) {
    view.remove(row);
    return count;
  }
  return take(view, row, selection, 'number').count;
}

/** Like `removeScored`; returns copies of the members, in the order of the walk. Throws `Miss`, `LongChange`. */
export function takeScored(view: View, row: Row, selection: Selection): readonly Scored[] {
  return take(view, row, selection, 'members').members;
}

/** Like `takeScored`; many members are returned as bulk strings, each followed by its score. */
export function takeScoredBulks(view: View, row: Row, selection: Selection): readonly Scored[] | BulksReply {
  const { members, bulks } = take(view, row, selection, 'bulks');
  return bulks ?? members;
}

function take(view: View, row: Row, selection: Selection, told: Told): Taken {
  const made = view.made(row);
  if (made?.cells.isBegun === true) {
    view.setWritten(row, rowType.SORTED_SET, made.cells, KEEP_DEADLINE);
    return made.answer as Taken;
  }
  const { range, skip, most } = selection;
  const set = new SortedSet(view.elements(row));
  const limit = made === undefined && view.maySpanTicks ? view.mostInPlace(set.count, 2) : Infinity;
  const mayBeLong = Math.min(most, set.count - skip) > limit;
  const isKnownLong = mayBeLong && isUnbounded(range);
  // Only a walk tells how many members a range has. The slices continue one that does not end soon.
  const reach = mayBeLong ? Math.min(limit, LONG_ELEMENTS) : Infinity;
  const members = isKnownLong ? [] : set.list(range, Math.min(most, reach + 1), skip);
  if (isKnownLong || members.length > reach) {
    const visits = isKnownLong || members.length > limit ? Infinity : members.length;
    throw new LongChange(row, (cells) => keepOthers(set, selection, { told, limit }, cells), { visits });
  }
  if (members.length === set.count && members.length > 1) view.remove(row);
  else for (const each of members) set.drop(each);
  view.removeIfEmpty(row);
  return { count: members.length, members };
}

function isUnbounded({ lower, upper }: TagRange): boolean {
  return lower === undefined && upper === undefined;
}

/** Makes a new sorted set of the members that are not selected, if more than `limit` are. */
function* keepOthers(
  set: SortedSet,
  { range, skip, most }: Selection,
  { told, limit }: { readonly told: Told; readonly limit: number },
  cells: CellsAhead,
): Sliced<Taken | undefined> {
  const members: Scored[] = [];
  const bulks = told === 'bulks' ? new BulksReply('array') : undefined;
  let count = 0;
  let toSkip = skip;
  let first: Uint8Array | undefined;
  let last: Uint8Array | undefined;
  yield* eachStepSliced(set.walk(range), (key) => {
    if (toSkip-- > 0) return true;
    first ??= copyOf(key);
    last = copyOf(key);
    bulks?.add(memberOfOrder(key));
    bulks?.add(scoreBulk(scoreOfOrder(key)));
    if (told === 'members') members.push({ member: copyOf(memberOfOrder(key)), score: scoreOfOrder(key) });
    return ++count < most;
  });
  if (first === undefined || last === undefined || count <= limit) return undefined;
  cells.begin();
  const [least, greatest] = range.reverse === true ? [last, first] : [first, last];
  for (const part of [{ upper: least }, { lower: keyAfter(greatest) }]) {
    const keep = (key: Uint8Array): void => addScored(cells, memberOfOrder(key), scoreOfOrder(key));
    yield* eachStepSliced(set.walk(part), keep, WRITTEN_ELEMENTS);
  }
  return bulks === undefined ? { count, members } : { count, members, bulks };
}
