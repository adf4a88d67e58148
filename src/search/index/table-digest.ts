/** The hashes by which tables (table.ts) are compared. Replicas of different releases must compute the same ones. */

import type { Column } from '../query/column.ts';
import type { Scalar } from '../query/projection.ts';
import { budget } from '../../util/budget.ts';
import { slotOfAddress } from './segments/columns.ts';
import type { BucketSums } from './bucket-sums.ts';
import { keyHash } from './local-search.ts';
import { type Chunk, VALUE_COST } from './table.ts';

/** Counts the tuples of each bucket, and adds up their hashes. */
export function addToDigests(digests: BucketSums, chunk: Chunk): void {
  const { addresses } = chunk;
  const hashes = hashesOf(chunk);
  for (let place = 0; place < addresses.length; place++)
    digests.add(slotOfAddress(addresses[place] as number), 1, hashes[place] as number);
}

/**
 * Returns a hash of each tuple's key and values. The timestamps are left out, since replicas with the same values may
 * have indexed different writes of them.
 */
export function hashesOf({ addresses, columns }: Chunk): Int32Array {
  budget.spend(addresses.length * (columns.length + 1) * VALUE_COST);
  const hashes = new Int32Array(addresses);
  for (const column of columns) mixColumn(hashes, column);
  return hashes;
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
  if (typeof value !== 'string') return value === null ? NULL_HASH : ABSENT_HASH;
  budget.spend(VALUE_COST + 2 * value.length);
  return keyHash(value) | 0;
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
