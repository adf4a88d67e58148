/** The least of many numbers. */

import { Heap } from './heap.ts';

/** A subtraction would give NaN for two infinities. */
export function ascending(a: number, b: number): number {
  return a < b ? -1 : a > b ? 1 : 0;
}

/** Of several least values it returns the first. Requires: there is one. */
export function placeOfLeast(values: Float32Array): number {
  let least = 0;
  for (let i = 1; i < values.length; i++) if ((values[i] as number) < (values[least] as number)) least = i;
  return least;
}

/** Keeps the least `count` of the numbers that it is given. */
export class Least {
  private readonly count: number;
  private readonly kept = new Heap<number>((a, b) => ascending(b, a));

  constructor(count: number) {
    this.count = count;
  }

  /** Infinite until it has enough. */
  get greatest(): number {
    return this.kept.size < this.count ? Infinity : (this.kept.top as number);
  }

  /** Returns whether it keeps the number. */
  add(value: number): boolean {
    if (this.kept.size < this.count) this.kept.push(value);
    else if (value < this.greatest) this.kept.replaceTop(value);
    else return false;
    return true;
  }
}
