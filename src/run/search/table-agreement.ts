/** Compares the tables of several replicas, by bucket or by key. It is pure, and yields only to let others run. */

import { keyHash } from '../../keyspace/indexes/local-search.ts';
import type { Chunk } from '../../keyspace/indexes/table.ts';
import type { Column } from '../../search/column.ts';
import type { Scalar } from '../../search/projection.ts';
import { budget, Pacer } from '../../util/budget.ts';

/** The units in which tables are compared. */
export interface Units<U> {
  of(chunk: Chunk, place: number): U;
  /** How many replicas were asked for the unit. */
  replicasOf(unit: U): number;
}

export interface Agreement<U> {
  /** The tuples of the units for which all asked replicas have the same ones, once. */
  readonly chunks: Chunk[];
  readonly disputed: U[];
}

/** The tuples of one unit in one table. */
interface Digest {
  readonly table: number;
  count: number;
  hash: number;
  /** How many tables have the same. */
  votes: number;
}

/** The work for one value of one tuple. */
const VALUE_COST = 40;

export function* compareTables<U>(
  tables: readonly (readonly Chunk[])[],
  units: Units<U>,
): Generator<undefined, Agreement<U>> {
  // A single replica was asked for every unit.
  if (tables.length === 1) return { chunks: tables.flat(), disputed: [] };
  const pacer = new Pacer();
  const first = new Map<U, Digest>();
  for (const [table, chunks] of tables.entries()) {
    const digests = new Map<U, Digest>();
    for (const chunk of chunks) {
      addDigests(digests, table, chunk, units);
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
    for (const [unit, digest] of digests) {
      const known = first.get(unit);
      if (known === undefined) first.set(unit, digest);
      else if (known.count === digest.count && known.hash === digest.hash) known.votes++;
    }
  }
  const disputed: U[] = [];
  const suppliers = new Set<number>();
  for (const [unit, { votes, table }] of first) {
    if (votes === units.replicasOf(unit)) suppliers.add(table);
    else disputed.push(unit);
  }
  for (const unit of disputed) first.delete(unit);
  const chunks: Chunk[] = [];
  for (const table of suppliers) {
    const isWhole = table === 0 && disputed.length === 0;
    for (const chunk of tables[table] ?? []) {
      chunks.push(isWhole ? chunk : filtered(chunk, (place) => first.get(units.of(chunk, place))?.table === table));
      if (pacer.isDue) yield* pacer.rest(undefined);
    }
  }
  return { chunks, disputed };
}

const ABSENT_HASH = 0;
const NULL_HASH = 1;

/** Without it, the number 0 would have the hash of an absent value. */
const NUMBER_SEED = 2;

const double = new Float64Array(1);
const halves = new Int32Array(double.buffer);

function mix(hash: number, word: number): number {
  const product = Math.imul(hash ^ word, 0x85ebca6b);
  const mixed = Math.imul(product ^ (product >>> 15), 0xc2b2ae35);
  return mixed ^ (mixed >>> 16);
}

function hashOfNumber(value: number): number {
  double[0] = value;
  return mix(mix(NUMBER_SEED, halves[0] as number), halves[1] as number);
}

function hashOf(value: Scalar): number {
  if (typeof value === 'number') return hashOfNumber(value);
  return typeof value === 'string' ? keyHash(value) | 0 : value === null ? NULL_HASH : ABSENT_HASH;
}

/** A value has the same hash in both forms of a column, since one replica may have read it from its row. */
function mixColumn(hashes: Int32Array, column: Column): void {
  if (column instanceof Float64Array) {
    for (let place = 0; place < hashes.length; place++) {
      const value = column[place] as number;
      hashes[place] = mix(hashes[place] as number, Number.isNaN(value) ? ABSENT_HASH : hashOfNumber(value));
    }
    return;
  }
  const { codes } = column;
  const ofCodes = column.values.map(hashOf);
  for (let place = 0; place < hashes.length; place++)
    hashes[place] = mix(hashes[place] as number, ofCodes[codes[place] as number] as number);
}

/** The timestamps are left out. Replicas with the same values may have indexed different writes of them. */
function addDigests<U>(digests: Map<U, Digest>, table: number, chunk: Chunk, units: Units<U>): void {
  const { addresses, columns } = chunk;
  budget.spend(addresses.length * (columns.length + 1) * VALUE_COST);
  const hashes = new Int32Array(addresses.length);
  for (let place = 0; place < hashes.length; place++) hashes[place] = addresses[place] as number;
  for (const column of columns) mixColumn(hashes, column);
  for (let place = 0; place < addresses.length; place++) {
    const unit = units.of(chunk, place);
    let digest = digests.get(unit);
    if (digest === undefined) digests.set(unit, (digest = { table, count: 0, hash: 0, votes: 1 }));
    digest.count++;
    digest.hash = (digest.hash + (hashes[place] as number)) | 0;
  }
}

function filtered({ addresses, stamps, columns }: Chunk, keeps: (place: number) => boolean): Chunk {
  const places: number[] = [];
  for (let place = 0; place < addresses.length; place++) if (keeps(place)) places.push(place);
  budget.spend(addresses.length * (columns.length + 1) * VALUE_COST);
  const kept = (numbers: ArrayLike<number>): number[] => places.map((place) => numbers[place] as number);
  return {
    addresses: new Float64Array(kept(addresses)),
    stamps: new Float64Array(kept(stamps)),
    keys: [],
    columns: columns.map((column) =>
      column instanceof Float64Array
        ? new Float64Array(kept(column))
        : { codes: new Uint16Array(kept(column.codes)), values: column.values },
    ),
  };
}
