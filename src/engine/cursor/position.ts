/**
 * Positions of a walk. A position lies between keys, and is named by the least key above it. So a forward walk from
 * position p shows the keys ≥ p, a backward walk the keys < p, and the bounds of a range are positions.
 */

import { type Bytes, compareBytes, copyInto, pooledBytes } from '../../util/bytes.ts';

/** The position from which a walk in this direction comes to `key` first. */
export function positionBefore(key: Bytes, reverse: boolean): Bytes {
  return reverse ? successor(key) : key;
}

/** The position of a walk in this direction that has just left `key`. */
export function positionAfter(key: Bytes, reverse: boolean): Bytes {
  return reverse ? key : successor(key);
}

/** Whether a walk in this direction comes to position `a` before `b`. */
export function precedes(a: Bytes, b: Bytes, reverse: boolean): boolean {
  const order = compareBytes(a, b);
  return reverse ? order > 0 : order < 0;
}

function successor(key: Bytes): Bytes {
  const next = pooledBytes(key.length + 1);
  copyInto(next, 0, key);
  return next;
}
