/** Answers a range query on one series: filters its samples, and aggregates them. */

import { budget, Pacer } from '../../util/budget.ts';
import type { Sliced } from '../sliced.ts';
import { seriesError } from './arguments.ts';
import { Bucket, bucketStart, interpolate } from './bucket.ts';
import type { Aggregation, RangeQuery } from './range-options.ts';
import { type Sample, Samples, type Visit } from './samples.ts';
import type { Series } from './series.ts';
import { clampTime, elapsed, maxTime, minTime, plus, type Time } from './time.ts';

/** The work of putting a value into a reply. */
export const VALUE_COST = 400;

/** Two samples may be any number of empty buckets apart, so the size of a series does not limit them. */
const MAX_EMPTY_VALUES = 1_000_000;

/** Takes a timestamp with its value, or with the result of each aggregator. */
export type Report = (time: Time, values: readonly number[]) => void;

export class RangeRead {
  private readonly series: Series;
  private readonly query: RangeQuery;
  private readonly latest = new Samples();
  private readonly report: Report;
  private left: number;

  /** `latest` is a sample that follows the stored ones. */
  constructor(series: Series, query: RangeQuery, latest: Sample | undefined, report: Report) {
    this.series = series;
    this.query = query;
    if (latest !== undefined) this.latest.push(latest.time, latest.value);
    this.report = report;
    this.left = query.count;
  }

  *run(): Sliced<void> {
    const { aggregation, from, to } = this.query;
    if (from > to) return;
    if (aggregation === undefined) yield* this.scan((time, value) => this.emit(time, [value]));
    else yield* this.reportBuckets(aggregation, yield* this.buckets(aggregation));
  }

  private emit(time: Time, values: readonly number[]): boolean {
    budget.step(values.length);
    budget.spend(values.length * VALUE_COST);
    this.report(time, values);
    return --this.left > 0;
  }

  private readonly accepts = (time: Time, value: number): boolean => {
    const { times, values } = this.query;
    return times?.has(time) !== false && (values === undefined || (value >= values.min && value <= values.max));
  };

  private *scan(visit: Visit): Sliced<void> {
    const { series, query, latest } = this;
    const { reverse } = query;
    let wantsMore = true;
    const filtered: Visit = (time, value) => !this.accepts(time, value) || (wantsMore = visit(time, value) !== false);
    if (reverse) latest.each(query, filtered);
    if (wantsMore) yield* series.scan(series.retained(query), filtered);
    if (wantsMore && !reverse) latest.each(query, filtered);
  }

  /** Returns the buckets with samples, in the query's order. After COUNT of them it reads one more sample, for `twa`. */
  private *buckets(aggregation: Aggregation): Sliced<Bucket[]> {
    const { durationMs, aggregators } = aggregation;
    const buckets: Bucket[] = [];
    let bucket = new Bucket(-Infinity);
    let end = bucket.start;
    let complete = 0;
    yield* this.scan((time, value) => {
      if (time < bucket.start || time >= end) {
        if (aggregators.some((each) => bucket.has(each))) complete++;
        buckets.push((bucket = new Bucket(bucketStart(aggregation, time))));
        end = plus(bucket.start, durationMs);
        budget.step();
        budget.spend(VALUE_COST);
      }
      bucket.add(time, value);
      return complete < this.left || bucket.count === 0;
    });
    return buckets;
  }

  private *reportBuckets(aggregation: Aggregation, buckets: readonly Bucket[]): Sliced<void> {
    const { aggregators, reportsEmpty, offsetMs } = aggregation;
    const { from, to, reverse } = this.query;
    const looksOutside = reportsEmpty || aggregators.includes('twa') || aggregators.length > 1;
    const before = looksOutside ? yield* this.series.neighbour(from, 'before', this.accepts) : undefined;
    const after = looksOutside ? yield* this.series.neighbour(to, 'after', this.accepts) : undefined;
    const valued = buckets.filter(({ count }) => count > 0);
    const pacer = new Pacer();
    let passed = 0;
    for (const bucket of reportsEmpty ? this.withEmpty(aggregation, buckets, before, after) : buckets) {
      const behind = passed === 0 ? undefined : valued[passed - 1];
      if (bucket.count > 0) passed++;
      if (!reportsEmpty && !aggregators.some((each) => bucket.has(each))) continue;
      const earlier = (reverse ? valued[passed] : behind)?.last ?? before;
      const later = (reverse ? behind : valued[passed])?.first ?? after;
      const time = clampTime(plus(maxTime(0, bucket.start), offsetMs));
      if (!this.emit(time, this.results(aggregation, bucket, earlier, later))) return;
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
  }

  /** Fills the gaps between the buckets, and those at an end of the span beyond which the series goes on. */
  private *withEmpty(
    aggregation: Aggregation,
    buckets: readonly Bucket[],
    before?: Sample,
    after?: Sample,
  ): Generator<Bucket> {
    const { from, to, reverse } = this.query;
    const lowest = before && bucketStart(aggregation, from);
    const highest = after && bucketStart(aggregation, to);
    const first = (reverse ? highest : lowest) ?? buckets[0]?.start;
    const last = (reverse ? lowest : highest) ?? buckets.at(-1)?.start;
    if (first === undefined || last === undefined) return;
    const step = reverse ? -aggregation.durationMs : aggregation.durationMs;
    const count = Math.min(Math.round(elapsed(first, last) / Number(step)) + 1, this.left);
    if ((count - buckets.length) * aggregation.aggregators.length > MAX_EMPTY_VALUES)
      throw seriesError(`EMPTY may add at most ${MAX_EMPTY_VALUES} values; use COUNT or longer buckets`);
    for (let i = 0, next = 0, start = first; i < count; i++, start = plus(start, step))
      yield buckets[next]?.start === start ? (buckets[next++] as Bucket) : new Bucket(start);
  }

  private results(
    { aggregators, durationMs }: Aggregation,
    bucket: Bucket,
    earlier?: Sample,
    later?: Sample,
  ): number[] {
    const start = maxTime(bucket.start, this.query.from);
    const end = minTime(plus(bucket.start, durationMs), this.query.to);
    bucket.extend(start, earlier);
    bucket.extend(end, later);
    return aggregators.map((aggregator) => {
      if (bucket.count > 0 || earlier === undefined) return bucket.result(aggregator);
      if (aggregator === 'twa' && later !== undefined)
        return (interpolate(earlier, later, start) + interpolate(earlier, later, end)) / 2;
      return aggregator === 'last' ? earlier.value : bucket.result(aggregator);
    });
  }
}
