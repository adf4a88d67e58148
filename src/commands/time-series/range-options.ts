/** Parses the span and the options of TS.RANGE and its variants. */

import type { Aggregator } from './directives.ts';
import type { Args } from '../args.ts';
import {
  aggregationAt,
  arityError,
  doubleAt,
  findOption,
  integerAt,
  seriesError,
  spanAt,
  timeAt,
  timeIn,
  wordAt,
} from './arguments.ts';
import type { Grid } from './bucket.ts';
import type { Span } from './samples.ts';
import { half, type Time } from './time.ts';

/** Redis ignores further timestamps of FILTER_BY_TS. */
const MAX_LISTED_TIMES = 128;

/** Where in its bucket a result is reported. */
const BUCKET_SHARES: Readonly<Record<string, number>> = { '-': 0, START: 0, '~': 0.5, MID: 0.5, '+': 1, END: 1 };

export interface Aggregation extends Grid {
  readonly aggregators: readonly Aggregator[];
  /** It is added to the start of each reported bucket. */
  readonly offsetMs: Time;
  readonly reportsEmpty: boolean;
}

export interface RangeQuery extends Span {
  readonly reverse: boolean;
  readonly wantsLatest: boolean;
  readonly count: number;
  readonly aggregation: Aggregation | undefined;
  readonly values: { readonly min: number; readonly max: number } | undefined;
  readonly times: ReadonlySet<Time> | undefined;
}

/** The span begins at argument i. Throws `CommandError`. */
export function rangeQueryAt(args: Args, i: number, reverse: boolean): RangeQuery {
  const span = spanAt(args, i);
  return {
    from: span.from,
    to: span.to,
    reverse,
    wantsLatest: findOption(args, 'LATEST', i) >= 0,
    count: countOf(args, i),
    aggregation: aggregationOf(args, i, span),
    values: valuesOf(args, i),
    times: timesOf(args, i),
  };
}

function countOf(args: Args, first: number): number {
  let at = findOption(args, 'COUNT', first);
  if (at >= 0 && wordAt(args, at - 1) === 'AGGREGATION') at = findOption(args, 'COUNT', at + 1);
  if (at < 0) return Infinity;
  if (at + 1 === args.count) throw seriesError('COUNT argument is missing');
  const count = integerAt(args, at + 1, "Couldn't parse COUNT");
  if (count < 1) throw seriesError('Invalid COUNT value');
  return count;
}

function aggregationOf(args: Args, first: number, span: Span): Aggregation | undefined {
  const at = findOption(args, 'AGGREGATION', first);
  if (at < 0) {
    if (findOption(args, 'ALIGN', first) >= 0) throw seriesError('ALIGN parameter can only be used with AGGREGATION');
    return undefined;
  }
  const { aggregators, durationMs } = aggregationAt(args, at + 1);
  const emptyAt = findOption(args, 'EMPTY', first);
  if (![-1, at + 3, at + 5].includes(emptyAt))
    throw seriesError('EMPTY flag should be the 3rd or 5th flag after AGGREGATION flag');
  const shareAt = findOption(args, 'BUCKETTIMESTAMP', first);
  if (![-1, at + 3, at + 4].includes(shareAt))
    throw seriesError('BUCKETTIMESTAMP flag should be the 3rd or 4th flag after AGGREGATION flag');
  if (shareAt + 1 === args.count) throw arityError(args);
  const share = shareAt < 0 ? 0 : BUCKET_SHARES[wordAt(args, shareAt + 1)];
  if (share === undefined) throw seriesError('unknown BUCKETTIMESTAMP parameter');
  const alignment = alignmentOf(args, first, span);
  const offsetMs = share === 0 ? 0 : share === 1 ? durationMs : half(durationMs);
  return { aggregators, durationMs, alignment, offsetMs, reportsEmpty: emptyAt >= 0 };
}

function alignmentOf(args: Args, first: number, { from, to }: Span): Time {
  const at = findOption(args, 'ALIGN', first) + 1;
  if (at === 0) return 0;
  if (at === args.count) throw arityError(args);
  const word = wordAt(args, at);
  if (word === 'START' || word === '-') {
    if (wordAt(args, first) === '-')
      throw seriesError('start alignment can only be used with explicit start timestamp');
    return from;
  }
  if (word === 'END' || word === '+') {
    if (wordAt(args, first + 1) === '+')
      throw seriesError('end alignment can only be used with explicit end timestamp');
    return to;
  }
  return timeAt(args, at, 'unknown ALIGN parameter', 0);
}

function valuesOf(args: Args, first: number): RangeQuery['values'] {
  const at = findOption(args, 'FILTER_BY_VALUE', first);
  if (at < 0) return undefined;
  if (at + 2 >= args.count) throw seriesError('FILTER_BY_VALUE one or more arguments are missing');
  return { min: doubleAt(args, at + 1, "Couldn't parse MIN"), max: doubleAt(args, at + 2, "Couldn't parse MAX") };
}

function timesOf(args: Args, first: number): RangeQuery['times'] {
  const at = findOption(args, 'FILTER_BY_TS', first);
  if (at < 0) return undefined;
  const times = new Set<Time>();
  for (let i = 1; i <= MAX_LISTED_TIMES; i++) {
    const time = timeIn(args, at + i) ?? -1;
    if (time < 0) break;
    times.add(time);
  }
  if (times.size === 0) throw seriesError('FILTER_BY_TS one or more arguments are missing');
  return times;
}
