/** LREM and LINSERT: a search and an edit. In a long list, both may take several ticks (long-store.ts). */

import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { LONG_ELEMENTS, LongChange } from '../../keyspace/cells/long-change.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import { eachSliced } from './collection-row.ts';
import { whenLoaded } from './collection-snapshot.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from './collection-steps.ts';
import type { ListEdit } from './list-edits.ts';
import { addListed, List, type Match } from './list-row.ts';
import { type ListSearch, Matches, matchesIn, usesHashes, walkFor } from './list-search.ts';
import type { Sliced } from '../sliced.ts';

/** It is called with at least one match. Their indexes ascend. */
type EditOf = (matches: readonly Match[]) => ListEdit;

/** Finds elements in a live list and, if there are any, changes it. Returns their number. Throws `Miss`, `LongChange`. */
export function editList(view: View, row: Row, search: ListSearch, editOf: EditOf): number {
  const list = new List(view.elements(row));
  const inPlace = (matches: readonly Match[]): number => {
    if (matches.length > 0) editOf(matches).inPlace(list);
    return matches.length;
  };
  const made = view.made(row);
  if (made !== undefined) {
    const matches = made.answer as readonly Match[];
    if (!made.cells.isBegun) return inPlace(matches);
    view.setWritten(row, rowType.LIST, made.cells, KEEP_DEADLINE);
    return matches.length;
  }
  // A script that keeps changing a list would run again for each search, and could not use the hashes of its values.
  const isRepeated = list.elements.staged.length > 0 && (list.length <= view.keyspace.mostAtOnce || usesHashes(list));
  if (!view.maySpanTicks || list.length <= LONG_ELEMENTS || isRepeated) return inPlace(matchesIn(list, search));
  // Elements near the end where the search begins are found without extra ticks.
  const near = walkFor(list, search, LONG_ELEMENTS).ascending;
  if (near.length === search.most && !editOf(near).exceeds(list, LONG_ELEMENTS)) return inPlace(near);
  throw new LongChange(row, (cells) => edited(view, row, search, editOf, cells));
}

function* edited(view: View, row: Row, search: ListSearch, editOf: EditOf, cells: CellsAhead): Sliced<Match[]> {
  const elements = view.lastingElements(row);
  const list = new List(elements);
  const { length } = list;
  const whole = list.range(0, length);
  // Both walks are opened in the same tick, so that they see the same snapshot.
  const rebuilding = elements.walk(ELEMENT, whole);
  try {
    const found = new Matches(search, length);
    yield* eachSliced(elements, { ...whole, reverse: search.reverse }, (key, each) => found.pass(key, each));
    const matches = found.ascending;
    if (matches.length === 0) return matches;
    const edit = editOf(matches);
    if (!(yield* whenLoaded(() => edit.exceeds(list, view.mostInPlace(length))))) return matches;
    cells.begin();
    let at = 0;
    const put = (each: Uint8Array | undefined): void => {
      if (each !== undefined) addListed(cells, cells.count, each);
    };
    yield* eachStepSliced(
      rebuilding,
      (_key, each) => {
        put(edit.before(at));
        if (!edit.isLeftOut(at++)) put(each);
      },
      WRITTEN_ELEMENTS,
    );
    put(edit.before(length));
    return matches;
  } finally {
    rebuilding.close();
  }
}
