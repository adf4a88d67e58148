/** For handlers that make large collections: their slices (keyspace/cells/long-change.ts), and the commit after them. */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import { CELLS_PER_SLICE, LONG_ELEMENTS, LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { eachStepSliced } from './collection-steps.ts';
import type { Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';

/** What a row will become. */
export interface Becoming {
  readonly type: RowType;
  /** 0: none. */
  readonly expiresAtMs: number;
  /** Whether it is so much work that it should take several ticks, if it may. */
  readonly isLong: boolean;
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
  { type, expiresAtMs, isLong }: Becoming,
  make: MakeReply,
): Reply | undefined {
  const made = view.made(row);
  if (made !== undefined) {
    const { cells } = made;
    if (cells.isBegun) view.setWritten(row, type, cells, expiresAtMs);
    // The result of `make`.
    return made.answer as Reply;
  }
  if (isLong && view.maySpanTicks) throw new LongChange(row, make);
  return undefined;
}

/**
 * Creates the missing row of argument 1 from very many arguments, every `step`th from argument 2 on, and returns the
 * number of elements. Returns undefined if the caller must create the row itself, in this tick. If `put` gets the same
 * element twice, the last one counts. Throws `LongChange`.
 */
export function fillInTicks(
  view: View,
  row: Row,
  { args, step, type }: { args: Args; step: number; type: RowType },
  put: (cells: CellsAhead, word: number) => void,
): Reply | undefined {
  const isLong = args.count > step * LONG_ELEMENTS;
  return inTicks(view, row, { type, expiresAtMs: 0, isLong }, (cells) => filled(cells, { args, step }, put));
}

function* filled(
  cells: CellsAhead,
  { args, step }: { args: Args; step: number },
  put: (cells: CellsAhead, word: number) => void,
): Sliced<Reply> {
  for (let word = 2; word < args.count; word += step) {
    put(cells, word);
    if (cells.count % CELLS_PER_SLICE === 0) yield undefined;
  }
  cells.write();
  let count = 0;
  yield* eachStepSliced(cells.walk(ELEMENT), () => {
    count++;
  });
  cells.count = count;
  return count;
}

/** Writes items into cells, slice by slice. `width`: cells per item. */
export function* putSliced<T>(items: Iterable<T>, width: number, put: (item: T, index: number) => void): Sliced<void> {
  let index = 0;
  for (const item of items) {
    put(item, index);
    if (++index % Math.ceil(CELLS_PER_SLICE / width) === 0) yield undefined;
  }
}
