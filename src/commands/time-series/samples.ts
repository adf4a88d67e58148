/** Samples in memory. */

import { narrow } from '../../util/integer-text.ts';
import { isWide, plus, type Time } from './time.ts';

export interface Sample {
  readonly time: Time;
  readonly value: number;
}

/** Returns false to stop. */
export type Visit = (time: Time, value: number) => boolean | void;

/** Both ends are inclusive. */
export interface Span {
  readonly from: Time;
  readonly to: Time;
  readonly reverse?: boolean;
}

/** Samples in ascending order of their timestamps. */
export class Samples {
  readonly times: Time[];
  readonly values: number[];

  constructor(times: Time[] = [], values: number[] = []) {
    this.times = times;
    this.values = values;
  }

  get length(): number {
    return this.times.length;
  }

  push(time: Time, value: number): void {
    this.times.push(time);
    this.values.push(value);
  }

  /** Returns the position of the first sample at or after this time. */
  seek(time: Time): number {
    let low = 0;
    for (let high = this.length; low < high;) {
      const middle = (low + high) >> 1;
      if ((this.times[middle] as Time) < time) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Adds a sample, or merges its value into the one with the same timestamp. */
  put(time: Time, value: number, merge: (old: number, added: number) => number): void {
    const at = this.seek(time);
    if (this.times[at] === time) this.values[at] = merge(this.values[at] as number, value);
    else {
      this.times.splice(at, 0, time);
      this.values.splice(at, 0, value);
    }
  }

  /** Removes the samples at the positions [start, end), and returns them. */
  take(start: number, end = this.length): Samples {
    return new Samples(this.times.splice(start, end - start), this.values.splice(start, end - start));
  }

  remove({ from, to }: Span): void {
    this.take(this.seek(from), this.seek(plus(to, 1)));
  }

  /** Returns false if `visit` has. */
  each({ from, to, reverse = false }: Span, visit: Visit): boolean {
    const start = this.seek(from);
    const end = this.seek(plus(to, 1));
    for (let i = start; i < end; i++) {
      const at = reverse ? start + end - 1 - i : i;
      if (visit(this.times[at] as Time, this.values[at] as number) === false) return false;
    }
    return true;
  }
}

export const ALL_TIME: Span = { from: 0, to: Infinity };

/** Sorts timestamps, and keeps the first `count`. */
export function firstTimes(times: Iterable<Time>, order: { reverse: boolean; count: number }): Time[] {
  const all = [...times];
  // Typed arrays are sorted much faster than by a comparison function.
  const sorted = all.some(isWide)
    ? Array.from(BigInt64Array.from(all, BigInt).sort(), narrow)
    : Array.from(new Float64Array(all as number[]).sort());
  return (order.reverse ? sorted.reverse() : sorted).slice(0, order.count);
}
