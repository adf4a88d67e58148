/** Summarizes the samples of a time bucket, so that every aggregator can be answered. */

import type { Aggregator } from './directives.ts';
import type { Sample } from './samples.ts';
import { elapsed, minus, modulo, type Time } from './time.ts';

export interface Grid {
  readonly durationMs: Time;
  /** Some bucket starts at this time. */
  readonly alignment: Time;
}

/** The first bucket may start before 0. */
export function bucketStart({ durationMs, alignment }: Grid, time: Time): Time {
  return minus(time, modulo(minus(time, alignment), durationMs));
}

export function interpolate(a: Sample, b: Sample, time: Time): number {
  return a.value + (elapsed(a.time, time) * (b.value - a.value)) / elapsed(a.time, b.time);
}

/** A power of two scales without rounding. */
export const SHRINK = 2 ** -64;

export class Bucket {
  start: Time;
  /** All other fields leave out the samples that are NaN. */
  nans = 0;
  count = 0;
  sum = 0;
  /** The sum times SHRINK, which gives the average if the sum overflows. */
  shrunkSum = 0;
  squares = 0;
  min = Infinity;
  max = -Infinity;
  firstTime: Time = 0;
  firstValue = 0;
  lastTime: Time = 0;
  lastValue = 0;
  /** The integral of the line through the samples, and the time that it covers. */
  area = 0;
  areaMs = 0;

  constructor(start: Time) {
    this.start = start;
  }

  get first(): Sample {
    return { time: this.firstTime, value: this.firstValue };
  }

  get last(): Sample {
    return { time: this.lastTime, value: this.lastValue };
  }

  /** Requires: the sample is not between earlier ones. */
  add(time: Time, value: number): void {
    if (Number.isNaN(value)) {
      this.nans++;
      return;
    }
    if (this.count++ === 0) {
      this.firstTime = this.lastTime = time;
      this.firstValue = this.lastValue = value;
    } else if (time > this.lastTime) {
      this.cover(elapsed(this.lastTime, time), this.lastValue + value);
      this.lastTime = time;
      this.lastValue = value;
    } else {
      this.cover(elapsed(time, this.firstTime), this.firstValue + value);
      this.firstTime = time;
      this.firstValue = value;
    }
    this.sum += value;
    this.shrunkSum += value * SHRINK;
    this.squares += value * value;
    if (value < this.min) this.min = value;
    if (value > this.max) this.max = value;
  }

  /** Extends the integral to an edge of the bucket, along the line to the nearest sample beyond that edge. */
  extend(edge: Time, beyond: Sample | undefined): void {
    if (beyond === undefined || this.count === 0 || Number.isNaN(beyond.value)) return;
    const { first, last } = this;
    if (beyond.time < first.time) this.cover(elapsed(edge, first.time), interpolate(beyond, first, edge) + first.value);
    else this.cover(elapsed(last.time, edge), interpolate(last, beyond, edge) + last.value);
  }

  private cover(ms: number, sumOfEnds: number): void {
    this.area += (sumOfEnds * ms) / 2;
    this.areaMs += ms;
  }

  /** Whether the bucket has a sample that the aggregator looks at. */
  has(aggregator: Aggregator): boolean {
    return (aggregator === 'countnan' || aggregator === 'countall' ? this.result(aggregator) : this.count) > 0;
  }

  result(aggregator: Aggregator): number {
    const isDefined = this.count > 0 || aggregator === 'sum' || aggregator.startsWith('count');
    return isDefined ? RESULTS[aggregator](this) : NaN;
  }
}

const RESULTS: Readonly<Record<Aggregator, (bucket: Bucket) => number>> = {
  min: ({ min }) => min,
  max: ({ max }) => max,
  sum: ({ sum }) => sum,
  avg: ({ sum, shrunkSum, count }) => (Number.isFinite(sum) ? sum / count : shrunkSum / count / SHRINK),
  count: ({ count }) => count,
  first: ({ firstValue }) => firstValue,
  last: ({ lastValue }) => lastValue,
  range: ({ min, max }) => max - min,
  'std.p': (bucket) => Math.sqrt(variance(bucket)),
  'std.s': (bucket) => Math.sqrt(sampleVariance(bucket)),
  'var.p': variance,
  'var.s': sampleVariance,
  twa: ({ area, areaMs, lastValue }) => (areaMs === 0 ? lastValue : area / areaMs),
  countnan: ({ nans }) => nans,
  countall: ({ count, nans }) => count + nans,
};

/** The square is left expanded, so that the result is rounded as in Redis. */
function variance({ sum, squares, count }: Bucket): number {
  return Math.max(0, (squares - (2 * sum * sum) / count + (sum / count) ** 2 * count) / count);
}

function sampleVariance(bucket: Bucket): number {
  return bucket.count === 1 ? 0 : (variance(bucket) * bucket.count) / (bucket.count - 1);
}
