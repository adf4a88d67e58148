/**
 * The compaction rules in an RDB value of RedisTimeSeries. In the state of a bucket, `d` marks the doubles.
 *
 * ```
 * rule              destination | duration | alignment | aggregator | start of the open bucket, or -1 | its state
 * min, max, range   d max | d min
 * avg               d sum, or the average after an overflow | d count | whether it has overflowed
 * first             d value | whether it is empty
 * std.*, var.*      d sum | d sum of squares | count
 * twa               d area | last time | d last value | start | end | start and end of the area
 *                   whether there is no earlier sample | count | 0
 * any other         d result
 * ```
 */

import { type Aggregator, AGGREGATORS } from './directives.ts';
import { modulePart } from '../../rdb/foreign.ts';
import {
  doublePart,
  exactUnsignedPart,
  stringPart,
  unsignedPart,
  writeDoubleParts,
  writeUnsignedParts,
} from '../../rdb/module-parts.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import type { RdbWriter } from '../../rdb/writer.ts';
import { narrow } from '../../util/integer-text.ts';
import { Bucket, bucketStart, SHRINK } from './bucket.ts';
import { check } from './rdb-chunks.ts';
import { SINCE } from './rdb-versions.ts';
import { hasLatestResult, type Rule, UNSTARTED } from './rules.ts';
import { elapsed, isWide, MAX_TIME, maxTime, minus, plus, type Time } from './time.ts';

const MINUS_ONE = new Uint8Array(8).fill(0xff);

/** More than the longest state and the integers after it. */
const MAX_NUMBERS = 32;

/** Clamps a time to what may be stored. */
export type Fit = (time: Time) => Time;

export function writeRule(out: RdbWriter, rule: Rule): void {
  const { destination, durationMs, alignment, aggregator, open } = rule;
  const integers = (...values: readonly Time[]): void => writeUnsignedParts(out, values.map(unsignedOf));
  const doubles = (...values: readonly number[]): void => writeDoubleParts(out, values);
  const { start, count, sum, lastTime } = open;
  out.length(modulePart.STRING).string(destination);
  integers(durationMs, alignment, AGGREGATORS.indexOf(aggregator) + 1);
  if (hasLatestResult(rule)) integers(start);
  else out.length(modulePart.UNSIGNED).length64(MINUS_ONE);
  if (isOfExtremes(aggregator)) doubles(Math.max(open.max, -Number.MAX_VALUE), Math.min(open.min, Number.MAX_VALUE));
  else if (aggregator === 'avg') {
    doubles(Number.isFinite(sum) ? sum : open.result('avg'), count);
    integers(Number(!Number.isFinite(sum)));
  } else if (isOfSquares(aggregator)) {
    doubles(sum, open.squares);
    integers(count);
  } else if (aggregator === 'twa') {
    doubles(open.area);
    integers(lastTime);
    doubles(open.lastValue);
    integers(start, plus(start, durationMs), minus(lastTime, unsignedOf(open.areaMs)), lastTime, 1, count, 0);
  } else doubles(open.has(aggregator) ? open.result(aggregator) : 0);
  if (aggregator === 'first') integers(Number(count === 0));
}

/** The end of a bucket may need all 64 bits. A count that was restored from a double may be any double. */
function unsignedOf(value: Time): Time {
  return maxTime(isWide(value) ? value : narrow(BigInt(Math.min(Math.max(Math.trunc(value) || 0, 0), 2 ** 63))), 0);
}

