/**
 * How the record that an index has for a key begins, with segments and with entries alike. Numbers are big-endian.
 *
 * ```
 * u8   1: a document; 2: a value does not fit its attribute; 0: neither, but that may change when a field expires
 * u32  the number of terms of the definition's attributes
 * f64  the length of the document's text
 * ```
 */

import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { Document, IndexingFailure } from '../query/document.ts';
import { type Bytes, copyInto } from '../../util/bytes.ts';

export const termsKind = { OTHER: 0, DOCUMENT: 1, FAILURE: 2 } as const;

const COUNT_AT = 1;
const LENGTH_AT = 5;
export const HEADER_BYTES = 13;

/** A document that is too large to be indexed is due from the start, which makes every search read it. */
export const ALWAYS_DUE_MS = 1;

/** What an index has derived from the value of a key. */
export interface Indexed {
  /** Its analysis or its terms record, which begins with the header. It is valid until the next one is made. */
  readonly record: Bytes | undefined;
  /** For entries: the document with only its vectors, which are not in the record. */
  readonly document: Document | undefined;
  /** Why the value does not fit the index. */
  readonly failure: IndexingFailure | undefined;
}

export const NOT_INDEXED: Indexed = { record: undefined, document: undefined, failure: undefined };

const double = new DataView(new ArrayBuffer(8));
const doubleBytes = new Uint8Array(double.buffer);

export function writeHeader(record: Uint8Array, kind: number, terms: number, textLength: number): void {
  record[0] = kind;
  writeU32(record, COUNT_AT, terms);
  double.setFloat64(0, textLength);
  copyInto(record, LENGTH_AT, doubleBytes);
}

export function termCountOf(record: Bytes): number {
  return readU32(record, COUNT_AT);
}

export function textLengthOf(record: Bytes): number {
  copyInto(doubleBytes, 0, record, LENGTH_AT, HEADER_BYTES);
  return double.getFloat64(0);
}
