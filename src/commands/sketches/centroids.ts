/** The mathematics of a merging t-digest (Dunning and Ertl, 2019), with the scale function and rounding of RedisBloom. */

import { sum } from '../../util/arrays.ts';
import { budget } from '../../util/budget.ts';

export interface Centroid {
  mean: number;
  weight: number;
}

/** The work of sorting and merging one centroid. */
export const CENTROID_COST = 400;

/** Sorts the centroids and merges neighbours, in place. A centroid near the quantile q may weigh in proportion to q(1 − q). */
export function mergeCentroids(centroids: Centroid[], compression: number): Centroid[] {
  budget.spend(centroids.length * CENTROID_COST);
  const total = sum(centroids.map(({ weight }) => weight));
  const scale = compression / (2 * Math.PI * total * Math.log(total));
  const limitAt = (rank: number): number => (rank / total) * (1 - rank / total);
  const merged: Centroid[] = [];
  let below = 0;
  for (const next of centroids.sort((a, b) => a.mean - b.mean)) {
    const last = merged.at(-1);
    if (last !== undefined) {
      const weight = last.weight + next.weight;
      if (weight * scale <= Math.min(limitAt(below), limitAt(below + weight))) {
        const mean = last.mean + ((next.mean - last.mean) * next.weight) / weight;
        last.mean = Number.isFinite(mean) ? mean : between(last.mean, next.mean, next.weight / weight);
        last.weight = weight;
        continue;
      }
      below += last.weight;
    }
    merged.push(next);
  }
  return merged;
}

/** An interpolation that cannot overflow. */
function between(left: number, right: number, share: number): number {
  return Math.max(left, Math.min(left * (1 - share) + right * share, right));
}

/** A value, and the ranks at which the distribution has exactly that value. */
interface Knot extends Readonly<Centroid> {
  /** The weight of all earlier knots. */
  readonly below: number;
  readonly from: number;
  readonly to: number;
}

/**
 * The estimated distribution, which is linear between knots. A single observation holds one whole rank, and a heavier
 * centroid only the middle of its ranks. Without observations, every estimate is NaN.
 */
export class Distribution {
  readonly total: number;
  readonly min: number;
  readonly max: number;
  private readonly knots: Knot[] = [];

  /** Requires: the centroids are sorted. */
  constructor(centroids: readonly Centroid[], min: number, max: number) {
    let below = 0;
    for (const { mean, weight } of centroids) {
      const [from, to] = weight === 1 ? [below, below + 1] : [below + weight / 2, below + weight / 2];
      this.knots.push({ mean, weight, below, from, to });
      below += weight;
    }
    this.total = below;
    this.min = below === 0 ? Number.NaN : min;
    this.max = below === 0 ? Number.NaN : max;
  }

  quantile(fraction: number): number {
    const rank = fraction * this.total;
    const index = this.firstWhere(({ from }) => from > rank);
    const [left, right] = [this.knots[index - 1], this.knots[index]];
    if (left === undefined || rank < 1) return this.min;
    if (right === undefined) return this.max;
    if (rank <= left.to) return left.mean;
    const [passed, ahead] = [rank - left.to, right.from - rank];
    const value = (left.mean * ahead + right.mean * passed) / (passed + ahead);
    return value >= left.mean && value <= right.mean
      ? value
      : between(left.mean, right.mean, passed / (passed + ahead));
  }

  /** The share of the observations below the value, plus half of those equal to it. */
  cdf(value: number): number {
    const { knots, total } = this;
    if (total === 0) return Number.NaN;
    const first = this.firstWhere(({ mean }) => mean >= value);
    const [left, right] = [knots[first - 1], knots[first]];
    if (right === undefined) return 1;
    if (right.mean === value) {
      if (first === knots.length - 1) return 1 - right.weight / 2 / total;
      const end = knots[this.firstWhere(({ mean }) => mean > value)]?.below ?? total;
      return (right.below + end) / 2 / total;
    }
    if (left === undefined) return 0;
    const passed = ((right.from - left.to) * (value - left.mean)) / (right.mean - left.mean);
    // The distance between two means can overflow.
    return (left.to + (Number.isFinite(passed) ? passed : 0)) / total;
  }

  trimmedMean(lowCut: number, highCut: number): number {
    const [first, end] = [Math.floor(this.total * lowCut), Math.ceil(this.total * highCut)];
    let weighted = 0;
    for (const { mean, weight, below } of this.knots)
      weighted += mean * Math.max(0, Math.min(below + weight, end) - Math.max(below, first));
    return weighted / (end - first);
  }

  private firstWhere(holds: (knot: Knot) => boolean): number {
    let [start, end] = [0, this.knots.length];
    while (start < end) {
      const middle = (start + end) >> 1;
      if (holds(this.knots[middle] as Knot)) end = middle;
      else start = middle + 1;
    }
    return start;
  }
}
