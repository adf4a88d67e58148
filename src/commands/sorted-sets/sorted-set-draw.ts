/** ZRANDMEMBER and ZSCAN. */

import { utf8 } from '../../util/bytes.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { isLongPick, membersReply, pickCount, pickMany } from '../collections/collection-pick.ts';
import { drawKey, walkable } from '../collections/collection-random.ts';
import { elementsAt, lastingElementsAt } from '../collections/collection-row.ts';
import { scanRow } from '../collections/collection-scan.ts';
import type { Command, Context } from '../command.ts';
import { isSmallSortedSet } from '../keys/key-encoding.ts';
import { memberOf } from '../collections/member-key.ts';
import { INT64_MAX } from '../number.ts';
import { optionName, syntaxError } from '../options.ts';
import { DoubleReply, PairsReply, type Reply } from '../reply.ts';
import { scoreOf, SortedSet, sortedSetCommand, sortedSetDoc } from './sorted-set-row.ts';
import { doubleText } from '../double-text.ts';
import { inOneGo, type Sliced } from '../sliced.ts';

export const sortedSetDrawCommands: readonly Command[] = [
  sortedSetCommand({
    name: 'zrandmember',
    arity: -2,
    syntax: 'key [count:i [WITHSCORES]]',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    access: 'read',
    doc: sortedSetDoc('Returns random members.', '6.2.0', 'O(N) for N members returned'),
    run: (view, args, context) =>
      args.count === 2 ? pickMember(view, args, context) : inOneGo(pickMembers(view, args, context)),
    isLong: (view, args) => isLongPick(view, args, rowType.SORTED_SET),
    runSliced: pickMembers,
  }),
  scanRow({
    name: 'zscan',
    type: rowType.SORTED_SET,
    category: 'sortedset',
    group: 'sorted-set',
    summary: 'Iterates over the members of a sorted set.',
    open: walkable,
    ordered: (elements) =>
      isSmallSortedSet(elements)
        ? new SortedSet(elements).list({}).map(({ member, score }) => [member, utf8(smallSetScore(score))])
        : undefined,
    show: (shown, key, value, withScores) => {
      shown.add(memberOf(key));
      if (withScores) shown.add(utf8(doubleText(scoreOf(value))));
    },
    withoutValues: 'NOSCORES',
  }),
];

/** Redis stores whole scores of small sets as 64-bit integers, so ZSCAN does not show them as `1e+17`. */
function smallSetScore(score: number): string {
  const isWide = Number.isInteger(score) && Math.abs(score) >= 1e17 && Math.abs(score) <= 2 ** 62;
  return isWide ? BigInt(score).toString() : doubleText(score);
}

function pickMember(view: View, args: Args, { random }: Context): Reply {
  const elements = elementsAt(view, args, 1, rowType.SORTED_SET);
  const key = elements === undefined ? undefined : drawKey(elements, random);
  return key === undefined ? null : memberOf(key);
}

function* pickMembers(view: View, args: Args, context: Context): Sliced<Reply> {
  let count = pickCount(args, 2);
  const withScores = args.count > 3;
  if (withScores) {
    if (args.count > 4 || optionName(args, 3) !== 'WITHSCORES') throw syntaxError();
    count = pickCount(args, 2, INT64_MAX / 2n);
  }
  const elements = lastingElementsAt(view, args, 1, rowType.SORTED_SET);
  if (elements === undefined) return [];
  const picked = yield* pickMany(walkable(elements), count, context);
  if (!withScores) return yield* membersReply(view, picked);
  return new PairsReply(picked.map(({ key, value }) => [memberOf(key), new DoubleReply(scoreOf(value))]));
}
