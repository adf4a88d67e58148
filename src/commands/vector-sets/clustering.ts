/** Divides vectors into groups of similar ones by bisecting k-means. The same input always gives the same groups. */

import { pushAll } from '../../util/arrays.ts';
import { Pacer } from '../../util/budget.ts';
import type { Sliced } from '../sliced.ts';
import { lengthOf, type Space } from './space.ts';

export interface Point {
  /** It begins with a packed vector. */
  readonly vector: DataView;
}

/** The two means are trained on at most this many points, with at most this many values in all. */
const SAMPLE_POINTS = 256;
const SAMPLE_VALUES = 2 ** 19;

/** Each side gets about this share of the points at least, which bounds the depth of a tree. */
const MIN_SHARE = 1 / 5;

const GOLDEN_RATIO = (Math.sqrt(5) - 1) / 2;

export class Clustering {
  private readonly space: Space;
  private readonly iterations: number;
  private readonly pacer = new Pacer();
  private draws = 0;

  /** With fewer iterations the groups are less tight, and differ more from one call to the next. */
  constructor(space: Space, iterations = 3) {
    this.space = space;
    this.iterations = iterations;
  }

  /** Returns groups of at most `size` points. Similar groups tend to be adjacent. */
  *groups<P extends Point>(points: readonly P[], size: number): Sliced<(readonly P[])[]> {
    const groups: (readonly P[])[] = [];
    const waiting = [points];
    for (let group = waiting.pop(); group !== undefined; group = waiting.pop()) {
      if (group.length <= size) groups.push(group);
      else pushAll(waiting, yield* this.bisect(group));
    }
    return groups;
  }

  /** Returns two sides, neither of which is empty. Requires: at least two points. */
  *bisect<P extends Point>(points: readonly P[]): Sliced<[P[], P[]]> {
    const { space, pacer } = this;
    const length = Math.min(points.length, SAMPLE_POINTS, Math.ceil(SAMPLE_VALUES / space.dimensions));
    const sample = Array.from({ length }, (_, i) => points[Math.floor((i * points.length) / length)] as P);
    let sides: [P[], P[]] = [[this.draw(sample)], [this.draw(sample)]];
    for (let iteration = 0; iteration <= this.iterations; iteration++) {
      const [low, normal] = [centroidOf(space, sides[0]), centroidOf(space, sides[1])];
      for (let i = 0; i < low.length; i++) normal[i] = (normal[i] as number) - (low[i] as number);
      const heights = sample.map(({ vector }) => space.dot(normal, vector));
      const border = borderOf(heights);
      const divided = iteration < this.iterations ? sample : points;
      sides = [[], []];
      for (const [i, point] of divided.entries()) {
        const height = divided.length === length ? (heights[i] as number) : space.dot(normal, point.vector);
        // Equal vectors must be divided too.
        const isLow = height === border ? sides[0].length <= sides[1].length : height < border;
        sides[isLow ? 0 : 1].push(point);
        if (pacer.isDue) yield* pacer.rest(undefined);
      }
    }
    const half = points.length >> 1;
    return sides.every((side) => side.length > 0) ? sides : [points.slice(0, half), points.slice(half)];
  }

  private draw<P>(points: readonly P[]): P {
    return points[Math.floor(((++this.draws * GOLDEN_RATIO) % 1) * points.length)] as P;
  }
}

/** Returns the height nearest to 0 that leaves each side its share. */
function borderOf(heights: readonly number[]): number {
  const sorted = Float64Array.from(heights).sort();
  const least = Math.floor(heights.length * MIN_SHARE);
  return Math.min(Math.max(0, sorted[least] as number), sorted[sorted.length - 1 - least] as number);
}

/** Returns the mean direction, at length 1. */
export function centroidOf(space: Space, points: readonly Point[]): Float64Array {
  const sum = new Float64Array(space.dimensions);
  for (const { vector } of points) space.direction(vector, sum);
  const length = lengthOf(sum) || 1;
  for (let i = 0; i < sum.length; i++) sum[i] = (sum[i] as number) / length;
  return sum;
}
