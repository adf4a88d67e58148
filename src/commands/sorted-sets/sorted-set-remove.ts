/**
 * Removes members by rank, score or name: ZREMRANGEBYRANK, ZREMRANGEBYSCORE, ZREMRANGEBYLEX, ZPOPMIN, ZPOPMAX, ZMPOP.
 */

import { rowType } from '../../keyspace/rows/head.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { typedRowAt } from '../collections/collection-row.ts';
import { BulksReply } from '../collections/bulks-reply.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { boundsOf } from '../collections/list-row.ts';
import { clampedIntegerOf, clampToSafe, parseInt64 } from '../number.ts';
import { numberedKeys, popRequest, type PopRequest } from '../numkeys.ts';
import { optionName, syntaxError } from '../options.ts';
import { DoubleReply, NULL_ARRAY, PairsReply, type Reply } from '../reply.ts';
import { type Scored, SortedSet, sortedSetCommand, sortedSetDoc } from './sorted-set-row.ts';
import { removeScored, type Selection, takeScored, takeScoredBulks } from './sorted-set-take.ts';
import { lexRangeAt, scoreRangeAt } from './sorted-set-words.ts';
import { each, hasWord } from '../events.ts';

const LOG_AND_M = 'O(log(N)+M) for M members removed';

export const sortedSetRemoveCommands: readonly Command[] = [
  sortedSetCommand({
    name: 'zremrangebyrank',
    syntax: 'key start:i stop:i',
    keyFlags: 'RW delete',
    events: each('z', 'zremrangebyrank'),
    arity: 4,
    flags: ['write'],
    access: 'update',
    doc: sortedSetDoc('Deletes the members between two ranks.', '2.0.0', LOG_AND_M),
    spansTicks: true,
    run: removeByRank,
  }),
  sortedSetCommand({
    name: 'zremrangebyscore',
    syntax: 'key min:d max:d',
    keyFlags: 'RW delete',
    events: each('z', 'zremrangebyscore'),
    arity: 4,
    flags: ['write'],
    access: 'update',
    doc: sortedSetDoc('Deletes the members between two scores.', '1.2.0', LOG_AND_M),
    spansTicks: true,
    run: removeByScore,
  }),
  sortedSetCommand({
    name: 'zremrangebylex',
    syntax: 'key min max',
    keyFlags: 'RW delete',
    events: each('z', 'zremrangebylex'),
    arity: 4,
    flags: ['write'],
    access: 'update',
    doc: sortedSetDoc('Deletes the members in a lexicographic range.', '2.8.9', LOG_AND_M),
    spansTicks: true,
    run: removeByLex,
  }),
  sortedSetCommand({
    name: 'zpopmin',
    syntax: 'key [count:i]',
    keyFlags: 'RW access delete',
    events: each('z', 'zpopmin'),
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: sortedSetDoc('Pops the members with the lowest scores.', '5.0.0', 'O(log(N)*M) for M members taken'),
    spansTicks: true,
    run: (view, args, context) => pop(view, args, 'min', context),
  }),
  sortedSetCommand({
    name: 'zpopmax',
    syntax: 'key [count:i]',
    keyFlags: 'RW access delete',
    events: each('z', 'zpopmax'),
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    doc: sortedSetDoc('Pops the members with the highest scores.', '5.0.0', 'O(log(N)*M) for M members taken'),
    spansTicks: true,
    run: (view, args, context) => pop(view, args, 'max', context),
  }),
  sortedSetCommand({
    name: 'zmpop',
    syntax: 'numkeys:i key... (MIN|MAX) [COUNT count:i]',
    keyFlags: 'RW access delete',
    events: each('z', (args) => (hasWord(args, /^MIN$/) ? 'zpopmin' : 'zpopmax')),
    arity: -4,
    flags: ['write', 'movablekeys'],
    keys: numberedKeys(1),
    access: 'transaction',
    doc: sortedSetDoc(
      'Pops members from the first non-empty sorted set.',
      '7.0.0',
      'O(K)+O(M*log(N)) for K keys and M members taken',
    ),
    spansTicks: true,
    run: (view, args) => popFirstScored(view, popRequest(args, 1, scoreEndOf)) ?? NULL_ARRAY,
  }),
];

