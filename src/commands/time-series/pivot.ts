/** TS.NRANGE and TS.NREVRANGE, which join the ranges of several series by their timestamps. */

import type { View } from '../../keyspace/rows/view.ts';
import { budget, Pacer } from '../../util/budget.ts';
import { Args } from '../args.ts';
import { readSnapshot } from '../collections/collection-snapshot.ts';
import type { Command, Context } from '../command.ts';
import { rowAt } from '../key-row.ts';
import type { Reply } from '../reply.ts';
import { inOneGo, type Sliced } from '../sliced.ts';
import {
  aggregatorNamed,
  aggregatorsAt,
  arityError,
  findOption,
  integerAt,
  integerIn,
  seriesError,
  wordAt,
} from './arguments.ts';
import { type RangeQuery, rangeQueryAt } from './range-options.ts';
import { RangeRead, type Report, VALUE_COST } from './range.ts';
import { hasLatest, lookUp, SLICED_ABOVE } from './read.ts';
import { valueReply } from './replies.ts';
import { latestOf } from './rules.ts';
import { firstTimes } from './samples.ts';
import { Series, seriesAt } from './series.ts';
import type { Time } from './time.ts';

/** Each key holds a snapshot, and adds a value to every row. */
const MAX_KEYS = 1024;

export function pivot(reverse: boolean): Pick<Command, 'keys' | 'run' | 'isLong' | 'runSliced'> {
  return {
    keys: { range: { first: 0, last: 0, step: 0 }, find: keysOf },
    run: (view, args, context) => inOneGo(joined(view, args, context, reverse)),
    isLong(view, args) {
      const wantsLatest = hasLatest(args);
      const keys = keysOf(args);
      return keys.length * keys.reduce((sum, i) => sum + lookUp(view, args, i, wantsLatest), 0) > SLICED_ABOVE;
    },
    runSliced: (view, args, context) => joined(view, args, context, reverse),
  };
}

function keysOf(args: Args): number[] {
  const count = integerIn(args, 1) ?? 0;
  return count > Math.min(MAX_KEYS, args.count - 4) ? [] : Array.from({ length: count }, (_, i) => 2 + i);
}

/** Returns a query for each key. They differ only in their aggregators. */
function queriesOf(args: Args, reverse: boolean): RangeQuery[] {
  const keys = integerAt(args, 1, 'numkeys must be a positive integer', 1);
  if (keys > args.count - 4) throw arityError(args);
  if (keys > MAX_KEYS) throw seriesError(`numkeys must be at most ${MAX_KEYS}`);
  const at = findOption(args, 'AGGREGATION', 2 + keys) + 1;
  if (at === 0) return Array<RangeQuery>(keys).fill(rangeQueryAt(args, 2 + keys, reverse));
  const lists = Array.from({ length: keys }, (_, i) => {
    if (
      at + i >= args.count ||
      integerIn(args, at + i) !== undefined ||
      aggregatorNamed(wordAt(args, at + keys)) !== undefined
    )
      throw seriesError('the number of AGGREGATION arguments must be equal to numkeys');
    return aggregatorsAt(args, at + i);
  });
  const query = rangeQueryAt(Args.ofList(args.words().toSpliced(at + 1, keys - 1)), 2 + keys, reverse);
  return lists.map((aggregators) => ({
    ...query,
    aggregation: query.aggregation && { ...query.aggregation, aggregators },
  }));
}

function* joined(view: View, args: Args, { protocol }: Context, reverse: boolean): Sliced<Reply> {
  const queries = queriesOf(args, reverse);
  const rows = new Map<Time, Reply[]>();
  const missing = valueReply(NaN, protocol);
  const pacer = new Pacer();
  let width = 0;
  const reads = queries.map((query, i) => {
    const series = seriesAt(view, args, 2 + i);
    const latest = query.wantsLatest ? latestOf(view, args.at(2 + i), series) : undefined;
    const column = width;
    width += query.aggregation?.aggregators.length ?? 1;
    const report: Report = (time, values) => {
      let row = rows.get(time);
      if (row === undefined) {
        budget.step(width);
        budget.spend(width * VALUE_COST);
        rows.set(time, (row = Array<Reply>(width).fill(missing)));
      }
      for (const [n, value] of values.entries()) row[column + n] = valueReply(value, protocol);
    };
    return readSnapshot(view, rowAt(view, args, 2 + i), function* (elements) {
      yield undefined;
      yield* new RangeRead(new Series(elements), query, latest, report).run();
    });
  });
  try {
    // The first step of a read only takes its snapshot, so all series are seen at one moment.
    for (const read of reads) read.next();
    for (const read of reads) {
      yield* read;
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
  } finally {
    for (const read of reads) read.return();
  }
  return firstTimes(rows.keys(), queries[0] as RangeQuery).map((time) => [time, rows.get(time) as Reply]);
}
