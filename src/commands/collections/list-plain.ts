/** Commands on the inside of lists: LLEN, LINDEX, LSET, LRANGE, LINSERT, LREM, LTRIM, LPOS. */

import { equalBytes } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from './bulks-reply.ts';
import { eachSliced, elementsAt, isLarge, lastingElementsAt, SLICED_FROM, typedRowAt } from './collection-row.ts';
import type { Command } from '../command.ts';
import { CommandError, NO_SUCH_KEY } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import { insertion, removal } from './list-edits.ts';
import { editList } from './list-long.ts';
import { boundsOf, indexOf, List, listAt, listCommand, listDoc, listOf, type Match } from './list-row.ts';
import { clampedIntegerOf, clampToSafe, parseInt64 } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { OK, type Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { each } from '../events.ts';

export const listPlainCommands: readonly Command[] = [
  listCommand({
    name: 'llen',
    arity: 2,
    syntax: 'key',
    keyFlags: 'RO',
    flags: ['readonly', 'fast'],
    access: 'read',
    doc: listDoc('Returns the length of a list.', '1.0.0'),
    run: (view, args) => listAt(view, args, 1)?.length ?? 0,
  }),
  listCommand({
    name: 'lindex',
    arity: 3,
    syntax: 'key index:i',
    flags: ['readonly'],
    access: 'read',
    doc: listDoc('Returns the element at an index.', '1.0.0'),
    run: at,
  }),
  listCommand({
    name: 'lset',
    syntax: 'key index:i element',
    keyFlags: 'RW update',
    events: each('l', 'lset'),
    arity: 4,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: listDoc('Sets the element at an index.', '1.0.0'),
    run: setAt,
  }),
  listCommand({
    name: 'lrange',
    arity: 4,
    syntax: 'key start:i stop:i',
    flags: ['readonly'],
    access: 'read',
    doc: listDoc('Returns a range of elements.', '1.0.0', 'O(N) for N elements returned'),
    run: range,
    isLong: isLongRange,
    runSliced: rangeSliced,
  }),
  listCommand({
    name: 'linsert',
    syntax: 'key (BEFORE|AFTER) pivot element',
    keyFlags: 'RW insert',
    events: each('l', 'linsert'),
    arity: 5,
    flags: ['write', 'denyoom'],
    access: 'update',
    doc: listDoc('Inserts an element before or after another one.', '2.2.0', 'O(N) for N elements before the pivot'),
    run: insert,
    spansTicks: true,
  }),
  listCommand({
    name: 'lrem',
    syntax: 'key count:i element',
    keyFlags: 'RW delete',
    events: each('l', 'lrem'),
    arity: 4,
    flags: ['write'],
    access: 'update',
    doc: listDoc('Deletes elements that equal a value.', '1.0.0', 'O(N) for N elements'),
    run: removeEqual,
    spansTicks: true,
  }),
  listCommand({
    name: 'ltrim',
    syntax: 'key start:i stop:i',
    keyFlags: 'RW delete',
    events: each('l', 'ltrim'),
    arity: 4,
    flags: ['write'],
    access: 'update',
    doc: listDoc('Trims a list to a range.', '1.0.0', 'O(N) for N elements deleted'),
    run: trim,
  }),
  listCommand({
    name: 'lpos',
    arity: -3,
    syntax: 'key element [RANK rank:i] [COUNT num-matches:i] [MAXLEN len:i]',
    flags: ['readonly'],
    access: 'read',
    doc: listDoc('Returns the indexes of elements that equal a value.', '6.0.6', 'O(N) for N elements'),
    run: (view, args) => inOneGo(findEqual(view, args, true)),
    isLong: (view, args) => isLarge(view, args, 1, rowType.LIST),
    runSliced: (view, args) => findEqual(view, args, false),
  }),
];

function at(view: View, args: Args): Reply {
  const list = listAt(view, args, 1);
  if (list === undefined) return null;
  const index = indexOf(clampedIntegerOf(args, 2), list.length);
  return index === undefined ? null : list.at(index);
}

function setAt(view: View, args: Args): Reply {
  const list = listAt(view, args, 1);
  if (list === undefined) throw new CommandError(NO_SUCH_KEY);
  const index = indexOf(clampedIntegerOf(args, 2), list.length);
  if (index === undefined) throw new CommandError('ERR index out of range');
  list.set(index, args.at(3));
  return OK;
}

function range(view: View, args: Args): Reply {
  const start = clampedIntegerOf(args, 2);
  const stop = clampedIntegerOf(args, 3);
  const list = listAt(view, args, 1);
  if (list === undefined) return [];
  const [from, to] = boundsOf(start, stop, list.length);
  return list.values(from, to);
}

function isLongRange(view: View, args: Args): boolean {
  const row = rowAt(view, args, 1);
  if (!row.live || row.type !== rowType.LIST) return false;
  const { count } = view.elements(row);
  if (count <= SLICED_FROM) return false;
  const [start, end] = boundsOf(clampedIntegerOf(args, 2), clampedIntegerOf(args, 3), count);
  return end - start > SLICED_FROM;
}

function* rangeSliced(view: View, args: Args): Sliced<Reply> {
  const values = new BulksReply('array');
  const elements = lastingElementsAt(view, args, 1, rowType.LIST);
  if (elements === undefined) return values;
  const list = new List(elements);
  const [start, end] = boundsOf(clampedIntegerOf(args, 2), clampedIntegerOf(args, 3), list.length);
  if (start === end) return values;
  yield* eachSliced(elements, list.range(start, end), (_position, value) => values.add(value));
  return values;
}

function insert(view: View, args: Args): Reply {
  const where = optionName(args, 2);
  if (where !== 'BEFORE' && where !== 'AFTER') throw syntaxError();
  const list = listAt(view, args, 1);
  if (list === undefined) return 0;
  const { length } = list;
  const search = { value: args.at(3), most: 1, reverse: false };
  const found = editList(view, rowAt(view, args, 1), search, ([pivot]) =>
    insertion(view, pivot as Match, where === 'AFTER', args.at(4)),
  );
  return found === 0 ? -1 : length + 1;
}

function removeEqual(view: View, args: Args): Reply {
  const count = clampedIntegerOf(args, 2);
  const row = typedRowAt(view, args, 1, rowType.LIST);
  if (!row.live) return 0;
  const search = { value: args.at(3), most: count === 0 ? Infinity : Math.abs(count), reverse: count < 0 };
  const found = editList(view, row, search, (matches) => removal(view, matches));
  view.removeIfEmpty(row);
  return found;
}

function trim(view: View, args: Args): Reply {
  const from = clampedIntegerOf(args, 2);
  const to = clampedIntegerOf(args, 3);
  const row = typedRowAt(view, args, 1, rowType.LIST);
  if (!row.live) return OK;
  const list = listOf(view, row);
  const [start, end] = boundsOf(from, to, list.length);
  if (start === end) view.remove(row);
  else {
    list.dropTail(list.length - end);
    list.dropHead(start);
  }
  return OK;
}

/** The options of LPOS. */
interface Search {
  /** The first match to return, counted from 1; negative: from the tail. */
  rank: number;
  /** The number of matches to return, where 0 means all. If undefined, one match is returned as an integer. */
  count: number | undefined;
  /** Number of elements to compare, 0: all. */
  limit: number;
}

function searchOf(args: Args): Search {
  const search: Search = { rank: 1, count: undefined, limit: 0 };
  for (let i = 3; i < args.count; i += 2) {
    const name = optionName(args, i);
    if (i + 1 >= args.count) throw syntaxError();
    if (name === 'RANK') search.rank = rankOf(args, i + 1);
    else if (name === 'COUNT') search.count = notNegative(args, i + 1, 'COUNT');
    else if (name === 'MAXLEN') search.limit = notNegative(args, i + 1, 'MAXLEN');
    else throw syntaxError();
  }
  return search;
}

function rankOf(args: Args, i: number): number {
  const rank = clampedIntegerOf(args, i);
  if (rank !== 0) return rank;
  throw new CommandError(
    "ERR RANK can't be zero: use 1 to start from the first match, 2 from the second ... " +
      'or use negative to start from the end of the list',
  );
}

function notNegative(args: Args, i: number, name: string): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < 0) throw new CommandError(`ERR ${name} can't be negative`);
  return clampToSafe(value);
}

function* findEqual(view: View, args: Args, inOneTick: boolean): Sliced<Reply> {
  const { rank, count, limit } = searchOf(args);
  const elements = inOneTick ? elementsAt(view, args, 1, rowType.LIST) : lastingElementsAt(view, args, 1, rowType.LIST);
  if (elements === undefined) return count === undefined ? null : [];
  const list = new List(elements);
  const { length } = list;
  const value = args.at(2);
  const most = count === undefined ? 1 : count === 0 ? Infinity : count;
  const looked = limit === 0 ? length : Math.min(limit, length);
  const reverse = rank < 0;
  const [start, end] = reverse ? [length - looked, length] : [0, looked];
  const found: number[] = [];
  let toSkip = Math.abs(rank) - 1;
  let index = reverse ? end - 1 : start;
  yield* eachSliced(elements, list.range(start, end, reverse), (_position, each) => {
    const at = index;
    index += reverse ? -1 : 1;
    if (!equalBytes(each, value)) return true;
    if (toSkip > 0) toSkip--;
    else found.push(at);
    return found.length < most;
  });
  return count === undefined ? (found[0] ?? null) : found;
}
