/**
 * References: what an SSTable stores in place of a value that is in a blob file.
 *
 * ```
 * reference  file varint      number of the blob file
 *            offset varint    of the piece (table/writer.ts) whose payload is the whole value
 *            length varint    of the value × 2, + 1 if the piece is compressed
 *            [stored varint]  length of the piece, if it is compressed
 *            header           a copy of the first bytes of the value
 * ```
 *
 * An SSTable with references has three more properties:
 *
 * ```
 * blob-bytes            the length of all pieces to which it refers, as decimal text
 * blob-bytes-by-file    for each blob file, ascending: its number minus the previous one varint | bytes varint
 * blob-bytes-by-block   for each data block: bytes varint
 * ```
 */

import { utf8 } from '../../util/bytes.ts';
import { type Handle, type Properties, TRAILER_BYTES } from '../table/format.ts';
import { MAX_VARINT_BYTES, varintAt, varintEnd, VarintReader, VarintWriter, writeVarint } from '../varint.ts';
import type { Found } from '../store.ts';

/** The longest reference, without its header. */
export const MAX_REFERENCE_BYTES = 4 * MAX_VARINT_BYTES;

export const BLOB_BYTES = 'blob-bytes';
export const BYTES_BY_FILE = 'blob-bytes-by-file';
export const BYTES_BY_BLOCK = 'blob-bytes-by-block';

/**
 * The caller's rule for a large value: returns the length of its header, which is all that the compaction filter and
 * header-only reads see of it. Returns undefined if the whole value must stay in the SSTable.
 */
export type HeaderRule = (key: Uint8Array, value: Uint8Array) => number | undefined;

/** A decoded reference. `offset` and `length` are those of the piece. */
export class Reference implements Handle {
  file = 0;
  offset = 0;
  length = 0;
  valueLength = 0;
  /** Where the header begins in the bytes that were read. */
  headerStart = 0;

  read(bytes: Uint8Array, start: number): this {
    this.headerStart = start;
    this.file = this.#next(bytes);
    this.offset = this.#next(bytes);
    const tagged = this.#next(bytes);
    this.valueLength = tagged >>> 1;
    this.length = (tagged & 1) === 0 ? this.valueLength + TRAILER_BYTES : this.#next(bytes);
    return this;
  }

  /** Requires: `found` is the reference that has just been read. */
  narrowToHeader(found: Found): void {
    found.start = this.headerStart;
    found.omitted = this.valueLength - (found.end - found.start);
  }

  #next(bytes: Uint8Array): number {
    const at = this.headerStart;
    this.headerStart = varintEnd(bytes, at);
    return varintAt(bytes, at);
  }
}

/** Writes a reference at the start of `target`, and returns where its header is to follow. */
export function writeReference(target: Uint8Array, file: number, piece: Handle, valueLength: number): number {
  const isCompressed = piece.length !== valueLength + TRAILER_BYTES;
  let at = writeVarint(target, 0, file);
  at = writeVarint(target, at, piece.offset);
  at = writeVarint(target, at, 2 * valueLength + Number(isCompressed));
  return isCompressed ? writeVarint(target, at, piece.length) : at;
}

/** Adds up the references of one SSTable, for its properties. */
export class ReferenceTotals {
  bytes = 0;
  readonly #reference = new Reference();
  readonly #byFile = new Map<number, number>();
  readonly #byBlock = new VarintWriter();
  #bytesBeforeBlock = 0;

  add(bytes: Uint8Array, start: number): void {
    const { file, length } = this.#reference.read(bytes, start);
    this.bytes += length;
    this.#byFile.set(file, (this.#byFile.get(file) ?? 0) + length);
  }

  endBlock(): void {
    this.#byBlock.number(this.bytes - this.#bytesBeforeBlock);
    this.#bytesBeforeBlock = this.bytes;
  }

  properties(): Properties {
    if (this.bytes === 0) return new Map();
    const byFile = new VarintWriter();
    let previous = 0;
    for (const [file, bytes] of [...this.#byFile].sort(([a], [b]) => a - b)) {
      byFile.number(file - previous).number(bytes);
      previous = file;
    }
    return new Map([
      [BLOB_BYTES, utf8(String(this.bytes))],
      [BYTES_BY_FILE, byFile.finish()],
      [BYTES_BY_BLOCK, this.#byBlock.finish()],
    ]);
  }
}

/** Calls `visit` for each blob file to which the SSTable with these properties refers. */
export function visitReferencedFiles(properties: Properties, visit: (file: number, bytes: number) => void): void {
  const list = properties.get(BYTES_BY_FILE);
  if (list === undefined) return;
  const reader = new VarintReader(list);
  for (let file = 0; reader.at < reader.end;) visit((file += reader.number()), reader.number());
}

export function referencedFiles(properties: Properties): number[] {
  const files: number[] = [];
  visitReferencedFiles(properties, (file) => files.push(file));
  return files;
}

export function refersToAny(properties: Properties, files: Pick<ReadonlySet<number>, 'has'>): boolean {
  return referencedFiles(properties).some((file) => files.has(file));
}
