/**
 * The commands for a list. Its elements have fixed positions here, but only indexes at a follower, so the *outline* of a
 * list says which positions the follower has.
 */

import type { List } from '../../../commands/collections/list-row.ts';
import { ELEMENT } from '../../../keyspace/cells/elements.ts';
import { rowType } from '../../../keyspace/rows/head.ts';
import { readStamp } from '../../../keyspace/rows/row-key.ts';
import { copyOf } from '../../../util/bytes.ts';
import { wire } from '../../../util/wire.ts';
import type { Cell, Patch } from './patch.ts';

/** The positions [first, end). */
const wireOutline = wire.struct({ type: wire.u8, first: wire.u64, end: wire.u64 });

export function listOutline(list: List): Uint8Array {
  const first = readStamp(list.ends[0], 0);
  return wireOutline.encode({ type: rowType.LIST, first, end: first + list.length });
}

/** Returns false if the follower needs the whole list. Throws `Miss` and `DamagedError`. */
export function patchList(patch: Patch, list: List): boolean {
  const { outline } = patch.request.part;
  if (outline[0] !== rowType.LIST) return false;
  const had = wireOutline.decode(outline);
  const origin = readStamp(list.ends[0], 0);
  const limit = origin + list.length;
  const kept = { first: Math.max(had.first, origin), end: Math.min(had.end, limit) };
  if (kept.first >= kept.end) {
    patch.add('DEL');
    kept.first = kept.end = origin;
  } else if (kept.first > had.first || kept.end < had.end)
    patch.add('LTRIM', [kept.first - had.first, kept.end - 1 - had.first]);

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
  const [tail, head] = [take(kept.end, limit, false), take(origin, kept.first, true)];
  patch.addIfAny('RPUSH', tail);
  patch.addIfAny('LPUSH', head);
  const [first, end] = [kept.first - head.length, kept.end + tail.length];
  patch.outline = wireOutline.encode({ type: rowType.LIST, first, end });

  const changed: Cell[] = [];
  for (const cell of patch.cells([ELEMENT], 8)) {
    const position = readStamp(cell.key, 0);
    if (position >= kept.first && position < kept.end) changed.push(cell);
    else if ((position >= origin && position < first) || (position >= end && position < limit))
      patch.rest.push(cell.name);
  }
  patch.each(changed, ({ key }) => {
    const position = readStamp(key, 0);
    const value = copyOf(list.at(position - origin));
    patch.count(value.length);
    patch.add('LSET', [position - first, value]);
  });
  return true;
}
