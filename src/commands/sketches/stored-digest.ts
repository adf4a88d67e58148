/**
 * A t-digest in a key. New observations are appended, and merged when the array is full. A read merges them only in memory.
 *
 * ```
 * numbers   compression | min | max | merged centroids | their weight | merges | unmerged centroids | their weight
 * array     for each centroid, the merged ones first: f64 LE mean, f64 LE weight; what follows them means nothing
 * RDB       doubles: compression, min, max | capacity | merged | unmerged (0) | merges
 *           doubles: merged weight, unmerged weight (0), all means, all weights
 * ```
 */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { doublePart, unsignedPart, writeDoubleParts, writeUnsignedParts } from '../../rdb/module-parts.ts';
import { RdbReader } from '../../rdb/reader.ts';
import { sum } from '../../util/arrays.ts';
import { whenLoaded } from '../collections/collection-snapshot.ts';
import { type Centroid, CENTROID_COST, mergeCentroids } from './centroids.ts';
import { expectValid, sketchType } from './sketch-encoding.ts';
import { isWithin } from './sketch-row.ts';
import { metaNumber, metaOf, SparseBytes } from './sparse-bytes.ts';

export const CENTROID_BYTES = 16;

/** A merge sorts six times as many centroids in one tick. */
export const MAX_COMPRESSION = 100_000;

/** Replies give weights as 64-bit integers. */
export const WEIGHT_LIMIT = 2 ** 63;

export function emptyDigestMeta(compression: number): Uint8Array {
  return metaOf([compression, Number.MAX_VALUE, -Number.MAX_VALUE, 0, 0, 0, 0, 0]);
}

export function digestCapacity(compression: number): number {
  return 6 * compression + 10;
}

/** Estimates the work of merging these digests. Each centroid is read, merged in its source, and merged in the result. */
export function mergeCost(sources: readonly StoredDigest[]): number {
  return 3 * CENTROID_COST * sum(sources.map(({ merged, unmerged }) => merged + unmerged));
}

/** The methods throw `Miss`. */
export class StoredDigest {
  readonly compression: number;
  min: number;
  max: number;
  merged: number;
  mergedWeight: number;
  merges: number;
  unmerged: number;
  unmergedWeight: number;
  readonly array: SparseBytes;

  constructor(elements: Elements) {
    const { meta } = elements;
    this.array = new SparseBytes(elements);
    this.compression = metaNumber(meta, 0);
    this.min = metaNumber(meta, 1);
    this.max = metaNumber(meta, 2);
    this.merged = metaNumber(meta, 3);
    this.mergedWeight = metaNumber(meta, 4);
    this.merges = metaNumber(meta, 5);
    this.unmerged = metaNumber(meta, 6);
    this.unmergedWeight = metaNumber(meta, 7);
  }

  get total(): number {
    return this.mergedWeight + this.unmergedWeight;
  }

  add(centroid: Centroid): void {
    if (this.merged + this.unmerged >= digestCapacity(this.compression) - 1) this.merge();
    this.put(this.merged + this.unmerged++, centroid);
    this.unmergedWeight += centroid.weight;
    this.min = Math.min(this.min, centroid.mean);
    this.max = Math.max(this.max, centroid.mean);
  }

  /** Adds the centroids of other digests, and saves the result. */
  addAll(contents: readonly (readonly Centroid[])[]): void {
    for (const centroids of contents) {
      this.merge();
      for (const centroid of centroids) this.add(centroid);
    }
    this.save();
  }

  /** The centroids as they would be after a merge. */
  centroids(): Centroid[] {
    const { array } = this;
    const all: Centroid[] = [];
    for (let at = 0; all.length < this.merged + this.unmerged; at += CENTROID_BYTES)
      all.push({ mean: array.double(at), weight: array.double(at + 8) });
    array.confirm();
    return this.unmerged === 0 ? all : mergeCentroids(all, this.compression);
  }

  merge(): void {
    if (this.unmerged === 0) return;
    const centroids = this.centroids();
    for (const [i, centroid] of centroids.entries()) this.put(i, centroid);
    this.merged = centroids.length;
    this.mergedWeight = this.total;
    this.unmerged = this.unmergedWeight = 0;
    this.merges++;
  }

  save(): void {
    const { compression, min, max, merged, mergedWeight, merges, unmerged, unmergedWeight } = this;
    this.array.save(metaOf([compression, min, max, merged, mergedWeight, merges, unmerged, unmergedWeight]));
  }

  private put(index: number, { mean, weight }: Centroid): void {
    this.array.setDouble(index * CENTROID_BYTES, mean);
    this.array.setDouble(index * CENTROID_BYTES + 8, weight);
  }
}

export const digestType = sketchType({
  type: rowType.T_DIGEST,
  versions: { oldest: 0, written: 0, newest: 0 },
  *dump(elements, { out }) {
    const { compression, min, max, merges, unmerged, total } = new StoredDigest(elements);
    const centroids = yield* whenLoaded(() => new StoredDigest(elements).centroids());
    writeDoubleParts(out, [compression, min, max]);
    writeUnsignedParts(out, [digestCapacity(compression), centroids.length, 0, merges + Math.sign(unmerged)]);
    writeDoubleParts(out, [total, 0, ...centroids.map(({ mean }) => mean), ...centroids.map(({ weight }) => weight)]);
  },
  *restore(from, array) {
    const { compression, min, max, merges, centroids, total } = readDigest(from);
    expectValid(isWithin(compression, 1, MAX_COMPRESSION) && isWithin(merges, 0, 2 ** 52) && total < WEIGHT_LIMIT);
    expectValid(Number.isFinite(min) && Number.isFinite(max) && centroids.length <= digestCapacity(compression));
    expectValid(centroids.every(({ mean, weight }) => Number.isFinite(mean) && isWithin(weight, 1, WEIGHT_LIMIT)));
    centroids.sort((a, b) => a.mean - b.mean);
    yield* array.append(metaOf(centroids.flatMap(({ mean, weight }) => [mean, weight])));
    return metaOf([compression, min, max, centroids.length, total, merges, 0, 0]);
  },
  contentOf({ body }, isReplica) {
    const from = new RdbReader(body);
    from.length64();
    const { compression, min, max, centroids, total } = readDigest(from);
    // In Redis a read merges the centroids, and is not replicated.
    return JSON.stringify([compression, min, max, total, isReplica ? [] : centroids]);
  },
});

function readDigest(
  from: RdbReader,
): Pick<StoredDigest, 'compression' | 'min' | 'max' | 'merges' | 'total'> & { centroids: Centroid[] } {
  const [compression, min, max] = [doublePart(from), doublePart(from), doublePart(from)];
  const [capacity, merged, unmerged, merges] = [
    unsignedPart(from),
    unsignedPart(from),
    unsignedPart(from),
    unsignedPart(from),
  ];
  expectValid(capacity === digestCapacity(compression) && merged <= digestCapacity(MAX_COMPRESSION));
  const declaredWeight = doublePart(from) + doublePart(from);
  const means = Array.from({ length: merged }, () => doublePart(from));
  const centroids = means.map((mean) => ({ mean, weight: doublePart(from) }));
  // Some versions leave a lone observation unmerged, and so write it only as the minimum and maximum.
  if (merged === 0 && unmerged === 1 && declaredWeight === 1) centroids.push({ mean: min, weight: 1 });
  else expectValid(unmerged === 0);
  return { compression, min, max, merges, centroids, total: sum(centroids.map(({ weight }) => weight)) };
}
