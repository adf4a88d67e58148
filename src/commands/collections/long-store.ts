/** For handlers that make large collections: their slices (keyspace/cells/long-change.ts), and the commit after them. */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import { CELLS_PER_SLICE, LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';

/** What a row will become. */
export interface Becoming {
  readonly type: RowType;
  /** 0: none. */
  readonly expiresAtMs: number;
  /** Whether it is so much work that it should take several ticks, if it may. */
  readonly isLong: boolean;
  /** As in `LongChange`. */
  readonly visits?: number;
}

/** Writes the cells and returns the reply, copied. If no cells are begun the row stays as it is. */
export type MakeReply = (cells: CellsAhead) => Sliced<Reply>;

/**
 * Makes a row what `make` writes, which may be nothing, and returns its reply. Returns undefined if the caller must do
 * it in this tick. `make` must open its walks over the view's rows, and copy what it needs, in its first slice. Throws
 * `LongChange`.
 */
export function inTicks(
  view: View,
  row: Row,
  { type, expiresAtMs, isLong, visits = 0 }: Becoming,
  make: MakeReply,
): Reply | undefined {
  const made = view.made(row);
  if (made !== undefined) {
    const { cells } = made;
    if (cells.isBegun) view.setWritten(row, type, cells, expiresAtMs);
    // The result of `make`.
    return made.answer as Reply;
  }
  if (isLong && view.maySpanTicks) throw new LongChange(row, make, { visits });
  return undefined;
}

/** Writes items into cells, slice by slice. `width`: cells per item. */
export function* putSliced<T>(items: Iterable<T>, width: number, put: (item: T, index: number) => void): Sliced<void> {
  let index = 0;
  for (const item of items) {
    put(item, index);
    if (++index % Math.ceil(CELLS_PER_SLICE / width) === 0) yield undefined;
  }
}
