/**
 * Columns: one value for each document of a part, in pages. A column holds numbers, or *cells* of bytes.
 *
 * ```
 * numbers    varint count | 0 | f64 the value of all
 *                         | 1 | f64 least | each: varint value - least
 *                         | 2 | each: f64                                NaN: the document has no value
 * cells      their bytes | each: varint length | u32 where the lengths begin, big-endian
 * cell       empty: the document has no value; "v" and a text; or vectors, as little-endian floats
 * ```
 */

import { readU32, writeU32 } from '../../../util/big-endian.ts';
import type { Attribute, IndexDefinition, VectorAttribute } from '../../query/definition.ts';
import { isApproximate } from '../../query/vectors.ts';
import { bytesIn, Decoder, Encoder, grown, requireIntact } from './coding.ts';

/** The blobs of a segment are grouped into files. These numbers are stored. */
export const file = {
  FIRST_TERMS: 0,
  TERMS: 1,
  POSTINGS: 2,
  POSITIONS: 3,
  /** The number of the change that added the document. It ascends. */
  SERIAL: 4,
  /** See `addressOf`. */
  ADDRESS: 5,
  LENGTH: 6,
  /** The frequency of the document's most frequent word. */
  HIGHEST: 7,
  SCORE: 8,
  /** When the key or one of its fields expires, or infinity. */
  DUE: 9,
  /** The timestamp of the write. */
  STAMP: 10,
  KEY: 11,
} as const;

const FIRST_ATTRIBUTE_FILE = 16;

export function valueFile(attribute: number): number {
  return FIRST_ATTRIBUTE_FILE + 2 * attribute;
}

/** For a structure that finds the nearest vectors of an attribute. */
export function vectorFile(attribute: number): number {
  return valueFile(attribute) + 1;
}

/** One number for the slot and the `keyHash` of a key. `address >>> 0` is the hash. */
export function addressOf(slot: number, hash: number): number {
  return slot * 2 ** 32 + hash;
}

export function slotOfAddress(address: number): number {
  return (address / 2 ** 32) | 0;
}

export const NUMBER_PAGE_DOCS = 1024;
export const TEXT_PAGE_DOCS = 256;

/** An exact search reads all vectors, and an approximate one reads a few that lie far apart. */
const EXACT_PAGE_BYTES = 31 * 1024;
const APPROXIMATE_PAGE_BYTES = 8 * 1024;

export function vectorTypeOf({ element }: VectorAttribute): Float32ArrayConstructor | Float64ArrayConstructor {
  return element === 'FLOAT64' ? Float64Array : Float32Array;
}

export interface CellColumn {
  readonly file: number;
  readonly pageDocs: number;
  /** Vectors are left to the block cache, since one exact search would displace everything else. */
  readonly isCached: boolean;
}

export const KEY_COLUMN: CellColumn = { file: file.KEY, pageDocs: TEXT_PAGE_DOCS, isCached: true };

/** Whether the first value of the attribute is stored, for SORTBY and GROUPBY. */
export function isStored({ type, isSortable }: Attribute): boolean {
  return type === 'NUMERIC' || type === 'TAG' || (type === 'TEXT' && isSortable);
}

export function cellColumnOf({ attributes }: IndexDefinition, position: number): CellColumn {
  const attribute = attributes[position];
  if (attribute?.type !== 'VECTOR') return { file: valueFile(position), pageDocs: TEXT_PAGE_DOCS, isCached: true };
  const bytes = attribute.dimensions * vectorTypeOf(attribute).BYTES_PER_ELEMENT;
  const pageBytes = isApproximate(attribute) ? APPROXIMATE_PAGE_BYTES : EXACT_PAGE_BYTES;
  return { file: valueFile(position), pageDocs: Math.max(1, Math.floor(pageBytes / bytes)), isCached: false };
}

