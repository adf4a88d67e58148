/**
 * The size of a collection in cells, which its head may hold after the count and meta bytes (element-pack.ts). The
 * length of that field says what it is:
 *
 * ```
 * u64 BE   the exact packed size of the elements, which a replica stores
 * u48 BE   an estimate of it, which a node stores while it counts its data for eviction (rows/row-sizes.ts)
 * none     the size is unknown
 * ```
 *
 * Replication uses only an exact size. Like all earlier releases, it ignores a field of any other length.
 */

import { type Bytes, pooledBytes } from '../../util/bytes.ts';
import type { Head } from '../rows/head.ts';
import { Miss } from '../rows/miss.ts';
import { writeStamp } from '../rows/row-key.ts';
import { sizeAfterChanges } from '../state/row-delta.ts';
import { CellElements } from './element-cells.ts';
import { elementLength, readCollectionHead } from './element-pack.ts';
import type { Elements } from './elements.ts';

export const EXACT_SIZE_BYTES = 8;
const ESTIMATE_BYTES = 6;

/** The number of a collection's elements, and their packed size, which is 0 if it is unknown. */
export interface Extent {
  readonly count: number;
  readonly bytes: number;
}

/** Returns the size that the head holds from bytes[sizeStart] on, or undefined if it has none. */
export function storedSize({ bytes, valueEnd }: Head, sizeStart: number): number | undefined {
  if (sizeStart === valueEnd) return undefined;
  let size = 0;
  for (let at = sizeStart; at < valueEnd; at++) size = size * 256 + ((bytes as Bytes)[at] as number);
  return size;
}

/** Requires: the head is that of a collection in cells. */
export function hasExactSize({ bytes, valueStart, valueEnd }: Head): boolean {
  return valueEnd - readCollectionHead(bytes as Bytes, valueStart, valueEnd).end === EXACT_SIZE_BYTES;
}

/** Requires: the head is that of a collection in cells. */
export function storedExtent(head: Head): Extent {
  const { count, end } = readCollectionHead(head.bytes as Bytes, head.valueStart, head.valueEnd);
  return { count, bytes: storedSize(head, end) ?? 0 };
}

/** Returns a copy of `front`, which ends with a collection's meta bytes, followed by the size. */
export function withExactSize(front: Bytes, size: number): Uint8Array {
  const bytes = pooledBytes(front.length + EXACT_SIZE_BYTES);
  bytes.set(front);
  writeStamp(bytes, front.length, size);
  return bytes;
}

/**
 * Returns the packed size of the elements after their staged changes, or undefined if the row's stored head, `before`,
 * does not have it exactly. Throws `Miss`.
 */
export function exactSize(elements: Elements, before: Head): number | undefined {
  const { base } = elements;
  if (!(base instanceof CellElements)) return sizeInMemory(elements);
  const isKnown = base.generation === before.generation && hasExactSize(before);
  return isKnown ? sizeAfterChanges(elements, storedExtent(before).bytes) : undefined;
}

function sizeInMemory(elements: Elements): number {
  let size = 0;
  for (const { key, value } of elements.whole()) if (value !== undefined) size += elementLength(key, value);
  return size;
}

/** Like `withExactSize`, for an estimate. */
export function withEstimate(front: Bytes, size: number): Uint8Array {
  const bytes = Buffer.allocUnsafe(front.length + ESTIMATE_BYTES);
  bytes.set(front);
  bytes.writeUIntBE(Math.max(0, Math.round(size)), front.length, ESTIMATE_BYTES);
  return bytes;
}

/**
 * Estimates the packed size of the elements after their staged changes, without reading from disk. `before` is the
 * row's stored head. Returns undefined if the size before the changes is unknown.
 */
export function estimateSize(elements: Elements, before: Head): number | undefined {
  const { base } = elements;
  if (!(base instanceof CellElements)) return sizeInMemory(elements);
  if (base.generation !== before.generation) return undefined;
  const { count, end } = readCollectionHead(before.bytes as Bytes, before.valueStart, before.valueEnd);
  const sizeBefore = storedSize(before, end);
  if (sizeBefore === undefined) return undefined;
  const mean = sizeBefore / Math.max(1, count);
  // A range of elements is deleted without being read, so its elements are taken to be of average size.
  if (elements.dropped.length > 0) return mean * elements.count;
  let size = 0;
  for (const { tag, key, value, stored } of elements.staged) {
    if (value !== undefined) size += elementLength(key, value);
    if (stored) size -= cachedLength(base, tag, key) ?? mean;
  }
  return sizeBefore + size;
}

/** Returns the packed size of a stored element if it is in memory, as it nearly always is when a command changes it. */
function cachedLength(base: CellElements, tag: number, key: Bytes): number | undefined {
  try {
    const value = base.find(tag, key);
    return value === undefined ? 0 : elementLength(key, value);
  } catch (thrown) {
    if (thrown instanceof Miss) return undefined;
    throw thrown;
  }
}
