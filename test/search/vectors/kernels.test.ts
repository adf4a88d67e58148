/** The arithmetic of src/search/vectors/, against plain loops. */

import assert from 'node:assert/strict';
import { execFileSync } from 'node:child_process';
import { createHash } from 'node:crypto';
import { readFileSync } from 'node:fs';
import { test } from 'node:test';
import { fileURLToPath } from 'node:url';
import { loadBitset } from '../../../src/search/vectors/bitsets.ts';
import { kMeans } from '../../../src/search/vectors/centroids.ts';
import { CodeList, decodeList } from '../../../src/search/vectors/codes.ts';
import { type Bounded, Estimator } from '../../../src/search/vectors/estimator.ts';
import { cosine, type Floats, innerProduct, squaredDistance } from '../../../src/search/vectors/exact.ts';
import { BITSET_AREA_BYTES, kernels, MAX_ELEMENTS } from '../../../src/search/vectors/kernels.ts';
import { type Metric, toPoint, widthOf } from '../../../src/search/vectors/points.ts';
import { Prng } from '../../sim/prng.ts';

const random = new Prng(1);
const draw = (length: number): Float32Array => Float32Array.from({ length }, () => random.next());
const pathOf = (name: string): string => fileURLToPath(new URL(`../../../../${name}`, import.meta.url));

function pointOf(vector: Floats, metric: Metric = 'L2'): Float32Array {
  const point = new Float32Array(widthOf(vector.length));
  assert.ok(toPoint(metric, vector, point));
  return point;
}

/** Adds in the order in which the releases do. */
function sumOf(a: Floats, b: Floats, term: (x: number, y: number) => number): number {
  const sums = [0, 0, 0, 0];
  for (const [i, x] of a.entries()) {
    const lane = i < a.length - (a.length % 4) ? i % 4 : 0;
    sums[lane] = (sums[lane] as number) + term(x, b[i] as number);
  }
  return sums.reduce((sum, each) => sum + each);
}

const dot = (a: Floats, b: Floats): number => sumOf(a, b, (x, y) => x * y);

test('the committed binary is that of kernels.wat', () => {
  const built = execFileSync(process.execPath, [pathOf('scripts/build-kernels.js'), '--print'], { encoding: 'utf8' });
  assert.equal(readFileSync(pathOf('src/search/vectors/kernels-binary.ts'), 'utf8'), built);
});

test('exact distances have the same bits as those of the releases', () => {
  for (const length of [MAX_ELEMENTS, MAX_ELEMENTS - 1, 1, 2, 3, 4, 5, 6, 7, 8, 101, 384]) {
    for (const Type of [Float32Array, Float64Array]) {
      const vector = (): Floats => new Type(length).map(() => random.next() - 0.5);
      const [a, b] = [vector(), vector()];
      assert.equal(
        squaredDistance(a, b),
        sumOf(a, b, (x, y) => (x - y) * (x - y)),
      );
      assert.equal(innerProduct(a, b), dot(a, b));
      assert.equal(cosine(a, b), dot(a, b) / Math.sqrt(dot(a, a) * dot(b, b)));
    }
  }
});

test('the rotation keeps distances, and spreads even a single element', () => {
  for (const length of [1, 64, 100, 384, 960, 1024, 32_768]) {
    const [a, b] = [draw(length), draw(length)];
    assert.ok(Math.abs(squaredDistance(pointOf(a), pointOf(b)) / squaredDistance(a, b) - 1) < 1e-4);
    for (const vector of [a.map(() => 1), a.map((_, i) => Number(i === 0))]) {
      const point = pointOf(vector, 'COSINE');
      // This is 0.8 for a random direction.
      const evenness = sumOf(point, point, Math.abs) / Math.sqrt(point.length);
      assert.ok(evenness > 0.7, `${evenness} for ${length} elements`);
    }
  }
});

test('the stored code of a vector stays the same', () => {
  const list = new CodeList('L2', new Float32Array(192), 2);
  list.add(7, pointOf(Float32Array.from({ length: 150 }, (_, i) => (i * i) % 17)));
  assert.equal(createHash('sha256').update(list.take()).digest('hex').slice(0, 16), '06fdd4fcfa68cb10');
});

for (const metric of ['L2', 'IP', 'COSINE'] as const) {
  test(`${metric}: the errors of estimates are centred, and as large as the bounds assume`, () => {
    const points = Array.from({ length: 2_000 }, () => pointOf(draw(384), metric));
    const centroid = pointOf(new Float32Array(384).fill(0.5), metric);
    const point = pointOf(draw(384), metric);
    const codes = new CodeList(metric, centroid, points.length);
    for (const [id, each] of points.entries()) codes.add(id, each);
    const list = decodeList(codes.take(), 384);
    const scan = (deviations: number, wanted?: Int32Array): Bounded[] => {
      const found: Bounded[] = [];
      new Estimator({ metric, point, deviations, wanted }).scan(list, centroid, Infinity, found);
      return found;
    };
    const sparse = scan(0, new Int32Array(63).fill(1 << 31));
    assert.deepEqual(
      sparse,
      scan(0).filter(({ id }) => id % 32 === 31),
    );
    const exact = points.map((each) => (metric === 'L2' ? squaredDistance(point, each) : 1 - dot(point, each)));
    for (const [deviations, least, most] of [
      [0, 0.38, 0.62],
      [2, 0.005, 0.05],
    ] as const) {
      const share = scan(deviations).filter(({ id, bound }) => bound > (exact[id] as number)).length / points.length;
      assert.ok(share > least && share < most, `${share} are nearer than ${deviations} deviations allow`);
    }
  });
}

test('k-means finds two clusters even if it starts within one', () => {
  const training = kMeans(
    [1, 101, 3, 103].map((value) => new Float32Array(64).fill(value)),
    2,
  );
  let step = training.next();
  while (step.done !== true) step = training.next();
  assert.deepEqual(new Set(step.value.elements), new Set([2, 102]));
});

test('a bitset is loaded again after those of other searches have displaced it', () => {
  const bitsets = Array.from({ length: 7 }, (_, i) => new Int32Array(BITSET_AREA_BYTES / 16).fill(i + 1));
  for (let i = 0; i < 50; i++) {
    const bits = random.pick(bitsets);
    const at = loadBitset(bits) / 4;
    assert.deepEqual(kernels().integers.subarray(at, at + bits.length), bits);
  }
});
