/**
 * RedisBloom's encodings of a Bloom filter.
 *
 * ```
 * RDB      items | layers | from version 2: flags | from version 4: expansion
 *          each layer: capacity | double error rate | hashes | double bits per item | bits | power | string | items
 * header   u64 items | u32 layers | u32 flags | u32 expansion                     (of SCANDUMP; little-endian)
 *          each layer: u64 bytes, bits, items | f64 error rate, bits per item | u32 hashes | u64 capacity | u8 power
 * ```
 */

import { rowType } from '../../keyspace/rows/head.ts';
import { doublePart, unsignedPart, writeDoubleParts, writeUnsignedParts } from '../../rdb/module-parts.ts';
import { budget } from '../../util/budget.ts';
import { BloomFilter, bloomMeta, type BloomShape, hashCount, isValidBloom, itemCount } from './bloom-filter.ts';
import { dumpRange, expectValid, sketchType } from './sketch-encoding.ts';

const FRONT_BYTES = 20;
const LAYER_BYTES = 53;

export const bloomType = sketchType({
  type: rowType.BLOOM,
  versions: { oldest: 1, written: 4, newest: 4 },
  *dump(elements, target) {
    const filter = new BloomFilter(elements);
    writeUnsignedParts(target.out, [itemCount(filter), filter.layers.length, filter.flags, filter.expansion]);
    let start = 0;
    for (const layer of filter.layers) {
      writeUnsignedParts(target.out, [layer.capacity]);
      writeDoubleParts(target.out, [layer.errorRate]);
      writeUnsignedParts(target.out, [hashCount(layer)]);
      writeDoubleParts(target.out, [layer.bitsPerItem]);
      writeUnsignedParts(target.out, [layer.bits, layer.power]);
      yield* dumpRange(elements, start, layer.bits / 8, target);
      writeUnsignedParts(target.out, [layer.items]);
      start += layer.bits / 8;
    }
  },
  *restore(from, array, version) {
    const [items, count] = [unsignedPart(from), unsignedPart(from)];
    const flags = version >= 2 ? unsignedPart(from) : 0;
    const shape: BloomShape = { flags, expansion: version >= 4 ? unsignedPart(from) : 2, layers: [] };
    while (shape.layers.length < count) {
      const [capacity, errorRate, hashes] = [unsignedPart(from), doublePart(from), unsignedPart(from)];
      const [bitsPerItem, bits, power] = [doublePart(from), unsignedPart(from), unsignedPart(from)];
      yield* array.appendPart(from, bits / 8);
      const layer = { capacity, errorRate, bitsPerItem, bits, power, items: unsignedPart(from) };
      expectValid(hashes === hashCount(layer));
      shape.layers.push(layer);
    }
    expectValid(isValidBloom(shape) && items === itemCount(shape));
    return bloomMeta(shape);
  },
});

export function bloomHeader(shape: BloomShape): Uint8Array {
  const { flags, expansion, layers } = shape;
  const header = Buffer.alloc(FRONT_BYTES + LAYER_BYTES * layers.length);
  let at = header.writeBigUInt64LE(BigInt(itemCount(shape)));
  for (const value of [layers.length, flags, expansion]) at = header.writeUInt32LE(value, at);
  for (const layer of layers) {
    for (const value of [layer.bits / 8, layer.bits, layer.items]) at = header.writeBigUInt64LE(BigInt(value), at);
    for (const value of [layer.errorRate, layer.bitsPerItem]) at = header.writeDoubleLE(value, at);
    at = header.writeUInt32LE(hashCount(layer), at);
    at = header.writeBigUInt64LE(BigInt(layer.capacity), at);
    at = header.writeUInt8(layer.power, at);
  }
  return header;
}

/** Returns undefined if the header is invalid. */
export function bloomOfHeader(bytes: Uint8Array): BloomShape | undefined {
  const header = Buffer.from(bytes.buffer, bytes.byteOffset, bytes.length);
  if (header.length < FRONT_BYTES || header.length !== FRONT_BYTES + LAYER_BYTES * header.readUInt32LE(8))
    return undefined;
  const shape: BloomShape = { flags: header.readUInt32LE(12), expansion: header.readUInt32LE(16), layers: [] };
  for (let at = FRONT_BYTES; at < header.length; at += LAYER_BYTES) {
    budget.step();
    shape.layers.push({
      capacity: Number(header.readBigUInt64LE(at + 44)),
      errorRate: header.readDoubleLE(at + 24),
      bitsPerItem: header.readDoubleLE(at + 32),
      bits: Number(header.readBigUInt64LE(at + 8)),
      power: header.readUInt8(at + 52),
      items: Number(header.readBigUInt64LE(at + 16)),
    });
  }
  // Encoding it again checks the fields that follow from others.
  return isValidBloom(shape) && header.equals(bloomHeader(shape)) ? shape : undefined;
}