export function columnsOf(definition: IndexDefinition): { numbers: number[]; cells: CellColumn[] } {
  const numbers: number[] = [file.SERIAL, file.ADDRESS, file.LENGTH, file.HIGHEST, file.SCORE, file.DUE, file.STAMP];
  const cells = [KEY_COLUMN];
  for (const [i, attribute] of definition.attributes.entries()) {
    if (attribute.type === 'NUMERIC') numbers.push(valueFile(i));
    else if (attribute.type === 'VECTOR' || isStored(attribute)) cells.push(cellColumnOf(definition, i));
  }
  return { numbers, cells };
}

const numberForm = { SAME: 0, INTEGERS: 1, DOUBLES: 2 } as const;

/** Larger differences would save little, and be slow to decode. */
const MAX_DIFFERENCE = 2 ** 28;

export function encodeNumbers(values: Float64Array): Uint8Array {
  const output = new Encoder().varint(values.length);
  const first = values[0] as number;
  let [least, most, isSame, isWhole] = [first, first, true, true];
  for (let i = 0; i < values.length; i++) {
    const value = values[i] as number;
    least = Math.min(least, value);
    most = Math.max(most, value);
    isSame &&= Object.is(value, first);
    isWhole &&= Number.isSafeInteger(value) && !Object.is(value, -0);
  }
  if (isSame) return output.varint(numberForm.SAME).double(first).written;
  if (!isWhole || most - least >= MAX_DIFFERENCE) return output.varint(numberForm.DOUBLES).raw(bytesIn(values)).written;
  output.varint(numberForm.INTEGERS).double(least);
  for (let i = 0; i < values.length; i++) output.varint(((values[i] as number) - least) | 0);
  return output.written;
}

export function decodeNumbers(bytes: Uint8Array): { values: Float64Array; heldBytes: number } {
  const input = new Decoder(bytes);
  const count = input.varint();
  const form = input.varint();
  requireIntact(count <= NUMBER_PAGE_DOCS);
  const values = new Float64Array(count);
  requireIntact(form !== numberForm.DOUBLES || input.at + values.byteLength === bytes.length);
  if (form === numberForm.SAME) values.fill(input.double());
  else if (form === numberForm.DOUBLES) bytesIn(values).set(bytes.subarray(input.at));
  else for (let i = 0, least = input.double(); i < values.length; i++) values[i] = least + input.varint();
  return { values, heldBytes: values.byteLength };
}

/** Cell i is bytes[starts[i], starts[i + 1]). Vectors in it are aligned. */
export interface CellPage {
  readonly bytes: Uint8Array;
  readonly starts: Int32Array;
  readonly heldBytes: number;
}

const TRAILER_BYTES = 4;

/** Cells that are being collected. A cell is written to `output`, and then ended. */
export class Cells {
  readonly output = new Encoder();
  count = 0;
  private starts = new Int32Array(8);

  endCell(): void {
    if (++this.count === this.starts.length) this.starts = grown(this.starts, 0);
    this.starts[this.count] = this.output.length;
  }

  /** The cells from this one on. Adding cells does not change them. */
  from(first: number): CellPage {
    return { bytes: this.output.bytes, starts: this.starts.subarray(first), heldBytes: 0 };
  }

  /** Removes the cells and returns their page, which is valid until the next cell is written. */
  takePage(): Uint8Array {
    const { output, starts } = this;
    const trailer = new Uint8Array(TRAILER_BYTES);
    writeU32(trailer, 0, output.length);
    for (let i = 0; i < this.count; i++) output.varint((starts[i + 1] as number) - (starts[i] as number));
    const page = output.raw(trailer).written;
    // `clear` would end the page's loan.
    output.length = 0;
    this.count = 0;
    return page;
  }
}

export function decodeCells(bytes: Uint8Array): CellPage {
  const end = bytes.length - TRAILER_BYTES;
  const input = new Decoder(bytes, readU32(bytes, end));
  requireIntact(input.at <= end);
  const starts = new Int32Array(1 + end - input.at);
  for (let i = 0; input.at < end; i++) starts[i + 1] = (starts[i] as number) + input.varint();
  return { bytes, starts, heldBytes: bytes.length + starts.byteLength };
}
