/**
 * How a time series is stored as a collection. Numbers are big-endian, and `time` is as in stored-time.ts.
 *
 * ```
 * meta      u8 duplicate policy | u8 flags: 1 uncompressed, 2 has rules, 4 is bound | u32 CHUNK_SIZE | time retention
 *           time, f64 the limits of IGNORE | f64 samples in chunks | the tail: time, f64 value, …
 * ELEMENT   u64 its last timestamp, or OPEN → a chunk (chunk.ts)
 * LABELS    a field for the label index (labels.ts)
 * SOURCE    empty → the key whose rule writes to this series
 * RULES     empty → its own rules (rules.ts)
 * ```
 *
 * The tail has the newest samples, so that most writes change only the head. It is empty only if the series is. A full
 * tail is appended to the open chunk, which gets its final key when it is full too.
 */

import { ByteReader, ByteWriter } from '../../util/byte-cursor.ts';
import { ELEMENT } from '../../keyspace/cells/elements.ts';
import { pooledBytes, pooledCopy } from '../../util/bytes.ts';
import { ALL_TIME, type Sample, Samples } from './samples.ts';
import { readTime, setTime, writeTime } from './stored-time.ts';
import { isWide, type Time } from './time.ts';

export const LABELS = ELEMENT + 1;
export const SOURCE = ELEMENT + 2;
export const RULES = ELEMENT + 3;

/** It sorts after every timestamp. */
export const OPEN = Uint8Array.of(0xff);

export const TAIL_SAMPLES = 16;

const TAIL_AT = 38;
const SAMPLE_BYTES = 16;

/** Their positions are stored, here and in RDB files. A series that has none follows `ts-duplicate-policy`. */
export const POLICIES = ['', 'block', 'last', 'first', 'min', 'max', 'sum'] as const;
export type Policy = (typeof POLICIES)[number];

export class Header {
  policy: Policy = 'block';
  isUncompressed = false;
  hasRules = false;
  /** See rules.ts. Earlier releases ignore this flag and clear it, which is safe. */
  isBound = false;
  chunkBytes = 4096;
  retentionMs: Time = 0;
  ignoredMs: Time = 0;
  ignoredChange = 0;
  chunkedSamples = 0;
}

const writer = new ByteWriter();

export function chunkKey(time: Time): Uint8Array {
  if (time === Infinity) return OPEN;
  writer.rewind();
  return (isWide(time) ? writer.i64(time) : writer.u64(time)).finish();
}

export function headerOf(meta: Uint8Array): Header {
  const from = new ByteReader(meta);
  const header = new Header();
  header.policy = POLICIES[from.u8()] as Policy;
  const flags = from.u8();
  header.isUncompressed = (flags & 1) !== 0;
  header.hasRules = (flags & 2) !== 0;
  header.isBound = (flags & 4) !== 0;
  header.chunkBytes = from.u32();
  header.retentionMs = readTime(from);
  header.ignoredMs = readTime(from);
  header.ignoredChange = from.f64();
  header.chunkedSamples = from.f64();
  return header;
}

export function encodeMeta(header: Header, tail: Samples): Uint8Array {
  const flags = (header.isUncompressed ? 1 : 0) | (header.hasRules ? 2 : 0) | (header.isBound ? 4 : 0);
  writer.rewind().u8(POLICIES.indexOf(header.policy)).u8(flags).u32(header.chunkBytes);
  writeTime(writer, header.retentionMs);
  writeTime(writer, header.ignoredMs).f64(header.ignoredChange).f64(header.chunkedSamples);
  tail.each(ALL_TIME, (time, value) => void writeTime(writer, time).f64(value));
  return pooledCopy(writer.written());
}

const sampleView = new DataView(new ArrayBuffer(SAMPLE_BYTES));
const sampleBytes = new Uint8Array(sampleView.buffer);

export function withSample(meta: Uint8Array, time: Time, value: number): Uint8Array {
  const longer = pooledBytes(meta.length + SAMPLE_BYTES);
  setTime(sampleView, time);
  sampleView.setFloat64(8, value);
  longer.set(meta);
  longer.set(sampleBytes, meta.length);
  return longer;
}

export function tailLength(meta: Uint8Array): number {
  return (meta.length - TAIL_AT) / SAMPLE_BYTES;
}

export function tailOf(meta: Uint8Array): Samples {
  const tail = new Samples();
  for (const from = new ByteReader(meta, TAIL_AT); from.left > 0;) tail.push(readTime(from), from.f64());
  return tail;
}

export function lastSampleOf(meta: Uint8Array): Sample | undefined {
  if (meta.length === TAIL_AT) return undefined;
  const from = new ByteReader(meta, meta.length - SAMPLE_BYTES);
  return { time: readTime(from), value: from.f64() };
}
