/**
 * REDUCE multiplies a vector by the first rows of a Hadamard matrix, as in Redis 8.8, so a follower gets the vectors of
 * its source. That matrix need not be stored. A set that was restored with another one keeps it.
 */

import type { VectorShape } from './rdb-form.ts';
import { budget, Pacer } from '../../util/budget.ts';
import type { Sliced } from '../sliced.ts';
import { numbersIn } from './space.ts';

/** DUMP writes the whole matrix, which takes 64 MiB with this many entries. */
export const MAX_MATRIX_ENTRIES = 2 ** 24;

export function project(values: Float64Array, shape: VectorShape, matrix: Uint8Array | undefined): Float64Array {
  if (matrix === undefined) {
    const scale = scaleOf(shape);
    return hadamardTransform(values, shape.dimensions).map((sum) => Math.fround(sum * scale));
  }
  budget.spend(matrix.length / 2);
  const entries = numbersIn(matrix);
  const { length } = values;
  return new Float64Array(shape.dimensions).map((_, row) => {
    let sum = 0;
    for (let i = 0; i < length; i++) sum += (values[i] as number) * entries.getFloat32(4 * (row * length + i), true);
    return Math.fround(sum);
  });
}

/** Returns the first `count` values of the fast Walsh-Hadamard transform. */
function hadamardTransform(values: Float64Array, count: number): Float64Array {
  const sums = new Float64Array(2 ** Math.ceil(Math.log2(Math.max(values.length, count))));
  sums.set(values);
  for (let bit = 1; bit < sums.length; bit *= 2) {
    for (let i = 0; i < sums.length; i++) {
      if ((i & bit) !== 0) continue;
      const other = sums[i + bit] as number;
      sums[i + bit] = (sums[i] as number) - other;
      sums[i] = (sums[i] as number) + other;
    }
  }
  return sums.subarray(0, count);
}

/** Returns the usual matrix as an RDB file has it. It is empty for a set without REDUCE. */
export function* hadamardMatrix(shape: VectorShape): Sliced<Uint8Array> {
  const { dimensions, inputDimensions } = shape;
  const matrix = new Uint8Array(4 * dimensions * inputDimensions);
  const entries = numbersIn(matrix);
  const scale = scaleOf(shape);
  const pacer = new Pacer();
  for (let row = 0; row < dimensions; row++) {
    for (let i = 0; i < inputDimensions; i++) {
      let entry = scale;
      for (let bits = row & i; bits !== 0; bits &= bits - 1) entry = -entry;
      entries.setFloat32(4 * (row * inputDimensions + i), entry, true);
    }
    budget.spend(10 * inputDimensions);
    if (pacer.isDue) yield* pacer.rest(undefined);
  }
  return matrix;
}

function scaleOf({ inputDimensions }: VectorShape): number {
  return Math.fround(1 / Math.fround(Math.sqrt(inputDimensions)));
}
