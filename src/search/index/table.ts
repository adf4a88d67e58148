/** A table: the tuples (search/query/projection.ts) of the matches whose keys have their `keyHash` in a range. */

import type { ByteText } from '../../util/byte-text.ts';
import { bytesOfColumns, bytesOfValues, type Column, columnOf } from '../query/column.ts';
import type { Projection, Tuple } from '../query/projection.ts';
import { budget } from '../../util/budget.ts';
import { slotOfKey } from '../../keyspace/rows/buckets.ts';
import { addressOf } from './segments/columns.ts';
import { type BucketCount, keyHash } from './local-search.ts';

export const ALL_HASHES = 2 ** 32;

/** It travels between nodes as JSON. */
export interface TableRequest {
  readonly projection: Projection;
  /** The range [from, to) of hashes. A key never leaves it, so the tables of different ranges need no common snapshot. */
  readonly from: number;
  readonly to: number;
  readonly withKeys: boolean;
  /** If given, the table has the tuples of only these buckets, and a digest of every bucket that was asked for. */
  readonly supplied?: readonly number[] | undefined;
  /** The most memory that the table may take. */
  readonly maxBytes: number;
}

/** Some tuples, by column. A table is a list of these, each small enough to be handled without a rest. */
export interface Chunk {
  /** Of each tuple's key: see `addressOf`. */
  readonly addresses: Float64Array;
  /** When the key's indexed fields were last written. */
  readonly stamps: Float64Array;
  /** Empty unless they were asked for. */
  readonly keys: readonly ByteText[];
  readonly columns: readonly Column[];
}

export const CHUNK_TUPLES = 2048;

/** The work to hash or to copy one value of a tuple. */
export const VALUE_COST = 10;

export interface Table {
  readonly kind: 'table';
  readonly chunks: readonly Chunk[];
  /** The digests (table-digest.ts), if they were asked for. */
  readonly counts: readonly BucketCount[];
  /** These keys are neither in the chunks nor in the digests. */
  readonly locked: readonly ByteText[];
}

export type TableAnswer =
  | Table
  /** The range should be divided into this many. */
  | { readonly kind: 'too-large'; readonly parts: number }
  /** The rows of the matches must be read instead. */
  | { readonly kind: 'unavailable' };

/** What was read from the row of one match. */
export interface KeyTuples {
  readonly key: ByteText;
  readonly stamp: number;
  readonly tuples: readonly Tuple[];
}

export function isInHashRange({ from, to }: Pick<TableRequest, 'from' | 'to'>, hash: number): boolean {
  return hash >= from && hash < to;
}

/** Yields the tuples as chunks, with their keys. */
export function* chunksOf(read: readonly KeyTuples[]): Generator<Chunk> {
  let rows: { of: KeyTuples; address: number; tuple: Tuple }[] = [];
  const take = (): Chunk => {
    const taken = rows;
    rows = [];
    return {
      addresses: new Float64Array(taken.map(({ address }) => address)),
      stamps: new Float64Array(taken.map(({ of }) => of.stamp)),
      keys: taken.map(({ of }) => of.key),
      columns: taken[0]?.tuple.map((_, i) => columnOf(taken.map(({ tuple }) => tuple[i]))) ?? [],
    };
  };
  for (const of of read) {
    const address = addressOf(slotOfKey(of.key), keyHash(of.key));
    for (const tuple of of.tuples) if (rows.push({ of, address, tuple }) === CHUNK_TUPLES) yield take();
  }
  if (rows.length > 0) yield take();
}

/** Returns the tuples at the places that `keeps` accepts. */
export function selectTuples(chunk: Chunk, keeps: (place: number) => boolean): Chunk {
  const { addresses, stamps, keys, columns } = chunk;
  const places: number[] = [];
  for (let place = 0; place < addresses.length; place++) if (keeps(place)) places.push(place);
  budget.spend(addresses.length * (columns.length + 4) * VALUE_COST);
  if (places.length === addresses.length) return chunk;
  const pick = <T extends Float64Array | Uint16Array>(source: T, target: T): T => {
    for (let i = 0; i < places.length; i++) target[i] = source[places[i] as number] as number;
    return target;
  };
  const numbersOf = (source: Float64Array): Float64Array => pick(source, new Float64Array(places.length));
  return {
    addresses: numbersOf(addresses),
    stamps: numbersOf(stamps),
    keys: keys.length === 0 ? keys : places.map((place) => keys[place] as ByteText),
    columns: columns.map((column) =>
      column instanceof Float64Array
        ? numbersOf(column)
        : { codes: pick(column.codes, new Uint16Array(places.length)), values: column.values },
    ),
  };
}

/** An address and a timestamp. */
const TUPLE_BYTES = 16;

/** An estimate of its memory, which is also at least the size of its tuples in a message. */
export function bytesOfChunk({ addresses, keys, columns }: Chunk): number {
  return addresses.length * TUPLE_BYTES + bytesOfValues(keys) + bytesOfColumns(columns);
}

/** What the tuples of one key will add to `bytesOfChunk`. */
export function bytesOfTuples(key: ByteText, tuples: readonly Tuple[]): number {
  let bytes = tuples.length * (TUPLE_BYTES + bytesOfValues([key]));
  for (const tuple of tuples) bytes += tuple.length * Uint16Array.BYTES_PER_ELEMENT + bytesOfValues(tuple);
  return bytes;
}
