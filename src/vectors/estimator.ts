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

import { budget } from '../util/budget.ts';
import type { Centroids } from './centroids.ts';
import { CODE_HEADER_BYTES, codeBytesOf, ID_BYTES } from './codes.ts';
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
const SPARSE = 8;

export interface EstimatorOptions {
  readonly metric: Metric;
  readonly point: Float32Array;
  /** A bound is this many standard deviations below the estimate. */
  readonly deviations: number;
  /** A bitset of the ids that are wanted, or undefined if all are. */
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

  /** Returns the numbers of the partitions, the most promising one first. */
  order(centroids: Centroids, radii: Float32Array): number[] {
    const { metric, point } = this.options;
    const reach = (BEST_DEVIATIONS * this.length) / Math.sqrt(point.length);
    const ranks =
      metric === 'IP'
        ? radii.map((radius, i) => -innerProduct(point, centroids.at(i)) - reach * radius)
        : centroids.distancesTo(point);
    budget.spend(centroids.count * (200 + (metric === 'IP' ? point.length : 0)));
    return [...ranks.keys()].sort((a, b) => (ranks[a] as number) - (ranks[b] as number));
  }

  /** Adds the wanted points whose bounds are at most `limit` to `found`. Returns how many are wanted. */
  scan(list: Uint8Array, centroid: Float32Array, limit: number, found: { push(point: Bounded): unknown }): number {
    const { integers, floats, hamming } = kernels();
    const width = centroid.length;
    const { constant, perOffset, perFactor, perMismatch } = this.prepare(centroid);
    const codeBytes = codeBytesOf(width);
    const size = list.length / (ID_BYTES + codeBytes);
    const count = this.load(list, size, codeBytes);
    budget.spend(4 * (width + size) + count * (8 + (width >> 5)));
    if (count > 0) hamming(memoryArea.THIRD, width / 64, memoryArea.SECOND, count, memoryArea.RESULTS);
    const [addresses, mismatches] = [memoryArea.SECOND >> 2, memoryArea.RESULTS >> 2];
    for (let i = 0; i < count; i++) {
      const code = ((integers[addresses + i] as number) - CODE_HEADER_BYTES) >> 2;
      const bound =
        constant +
        perOffset * (floats[code] as number) +
        (floats[code + 1] as number) * (perFactor + perMismatch * (integers[mismatches + i] as number));
      if (bound > limit) continue;
      budget.spend(100);
      found.push({ id: integers[(memoryArea.FIRST >> 2) + i] as number, bound });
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

  /** Leaves the wanted ids and their codes in the first area, and the addresses of their bits in the second. */
  private load(list: Uint8Array, size: number, codeBytes: number): number {
    const { bytes, integers } = kernels();
    const { wanted } = this.options;
    const start = memoryArea.FIRST;
    const [ids, addresses] = [start >> 2, memoryArea.SECOND >> 2];
    const idBytes = size * ID_BYTES;
    bytes.set(new Uint8Array(list.buffer, list.byteOffset, idBytes), start);
    let count = 0;
    for (let i = 0, bits = start + idBytes + CODE_HEADER_BYTES; i < size; i++, bits += codeBytes) {
      const id = integers[ids + i] as number;
      integers[ids + count] = id;
      integers[addresses + count] = bits;
      count += wanted === undefined ? 1 : ((wanted[id >>> 5] as number) >>> id) & 1;
    }
    if (count * SPARSE >= size) {
      bytes.set(new Uint8Array(list.buffer, list.byteOffset + idBytes, size * codeBytes), start + idBytes);
      return count;
    }
    const source = new DataView(list.buffer, list.byteOffset, list.length);
    for (let i = 0; i < count; i++) {
      const code = (integers[addresses + i] as number) - CODE_HEADER_BYTES;
      for (let at = code; at < code + codeBytes; at += 4) integers[at >> 2] = source.getInt32(at - start, true);
    }
    return count;
  }
}
