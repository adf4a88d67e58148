/**
 * Estimates the distances between a query q and the points of a list, from their codes (codes.ts). The error grows with
 * the length of u, so u is only the part of q that the centroid does not explain:
 *
 * ```
 * L2         ⟨u, u⟩ + ⟨r, r⟩ - 2⟨r, u⟩           u = q - c
 * COSINE     half of that
 * IP         1 - ⟨q, c⟩ - w⟨c, r⟩ - ⟨r, u⟩       u = q - wc, where w = ⟨q, c⟩ / ⟨c, c⟩
 * ```
 */

import { budget } from '../../util/budget.ts';
import { loadBitset } from './bitsets.ts';
import type { Centroids } from './centroids.ts';
import { codeBytesOf, type Codes } from './codes.ts';
import { innerProduct, squaredLength } from './exact.ts';
import { kernels, memoryArea } from './kernels.ts';
import type { Metric } from './points.ts';

/** The standard deviation of an estimate of ⟨r, u⟩, divided by the factor and by the length of u. */
const DEVIATION = Math.sqrt(1 - 2 / Math.PI);

/** u is rounded to 16 levels. For normally distributed elements, they are best this many standard deviations apart. */
const LEVEL_STEP = 0.335;
const MIDDLE_LEVEL = 7.5;

/** The relative error of a point, from its rotation in single precision. */
const ROUNDING = 2e-6;

/** The best of a partition's few hundred inner products is about this many standard deviations above their mean. */
const BEST_DEVIATIONS = 3;

/** If fewer than one code in this many is wanted, they are copied one by one. */
const SPARSE = 16;

/** Where a scan keeps the places of the wanted codes. */
const PLACES = memoryArea.RESULTS;

export interface EstimatorOptions {
  readonly metric: Metric;
  readonly point: Float32Array;
  /** A bound is this many standard deviations below the estimate. */
  readonly deviations: number;
  /** A bitset of the ids that are wanted, or undefined if all are. It has a bit for every id. */
  readonly wanted: Int32Array | undefined;
}

export interface Bounded {
  readonly id: number;
  /** The distance is probably no less than this. */
  readonly bound: number;
}

export class Estimator {
  private readonly options: EstimatorOptions;
  private readonly length: number;

  constructor(options: EstimatorOptions) {
    this.options = options;
    this.length = Math.sqrt(squaredLength(options.point));
  }

  /** Returns a rank for each partition. The least is the most promising. They are valid until the next call of a kernel. */
  ranks(centroids: Centroids, radii: Float32Array): Float32Array {
    const { metric, point } = this.options;
    const reach = (BEST_DEVIATIONS * this.length) / Math.sqrt(point.length);
    const ranks =
      metric === 'IP'
        ? radii.map((radius, i) => -innerProduct(point, centroids.at(i)) - reach * radius)
        : centroids.distancesTo(point);
    budget.spend(centroids.count * (200 + (metric === 'IP' ? point.length : 0)));
    return ranks;
  }

  /** Adds the wanted points whose bounds are at most `limit` to `found`. Returns how many are wanted. */
  scan({ ids, codes }: Codes, centroid: Float32Array, limit: number, found: { push(point: Bounded): unknown }): number {
    const { doubles, estimate } = kernels();
    const width = centroid.length;
    const count = selectPlaces(ids, this.options.wanted);
    budget.spend(4 * (width + ids.length) + count * (8 + (width >> 5)));
    if (count === 0) return 0;
    const { constant, perOffset, perFactor, perMismatch } = this.prepare(centroid);
    loadCodes(codes, codeBytesOf(width) >> 2, count);
    const { FIRST, SECOND, THIRD } = memoryArea;
    const most = limit - constant;
    const end = estimate(THIRD, width / 64, FIRST, PLACES, count, SECOND, perOffset, perFactor, perMismatch, most);
    for (let at = SECOND >> 3; at < end >> 3; at += 2) {
      budget.spend(100);
      found.push({ id: ids[doubles[at] as number] as number, bound: constant + (doubles[at + 1] as number) });
    }
    return count;
  }

  /** Leaves the bit planes of u in the third area, and returns the coefficients of a bound. */
  private prepare(centroid: Float32Array): Record<'constant' | 'perOffset' | 'perFactor' | 'perMismatch', number> {
    const { floats, subtract, toPlanes } = kernels();
    const { metric, point, deviations } = this.options;
    const isProduct = metric === 'IP';
    const product = isProduct ? innerProduct(point, centroid) : 0;
    const weight = isProduct ? product && product / squaredLength(centroid) : 1;
    floats.set(point, memoryArea.FIRST >> 2);
    floats.set(centroid, memoryArea.SECOND >> 2);
    const length = Math.sqrt(subtract(memoryArea.FIRST, memoryArea.SECOND, point.byteLength, weight));
    const step = (LEVEL_STEP * length) / Math.sqrt(point.length);
    toPlanes(memoryArea.FIRST, point.byteLength, 1 / step, memoryArea.THIRD);
    // ⟨s, u⟩ is step × (MIDDLE_LEVEL × width - the weighted mismatches between s and the planes).
    const most = step * MIDDLE_LEVEL * point.length + deviations * DEVIATION * length;
    if (isProduct) {
      const constant = 1 - product - ROUNDING * (1 + Math.abs(product));
      return { constant, perOffset: -weight, perFactor: -most, perMismatch: step };
    }
    const blur = ROUNDING * (this.length + length);
    const squared = length * length - blur * (2 * length + blur);
    return metric === 'L2'
      ? { constant: squared, perOffset: 1, perFactor: -2 * most, perMismatch: 2 * step }
      : { constant: squared / 2 - ROUNDING, perOffset: 0.5, perFactor: -most, perMismatch: step };
  }
}

let everyPlace = new Int32Array(0);

/** Stores the places of the wanted ids, and returns their number. */
function selectPlaces(ids: Int32Array, wanted: Int32Array | undefined): number {
  const { integers, select } = kernels();
  if (wanted === undefined || ids.length === 0) {
    if (everyPlace.length < ids.length) everyPlace = ids.map((_, place) => place);
    integers.set(everyPlace, PLACES >> 2);
    return ids.length;
  }
  integers.set(ids, memoryArea.FIRST >> 2);
  return (select(memoryArea.FIRST, ids.length, loadBitset(wanted), PLACES) - PLACES) >> 2;
}

/** Copies at least the selected codes to their places in the first area. */
function loadCodes(codes: Int32Array, codeWords: number, count: number): void {
  const { integers } = kernels();
  const first = memoryArea.FIRST >> 2;
  if (count * codeWords * SPARSE >= codes.length) {
    integers.set(codes, first);
    return;
  }
  for (let i = 0; i < count; i++) {
    const start = (integers[(PLACES >> 2) + i] as number) * codeWords;
    for (let at = start; at < start + codeWords; at++) integers[first + at] = codes[at] as number;
  }
}