/** `following` is the number of integers between this rule and the next string. Throws `DamagedError`. */
export function readRule(from: RdbReader, version: number, following: number, fit: Fit): Rule {
  const destination = stringPart(from);
  const isOld = version < SINCE.ALIGNMENT;
  const grid = { durationMs: fit(exactUnsignedPart(from)), alignment: isOld ? 0 : exactUnsignedPart(from) };
  const aggregator = AGGREGATORS[unsignedPart(from) - 1];
  check(aggregator !== undefined && grid.durationMs > 0 && grid.alignment <= MAX_TIME);
  const start = exactUnsignedPart(from);
  check(start > MAX_TIME || start === fit(start));
  // An integer before the state says whether the bucket has a sample.
  const hasSamples = from.bytes[from.at] === modulePart.DOUBLE || unsignedPart(from) !== 0;
  const state = isOld ? readOldState(from, version, aggregator) : readState(from, following);
  const open = new Bucket(start > MAX_TIME ? UNSTARTED : bucketStart(grid, start));
  if (start <= MAX_TIME && hasSamples && state !== undefined) Object.assign(open, fieldsOf(aggregator, state));
  return { destination, aggregator, ...grid, open };
}

/** Returns undefined if the state says that its bucket is empty. */
function readOldState(from: RdbReader, version: number, aggregator: Aggregator): number[] | undefined {
  check(AGGREGATORS.indexOf(aggregator) < AGGREGATORS.indexOf('twa'));
  const first = doublePart(from);
  if (isOfSquares(aggregator)) return [first, doublePart(from), unsignedPart(from)];
  if (aggregator === 'avg') return [first, doublePart(from), version < SINCE.OVERFLOW ? 0 : unsignedPart(from)];
  if (!isOfExtremes(aggregator)) return [first, version < SINCE.DUPLICATE_POLICY ? 0 : unsignedPart(from)];
  const extremes = [first, doublePart(from)];
  return stringPart(from)[0] === 0 ? extremes : undefined;
}

/** Later versions differ in the flags that end a state, so its length is found from what follows it. */
function readState(from: RdbReader, following: number): Time[] {
  const numbers: Time[] = [];
  const ends: number[] = [];
  while (from.bytes[from.at] !== modulePart.STRING) {
    numbers.push(from.bytes[from.at] === modulePart.DOUBLE ? doublePart(from) : exactUnsignedPart(from));
    check(ends.push(from.at) <= MAX_NUMBERS);
  }
  const end = ends.at(-1 - following);
  check(end !== undefined);
  from.at = end;
  return numbers.slice(0, numbers.length - following);
}

function fieldsOf(aggregator: Aggregator, state: readonly Time[]): Partial<Bucket> {
  const [a = 0, b = 0, c = 0] = state.map(Number);
  if (isOfExtremes(aggregator)) return { count: 1, max: a, min: b };
  if (isOfSquares(aggregator)) return { count: c, sum: a, squares: b };
  if (aggregator === 'avg') return { count: b, sum: c === 0 ? a : Infinity, shrunkSum: a * SHRINK * (c === 0 ? 1 : b) };
  if (aggregator === 'twa') return weightedFieldsOf(state);
  if (aggregator === 'countnan') return { nans: a };
  if (aggregator === 'count' || aggregator === 'countall') return { count: a };
  return aggregator === 'first' && b !== 0 ? {} : { count: 1, sum: a, firstValue: a, lastValue: a };
}

function weightedFieldsOf(state: readonly Time[]): Partial<Bucket> {
  const [area = 0, lastTime = 0, lastValue = 0, , , since = 0, , , count = 0] = state;
  if (count === 0) return {};
  // A damaged state may have doubles in place of the times.
  check([lastTime, since].every((time) => isWide(time) || Number.isSafeInteger(time)));
  check(lastTime >= 0 && lastTime <= MAX_TIME);
  return {
    count: Number(count),
    area: Number(area),
    areaMs: elapsed(since, lastTime),
    lastTime,
    lastValue: Number(lastValue),
  };
}

function isOfExtremes(aggregator: Aggregator): boolean {
  return aggregator === 'min' || aggregator === 'max' || aggregator === 'range';
}

function isOfSquares(aggregator: Aggregator): boolean {
  return aggregator.startsWith('std') || aggregator.startsWith('var');
}
