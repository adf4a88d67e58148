/**
 * The partitions of one vector attribute of a segment (docs/design/vectors.md). Blob 0 of its `vectorFile` is the
 * directory. The others are lists of codes (search/vectors/codes.ts), whose ids are documents.
 *
 * ```
 * directory  u32 partitions | u32 lists | each partition: its centroid, as f32 | each partition: f32 radius
 *            each list: u32 its partition | to the end: u32 outlier                                       little-endian
 * ```
 */

import { joinBytes } from '../../../util/bytes.ts';
import { Centroids } from '../../vectors/centroids.ts';
import type { Decoded } from './blob-cache.ts';
import { bytesIn, requireIntact } from './coding.ts';
import type { Docs } from './docs.ts';

export const DIRECTORY_BLOB = 0;

export interface Partitions {
  readonly centroids: Centroids;
  readonly radii: Float32Array;
  /** Element i belongs to blob i + 1. */
  readonly partitionOfList: Int32Array;
  /** The documents with a vector that has no point. Every search compares them exactly. */
  readonly outliers: Docs;
}

export interface PartitionDirectory extends Partitions, Decoded {
  /** The numbers of each partition's blobs. */
  readonly blobs: readonly (readonly number[])[];
}

/** The memory of a short array. */
const ARRAY_BYTES = 200;

export function encodePartitions({ centroids, radii, partitionOfList, outliers }: Partitions): Uint8Array {
  const counts = Int32Array.of(centroids.count, partitionOfList.length);
  return joinBytes([counts, centroids.elements, radii, partitionOfList, outliers].map(bytesIn));
}

/** Requires: the bytes are aligned. */
export function decodePartitions({ buffer, byteOffset, length }: Uint8Array, width: number): PartitionDirectory {
  const integers = new Int32Array(buffer, byteOffset, length / 4);
  const floats = new Float32Array(buffer, byteOffset, length / 4);
  const [count = 0, lists = 0] = integers;
  requireIntact(count > 0 && lists >= 0 && 2 + count * (width + 1) + lists <= integers.length);
  let at = 2;
  const centroids = new Centroids(floats.subarray(at, (at += count * width)), width);
  const radii = floats.subarray(at, (at += count));
  const partitionOfList = integers.subarray(at, (at += lists));
  const blobs = Array.from(radii, (): number[] => []);
  partitionOfList.forEach((partition, list) => blobs[partition]?.push(list + 1));
  const heldBytes = length + count * ARRAY_BYTES + lists * 8;
  return { centroids, radii, partitionOfList, outliers: integers.subarray(at), blobs, heldBytes };
}
