/**
 * A *point* is a vector as partitions and codes see it: in single precision, of length 1 for COSINE, padded with zeros,
 * and rotated. The rotation keeps all distances, and spreads any vector evenly over the elements, so that each sign says
 * equally much. Stored codes depend on it, so it must never change.
 */

import { budget } from '../../util/budget.ts';
import { type Floats, squaredLength } from './exact.ts';
import { kernels, memoryArea } from './kernels.ts';

export type Metric = 'L2' | 'IP' | 'COSINE';

/** Beyond these squared lengths, single precision may overflow or lose digits. */
const MIN_SQUARED_LENGTH = 1e-20;
const MAX_SQUARED_LENGTH = 1e30;

/** The number of elements of a point. */
export function widthOf(dimensions: number): number {
  return 64 * Math.ceil(dimensions / 64);
}

/** Fills in the point. Returns false if the vector has none: its length is extreme or NaN, or COSINE finds no direction. */
export function toPoint(metric: Metric, vector: Floats, point: Float32Array): boolean {
  const { floats, mix } = kernels();
  const { length, byteLength } = point;
  budget.spend(500 + 10 * length);
  const squared = squaredLength(vector);
  const isUsual = squared >= MIN_SQUARED_LENGTH && squared <= MAX_SQUARED_LENGTH;
  if (!isUsual && (squared !== 0 || metric === 'COSINE')) return false;
  const scale = metric === 'COSINE' ? 1 / Math.sqrt(squared) : 1;
  const first = memoryArea.FIRST >> 2;
  for (let i = 0; i < vector.length; i++) floats[first + i] = scale * (vector[i] as number);
  floats.fill(0, first + vector.length, first + length);
  // After log2(length) passes every element has reached every other. Twice as many make the result look random.
  for (let reach = 1, seed = 1; reach < length; reach *= 2) {
    mix(memoryArea.FIRST, memoryArea.SECOND, byteLength, seed++);
    mix(memoryArea.SECOND, memoryArea.FIRST, byteLength, seed++);
  }
  point.set(floats.subarray(first, first + length));
  return true;
}
