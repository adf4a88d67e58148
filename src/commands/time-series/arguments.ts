/** Parses the arguments that the TS.* commands share. The functions throw `CommandError`. */

import { type Aggregator, AGGREGATORS } from './directives.ts';
import type { Args } from '../args.ts';
import { CommandError, wrongArity } from '../errors.ts';
import { clampToSafe, parseInt64 } from '../number.ts';
import { optionName } from '../options.ts';
import { scoreAt } from '../sorted-sets/sorted-set-words.ts';
import type { Span } from './samples.ts';
import type { Time } from './time.ts';

const MAX_AGGREGATORS = 16;

/** No number needs more characters. */
const MAX_NUMBER_BYTES = 4096;

export function seriesError(text: string): CommandError {
  return new CommandError(`ERR TSDB: ${text}`);
}

export function arityError(args: Args): CommandError {
  return new CommandError(wrongArity(args.text(0).toLowerCase()));
}

/** Returns argument i in upper case, or the empty string if it is missing or long. */
export function wordAt(args: Args, i: number): string {
  return i < args.count ? optionName(args, i) : '';
}

/** Returns the position of an option among the arguments [first, end), or -1. Like Redis, callers ignore unknown words. */
export function findOption(args: Args, name: string, first: number, end = args.count): number {
  for (let i = first; i < end; i++) if (args.length(i) === name.length && optionName(args, i) === name) return i;
  return -1;
}

/** Returns undefined if the argument is missing or no integer. */
export function timeIn(args: Args, i: number): Time | undefined {
  return i < args.count ? parseInt64(args.bytes, args.starts[i] as number, args.ends[i] as number) : undefined;
}

export function timeAt(args: Args, i: number, error: string, least = -Infinity): Time {
  const value = timeIn(args, i);
  if (value === undefined || value < least) throw seriesError(error);
  return value;
}

/** Like `timeIn`, but clamps to the safe integers. */
export function integerIn(args: Args, i: number): number | undefined {
  const value = timeIn(args, i);
  return value === undefined ? undefined : clampToSafe(value);
}

export function integerAt(args: Args, i: number, error: string, least?: number): number {
  return clampToSafe(timeAt(args, i, error, least));
}

export function doubleAt(args: Args, i: number, error: string): number {
  if (i >= args.count || args.length(i) > MAX_NUMBER_BYTES) throw seriesError(error);
  return scoreAt(args, i, `ERR TSDB: ${error}`);
}

export function sampleValueAt(args: Args, i: number): number {
  const text = args.length(i) > MAX_NUMBER_BYTES ? '' : args.text(i);
  const value = /^-?\d+(?:\.\d+)?(?:e[+-]?\d+)?$/i.test(text) ? Number(text) : NaN;
  if (Number.isFinite(value) || /^[+-]?nan$/i.test(text)) return value;
  throw seriesError('invalid value');
}

export function sampleTimeAt(args: Args, i: number, nowMs: number): Time {
  if (i < args.count && args.length(i) === 1 && args.text(i) === '*') return Math.floor(nowMs);
  const time = timeAt(args, i, 'invalid timestamp');
  if (time < 0) throw seriesError('invalid timestamp, must be a nonnegative integer');
  return time;
}

export function spanAt(args: Args, i: number): Span {
  return {
    from: wordAt(args, i) === '-' ? 0 : timeAt(args, i, 'wrong fromTimestamp', 0),
    to: wordAt(args, i + 1) === '+' ? Infinity : timeAt(args, i + 1, 'wrong toTimestamp', 0),
  };
}

export function aggregatorNamed(name: string): Aggregator | undefined {
  return AGGREGATORS.find((each) => each.length === name.length && each === name.toLowerCase());
}

/** Parses a list of aggregators and the duration after it. */
export function aggregationAt(args: Args, i: number): { aggregators: Aggregator[]; durationMs: Time } {
  const durationMs = timeAt(args, i + 1, "Couldn't parse AGGREGATION");
  const aggregators = aggregatorsAt(args, i);
  if (durationMs <= 0) throw seriesError('bucketDuration must be greater than zero');
  return { aggregators, durationMs };
}

export function aggregatorsAt(args: Args, i: number): Aggregator[] {
  const names = args.text(i).split(',', MAX_AGGREGATORS + 1);
  if (names.length > MAX_AGGREGATORS) throw seriesError('Too many aggregation types');
  return names.map((name) => {
    const aggregator = aggregatorNamed(name);
    if (aggregator !== undefined) return aggregator;
    throw seriesError(name === '' ? 'Empty aggregation type in list' : 'Unknown aggregation type');
  });
}
