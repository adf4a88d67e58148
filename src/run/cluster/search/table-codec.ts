/**
 * The wire format of a replica's table (keyspace/indexes/table.ts), within an answer to SEARCH. Integers and texts are as in
 * search-codec.ts, but arrays are little-endian, so that they are copied at once.
 *
 * ```
 * answer   u8 0, a table: u32 locked keys, each: text | u32 chunks
 *          u8 1, too large: u32 parts
 *          u8 2, unavailable
 * chunk    u32 n | n f64 addresses | n f64 timestamps | u32 keys, each: text | u32 columns
 * column   n u16 codes | u32 distinct texts, each: text | u32 numbers | their f64
 * code     0: absent; 1: null; 2: the next number; 3 + i: the ith text
 * ```
 */

import { type ByteReader, type ByteWriter, DamagedError } from '../../../cluster/byte-cursor.ts';
import type { Chunk, TableAnswer } from '../../../keyspace/indexes/table.ts';
import { bytesIn } from '../../../keyspace/segments/coding.ts';
import type { ByteText } from '../../../search/byte-text.ts';
import type { Scalar } from '../../../search/projection.ts';

const KINDS = ['table', 'too-large', 'unavailable'] as const;
const code = { ABSENT: 0, NULL: 1, NUMBER: 2, FIRST_TEXT: 3 } as const;

export function writeTable(writer: ByteWriter, answer: TableAnswer): ByteWriter {
  writer.u8(KINDS.indexOf(answer.kind));
  if (answer.kind !== 'table') return answer.kind === 'too-large' ? writer.u32(answer.parts) : writer;
  writeTexts(writer, answer.locked).u32(answer.chunks.length);
  for (const { addresses, stamps, keys, columns } of answer.chunks) {
    writer.u32(addresses.length).raw(bytesIn(addresses)).raw(bytesIn(stamps));
    writeTexts(writer, keys).u32(columns.length);
    for (const column of columns) writeColumn(writer, column);
  }
  return writer;
}

function writeTexts(writer: ByteWriter, texts: readonly ByteText[]): ByteWriter {
  writer.u32(texts.length);
  for (const text of texts) writer.name(text);
  return writer;
}

function writeColumn(writer: ByteWriter, column: readonly Scalar[]): void {
  const codes = new Uint16Array(column.length);
  const texts = new Map<ByteText, number>();
  const numbers: number[] = [];
  for (let i = 0; i < column.length; i++) {
    const value = column[i];
    if (typeof value === 'string') {
      let known = texts.get(value);
      if (known === undefined) texts.set(value, (known = code.FIRST_TEXT + texts.size));
      codes[i] = known;
    } else if (typeof value === 'number') {
      codes[i] = code.NUMBER;
      numbers.push(value);
    } else codes[i] = value === null ? code.NULL : code.ABSENT;
  }
  writeTexts(writer.raw(bytesIn(codes)), [...texts.keys()]);
  writer.u32(numbers.length).raw(bytesIn(new Float64Array(numbers)));
}

/** Throws `DamagedError`. */
export function readTable(reader: ByteReader): TableAnswer {
  const kind = KINDS[reader.u8()];
  if (kind === undefined) throw new DamagedError('SEARCH answer has a table of an unknown kind');
  if (kind !== 'table') return kind === 'too-large' ? { kind, parts: reader.u32() } : { kind };
  return { kind, locked: readTexts(reader), chunks: readList(reader, () => readChunk(reader)) };
}

function readList<T>(reader: ByteReader, readItem: () => T): T[] {
  const items: T[] = [];
  for (let left = reader.u32(); left > 0; left--) items.push(readItem());
  return items;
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

function readColumn(reader: ByteReader, size: number): Scalar[] {
  const codes = new Uint16Array(new Uint8Array(reader.raw(size * Uint16Array.BYTES_PER_ELEMENT)).buffer);
  const byCode: Scalar[] = [undefined, null, undefined, ...readTexts(reader)];
  const numbers = readDoubles(reader, reader.u32());
  const column: Scalar[] = [];
  for (let i = 0, next = 0; i < size; i++)
    column.push(codes[i] === code.NUMBER ? numbers[next++] : byCode[codes[i] as number]);
  return column;
}
