/** What handlers of collections share: type-checked access to a row, and its deletion when it is empty. */

import { type Elements, ELEMENT } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import type { RowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { eachStepSliced } from './collection-steps.ts';
import type { Command, CommandDoc } from '../command.ts';
import { CommandError, WRONG_TYPE } from '../errors.ts';
import { FIRST_KEY, rowAt } from '../key-row.ts';
import type { Sliced } from '../sliced.ts';

/** From this many elements on a reply is made in slices, so that the event loop is not blocked. */
export const SLICED_FROM = 2000;

/** The row with the key in argument i; a live row of another type is an error. Throws `Miss`, `CommandError`. */
export function typedRowAt(view: View, args: Args, i: number, type: RowType): Row {
  const row = rowAt(view, args, i);
  if (row.live && row.type !== type) throw new CommandError(WRONG_TYPE);
  return row;
}

/**
 * The elements of the key in argument i. Returns undefined if the key does not exist. Throws `Miss`, `CommandError`.
 */
export function elementsAt(view: View, args: Args, i: number, type: RowType): Elements | undefined {
  const row = typedRowAt(view, args, i, type);
  return row.live ? view.elements(row) : undefined;
}

/** Like `elementsAt`, for a reader that takes more than one tick. */
export function lastingElementsAt(view: View, args: Args, i: number, type: RowType): Elements | undefined {
  const row = typedRowAt(view, args, i, type);
  return row.live ? view.lastingElements(row) : undefined;
}

/** Like `elementsAt`; a missing key becomes an empty collection, which the caller must fill. */
export function elementsToFill(view: View, args: Args, i: number, type: RowType): Elements {
  const row = typedRowAt(view, args, i, type);
  return row.live ? view.elements(row) : view.create(row, type);
}

/** Whether the collection in argument i is so large that its reply is made in slices. Throws `Miss`. */
export function isLarge(view: View, args: Args, i: number, type: RowType): boolean {
  const row = rowAt(view, args, i);
  return row.live && row.type === type && view.elements(row).count > SLICED_FROM;
}

/** Fills in what the commands of a type have in common: categories, and the usual key positions. */
export function commandsOf(
  category: string,
): (row: Omit<Command, 'categories' | 'keys'> & Partial<Pick<Command, 'keys' | 'categories'>>) => Command {
  return (row) => ({ keys: FIRST_KEY, categories: [category], ...row });
}

/** Makes the docs of a group, named `group` as in COMMAND DOCS. */
export function docsOf(group: string): (summary: string, since: string, complexity?: string) => CommandDoc {
  return (summary, since, complexity = 'O(1)') => ({ summary, since, group, complexity });
}

/**
 * Like `Elements.each`, for elements with tag ELEMENT, in slices: for `runSliced`. Sees the elements as they were at
 * the start; ends when `visit` returns false.
 */
export function eachSliced(
  elements: Elements,
  range: TagRange,
  visit: (key: Uint8Array, value: Uint8Array) => boolean | void,
): Sliced<void> {
  return eachStepSliced(elements.walk(ELEMENT, range), visit);
}
