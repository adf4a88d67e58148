/** LREM and LINSERT on long lists, over several ticks (long-store.ts). */

import { equalBytes } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { LONG_ELEMENTS, LongChange } from '../../keyspace/cells/long-change.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import { eachSliced } from './collection-row.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from './collection-steps.ts';
import { addListed, List } from './list-row.ts';
import type { Sliced } from '../sliced.ts';

/** The elements to find: those equal to `value`, at most `most`, from the tail if `reverse`. */
export interface ListSearch {
  readonly value: Uint8Array;
  readonly most: number;
  readonly reverse: boolean;
}

/** The change to make. */
export interface ListEdit {
  /** Number of elements that have to move if the list is changed in place. */
  moves(list: List, indexes: readonly number[]): number;
  /** Changes the list in place. Indexes ascend. */
  inPlace(list: List, indexes: readonly number[]): void;
  /** Whether the element at an old index is removed. */
  isLeftOut(index: number): boolean;
  /** What to insert before the element at an old index, or, at the length, at the end. */
  before(index: number): Uint8Array | undefined;
}

/**
 * Finds elements in a live list and, if there are any, changes it; returns their indexes, ascending. `edit` is called
 * only after the search. Throws `Miss`, `LongChange`.
 */
export function editList(
  view: View,
  row: Row,
  { value, most, reverse }: ListSearch,
  edit: (indexes: readonly number[]) => ListEdit,
): readonly number[] {
  const list = new List(view.elements(row));
  const made = view.made(row);
  if (made !== undefined) {
    const indexes = made.answer as readonly number[];
    const { cells } = made;
    if (!cells.isBegun) changeInPlace(list, indexes, edit);
    else view.setWritten(row, rowType.LIST, cells, KEEP_DEADLINE);
    return indexes;
  }
  if (!view.maySpanTicks || list.length <= LONG_ELEMENTS) {
    return changeInPlace(list, list.indexesOf(value, most, reverse), edit);
  }
  // Elements near the end where the search begins are found without extra ticks.
  const near = indexesNear(list, { value, most, reverse });
  if (near.length === most && edit(near).moves(list, near) <= LONG_ELEMENTS) return changeInPlace(list, near, edit);
  throw new LongChange(row, (cells) => edited(view, row, { value, most, reverse }, edit, cells));
}

function changeInPlace(
  list: List,
  indexes: readonly number[],
  edit: (indexes: readonly number[]) => ListEdit,
): readonly number[] {
  if (indexes.length > 0) edit(indexes).inPlace(list, indexes);
  return indexes;
}

function indexesNear(list: List, { value, most, reverse }: ListSearch): number[] {
  const { length } = list;
  const indexes: number[] = [];
  const [start, end] = reverse ? [length - LONG_ELEMENTS, length] : [0, LONG_ELEMENTS];
  list.each(
    start,
    end,
    (each, index) => {
      if (equalBytes(each, value)) indexes.push(index);
      return indexes.length < most;
    },
    reverse,
  );
  return reverse ? indexes.reverse() : indexes;
}

function* edited(
  view: View,
  row: Row,
  { value, most, reverse }: ListSearch,
  edit: (indexes: readonly number[]) => ListEdit,
  cells: CellsAhead,
): Sliced<readonly number[]> {
  const elements = view.lastingElements(row);
  const list = new List(elements);
  const { length } = list;
  const whole = list.range(0, length);
  // Both walks are opened in the same tick, so that they see the same snapshot.
  const rebuilding = elements.walk(ELEMENT, whole);
  const found: number[] = [];
  let index = reverse ? length - 1 : 0;
  yield* eachSliced(elements, { ...whole, reverse }, (_position, each) => {
    if (equalBytes(each, value)) found.push(index);
    index += reverse ? -1 : 1;
    return found.length < most;
  });
  const indexes = reverse ? found.reverse() : found;
  const change = edit(indexes);
  if (indexes.length === 0 || change.moves(list, indexes) <= LONG_ELEMENTS) {
    rebuilding.close();
    return indexes;
  }
  cells.begin();
  let at = 0;
  const put = (each: Uint8Array | undefined): void => {
    if (each !== undefined) addListed(cells, cells.count, each);
  };
  yield* eachStepSliced(
    rebuilding,
    (_position, each) => {
      put(change.before(at));
      if (!change.isLeftOut(at++)) put(each);
    },
    WRITTEN_ELEMENTS,
  );
  put(change.before(length));
  return indexes;
}
