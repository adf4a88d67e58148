/** Vectors: their binary form in hashes and parameters, and their distances. */

import { unreachable } from '../../util/assert.ts';
import type { Attribute, VectorAttribute, VectorElement } from './definition.ts';
import type { Vector, VectorQuery } from './query.ts';
import { budget } from '../../util/budget.ts';
import { cosine, innerProduct, squaredDistance } from '../vectors/exact.ts';

const ELEMENT_BYTES: Readonly<Record<VectorElement, number>> = {
  FLOAT64: 8,
  FLOAT32: 4,
  FLOAT16: 2,
  BFLOAT16: 2,
  INT8: 1,
  UINT8: 1,
};

export function vectorBytes({ element, dimensions }: VectorAttribute): number {
  return ELEMENT_BYTES[element] * dimensions;
}

/** Copies little-endian elements. Requires: `bytes` has the length `vectorBytes(attribute)`. */
export function decodeVector({ element }: VectorAttribute, bytes: Uint8Array): Vector {
  // The copy is aligned, and every supported platform is little-endian.
  const { buffer } = new Uint8Array(bytes);
  switch (element) {
    case 'FLOAT64':
      return new Float64Array(buffer);
    case 'FLOAT32':
      return new Float32Array(buffer);
    case 'FLOAT16':
      return Float32Array.from(new Uint16Array(buffer), halfToNumber);
    case 'BFLOAT16':
      return new Float32Array(Uint32Array.from(new Uint16Array(buffer), (bits) => bits << 16).buffer);
    case 'INT8':
      return new Float32Array(new Int8Array(buffer));
    case 'UINT8':
      return new Float32Array(bytes);
    default:
      return unreachable(element);
  }
}

/** IEEE 754 binary16: a sign, 5 bits of exponent and 10 of fraction. */
function halfToNumber(bits: number): number {
  const sign = bits >> 15 === 0 ? 1 : -1;
  const exponent = (bits >> 10) & 0x1f;
  const fraction = (bits & 0x3ff) / 1024;
  if (exponent === 0x1f) return fraction === 0 ? sign * Infinity : NaN;
  return exponent === 0 ? sign * fraction * 2 ** -14 : sign * (1 + fraction) * 2 ** (exponent - 15);
}

export function vectorOf({ element }: VectorAttribute, numbers: readonly number[]): Vector {
  return element === 'FLOAT64' ? new Float64Array(numbers) : new Float32Array(numbers);
}

/**
 * As in Redis, L2 is the squared Euclidean distance, IP is 1 minus the inner product, and COSINE is 1 minus the cosine.
 * The result has the precision of the elements. A vector that contains NaN is infinitely far from all others.
 * Requires: the elements of `query` never change.
 */
export function distanceBetween({ metric, element }: VectorAttribute, query: Vector, other: Vector): number {
  budget.spend(100 + query.length);
  const round = element === 'FLOAT64' ? Number : Math.fround;
  const similarity = metric === 'IP' ? innerProduct : cosine;
  const distance = round(metric === 'L2' ? squaredDistance(query, other) : 1 - round(similarity(query, other)));
  return Number.isNaN(distance) ? Infinity : distance;
}

/** Whether KNN may miss some of the nearest vectors. */
export function isApproximate(attribute: Attribute | undefined): boolean {
  return attribute?.type === 'VECTOR' && attribute.algorithm !== 'FLAT';
}

/** Redis's default of both EF_RUNTIME and SEARCH_WINDOW_SIZE. */
const DEFAULT_EFFORT = 10;

/** How thorough an approximate search is. */
export function effortOf({ tuning }: VectorAttribute, { effort }: VectorQuery): number {
  return Math.max(1, effort || tuning['EF_RUNTIME'] || tuning['SEARCH_WINDOW_SIZE'] || DEFAULT_EFFORT);
}
