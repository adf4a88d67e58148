/**
 * The chunks in an RDB value of RedisTimeSeries. Each is some integer parts and a string.
 *
 * ```
 * compressed     bytes | samples | bits | first value | first time | last time | last interval | last value
 *                leading zeros | trailing zeros | the bits of gorilla.ts
 * uncompressed   first time | samples | bytes | for each sample u64 LE time, f64 LE value
 * ```
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { modulePart } from '../../rdb/foreign.ts';
import { exactUnsignedPart, expectPart, stringPart, unsignedPart, writeUnsignedParts } from '../../rdb/module-parts.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import type { RdbWriter } from '../../rdb/writer.ts';
import { budget } from '../../util/budget.ts';
import { narrow } from '../../util/integer-text.ts';
import { SAMPLE_COST } from './chunk.ts';
import { bitsOf, Gorilla, MAX_SAMPLE_BYTES } from './gorilla.ts';
import type { Header } from './layout.ts';
import type { Sample, Samples } from './samples.ts';
import type { Time } from './time.ts';

export const PLAIN_BYTES = 16;

export function check(isValid: boolean): asserts isValid {
  if (!isValid) throw new DamagedError('a time series is invalid');
}

export function integersOfChunk({ isUncompressed }: Header): number {
  return isUncompressed ? 3 : 10;
}

/** Redis appends to a chunk until it has `leastBytes`. */
export function writeChunk(out: RdbWriter, { isUncompressed }: Header, samples: Samples, leastBytes: number): void {
  budget.spend(samples.length * SAMPLE_COST);
  const bytes = (isUncompressed ? writePlain : writeCompressed)(out, samples, leastBytes);
  out.length(modulePart.STRING).string(bytes);
}

function writePlain(out: RdbWriter, { times, values, length }: Samples, leastBytes: number): Uint8Array {
  const bytes = Buffer.alloc(Math.max(leastBytes, length * PLAIN_BYTES));
  for (const [i, time] of times.entries()) {
    bytes.writeBigUInt64LE(BigInt(time), i * PLAIN_BYTES);
    bytes.writeDoubleLE(values[i] as number, i * PLAIN_BYTES + 8);
  }
  writeUnsignedParts(out, [times[0] ?? 0, length, bytes.length]);
  return bytes;
}

function writeCompressed(out: RdbWriter, { times, values, length }: Samples, leastBytes: number): Uint8Array {
  const [time = 0] = times;
  const [value = 0] = values;
  const coder = new Gorilla(new Uint8Array(leastBytes + length * MAX_SAMPLE_BYTES), time, value);
  for (let i = 1; i < length; i++) coder.write(times[i] as Time, values[i] as number);
  const size = Math.max(leastBytes, 8 * Math.ceil(coder.bit / 64));
  writeUnsignedParts(out, [size, length, coder.bit]);
  out.length(modulePart.UNSIGNED).length64(bitsOf(value));
  writeUnsignedParts(out, [time, coder.time, coder.interval]);
  out.length(modulePart.UNSIGNED).length64(bitsOf(coder.value));
  writeUnsignedParts(out, [coder.leading, coder.trailing]);
  return coder.bytes.subarray(0, size);
}

/** Each sample is valid until the next one. Throws `DamagedError`. */
export function readChunk(from: RdbReader, { isUncompressed }: Header): Generator<Sample> {
  unsignedPart(from);
  return (isUncompressed ? readPlain : readCompressed)(from, unsignedPart(from));
}

function* readPlain(from: RdbReader, count: number): Generator<Sample> {
  unsignedPart(from);
  const bytes = Buffer.from(stringPart(from));
  check(count * PLAIN_BYTES <= bytes.length);
  for (let at = 0; at < count * PLAIN_BYTES; at += PLAIN_BYTES)
    yield { time: narrow(bytes.readBigUInt64LE(at)), value: bytes.readDoubleLE(at + 8) };
}

function* readCompressed(from: RdbReader, count: number): Generator<Sample> {
  unsignedPart(from);
  expectPart(from, modulePart.UNSIGNED);
  const value = Buffer.from(from.length64()).readDoubleBE();
  const [time = 0] = Array.from({ length: 6 }, () => exactUnsignedPart(from));
  const coder = new Gorilla(stringPart(from), time, value);
  for (let i = 0; i < count; i++) {
    if (i > 0) coder.read();
    yield coder;
  }
}
