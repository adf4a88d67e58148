/** The centres of partitions, and k-means, which finds them. */

import { assert } from '../../util/assert.ts';
import { budget } from '../../util/budget.ts';
import { placeOfLeast } from '../../util/least.ts';
import { kernels, MAX_CENTROID_BYTES, memoryArea } from './kernels.ts';

/** Later iterations move few points. */
const ITERATIONS = 5;

let loadedCentroids: Float32Array | undefined;

export class Centroids {
  /** One point after another. They never change. */
  readonly elements: Float32Array;
  readonly width: number;
  readonly count: number;

  constructor(elements: Float32Array, width: number) {
    assert(
      elements.length > 0 && elements.byteLength <= MAX_CENTROID_BYTES,
      'centroids must fit the memory of the kernels',
    );
    this.elements = elements;
    this.width = width;
    this.count = elements.length / width;
  }

  at(number: number): Float32Array {
    return this.elements.subarray(number * this.width, (number + 1) * this.width);
  }

  /** Returns the squared distance to each centroid. The array is valid until the next call of a kernel. */
  distancesTo(point: Float32Array): Float32Array {
    const { floats, distances } = kernels();
    const { elements, count } = this;
    budget.spend(200 + (elements.length >> 2));
    if (loadedCentroids !== elements) floats.set((loadedCentroids = elements), memoryArea.CENTROIDS >> 2);
    floats.set(point, memoryArea.FIRST >> 2);
    distances(memoryArea.FIRST, memoryArea.CENTROIDS, point.byteLength, count, memoryArea.RESULTS);
    return floats.subarray(memoryArea.RESULTS >> 2, (memoryArea.RESULTS >> 2) + count);
  }

  /** Of several nearest centroids it returns the first. */
  nearestTo(point: Float32Array): number {
    return placeOfLeast(this.distancesTo(point));
  }
}

/** Lloyd's algorithm. Returns 1 to `count` centroids, and yields after each small step. Requires: there is a point. */
export function* kMeans(points: readonly Float32Array[], count: number): Generator<undefined, Centroids> {
  const { length: width } = points[0] as Float32Array;
  const seeds = Math.min(count, points.length);
  let groups = Array.from({ length: seeds }, (_, i) => [
    points[Math.floor((i * points.length) / seeds)] as Float32Array,
  ]);
  for (let iteration = 1; iteration <= ITERATIONS; iteration++) {
    const centroids = yield* meansOf(groups, width);
    groups = groups.map(() => []);
    for (const point of points) {
      groups[centroids.nearestTo(point)]?.push(point);
      yield;
    }
    if (iteration < ITERATIONS - 1) balance(groups, points.length / seeds);
    groups = groups.filter((group) => group.length > 0);
  }
  return yield* meansOf(groups, width);
}

/**
 * In many dimensions a centroid of few points attracts no others, while one of many attracts ever more. So each tiny
 * group is given up for half of a large one.
 */
function balance(groups: Float32Array[][], meanSize: number): void {
  groups.sort((a, b) => a.length - b.length);
  for (let small = 0, large = groups.length - 1; small < large; small++, large--) {
    const halved = groups[large] as Float32Array[];
    if ((groups[small] as Float32Array[]).length >= meanSize / 4) return;
    groups[small] = halved.splice(halved.length >> 1);
  }
}

function* meansOf(groups: readonly Float32Array[][], width: number): Generator<undefined, Centroids> {
  const elements = new Float32Array(groups.length * width);
  const mean = new Float64Array(width);
  for (const [number, group] of groups.entries()) {
    mean.fill(0);
    for (const point of group) {
      addScaled(mean, point, 1 / group.length);
      yield;
    }
    elements.set(mean, number * width);
  }
  return new Centroids(elements, width);
}

function addScaled(sum: Float64Array, point: Float32Array, scale: number): void {
  budget.spend(3 * sum.length);
  for (let i = 0; i < sum.length; i++) sum[i] = (sum[i] as number) + scale * (point[i] as number);
}
