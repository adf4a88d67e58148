/**
 * A stored run of compressed samples. Its header has the encoder's state, so that appending decodes nothing.
 *
 * ```
 * u16 samples | u16 scale | first time | f64 first value | last time | f64 last value | last interval
 * u32 bits | u8 leading zeros | u8 trailing zeros | the bits of gorilla.ts                     all big-endian
 * ```
 *
 * The times and the interval are as in stored-time.ts.
 *
 * Decimal fractions fill the whole mantissa, and would hardly compress. So unless the scale is 0, the values are
 * multiplied by it, which makes them integers without loss.
 */

import { readU16 } from '../../util/big-endian.ts';
import { ByteReader, ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import { budget } from '../../util/budget.ts';
import { pooledBytes } from '../../util/bytes.ts';
import { Gorilla, MAX_SAMPLE_BYTES } from './gorilla.ts';
import { ALL_TIME, Samples } from './samples.ts';
import { readTime, writeTime } from './stored-time.ts';
import { minTime, type Time } from './time.ts';

const FIRST_END = 20;
const HEADER_BYTES = 50;
const SCALES = [1, 10, 100, 1000, 10_000];

/** A write of an old sample decodes and encodes its whole chunk, which these limits keep short. */
const FULL_BYTES = 1024;
const FULL_SAMPLES = 1024;

/** The work of decoding a sample and looking at it. */
export const SAMPLE_COST = 60;

const writer = new ByteWriter();

export function sampleCount(chunk: Uint8Array): number {
  return readU16(chunk, 0);
}

export function firstTime(chunk: Uint8Array): Time {
  return readTime(new ByteReader(chunk, 4));
}

export function lastTime(chunk: Uint8Array): Time {
  return readTime(new ByteReader(chunk, FIRST_END));
}

/** Returns 1 or more if the chunk is full in a series with this CHUNK_SIZE. */
export function fullness(chunk: Uint8Array, chunkBytes: number): number {
  return Math.max((chunk.length - HEADER_BYTES) / Math.min(chunkBytes, FULL_BYTES), sampleCount(chunk) / FULL_SAMPLES);
}

/** Returns the samples within the span. */
export function decodeChunk(chunk: Uint8Array, { from, to } = ALL_TIME): Samples {
  const header = new ByteReader(chunk);
  const count = header.u16();
  const scale = header.u16() || 1;
  budget.spend(count * SAMPLE_COST);
  const coder = new Gorilla(chunk.subarray(HEADER_BYTES), readTime(header), header.f64());
  if (!Number.isInteger(Number(coder.time))) throw new DamagedError('a chunk of a time series has no valid start');
  const samples = new Samples();
  // Comparing each ordinary timestamp with a wide end would be slow.
  const end = minTime(to, readTime(header));
  for (let i = 0; i < count; i++) {
    if (i > 0) coder.read();
    if (coder.time > end) break;
    if (coder.time >= from) samples.push(coder.time, coder.value / scale);
  }
  return samples;
}

/** Requires: there is a sample. */
export function encodeChunk(samples: Samples): Uint8Array {
  const { times, values, length } = samples;
  const scale = SCALES.find((each) => isExact(values, each)) ?? 0;
  const coder = new Gorilla(
    pooledBytes(length * MAX_SAMPLE_BYTES),
    times[0] as Time,
    scaled(values[0] as number, scale),
  );
  writer.rewind().u16(length).u16(scale);
  writeTime(writer, coder.time).f64(coder.value);
  return finish(coder, samples, 1, scale);
}

/** Requires: the samples are later than those of the chunk. */
export function extendChunk(chunk: Uint8Array | undefined, samples: Samples): Uint8Array {
  if (chunk === undefined) return encodeChunk(samples);
  const scale = readU16(chunk, 2);
  if (scale !== 0 && !isExact(samples.values, scale)) {
    const { times, values } = decodeChunk(chunk);
    return encodeChunk(new Samples(times.concat(samples.times), values.concat(samples.values)));
  }
  const state = new ByteReader(chunk, FIRST_END);
  const coder = new Gorilla(
    pooledBytes(chunk.length + samples.length * MAX_SAMPLE_BYTES),
    readTime(state),
    state.f64(),
  );
  coder.interval = readTime(state);
  coder.bit = state.u32();
  coder.leading = state.u8();
  coder.trailing = state.u8();
  coder.bytes.set(chunk.subarray(HEADER_BYTES));
  const count = sampleCount(chunk) + samples.length;
  writer.rewind().u16(count).raw(chunk, 2, FIRST_END);
  return finish(coder, samples, 0, scale);
}

function finish(coder: Gorilla, { times, values }: Samples, start: number, scale: number): Uint8Array {
  budget.spend(times.length * SAMPLE_COST);
  for (let i = start; i < times.length; i++) coder.write(times[i] as Time, scaled(values[i] as number, scale));
  writeTime(writer, coder.time).f64(coder.value);
  writeTime(writer, coder.interval).u32(coder.bit).u8(coder.leading).u8(coder.trailing);
  return writer.raw(coder.bytes, 0, Math.ceil(coder.bit / 8)).finish();
}

function scaled(value: number, scale: number): number {
  return scale === 0 ? value : Math.round(value * scale);
}

function isExact(values: readonly number[], scale: number): boolean {
  return values.every((value) => Object.is(scaled(value, scale) / scale, value));
}
