/** Samples in memory. */

export const MAX_TIME = Number.MAX_SAFE_INTEGER;

export interface Sample {
  readonly time: number;
  readonly value: number;
}

/** Returns false to stop. */
export type Visit = (time: number, value: number) => boolean | void;

/** Both ends are inclusive. */
export interface Span {
  readonly from: number;
  readonly to: number;
  readonly reverse?: boolean;
}

/** Samples in ascending order of their timestamps. */
export class Samples {
  readonly times: number[];
  readonly values: number[];

  constructor(times: number[] = [], values: number[] = []) {
    this.times = times;
    this.values = values;
  }

  get length(): number {
    return this.times.length;
  }

  push(time: number, value: number): void {
    this.times.push(time);
    this.values.push(value);
  }

  /** Returns the position of the first sample at or after this time. */
  seek(time: number): number {
    let low = 0;
    for (let high = this.length; low < high;) {
      const middle = (low + high) >> 1;
      if ((this.times[middle] as number) < time) low = middle + 1;
      else high = middle;
    }
    return low;
  }

  /** Adds a sample, or merges its value into the one with the same timestamp. */
  put(time: number, value: number, merge: (old: number, added: number) => number): void {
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
    this.take(this.seek(from), this.seek(to + 1));
  }

  /** Returns false if `visit` has. */
  each({ from, to, reverse = false }: Span, visit: Visit): boolean {
    const start = this.seek(from);
    const end = this.seek(to + 1);
    for (let i = start; i < end; i++) {
      const at = reverse ? start + end - 1 - i : i;
      if (visit(this.times[at] as number, this.values[at] as number) === false) return false;
    }
    return true;
  }
}

export const ALL_TIME: Span = { from: 0, to: MAX_TIME };

/** Sorts timestamps, and keeps the first `count`. */
export function firstTimes(times: Iterable<number>, order: { reverse: boolean; count: number }): Float64Array {
  const sorted = Float64Array.from(times).sort();
  return (order.reverse ? sorted.reverse() : sorted).subarray(0, order.count);
}
