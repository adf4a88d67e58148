/** TS.READ, which returns the samples from a timestamp on, and can wait for them. */

import { rowType } from '../../keyspace/rows/head.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { clampToSafe } from '../../util/integer-text.ts';
import { Args } from '../args.ts';
import { readAtOnce, readSnapshot, type SlicedRead } from '../collections/collection-snapshot.ts';
import type { Blocking, Command, Context } from '../command.ts';
import { CommandError } from '../errors.ts';
import { rowAt } from '../key-row.ts';
import { ErrorReply, NULL_ARRAY, type Reply } from '../reply.ts';
import { arityError, findOption, timeIn, wordAt } from './arguments.ts';
import { lookUp, rangeReply, SLICED_ABOVE } from './read.ts';
import { OTHER_TYPE, seriesAt, seriesIn } from './series.ts';
import { isTooLate, plus, type Time } from './time.ts';

const UNFILTERED = {
  to: Infinity,
  reverse: false,
  wantsLatest: false,
  aggregation: undefined,
  values: undefined,
  times: undefined,
};

function numberAt(args: Args, i: number, least: number, error: string): number {
  return clampToSafe(exactAt(args, i, least, error));
}

function exactAt(args: Args, i: number, least: number, error: string): Time {
  const value = timeIn(args, i) ?? -1;
  if (value < least) throw new CommandError(`TSDB: ${error}`);
  return value;
}

function optionsOf(args: Args): { timeoutMs: number | undefined; least: number; most: number } {
  const [blockAt, mostAt] = [findOption(args, 'BLOCK', 3), findOption(args, 'MAX_COUNT', 3)];
  if (args.count !== 3 + (blockAt < 0 ? 0 : 3) + (mostAt < 0 ? 0 : 2)) throw arityError(args);
  const most =
    mostAt < 0 ? Number.MAX_SAFE_INTEGER : numberAt(args, mostAt + 1, 1, 'MAX_COUNT must be a positive integer');
  if (blockAt < 0) return { timeoutMs: undefined, least: 0, most };
  const timeoutMs = numberAt(args, blockAt + 1, 0, 'BLOCK milliseconds must be a non-negative integer') || Infinity;
  const least = numberAt(args, blockAt + 2, 1, 'BLOCK min_count must be a positive integer');
  if (least > most) throw new CommandError('TSDB: BLOCK min_count must be <= MAX_COUNT');
  return { timeoutMs, least, most };
}

function startOf(args: Args, newest: Time | undefined): Time {
  const word = wordAt(args, 2);
  if (word === '$') return plus(newest ?? -1, 1);
  if (word === '+') return newest ?? 0;
  return word === '-' ? 0 : exactAt(args, 2, 0, 'invalid timestamp');
}

function withStart(args: Args, newest: Time | undefined): Args {
  const start = startOf(args, newest);
  // No argument can name the time after the highest timestamp.
  return Args.ofList([args.at(0), args.at(1), isTooLate(start) ? '$' : String(start), ...args.from(3).words()]);
}

function plan(view: View, args: Args, context: Context, mayStream: boolean): SlicedRead<Reply> {
  const count = optionsOf(args).most;
  const from = startOf(args, rowAt(view, args, 1).live ? seriesAt(view, args, 1).last?.time : undefined);
  return rangeReply({ mayStream }, context, { ...UNFILTERED, from, count });
}

const blocks: Blocking = {
  type: rowType.TIME_SERIES,
  timeoutMs: (args) => optionsOf(args).timeoutMs,
  only: (args) => args,
  gone: (type) => (type === rowType.DELETED ? [] : new ErrorReply(OTHER_TYPE)),
  awaitsCreation: true,
  waitWords: (view, args) => withStart(args, seriesIn(view, rowAt(view, args, 1))?.last?.time),
  async waitWordsInCluster(args, ask) {
    const newest = await ask(Args.of('ts.read', args.at(1), '+'));
    return withStart(args, (newest as readonly (readonly Time[])[])[0]?.[0]);
  },
  atTimeout: (args) => Args.of('ts.read', args.at(1), args.at(2), 'MAX_COUNT', String(optionsOf(args).most)),
};

export const follow: Pick<Command, 'blocks' | 'run' | 'isLong' | 'runSliced'> = {
  blocks,
  run(view, args, context) {
    const read = plan(view, args, context, false);
    const row = rowAt(view, args, 1);
    const rows = row.live ? (readAtOnce(view, row, read) as readonly Reply[]) : [];
    return rows.length < optionsOf(args).least ? NULL_ARRAY : rows;
  },
  isLong: (view, args) => findOption(args, 'BLOCK', 3) < 0 && lookUp(view, args, 1, false) > SLICED_ABOVE,
  runSliced: (view, args, context) =>
    readSnapshot(view, rowAt(view, args, 1), plan(view, args, context, view.mayStream)),
};
