/** The keys of a range of stored elements, by the hashes of their values. With them, a search for a value needs no scan. */

import { crc32c } from '@node-rs/crc32';
import { equalBytes, latin1 } from '../../util/bytes.ts';
import type { ElementBase } from './element-steps.ts';
import { ELEMENT, eachStep } from './elements.ts';

/** Memory of an element: a short string, and two entries of arrays. */
const ELEMENT_BYTES = 48;

export interface HashedRange {
  readonly lower: Uint8Array;
  readonly upper: Uint8Array;
}

export class ValueHashes {
  readonly range: HashedRange;
  /** As text, which takes less memory and has the same order. */
  private readonly keys: string[] = [];
  private readonly hashes: number[] = [];

  /** The bounds must not change afterwards. Throws `Miss`. */
  constructor(base: ElementBase, range: HashedRange) {
    this.range = range;
    eachStep(base.steps(ELEMENT, range), (key, value) => {
      this.keys.push(latin1(key));
      this.hashes.push(hashOf(value));
    });
  }

  get bytes(): number {
    return this.keys.length * ELEMENT_BYTES;
  }

  isOf({ lower, upper }: HashedRange): boolean {
    return equalBytes(lower, this.range.lower) && equalBytes(upper, this.range.upper);
  }

  /** Yields the keys, as text, of all elements with this value, and rarely of others. */
  *candidatesFor(value: Uint8Array): Generator<string, void> {
    const { keys, hashes } = this;
    const hash = hashOf(value);
    for (let at = hashes.indexOf(hash); at >= 0; at = hashes.indexOf(hash, at + 1)) yield keys[at] as string;
  }

  countBelow(key: string): number {
    const { keys } = this;
    let [count, end] = [0, keys.length];
    while (count < end) {
      const middle = (count + end) >> 1;
      if ((keys[middle] as string) < key) count = middle + 1;
      else end = middle;
    }
    return count;
  }
}

/** It is a small integer, which an array holds without a box. */
function hashOf(value: Uint8Array): number {
  return crc32c(value) >>> 2;
}
