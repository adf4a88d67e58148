/**
 * RedisBloom's encodings of a cuckoo filter.
 *
 * ```
 * RDB      the numbers of cuckoo-filter.ts | for each table: buckets, string
 * header   u64 items, buckets, deletions, tables | u16 bucket size, iterations, expansion      (little-endian)
 * ```
 */

import { rowType } from '../../keyspace/rows/head.ts';
import { unsignedPart, writeUnsignedParts } from '../../rdb/module-parts.ts';
import {
  CuckooFilter,
  cuckooNumbers,
  cuckooOfNumbers,
  type CuckooShape,
  isValidCuckoo,
  tableLengths,
} from './cuckoo-filter.ts';
import { dumpRange, expectValid, sketchType } from './sketch-encoding.ts';
import { metaOf } from './sparse-bytes.ts';

const HEADER_BYTES = 38;

/** Older versions append a pointer, which means nothing. */
const POINTER_BYTES = 8;

export const cuckooType = sketchType({
  type: rowType.CUCKOO,
  versions: { oldest: 4, written: 4, newest: 4 },
  *dump(elements, target) {
    const { shape } = new CuckooFilter(elements);
    writeUnsignedParts(target.out, cuckooNumbers(shape));
    let start = 0;
    for (const length of tableLengths(shape)) {
      writeUnsignedParts(target.out, [length / shape.bucketSize]);
      yield* dumpRange(elements, start, length, target);
      yield* target.restIfDue();
      start += length;
    }
  },
  *restore(from, array) {
    const shape = cuckooOfNumbers(() => unsignedPart(from));
    expectValid(isValidCuckoo(shape));
    for (const length of tableLengths(shape)) {
      expectValid(unsignedPart(from) * shape.bucketSize === length);
      yield* array.appendPart(from, length);
    }
    return metaOf(cuckooNumbers(shape));
  },
});

export function cuckooHeader(shape: CuckooShape): Uint8Array {
  const { items, buckets, deletions, tables, bucketSize, iterations, expansion } = shape;
  const header = Buffer.alloc(HEADER_BYTES);
  let at = 0;
  for (const value of [items, buckets, deletions, tables]) at = header.writeBigUInt64LE(BigInt(value), at);
  for (const value of [bucketSize, iterations, expansion]) at = header.writeUInt16LE(value, at);
  return header;
}

/** Returns undefined if the header has the wrong length. The shape may be invalid. */
export function cuckooOfHeader(bytes: Uint8Array): CuckooShape | undefined {
  if (bytes.length !== HEADER_BYTES && bytes.length !== HEADER_BYTES + POINTER_BYTES) return undefined;
  const header = Buffer.from(bytes);
  return {
    tables: Number(header.readBigUInt64LE(24)),
    buckets: Number(header.readBigUInt64LE(8)),
    items: Number(header.readBigUInt64LE(0)),
    deletions: Number(header.readBigUInt64LE(16)),
    bucketSize: header.readUInt16LE(32),
    iterations: header.readUInt16LE(34),
    expansion: header.readUInt16LE(36),
  };
}
