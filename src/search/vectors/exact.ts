/**
 * Compares two vectors in double precision. Requires: they have the same length, and the elements of `query` never
 * change, since it is copied only if it is not that of the previous call.
 *
 * Replicas of different releases must get the same bits, so the order of the additions is fixed: element i goes to sum
 * i mod 4, except that those of an incomplete last group all go to the first sum.
 */

import { assert } from '../../util/assert.ts';
import { kernels, MAX_ELEMENTS, memoryArea } from './kernels.ts';

export type Floats = Float32Array | Float64Array;

let loadedQuery: Floats | undefined;
let squaredQueryLength = 0;

export function squaredDistance(query: Floats, other: Floats): number {
  return kernels().squaredDistance(memoryArea.QUERY, memoryArea.FIRST, loadBoth(query, other));
}

export function innerProduct(query: Floats, other: Floats): number {
  return kernels().innerProduct(memoryArea.QUERY, memoryArea.FIRST, loadBoth(query, other));
}

/** A zero vector counts as orthogonal to all others. */
export function cosine(query: Floats, other: Floats): number {
  const product = innerProduct(query, other);
  return product === 0 ? 0 : product / Math.sqrt(squaredQueryLength * (kernels().doubles[0] as number));
}

export function squaredLength(vector: Floats): number {
  return kernels().innerProduct(memoryArea.FIRST, memoryArea.FIRST, load(vector, memoryArea.FIRST));
}

function loadBoth(query: Floats, other: Floats): number {
  if (query !== loadedQuery) {
    squaredQueryLength = kernels().innerProduct(memoryArea.QUERY, memoryArea.QUERY, load(query, memoryArea.QUERY));
    loadedQuery = query;
  }
  return load(other, memoryArea.FIRST);
}

/** Copies a vector as groups of four doubles, and returns their number. Each element that is left over gets its own. */
function load(vector: Floats, address: number): number {
  const { doubles, floats, widen } = kernels();
  const { length } = vector;
  assert(length > 0 && length <= MAX_ELEMENTS, 'a vector must fit the memory of the kernels');
  if (vector instanceof Float64Array) doubles.set(vector, address >> 3);
  else {
    floats.set(vector, memoryArea.SECOND >> 2);
    widen(memoryArea.SECOND, address, length);
  }
  let groups = length >> 2;
  for (let i = 4 * groups; i < length; i++) {
    const at = (address >> 3) + 4 * groups++;
    doubles[at] = vector[i] as number;
    doubles[at + 1] = doubles[at + 2] = doubles[at + 3] = 0;
  }
  return groups;
}
