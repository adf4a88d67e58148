/** Commands on the ends of lists: LPUSH, RPUSH, LPUSHX, RPUSHX, LPOP, RPOP, LMPOP, LMOVE, RPOPLPUSH. */

import { copyOf } from '../../util/bytes.ts';
import type { Elements } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { LONG_ELEMENTS, LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { eachSliced, typedRowAt } from './collection-row.ts';
import type { Command } from '../command.ts';
import { CommandError } from '../errors.ts';
import { TWO_KEYS } from '../key-row.ts';
import { type End, List, listCommand, listDoc, listOf, listToFill } from './list-row.ts';
import { clampToSafe, parseInt64 } from '../number.ts';
import { numberedKeys, popRequest, type PopRequest } from '../numkeys.ts';
import { optionName, syntaxError } from '../options.ts';
import { NULL_ARRAY, type Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { movesElement, popOf, poppedEnd, pushOf } from './list-events.ts';
import { each } from '../events.ts';
import { ENDS } from '../syntax-words.ts';
import { BulksReply } from './bulks-reply.ts';
import { inSteps } from './in-steps.ts';

const MUST_BE_POSITIVE = 'ERR value is out of range, must be positive';
const EACH_PUSHED = 'O(1) for each element';

export const listEndCommands: readonly Command[] = [
  listCommand({
    name: 'lpush',
    syntax: 'key element...',
    keyFlags: 'RW insert',
    events: each('l', 'lpush'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: listDoc('Prepends elements to a list.', '1.0.0', EACH_PUSHED),
    ...inSteps({ type: rowType.LIST, reply: 'last' }, (view, args) => push(view, args, 'head')),
  }),
  listCommand({
    name: 'rpush',
    syntax: 'key element...',
    keyFlags: 'RW insert',
    events: each('l', 'rpush'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: listDoc('Appends elements to a list.', '1.0.0', EACH_PUSHED),
    ...inSteps({ type: rowType.LIST, reply: 'last' }, (view, args) => push(view, args, 'tail')),
  }),
  listCommand({
    name: 'lpushx',
    syntax: 'key element...',
    keyFlags: 'RW insert',
    events: each('l', 'lpush'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: listDoc('Prepends elements to a list if it exists.', '2.2.0', EACH_PUSHED),
    ...inSteps({ type: rowType.LIST, reply: 'last' }, (view, args) => pushIfPresent(view, args, 'head')),
  }),
  listCommand({
    name: 'rpushx',
    syntax: 'key element...',
    keyFlags: 'RW insert',
    events: each('l', 'rpush'),
    arity: -3,
    flags: ['write', 'denyoom', 'fast'],
    access: 'update',
    doc: listDoc('Appends elements to a list if it exists.', '2.2.0', EACH_PUSHED),
    ...inSteps({ type: rowType.LIST, reply: 'last' }, (view, args) => pushIfPresent(view, args, 'tail')),
  }),
  listCommand({
    name: 'lpop',
    syntax: 'key [count:i]',
    keyFlags: 'RW access delete',
    events: each('l', 'lpop'),
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: listDoc('Removes and returns the first elements of a list.', '1.0.0', 'O(N) for N elements taken'),
    spansTicks: true,
    run: (view, args) => pop(view, args, 'head'),
  }),
  listCommand({
    name: 'rpop',
    syntax: 'key [count:i]',
    keyFlags: 'RW access delete',
    events: each('l', 'rpop'),
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: listDoc('Removes and returns the last elements of a list.', '1.0.0', 'O(N) for N elements taken'),
    spansTicks: true,
    run: (view, args) => pop(view, args, 'tail'),
  }),
  listCommand({
    name: 'lmpop',
    syntax: `numkeys:i key... ${ENDS} [COUNT count:i]`,
    keyFlags: 'RW access delete',
    events: each('l', poppedEnd),
    arity: -4,
    flags: ['write', 'movablekeys'],
    keys: numberedKeys(1),
    access: 'transaction',
    doc: listDoc('Pops elements from the first non-empty list.', '7.0.0', 'O(N+M) for N keys and M elements taken'),
    spansTicks: true,
    run: (view, args) => popFirst(view, popRequest(args, 1, endOf)) ?? NULL_ARRAY,
  }),
  listCommand({
    name: 'lmove',
    syntax: `source:k destination:k ${ENDS} ${ENDS}`,
    keyFlags: ['RW access delete', 'RW insert'],
    events: movesElement(popOf, pushOf),
    arity: 5,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: listDoc('Moves an element from one list to another.', '6.2.0'),
    run: (view, args) => moveElement(view, args, endOf(args, 3), endOf(args, 4)) ?? null,
  }),
  listCommand({
    name: 'rpoplpush',
    syntax: 'source:k destination:k',
    keyFlags: ['RW access delete', 'RW insert'],
    events: movesElement(
      () => 'rpop',
      () => 'lpush',
    ),
    arity: 3,
    flags: ['write', 'denyoom'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: listDoc('Moves the last element of a list to the head of another.', '1.2.0'),
    run: (view, args) => moveElement(view, args, 'tail', 'head') ?? null,
  }),
];

function push(view: View, args: Args, end: End): Reply {
  const row = typedRowAt(view, args, 1, rowType.LIST);
  const list = listToFill(view, row);
  for (let i = 2; i < args.count; i++) list.push(end, args.at(i));
  return list.length;
}

function pushIfPresent(view: View, args: Args, end: End): Reply {
  return typedRowAt(view, args, 1, rowType.LIST).live ? push(view, args, end) : 0;
}

function pop(view: View, args: Args, end: End): Reply {
  if (args.count > 3) throw wrongPopArity(args);
  const most = args.count === 3 ? positiveOf(args, 2) : undefined;
  const row = typedRowAt(view, args, 1, rowType.LIST);
  if (!row.live) return most === undefined ? null : NULL_ARRAY;
  return most === undefined ? popOne(view, row, end) : popSome(view, row, end, most);
}

function wrongPopArity(args: Args): CommandError {
  return new CommandError(`ERR wrong number of arguments for '${args.text(0).toLowerCase()}' command`);
}

/** Pops an element from a live list; its bytes are valid until the tick ends. Throws `Miss`. */
export function popOne(view: View, row: Row, end: End): Uint8Array {
  const value = listOf(view, row).pop(end);
  view.removeIfEmpty(row);
  return value;
}

/** Pops up to `most` elements from a live list. Throws `Miss`, `LongChange`. */
function popSome(view: View, row: Row, end: End, most: number): Reply {
  const list = listOf(view, row);
  const count = Math.min(most, list.length);
  let values: Reply;
  if (count <= LONG_ELEMENTS) values = Array.from({ length: count }, () => list.pop(end));
  else {
    values = (view.made(row)?.answer as Reply | undefined) ?? copyEnd(view, row, end, count);
    if (end === 'head') list.dropHead(count);
    else list.dropTail(count);
  }
  view.removeIfEmpty(row);
  return values;
}

/** Copies the first `count` elements that pops from an end would return. Throws `Miss`, `LongChange`. */
function copyEnd(view: View, row: Row, end: End, count: number): Reply {
  const elements = view.elements(row);
  const list = new List(elements);
  const range = end === 'head' ? list.range(0, count) : list.range(list.length - count, list.length, true);
  if (view.maySpanTicks) throw new LongChange(row, () => copySliced(elements, range), { visits: count });
  return inOneGo(copySliced(elements, range));
}

function* copySliced(elements: Elements, range: TagRange): Sliced<Reply> {
  const values = new BulksReply('array');
  yield* eachSliced(elements, range, (_position, value) => values.add(value));
  return values;
}

/**
 * Pops from the first list that is not empty, and replies with its key and the elements. Returns undefined if all are
 * empty. A key of another type before that is an error. Throws `Miss`, `CommandError`.
 */
export function popFirst(view: View, { args, first, end, from, most }: PopRequest<End>): Reply | undefined {
  for (let i = first; i < end; i++) {
    const row = typedRowAt(view, args, i, rowType.LIST);
    if (row.live) return [args.at(i), popSome(view, row, from, most)];
  }
  return undefined;
}

/** Argument i, LEFT or RIGHT. Throws `CommandError`. */
export function endOf(args: Args, i: number): End {
  const name = optionName(args, i);
  if (name === 'LEFT') return 'head';
  if (name === 'RIGHT') return 'tail';
  throw syntaxError();
}

/**
 * Moves an element from one end of the list in argument 1 to one end of the list in argument 2, which may be the same.
 * Returns undefined if there is none. Throws `Miss`, `CommandError`.
 */
export function moveElement(view: View, args: Args, from: End, to: End): Uint8Array | undefined {
  const source = typedRowAt(view, args, 1, rowType.LIST);
  if (!source.live) return undefined;
  const target = typedRowAt(view, args, 2, rowType.LIST);
  const value = copyOf(listOf(view, source).pop(from));
  listToFill(view, target).push(to, value);
  view.removeIfEmpty(source);
  return value;
}

function positiveOf(args: Args, i: number): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < 0) throw new CommandError(MUST_BE_POSITIVE);
  return clampToSafe(value);
}
