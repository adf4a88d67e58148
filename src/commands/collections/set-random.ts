/** Random members: SPOP, SRANDMEMBER. */

import { EMPTY } from '../../util/bytes.ts';
import type { Random } from '../../env/env.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { LongChange } from '../../keyspace/cells/long-change.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { BulksReply } from './bulks-reply.ts';
import { isLongPick, membersReply, pickCount, pickMany } from './collection-pick.ts';
import { drawKey, pickDifferent, walkable } from './collection-random.ts';
import { lastingElementsAt, typedRowAt } from './collection-row.ts';
import { eachStepSliced, WRITTEN_ELEMENTS } from './collection-steps.ts';
import type { Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { memberOf } from './member-key.ts';
import { INT64_MAX, parseInt64 } from '../number.ts';
import { syntaxError } from '../options.ts';
import { type Reply, SetReply } from '../reply.ts';
import { membersAt, setCommand, setDoc } from './set-row.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import { each } from '../events.ts';
import { KEEP_DEADLINE } from '../../keyspace/rows/row.ts';

export const randomSetCommands: readonly Command[] = [
  setCommand({
    name: 'spop',
    syntax: 'key [count:i]',
    keyFlags: 'RW access delete',
    tips: ['nondeterministic_output'],
    events: each('s', 'spop'),
    arity: -2,
    flags: ['write', 'fast'],
    access: 'update',
    spansTicks: true,
    doc: setDoc('Removes and returns random members.', '1.0.0', 'O(N) for N members returned'),
    run: pop,
  }),
  setCommand({
    name: 'srandmember',
    arity: -2,
    syntax: 'key [count:i]',
    tips: ['nondeterministic_output'],
    flags: ['readonly'],
    access: 'read',
    doc: setDoc('Returns random members.', '1.0.0', 'O(N) for N members returned'),
    run: (view, args, context) =>
      args.count === 2 ? pickMember(view, args, context) : inOneGo(pickMembers(view, args, context)),
    isLong: (view, args) => isLongPick(view, args, rowType.SET),
    runSliced: pickMembers,
  }),
];

function pop(view: View, args: Args, { random }: Context): Reply {
  if (args.count > 3) throw syntaxError();
  const count = args.count === 3 ? positiveCount(args) : undefined;
  const row = typedRowAt(view, args, 1, rowType.SET);
  if (!row.live) return count === undefined ? null : new SetReply([]);
  const members = view.elements(row);
  if (count === undefined) {
    const key = drawKey(members, random);
    if (key === undefined) return null;
    members.drop(ELEMENT, key);
    view.removeIfEmpty(row);
    return memberOf(key);
  }
  const made = view.made(row);
  if (made !== undefined) {
    view.setWritten(row, rowType.SET, made.cells, KEEP_DEADLINE);
    return made.answer as Reply;
  }
  if (view.maySpanTicks && Math.min(count, members.count) > view.mostInPlace(members.count)) {
    throw new LongChange(row, (cells) => popSliced(members, count, random, cells), { visits: Infinity });
  }
  const picked = inOneGo(pickDifferent(walkable(members), count, random));
  if (picked.length === members.count) view.remove(row);
  else for (const { key } of picked) members.drop(ELEMENT, key);
  return new SetReply(picked.map(({ key }) => memberOf(key)));
}

/**
 * Draws members, and makes a new set of all others. While `r` of `n` remaining members are still to be drawn, the
 * next one is drawn with probability r / n: so every selection is equally likely, without extra memory.
 */
function* popSliced(members: Elements, count: number, random: Random, cells: CellsAhead): Sliced<Reply> {
  cells.begin();
  const reply = new BulksReply('set');
  let left = members.count;
  let wanted = Math.min(count, left);
  yield* eachStepSliced(
    members.walk(ELEMENT),
    (key) => {
      if (random.next() * left-- >= wanted) cells.add(ELEMENT, key, EMPTY);
      else {
        wanted--;
        reply.add(memberOf(key));
      }
    },
    WRITTEN_ELEMENTS,
  );
  return reply;
}

function positiveCount(args: Args): number {
  const count = parseInt64(args.bytes, args.starts[2] as number, args.ends[2] as number);
  if (count === undefined || count < 0 || count > INT64_MAX) {
    throw new CommandError('ERR value is out of range, must be positive');
  }
  return Number(count);
}

function pickMember(view: View, args: Args, { random }: Context): Reply {
  const members = membersAt(view, args);
  const key = members === undefined ? undefined : drawKey(members, random);
  return key === undefined ? null : memberOf(key);
}

function* pickMembers(view: View, args: Args, context: Context): Sliced<Reply> {
  if (args.count > 3) throw syntaxError();
  const count = pickCount(args, 2);
  const members = lastingElementsAt(view, args, 1, rowType.SET);
  if (members === undefined) return [];
  const picked = yield* pickMany(walkable(members), count, context);
  return yield* membersReply(view, picked);
}
