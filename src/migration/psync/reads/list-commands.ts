/**
 * The commands for a list. A follower has only indexes, so the *outline* of a list says which elements it has, by their
 * numbers (`ListLayout.origin`). An edit inside the list changes the numbers. The follower then keeps the longest stretch
 * of positions that was in a run and still is, and gets the other elements again.
 */

import type { Run } from '../../../commands/collections/list-layout.ts';
import type { List } from '../../../commands/collections/list-row.ts';
import { ELEMENT } from '../../../keyspace/cells/elements.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import { concatBytes, copyOf } from '../../../util/bytes.ts';
import { wire } from '../../../util/wire.ts';
import type { Cell, Patch } from './patch.ts';

/** The numbers [first, end). */
interface Span {
  readonly first: number;
  readonly end: number;
}

const wireSpan = wire.struct({ type: wire.u8, first: wire.u64, end: wire.u64 });
const SPAN_BYTES = 17;

/** It follows the span if the list has had edits. The runs have the follower's indexes. */
const wireRun = wire.struct({ start: wire.u64, end: wire.u64, position: wire.u64 });
const wireEdited = wire.struct({ edits: wire.u64, head: wireRun, tail: wireRun });

export function listOutline({ layout, length }: List, span?: Span): Uint8Array {
  const { origin, edits } = layout;
  const { first, end } = span ?? { first: origin, end: origin + length };
  const front = wireSpan.encode({ type: rowType.LIST, first, end });
  if (edits === 0) return front;
  const skipped = first - origin;
  const [head, tail] = layout.runs(length).map((run) => {
    const start = Math.max(run.start, skipped);
    const past = Math.max(start, Math.min(run.end, end - origin));
    return { start: start - skipped, end: past - skipped, position: run.position + start - run.start };
  }) as [Run, Run];
  return concatBytes(front, wireEdited.encode({ edits, head, tail }));
}

/** What the follower keeps, by the present numbers. `index` is its own index of the first. */
interface Kept extends Span {
  readonly index: number;
}

function keptOf(had: Span, { layout: { origin }, length }: List): Kept {
  const first = Math.max(had.first, origin);
  return { first, end: Math.min(had.end, origin + length), index: first - had.first };
}

function keptAfterEdits(had: readonly Run[], { layout, length }: List): Kept {
  const overlaps = had.flatMap((then) =>
    layout.runs(length).map((now): Kept => {
      const position = Math.max(then.position, now.position);
      const past = Math.min(then.position + (then.end - then.start), now.position + (now.end - now.start));
      const first = layout.origin + now.start + (position - now.position);
      return { first, end: first + (past - position), index: then.start + (position - then.position) };
    }),
  );
  return overlaps.reduce((best, each) => (each.end - each.first > best.end - best.first ? each : best));
}

/** Returns false if the follower needs the whole list. Throws `Miss` and `DamagedError`. */
export function patchList(patch: Patch, list: List): boolean {
  const { outline } = patch.request.part;
  if (outline[0] !== rowType.LIST) return false;
  const had = wireSpan.decode(outline.subarray(0, SPAN_BYTES));
  const edited = outline.length > SPAN_BYTES ? wireEdited.decode(outline.subarray(SPAN_BYTES)) : undefined;
  const runs = edited ? [edited.head, edited.tail] : [{ start: 0, end: had.end - had.first, position: had.first }];
  const { origin, edits } = list.layout;
  const isRenumbered = edits !== (edited?.edits ?? 0);
  let kept = isRenumbered ? keptAfterEdits(runs, list) : keptOf(had, list);
  if (kept.first >= kept.end) {
    patch.add('DEL');
    kept = { first: origin, end: origin, index: 0 };
  } else if (kept.end - kept.first < had.end - had.first)
    patch.add('LTRIM', [kept.index, kept.index + (kept.end - kept.first) - 1]);

  const take = (from: number, to: number, reverse: boolean): Uint8Array[] => {
    const values: Uint8Array[] = [];
    const visit = (value: Uint8Array): boolean => {
      values.push(copyOf(value));
      patch.count(value.length);
      return !patch.isFull;
    };
    if (!patch.isFull) list.each(from - origin, to - origin, visit, reverse);
    return values;
  };
  const [tail, head] = [take(kept.end, origin + list.length, false), take(origin, kept.first, true)];
  const [first, end] = [kept.first - head.length, kept.end + tail.length];
  // Only changed elements lead to a further patch, and the missing ones may be unchanged.
  if (isRenumbered && end - first < list.length) return false;
  patch.addIfAny('RPUSH', tail);
  patch.addIfAny('LPUSH', head);
  patch.outline = listOutline(list, { first, end });

  const changed = new Map<Cell, number>();
  for (const cell of patch.cells([ELEMENT], 8)) {
    const index = list.indexOfKey(cell.key);
    if (index === undefined) continue;
    if (origin + index >= kept.first && origin + index < kept.end) changed.set(cell, origin + index - first);
    else if (origin + index < first || origin + index >= end) patch.rest.push(cell.name);
  }
  patch.each([...changed.keys()], (cell) => {
    const value = copyOf(list.elements.get(ELEMENT, cell.key) as Uint8Array);
    patch.count(value.length);
    patch.add('LSET', [changed.get(cell) as number, value]);
  });
  return true;
}
