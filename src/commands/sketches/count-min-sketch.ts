/**
 * A count-min sketch (Cormode and Muthukrishnan, 2005) with the hashes of RedisBloom.
 *
 * ```
 * numbers   width | depth | the total of all increments
 * array     `depth` rows of `width` counters, each a u32 LE
 * RDB       the numbers | in version 1: the bytes of a counter | string: the array
 * ```
 */

import type { Elements } from '../../keyspace/cells/elements.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { unsignedPart, writeUnsignedParts } from '../../rdb/module-parts.ts';
import { budget } from '../../util/budget.ts';
import { hash32 } from '../murmur.ts';
import { dumpRange, expectValid, sketchType } from './sketch-encoding.ts';
import { isWithin, MAX_COUNTER, PROBE_COST } from './sketch-row.ts';
import { MAX_SKETCH_BYTES, metaNumber, metaOf, SparseBytes } from './sparse-bytes.ts';

export const COUNTER_BYTES = 4;

export function isValidCountMin(width: number, depth: number): boolean {
  return isWithin(width * depth * COUNTER_BYTES, 1, MAX_SKETCH_BYTES);
}

export class CountMinSketch {
  readonly array: SparseBytes;
  readonly width: number;
  readonly depth: number;
  total: number;

  constructor(elements: Elements) {
    this.array = new SparseBytes(elements);
    this.width = metaNumber(elements.meta, 0);
    this.depth = metaNumber(elements.meta, 1);
    this.total = metaNumber(elements.meta, 2);
  }

  /** Returns the item's estimate after the increment, which may be 0. Counters stop at their maximum. */
  increase(item: Uint8Array, increment: number): number {
    const { array, width, depth } = this;
    budget.spend(depth * (PROBE_COST + item.length));
    let least = MAX_COUNTER;
    for (let row = 0; row < depth; row++) {
      const at = (row * width + (hash32(item, row) % width)) * COUNTER_BYTES;
      const count = Math.min(array.word(at) + increment, MAX_COUNTER);
      if (increment > 0) array.setWord(at, count);
      least = Math.min(least, count);
    }
    this.total = Math.min(this.total + increment, Number.MAX_SAFE_INTEGER);
    return least;
  }

  /** Throws `Miss`. */
  save(): void {
    this.array.save(metaOf([this.width, this.depth, this.total]));
  }
}

export const countMinType = sketchType({
  type: rowType.COUNT_MIN,
  versions: { oldest: 0, written: 0, newest: 1 },
  *dump(elements, target) {
    const { width, depth, total } = new CountMinSketch(elements);
    writeUnsignedParts(target.out, [width, depth, total]);
    yield* dumpRange(elements, 0, width * depth * COUNTER_BYTES, target);
  },
  *restore(from, array, version) {
    const [width, depth, total] = [unsignedPart(from), unsignedPart(from), unsignedPart(from)];
    expectValid(isValidCountMin(width, depth) && (version === 0 || unsignedPart(from) === COUNTER_BYTES));
    yield* array.appendPart(from, width * depth * COUNTER_BYTES);
    return metaOf([width, depth, Math.min(total, Number.MAX_SAFE_INTEGER)]);
  },
});
