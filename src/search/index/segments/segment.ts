/**
 * A segment: a part that is stored as blobs, which never change. Only its summary is kept in memory.
 *
 * ```
 * summary    text: JSON of `Summary` | varint deleted documents | varint words of their bitset | the bitset, little-endian
 *            to the end: the serials of further deleted documents, as varints
 * ```
 */

import { EngineError } from '../../../engine/engine-error.ts';
import type { IndexDefinition } from '../../query/definition.ts';
import { joinBytes, EMPTY } from '../../../util/bytes.ts';
import { cost, type Reading, type Sliced } from '../../../keyspace/rows/reading.ts';
import type { BlobCache, Decoded, Shelf } from './blob-cache.ts';
import { bytesIn, Decoder, Encoder, requireIntact } from './coding.ts';
import { type CellColumn, type CellPage, decodeCells, decodeNumbers, file, NUMBER_PAGE_DOCS } from './columns.ts';
import type { Dictionary } from './dictionary.ts';
import type { Deletions, Part } from './part.ts';
import type { PostingList } from './postings.ts';
import { CHUNK_BYTES, chunkKey } from './segment-keys.ts';
import { decodeBounds, decodeTerms } from './stored-terms.ts';
import { parseShaped } from '../../../util/json-shape.ts';

/** What the segments of one index share. */
export interface SegmentOwner {
  /** The local number of the index. */
  readonly number: number;
  readonly definition: IndexDefinition;
  readonly cache: BlobCache;
}

export interface Summary {
  readonly id: number;
  readonly size: number;
  readonly firstSerial: number;
  readonly endSerial: number;
  /** The bytes of its dictionary and posting lists. */
  readonly termBytes: number;
  readonly traits: readonly string[];
  /** Null if nothing expires. */
  readonly firstDueMs: number | null;
}

/** The blobs of a file have numbers below this. */
export const MAX_BLOBS = 2 ** 20;

/** Copying and decoding this many bytes costs one step. */
const BYTES_PER_STEP = 256;

const MAX_COLUMN_SHARE = 1 / 16;

const LOST_BLOB = 'a part of a search index was lost with a damaged SSTable';

/** Aligns a page that is not cached. Allocating a buffer for each would cost more than reading it. */
const sharedPage = new Uint8Array(CHUNK_BYTES);

export class Segment implements Part {
  readonly definition: IndexDefinition;
  readonly size: number;
  readonly firstSerial: number;
  readonly endSerial: number;
  readonly traits: ReadonlySet<string>;
  deletions: Deletions;
  firstDueMs: number;
  readonly summary: Summary;
  private readonly owner: SegmentOwner;
  private readonly shelf: Shelf = new Map();

  constructor(owner: SegmentOwner, summary: Summary, deletions: Deletions) {
    this.definition = owner.definition;
    this.size = summary.size;
    this.firstSerial = summary.firstSerial;
    this.endSerial = summary.endSerial;
    this.traits = new Set(summary.traits);
    this.deletions = deletions;
    this.firstDueMs = summary.firstDueMs ?? Infinity;
    this.summary = summary;
    this.owner = owner;
  }

  static decode(owner: SegmentOwner, record: Uint8Array): Segment {
    const input = new Decoder(record);
    const summary = summaryIn(input.text());
    const count = input.varint();
    const words = input.varint();
    requireIntact(input.at + words * Int32Array.BYTES_PER_ELEMENT <= record.length);
    const bits = new Int32Array(words);
    bytesIn(bits).set(record.subarray(input.at, (input.at += bits.byteLength)));
    const serials: number[] = [];
    while (!input.isAtEnd) serials.push(input.varint());
    return new Segment(owner, summary, { bits, count, serials });
  }

  encode(): Uint8Array {
    const { bits, count, serials } = this.deletions;
    const output = new Encoder().text(JSON.stringify(this.summary)).varint(count).varint(bits.length);
    output.raw(bytesIn(bits));
    for (const serial of serials) output.varint(serial);
    return output.written;
  }

  /** Returns a copy that has its buffer to itself. Throws `EngineError`. */
  *blob(reading: Reading, ofFile: number, number: number): Sliced<Uint8Array> {
    const chunks: Uint8Array[] = [];
    for (;;) {
      const chunk = new Uint8Array(yield* this.borrow(reading, ofFile, number, chunks.length));
      chunks.push(chunk);
      if (chunk.length < CHUNK_BYTES) return chunks.length === 1 ? chunk : joinBytes(chunks);
    }
  }

