/** What handlers for keys of any type share. */

import { type RowType, traitsOf } from '../keyspace/rows/head.ts';
import type { View } from '../keyspace/rows/view.ts';
import type { Row } from '../keyspace/rows/row.ts';
import type { Args } from './args.ts';
import type { Command, CommandDoc, Context, KeyRange } from './command.ts';
import { CommandError, INDEX_OUT_OF_RANGE, NOT_32_BITS, NOT_AN_INTEGER } from './errors.ts';
import { parseInt64, parseSafeInteger } from './number.ts';
import { SLOT_COUNT } from '../schema/slot.ts';

export const FIRST_KEY: KeyRange = { first: 1, last: 1, step: 1 };
export const ALL_KEYS: KeyRange = { first: 1, last: -1, step: 1 };
export const TWO_KEYS: KeyRange = { first: 1, last: 2, step: 1 };

const INT32_MAX = 2_147_483_647;

export function keyDoc(summary: string, since: string, complexity = 'O(1)'): CommandDoc {
  return { summary, since, group: 'generic', complexity };
}

export function keyCommand<C = Context>(
  row: Omit<Command<C>, 'categories'> & Partial<Pick<Command, 'categories'>>,
): Command<C> {
  return { categories: ['keyspace'], ...row };
}

/** The row of the key in argument i, in the client's database or another. Throws `Miss`. */
export function rowAt(view: View, args: Args, i: number, database = view.database): Row {
  return view.rowIn(args.bytes, args.starts[i] as number, args.ends[i] as number, database);
}

/** Like `rowAt`, for a command that does not need the row's value. See `View.rowWithoutValue`. */
export function bareRowAt(view: View, args: Args, i: number): Row {
  return view.rowWithoutValue(args.bytes, args.starts[i] as number, args.ends[i] as number);
}

/** Argument i as a C int. Returns undefined if it is not one. */
export function int32Of(args: Args, i: number): number | undefined {
  const value = parseSafeInteger(args.bytes, args.starts[i] as number, args.ends[i] as number);
  return value >= -INT32_MAX - 1 && value <= INT32_MAX ? value : undefined;
}

/** Argument i as the number of a slot. Throws `CommandError`. */
export function slotNumberAt(args: Args, i: number): number {
  const slot = int32Of(args, i) ?? -1;
  if (slot < 0 || slot >= SLOT_COUNT) throw new CommandError('ERR Invalid or out of range slot');
  return slot;
}

/** Argument i as a database index. Throws `CommandError`. */
export function databaseAt(args: Args, i: number, databases: number): number {
  const index = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (index === undefined) throw new CommandError(NOT_AN_INTEGER);
  if (index < -(2 ** 31) || index > INT32_MAX) throw new CommandError(NOT_32_BITS);
  if (index < 0 || index >= databases) throw new CommandError(INDEX_OUT_OF_RANGE);
  return Number(index);
}

/** The name of a type as in the reply of TYPE. */
export function typeName(type: RowType): string {
  return traitsOf(type).name;
}
