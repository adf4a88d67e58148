/** Lists that are waited for: BLPOP BRPOP BLMPOP BLMOVE BRPOPLPUSH. Each is its non-blocking form plus how it waits. */

import { BulksReply } from './bulks-reply.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { Args } from '../args.ts';
import { blocksOnKeys, blocksOnNumberedKeys, bytesOf, timeoutAt } from '../blocking.ts';
import { typedRowAt } from './collection-row.ts';
import type { Blocking, Command, KeyRange } from '../command.ts';
import { TWO_KEYS } from '../key-row.ts';
import { endOf, moveElement, popFirst, popOne } from './list-ends.ts';
import { type End, listCommand, listDoc } from './list-row.ts';
import { numberedKeys, popRequest } from '../numkeys.ts';
import { NULL_ARRAY, type Reply } from '../reply.ts';
import { movesElement, popOf, poppedEnd, pushOf } from './list-events.ts';
import { each } from '../events.ts';
import { ENDS } from '../syntax-words.ts';

/** All arguments but the name and the timeout. */
const ALL_BUT_LAST: KeyRange = { first: 1, last: -2, step: 1 };

/** The command that pushes popped elements back, at the end where they were. */
function pushBack(key: Uint8Array, end: End, elements: readonly Uint8Array[]): Args {
  return Args.ofList([end === 'head' ? 'lpush' : 'rpush', key, ...elements.toReversed()]);
}

function undoPop(end: End): NonNullable<Blocking['undo']> {
  return (args, i, reply) => pushBack(args.at(i), end, [bytesOf((reply as readonly Reply[])[1])]);
}

function undoPopMany(args: Args, i: number, reply: Reply): Args {
  const [, elements] = reply as readonly [Reply, readonly Reply[] | BulksReply];
  const values = elements instanceof BulksReply ? elements.strings() : elements.map(bytesOf);
  return pushBack(args.at(i), popRequest(args, 2, endOf).from, values);
}

/** BLMOVE and BRPOPLPUSH wait for their source; an element that was moved is not lost when the client has gone. */
function blocksOnSource(timeoutWord: number): Blocking {
  return {
    type: rowType.LIST,
    timeoutMs: (args) => timeoutAt(args, timeoutWord),
    rows: () => [1],
    target: 2,
    only: (args) => args,
  };
}

function popAny(view: View, args: Args, end: End): Reply {
  timeoutAt(args, args.count - 1);
  for (let i = 1; i < args.count - 1; i++) {
    const row = typedRowAt(view, args, i, rowType.LIST);
    if (row.live) return [args.at(i), popOne(view, row, end)];
  }
  return NULL_ARRAY;
}

function popMany(view: View, args: Args): Reply {
  const request = popRequest(args, 2, endOf);
  timeoutAt(args, 1);
  return popFirst(view, request) ?? NULL_ARRAY;
}

function moveBetween(view: View, args: Args): Reply {
  const from = endOf(args, 3);
  const to = endOf(args, 4);
  timeoutAt(args, 5);
  return moveElement(view, args, from, to) ?? null;
}

function moveLast(view: View, args: Args): Reply {
  timeoutAt(args, 3);
  return moveElement(view, args, 'tail', 'head') ?? null;
}

export const blockingListCommands: readonly Command[] = [
  listCommand({
    name: 'blpop',
    syntax: 'key... timeout:d',
    keyFlags: 'RW access delete',
    events: each('l', 'lpop'),
    arity: -3,
    flags: ['write', 'noscript', 'blocking'],
    keys: ALL_BUT_LAST,
    access: 'transaction',
    doc: listDoc('Pops the first element of a list, blocking until there is one.', '2.0.0', 'O(N) for N keys'),
    run: (view, args) => popAny(view, args, 'head'),
    blocks: blocksOnKeys(rowType.LIST, undoPop('head')),
  }),
  listCommand({
    name: 'brpop',
    syntax: 'key... timeout:d',
    keyFlags: 'RW access delete',
    events: each('l', 'rpop'),
    arity: -3,
    flags: ['write', 'noscript', 'blocking'],
    keys: ALL_BUT_LAST,
    access: 'transaction',
    doc: listDoc('Pops the last element of a list, blocking until there is one.', '2.0.0', 'O(N) for N keys'),
    run: (view, args) => popAny(view, args, 'tail'),
    blocks: blocksOnKeys(rowType.LIST, undoPop('tail')),
  }),
  listCommand({
    name: 'blmpop',
    syntax: `timeout:d numkeys:i key... ${ENDS} [COUNT count:i]`,
    keyFlags: 'RW access delete',
    events: each('l', poppedEnd),
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keys: numberedKeys(2),
    access: 'transaction',
    doc: listDoc('Pops elements from the first non-empty list, blocking until there is one.', '7.0.0', 'O(N+M)'),
    spansTicks: true,
    run: popMany,
    blocks: blocksOnNumberedKeys(rowType.LIST, undoPopMany),
  }),
  listCommand({
    name: 'blmove',
    syntax: `source:k destination:k ${ENDS} ${ENDS} timeout:d`,
    keyFlags: ['RW access delete', 'RW insert'],
    events: movesElement(popOf, pushOf),
    arity: 6,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: listDoc('Moves an element from one list to another, blocking until there is one.', '6.2.0'),
    run: moveBetween,
    blocks: blocksOnSource(5),
  }),
  listCommand({
    name: 'brpoplpush',
    syntax: 'source:k destination:k timeout:d',
    keyFlags: ['RW access delete', 'RW insert'],
    events: movesElement(
      () => 'rpop',
      () => 'lpush',
    ),
    arity: 4,
    flags: ['write', 'denyoom', 'noscript', 'blocking'],
    keys: TWO_KEYS,
    access: 'transaction',
    doc: listDoc('Moves the last element of a list to the head of another, blocking until there is one.', '2.2.0'),
    run: moveLast,
    blocks: blocksOnSource(3),
  }),
];
