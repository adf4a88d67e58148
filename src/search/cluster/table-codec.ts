/**
 * The wire format of a replica's table (search/index/table.ts), within an answer to SEARCH. Integers and texts are as in
 * search-codec.ts, but arrays are little-endian, so that they are copied at once.
 *
 * ```
 * answer   u8 0, a table: u32 locked keys, each: text | digests | u32 chunks
 *          u8 1, too large: u32 parts
 *          u8 2, unavailable
 * digests  u32 buckets, each: u16 bucket | u32 count | u32 hash
 * chunk    u32 n | n f64 addresses | n f64 timestamps | u32 keys, each: text | u32 columns
 * column   u8 0 | n f64
 *          u8 1 | n u16 codes | u32 values
 * value    u8 0, null; u8 1 | f64; u8 2 | text; u8 3, absent
 * ```
 *
 * A list of matches has its counts in the form of `digests`, and its sort values in that of `value`.
 */

import { type ByteReader, type ByteWriter, DamagedError } from '../../util/byte-cursor.ts';
import type { BucketCount } from '../index/local-search.ts';
import type { Chunk, TableAnswer } from '../index/table.ts';
import { bytesIn } from '../index/segments/coding.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { Column } from '../query/column.ts';
import type { Scalar } from '../query/projection.ts';

const KINDS = ['table', 'too-large', 'unavailable'] as const;
const columnForm = { NUMBERS: 0, CODED: 1 } as const;
const valueKind = { NULL: 0, NUMBER: 1, TEXT: 2, ABSENT: 3 } as const;

export function writeTable(writer: ByteWriter, answer: TableAnswer): ByteWriter {
  writer.u8(KINDS.indexOf(answer.kind));
  if (answer.kind !== 'table') return answer.kind === 'too-large' ? writer.u32(answer.parts) : writer;
  writeCounts(writeTexts(writer, answer.locked), answer.counts).u32(answer.chunks.length);
  for (const { addresses, stamps, keys, columns } of answer.chunks) {
    writer.u32(addresses.length).raw(bytesIn(addresses)).raw(bytesIn(stamps));
    writeTexts(writer, keys).u32(columns.length);
    for (const column of columns) writeColumn(writer, column);
  }
  return writer;
}

export function writeCounts(writer: ByteWriter, counts: readonly BucketCount[]): ByteWriter {
  writer.u32(counts.length);
  for (const { bucket, count, hash } of counts) writer.u16(bucket).u32(count).u32(hash);
  return writer;
}

function writeTexts(writer: ByteWriter, texts: readonly ByteText[]): ByteWriter {
  writer.u32(texts.length);
  for (const text of texts) writer.name(text);
  return writer;
}

function writeColumn(writer: ByteWriter, column: Column): void {
  if (column instanceof Float64Array) {
    writer.u8(columnForm.NUMBERS).raw(bytesIn(column));
    return;
  }
  writer.u8(columnForm.CODED).raw(bytesIn(column.codes)).u32(column.values.length);
  for (const value of column.values) writeValue(writer, value);
}

export function writeValue(writer: ByteWriter, value: Scalar): void {
  if (typeof value === 'string') writer.u8(valueKind.TEXT).name(value);
  else if (typeof value === 'number') writer.u8(valueKind.NUMBER).f64(value);
  else writer.u8(value === null ? valueKind.NULL : valueKind.ABSENT);
}

/** Throws `DamagedError`. */
export function readTable(reader: ByteReader): TableAnswer {
  const kind = KINDS[reader.u8()];
  if (kind === undefined) throw new DamagedError('SEARCH answer has a table of an unknown kind');
  if (kind !== 'table') return kind === 'too-large' ? { kind, parts: reader.u32() } : { kind };
  return {
    kind,
    locked: readTexts(reader),
    counts: readCounts(reader),
    chunks: readList(reader, () => readChunk(reader)),
  };
}

function readList<T>(reader: ByteReader, readItem: () => T): T[] {
  const items: T[] = [];
  for (let left = reader.u32(); left > 0; left--) items.push(readItem());
  return items;
}

export function readCounts(reader: ByteReader): BucketCount[] {
  return readList(reader, () => ({ bucket: reader.u16(), count: reader.u32(), hash: reader.u32() }));
}

function readTexts(reader: ByteReader): ByteText[] {
  return readList(reader, () => reader.name());
}

function readDoubles(reader: ByteReader, count: number): Float64Array {
  return new Float64Array(new Uint8Array(reader.raw(count * Float64Array.BYTES_PER_ELEMENT)).buffer);
}

function readChunk(reader: ByteReader): Chunk {
  const size = reader.u32();
  return {
    addresses: readDoubles(reader, size),
    stamps: readDoubles(reader, size),
    keys: readTexts(reader),
    columns: readList(reader, () => readColumn(reader, size)),
  };
}

function readColumn(reader: ByteReader, size: number): Column {
  const form = reader.u8();
  if (form === columnForm.NUMBERS) return readDoubles(reader, size);
  if (form !== columnForm.CODED) throw new DamagedError('SEARCH answer has a column of an unknown form');
  const codes = new Uint16Array(new Uint8Array(reader.raw(size * Uint16Array.BYTES_PER_ELEMENT)).buffer);
  return { codes, values: readList(reader, () => readValue(reader)) };
}

export function readValue(reader: ByteReader): Scalar {
  const kind = reader.u8();
  if (kind > valueKind.ABSENT) throw new DamagedError('SEARCH answer has a value of an unknown kind');
  if (kind === valueKind.TEXT) return reader.name();
  if (kind === valueKind.NUMBER) return reader.f64();
  return kind === valueKind.NULL ? null : undefined;
}
