/** What handlers of strings share: type-checked access to a row, and the common parts of their rows in the table. */

import { type Bytes, EMPTY } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { KEEP_DEADLINE, type Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import type { Command, CommandDoc, KeyRange } from '../command.ts';
import { CommandError, WRONG_TYPE } from '../errors.ts';
import { setArgument } from './string-whole.ts';

/** No longer text is accepted as a number, as in Redis. */
const MAX_NUMBER_BYTES = 5 * 1024;

export const ONE_KEY: KeyRange = { first: 1, last: 1, step: 1 };

export function stringDoc(summary: string, since: string, complexity = 'O(1)'): CommandDoc {
  return { summary, since, group: 'string', complexity };
}

/** The row of the key in argument i. Throws `Miss`. */
export function rowAt(view: View, args: Args, i: number): Row {
  return view.rowIn(args.bytes, args.starts[i] as number, args.ends[i] as number);
}

/** Like `rowAt`; a live row of another type is an error. Throws `Miss`, `CommandError`. */
export function stringRowAt(view: View, args: Args, i: number): Row {
  const row = rowAt(view, args, i);
  if (row.live && row.type !== rowType.STRING) throw new CommandError(WRONG_TYPE);
  return row;
}

/** The value of a string row; empty if the row is missing. Throws `Miss`. */
export function stringOrEmpty(view: View, row: Row): Uint8Array {
  return row.live ? view.string(row) : EMPTY;
}

/**
 * The value of a live string row that should be a number. A string that is too long for that is not read, and stands as
 * the empty string, which is no number either. Throws `Miss`.
 */
export function numberText(view: View, row: Row): Bytes {
  return row.isInPieces && view.stringLength(row) > MAX_NUMBER_BYTES ? EMPTY : view.string(row);
}

/** Sets a string like `setArgument`; if its deadline has already passed, it expires at once. */
export function setUnlessPast(view: View, row: Row, value: Uint8Array, deadlineMs: number): void {
  if (deadlineMs === 0 || deadlineMs === KEEP_DEADLINE || deadlineMs > view.expiryMs) {
    setArgument(view, row, value, deadlineMs);
    return;
  }
  view.setString(row, EMPTY, deadlineMs);
  view.remove(row);
  row.expired = true;
}

/** Fills in what the commands on strings have in common: categories, and the usual key positions. */
export function stringCommand(row: Omit<Command, 'categories' | 'keys'> & Partial<Pick<Command, 'keys'>>): Command {
  return { keys: ONE_KEY, categories: ['string'], ...row };
}