/** An end of a sorted set. */
export type ScoreEnd = 'min' | 'max';

function removeByRank(view: View, args: Args): Reply {
  const from = clampedIntegerOf(args, 2);
  const to = clampedIntegerOf(args, 3);
  return removeFrom(view, args, (set) => {
    const [start, end] = boundsOf(from, to, set.count);
    if (start === end) return undefined;
    return { ...set.startAt(start, false), most: end - start };
  });
}

function removeByScore(view: View, args: Args): Reply {
  const range = scoreRangeAt(args, 2, 3);
  return removeFrom(view, args, (set) => allOf(set.scoreRange(range)));
}

function removeByLex(view: View, args: Args): Reply {
  const range = lexRangeAt(args, 2, 3);
  return removeFrom(view, args, (set) => allOf(set.lexRange(range)));
}

function allOf(range: TagRange | undefined): Selection | undefined {
  return range === undefined ? undefined : { range, skip: 0, most: Infinity };
}

function removeFrom(view: View, args: Args, choose: (set: SortedSet) => Selection | undefined): number {
  const row = typedRowAt(view, args, 1, rowType.SORTED_SET);
  if (!row.live) return 0;
  const selection = choose(new SortedSet(view.elements(row)));
  return selection === undefined ? 0 : removeScored(view, row, selection);
}

function pop(view: View, args: Args, from: ScoreEnd, { protocol }: Context): Reply {
  if (args.count > 3) throw syntaxError();
  const most = args.count === 3 ? positiveOf(args, 2) : undefined;
  const row = typedRowAt(view, args, 1, rowType.SORTED_SET);
  if (!row.live || most === 0) return [];
  // Only RESP3 has an array for each member with its score.
  const selection = { range: { reverse: from === 'max' }, skip: 0, most: most ?? 1 };
  const taken = protocol === 3 ? takeScored(view, row, selection) : takeScoredBulks(view, row, selection);
  if (taken instanceof BulksReply) return taken;
  const pairs = taken.map(({ member, score }): [Reply, Reply] => [member, new DoubleReply(score)]);
  return most === undefined ? (pairs[0] as [Reply, Reply]) : new PairsReply(pairs);
}

function positiveOf(args: Args, i: number): number {
  const value = parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number);
  if (value === undefined || value < 0) throw new CommandError('ERR value is out of range, must be positive');
  return clampToSafe(value);
}

/** Pops up to `most` members from a live sorted set; returns copies. Throws `Miss`, `LongChange`. */
export function popScored(view: View, row: Row, from: ScoreEnd, most: number): readonly Scored[] {
  return takeScored(view, row, { range: { reverse: from === 'max' }, skip: 0, most });
}

/** Argument i, MIN or MAX. Throws `CommandError`. */
export function scoreEndOf(args: Args, i: number): ScoreEnd {
  const name = optionName(args, i);
  if (name === 'MIN') return 'min';
  if (name === 'MAX') return 'max';
  throw syntaxError();
}

/**
 * Pops from the first sorted set that is not empty, and replies with its key and the members with their scores. Returns
 * undefined if all are empty. A key of another type before that is an error. Throws `Miss`, `CommandError`.
 */
export function popFirstScored(view: View, { args, first, end, from, most }: PopRequest<ScoreEnd>): Reply | undefined {
  for (let i = first; i < end; i++) {
    const row = typedRowAt(view, args, i, rowType.SORTED_SET);
    if (!row.live) continue;
    const taken = popScored(view, row, from, most);
    return [args.at(i), taken.map(({ member, score }) => [member, new DoubleReply(score)])];
  }
  return undefined;
}
