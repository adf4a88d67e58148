/** What HRANDFIELD and SRANDMEMBER share: their count, and the choice between one tick and slices. */

import type { RowType } from '../../keyspace/rows/head.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { type Picked, pickDifferent, pickRepeated } from './collection-random.ts';
import { rowAt } from '../key-row.ts';
import type { Walkable } from './collection-steps.ts';
import type { Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { INT64_MAX, int64Of, parseInt64 } from '../number.ts';
import type { Sliced } from '../sliced.ts';
import type { Reply } from '../reply.ts';
import { BulksReply } from './bulks-reply.ts';
import { memberOf } from './member-key.ts';

/** Elements of one reply: negative counts may ask for any number. */
const PICKED_MAX = 10_000_000;

/** Heap for an element of the reply, which is built in one step. */
const PICKED_BYTES = 200;

/** From this count on the reply is made in slices. */
const SLICED_PICKS = 100;

/** A reply of this many members is encoded ahead of time, up to this size, with this work for each. */
const ENCODED_FROM = 10_000;
const MAX_ENCODED_BYTES = 2 ** 28;
const ENCODING_COST = 300;

/** The count at argument i, at most ±`most`; if negative, elements may repeat. Throws `CommandError`. */
export function pickCount(args: Args, i: number, most = INT64_MAX): number {
  const count = int64Of(args, i);
  if (count < -most || count > most) throw new CommandError(outOfRange(most));
  return Number(count);
}

function outOfRange(most: bigint): string {
  return most === INT64_MAX
    ? `ERR value is out of range, value must between ${-INT64_MAX} and ${INT64_MAX}`
    : 'ERR value is out of range';
}

/** Positive: that many different elements, or all; negative: that many, each drawn from all. Throws `CommandError`. */
export function* pickMany(from: Walkable, count: number, { random }: Context): Sliced<Picked[]> {
  if (count >= 0) return yield* pickDifferent(from, count, random);
  if (-count > PICKED_MAX) throw new CommandError(`ERR at most ${PICKED_MAX} elements can be returned at once`);
  const picked = yield* pickRepeated(from, -count, random);
  budget.reserve(picked.length * PICKED_BYTES);
  return picked;
}

/** Returns the members of the elements. A long reply to a client is encoded in slices, unless it may be too large to send. */
export function* membersReply(view: View, picked: readonly Picked[]): Sliced<Reply> {
  if (
    !view.mayStream ||
    picked.length < ENCODED_FROM ||
    picked.reduce((sum, { key }) => sum + key.length, 0) > MAX_ENCODED_BYTES
  ) {
    return picked.map(({ key }) => memberOf(key));
  }
  const reply = new BulksReply('array');
  const pacer = new Pacer();
  for (const { key } of picked) {
    reply.add(memberOf(key));
    budget.spend(ENCODING_COST + key.length);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return reply;
}

/** Whether the reply to this count, if argument 2 has one, is made in slices. Throws `Miss`. */
export function isLongPick(view: View, args: Args, type: RowType): boolean {
  if (args.count <= 2) return false;
  const row = rowAt(view, args, 1);
  if (!row.live || row.type !== type) return false;
  const count = Number(parseInt64(args.bytes, args.starts[2] as number, args.ends[2] as number) ?? 0);
  return count < -SLICED_PICKS || Math.min(count, view.elements(row).count) > SLICED_PICKS;
}
