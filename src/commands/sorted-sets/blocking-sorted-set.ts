/** Sorted sets that are waited for: BZPOPMIN BZPOPMAX BZMPOP. Each is its non-blocking form plus how it waits. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { Args } from '../args.ts';
import { blocksOnKeys, blocksOnNumberedKeys, bytesOf, timeoutAt } from '../blocking.ts';
import { typedRowAt } from '../collections/collection-row.ts';
import type { Command, KeyRange } from '../command.ts';
import { doubleText } from '../double-text.ts';
import { numberedKeys, popRequest } from '../numkeys.ts';
import { DoubleReply, NULL_ARRAY, type Reply } from '../reply.ts';
import { popFirstScored, popScored, type ScoreEnd, scoreEndOf } from './sorted-set-remove.ts';
import { sortedSetCommand, sortedSetDoc } from './sorted-set-row.ts';
import { each, hasWord } from '../events.ts';

const ALL_BUT_LAST: KeyRange = { first: 1, last: -2, step: 1 };

/** The command that adds popped members again with their scores; one that was added meanwhile keeps its new score. */
function addAgain(key: Uint8Array, members: readonly (readonly [Reply, Reply])[]): Args {
  const words = members.flatMap(([member, score]) => [doubleText((score as DoubleReply).value), bytesOf(member)]);
  return Args.ofList(['zadd', key, 'NX', ...words]);
}

function undoPop(args: Args, i: number, reply: Reply): Args {
  const [, member, score] = reply as readonly [Reply, Reply, Reply];
  return addAgain(args.at(i), [[member, score]]);
}

function undoPopMany(args: Args, i: number, reply: Reply): Args {
  const [, members] = reply as readonly [Reply, readonly (readonly [Reply, Reply])[]];
  return addAgain(args.at(i), members);
}

function popAny(view: View, args: Args, from: ScoreEnd): Reply {
  timeoutAt(args, args.count - 1);
  for (let i = 1; i < args.count - 1; i++) {
    const row = typedRowAt(view, args, i, rowType.SORTED_SET);
    if (!row.live) continue;
    const [taken] = popScored(view, row, from, 1);
    if (taken !== undefined) return [args.at(i), taken.member, new DoubleReply(taken.score)];
  }
  return NULL_ARRAY;
}

function popMany(view: View, args: Args): Reply {
  const request = popRequest(args, 2, scoreEndOf);
  timeoutAt(args, 1);
  return popFirstScored(view, request) ?? NULL_ARRAY;
}

export const blockingSortedSetCommands: readonly Command[] = [
  sortedSetCommand({
    name: 'bzpopmin',
    syntax: 'key... timeout:d',
    keyFlags: 'RW access delete',
    events: each('z', 'zpopmin'),
    arity: -3,
    flags: ['write', 'noscript', 'blocking', 'fast'],
    keys: ALL_BUT_LAST,
    access: 'transaction',
    doc: sortedSetDoc('Pops the member with the lowest score, blocking until there is one.', '5.0.0', 'O(log(N))'),
    run: (view, args) => popAny(view, args, 'min'),
    blocks: blocksOnKeys(rowType.SORTED_SET, undoPop),
  }),
  sortedSetCommand({
    name: 'bzpopmax',
    syntax: 'key... timeout:d',
    keyFlags: 'RW access delete',
    events: each('z', 'zpopmax'),
    arity: -3,
    flags: ['write', 'noscript', 'blocking', 'fast'],
    keys: ALL_BUT_LAST,
    access: 'transaction',
    doc: sortedSetDoc('Pops the member with the highest score, blocking until there is one.', '5.0.0', 'O(log(N))'),
    run: (view, args) => popAny(view, args, 'max'),
    blocks: blocksOnKeys(rowType.SORTED_SET, undoPop),
  }),
  sortedSetCommand({
    name: 'bzmpop',
    syntax: 'timeout:d numkeys:i key... (MIN|MAX) [COUNT count:i]',
    keyFlags: 'RW access delete',
    events: each('z', (args) => (hasWord(args, /^MIN$/) ? 'zpopmin' : 'zpopmax')),
    arity: -5,
    flags: ['write', 'blocking', 'movablekeys'],
    keys: numberedKeys(2),
    access: 'transaction',
    doc: sortedSetDoc(
      'Pops members from the first non-empty sorted set, blocking until there is one.',
      '7.0.0',
      'O(K)+O(M*log(N)) for K keys and M members taken',
    ),
    spansTicks: true,
    run: popMany,
    blocks: blocksOnNumberedKeys(rowType.SORTED_SET, undoPopMany),
  }),
];