  /** Returns one chunk of a blob, which is valid until the next read or rest. Throws `EngineError`. */
  private *borrow(reading: Reading, ofFile: number, number: number, chunk = 0): Sliced<Uint8Array> {
    if (reading.isDue) yield* reading.rest();
    const key = chunkKey(this.owner.number, this.summary.id, ofFile, number, chunk);
    const found = yield* reading.run(() => reading.get(key, key.length));
    if (found === undefined) throw new EngineError('corruption', LOST_BLOB);
    reading.spend(2 * cost.LOOKUP + Math.floor(found.length / BYTES_PER_STEP));
    return found;
  }

  /** Requires: a blob is always decoded in the same way. */
  *cached<T extends Decoded>(
    reading: Reading,
    ofFile: number,
    number: number,
    decode: (bytes: Uint8Array) => T,
  ): Sliced<T> {
    const { cache } = this.owner;
    const name = ofFile * MAX_BLOBS + number;
    const known = cache.get(this.shelf, name);
    if (known !== undefined) return known as T;
    const value = decode(yield* this.blob(reading, ofFile, number));
    if (!reading.isBulk) cache.set(this.shelf, name, value);
    return value;
  }

  /** Caches something that depends only on the blobs. */
  *remembered<T extends Decoded>(name: string, compute: () => Sliced<T>): Sliced<T> {
    const { cache } = this.owner;
    const known = cache.get(this.shelf, name);
    if (known !== undefined) return known as T;
    const value = yield* compute();
    cache.set(this.shelf, name, value);
    return value;
  }

  /** Frees its share of the cache. Searches of earlier snapshots can still read it. */
  release(): void {
    this.owner.cache.clear(this.shelf);
  }

  *dictionary(reading: Reading): Sliced<Dictionary> {
    const { bounds } = yield* this.cached(reading, file.FIRST_TERMS, 0, decodeBounds);
    return { bounds, block: (number) => this.cached(reading, file.TERMS, number, decodeTerms) };
  }

  *longList(reading: Reading, number: number, withPositions: boolean): Sliced<PostingList> {
    const { bytes } = yield* this.cached(reading, file.POSTINGS, number, asIs);
    const positions = withPositions ? (yield* this.cached(reading, file.POSITIONS, number, asIs)).bytes : EMPTY;
    return { bytes, start: 0, end: bytes.length, positions, positionsAt: 0 };
  }

  *numberPage(reading: Reading, ofFile: number, page: number): Sliced<Float64Array> {
    return (yield* this.cached(reading, ofFile, page, decodeNumbers)).values;
  }

  /** Returns a whole column, or undefined if it would take too much of the cache. */
  *numberColumn(reading: Reading, ofFile: number): Sliced<Float64Array | undefined> {
    if (this.size * Float64Array.BYTES_PER_ELEMENT > this.owner.cache.maxBytes * MAX_COLUMN_SHARE) return undefined;
    return (yield* this.remembered(`column ${ofFile}`, () => this.joinPages(reading, ofFile))).values;
  }

  private *joinPages(reading: Reading, ofFile: number): Sliced<Decoded & { values: Float64Array }> {
    const values = new Float64Array(this.size);
    for (let first = 0; first < values.length; first += NUMBER_PAGE_DOCS) {
      values.set(decodeNumbers(yield* this.borrow(reading, ofFile, first / NUMBER_PAGE_DOCS)).values, first);
      reading.spendItems(NUMBER_PAGE_DOCS);
    }
    return { values, heldBytes: values.byteLength };
  }

  *cellPage(reading: Reading, column: CellColumn, page: number): Sliced<CellPage> {
    if (column.isCached) return yield* this.cached(reading, column.file, page, decodeCells);
    const chunk = yield* this.borrow(reading, column.file, page);
    if (chunk.length === CHUNK_BYTES) return decodeCells(yield* this.blob(reading, column.file, page));
    sharedPage.set(chunk);
    return decodeCells(sharedPage.subarray(0, chunk.length));
  }
}

function summaryIn(json: string): Summary {
  const summary = parseShaped(json, { id: 0, size: 0, firstSerial: 0, endSerial: 0, traits: [''] });
  requireIntact(summary !== undefined);
  return summary as Summary;
}

function asIs(bytes: Uint8Array): { bytes: Uint8Array; heldBytes: number } {
  return { bytes, heldBytes: bytes.length };
}
