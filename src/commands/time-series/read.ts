/** The handlers that read samples of the series that they name. */

import type { View } from '../../keyspace/rows/view.ts';
import type { Args } from '../args.ts';
import { readAtOnce, readSnapshot, type SlicedRead } from '../collections/collection-snapshot.ts';
import type { Command, Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import { ReplyRows } from '../reply-rows.ts';
import type { Reply } from '../reply.ts';
import { arityError, findOption, seriesError, wordAt } from './arguments.ts';
import { type RangeQuery, rangeQueryAt } from './range-options.ts';
import { RangeRead } from './range.ts';
import { sampleReply, valueReply } from './replies.ts';
import { latestOf } from './rules.ts';
import type { Sample } from './samples.ts';
import { Series, seriesAt, seriesIn } from './series.ts';

/** A series with more samples is read in slices. */
export const SLICED_ABOVE = 2048;

/** Checks the arguments, looks up every key that it needs, and returns the read of the series in argument 1. */
type Plan = (view: View, args: Args, context: Context) => SlicedRead<Reply>;

export function longRead(plan: Plan): Required<Pick<Command, 'run' | 'isLong' | 'runSliced'>> {
  return {
    run: (view, args, context) => readAtOnce(view, rowAt(view, args, 1), plan(view, args, context)),
    isLong: (view, args) => lookUp(view, args, 1) > SLICED_ABOVE || findOption(args, 'EMPTY', 2) >= 0,
    *runSliced(view, args, context) {
      return yield* readSnapshot(view, rowAt(view, args, 1), plan(view, args, context));
    },
  };
}

/**
 * Returns the number of samples of the key in argument i. It also looks up the source that LATEST needs, because in a
 * cluster a read in slices cannot fetch further keys.
 */
export function lookUp(view: View, args: Args, i: number, wantsLatest = hasLatest(args)): number {
  const series = seriesIn(view, rowAt(view, args, i));
  if (series === undefined) return 0;
  if (wantsLatest) latestOf(view, args.at(i), series);
  return series.storedSamples;
}

export function hasLatest(args: Args): boolean {
  return findOption(args, 'LATEST', 2) >= 0;
}

export function get(view: View, args: Args, { protocol }: Context): Reply {
  if (args.count > 3) throw arityError(args);
  const series = seriesAt(view, args, 1);
  if (args.count === 2) return sampleReply(series.last, protocol);
  if (wordAt(args, 2) !== 'LATEST') throw seriesError('wrong 3rd argument');
  return sampleReply(latestOf(view, args.at(1), series) ?? series.last, protocol);
}

export function range(reverse: boolean): Plan {
  return (view, args, context) => {
    const series = seriesAt(view, args, 1);
    const query = rangeQueryAt(args, 2, reverse);
    return rangeReply(view, context, query, query.wantsLatest ? latestOf(view, args.at(1), series) : undefined);
  };
}

export function rangeReply(
  view: Pick<View, 'mayStream'>,
  context: Context,
  query: RangeQuery,
  latest?: Sample,
): SlicedRead<Reply> {
  const { protocol } = context;
  return function* (elements) {
    const rows = new ReplyRows(view, context);
    const read = new RangeRead(new Series(elements), query, latest, (time, values) => {
      const row = [time, valueReply(values[0] as number, protocol)];
      for (let i = 1; i < values.length; i++) row.push(valueReply(values[i] as number, protocol));
      rows.add(row);
    });
    for (const wait of read.run()) {
      if (wait === undefined) yield* rows.rest();
      else yield wait;
    }
    return rows.finish();
  };
}
