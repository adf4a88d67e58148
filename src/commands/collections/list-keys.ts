/**
 * The keys of a list's elements, which ascend from head to tail:
 *
 * ```
 * position u64 BE                          a whole position
 * position u64 BE | fraction u16 BE > 0    a place between that position and the next (list-layout.ts)
 * ```
 *
 * Positions are safe integers: at a million pushes a second on one side they last for 142 years. A *label* is a key as
 * one integer, counted in fractions.
 */

import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';

/** Position of a new list's first element. */
export const MIDDLE = 2 ** 52;

export const POSITION_BYTES = 8;
export const FRACTIONAL_BYTES = POSITION_BYTES + 2;

/** The difference between the labels of two neighbouring positions. */
export const LABELS_PER_POSITION = 65_536n;

export function positionKey(position: number): Uint8Array {
  const key = new Uint8Array(POSITION_BYTES);
  writeStamp(key, 0, position);
  return key;
}

/** Returns the position of a key, rounded down. */
export function positionOf(key: Uint8Array): number {
  return readStamp(key, 0);
}

export function isWhole(key: Uint8Array): boolean {
  return key.length === POSITION_BYTES;
}

export function labelOf(key: Uint8Array): bigint {
  const fraction = isWhole(key) ? 0 : ((key[POSITION_BYTES] as number) << 8) | (key[POSITION_BYTES + 1] as number);
  return BigInt(positionOf(key)) * LABELS_PER_POSITION + BigInt(fraction);
}

export function keyOfLabel(label: bigint): Uint8Array {
  const key = positionKey(Number(label / LABELS_PER_POSITION));
  const fraction = Number(label % LABELS_PER_POSITION);
  if (fraction === 0) return key;
  const longer = new Uint8Array(POSITION_BYTES + 2);
  longer.set(key);
  longer.set([fraction >> 8, fraction & 0xff], POSITION_BYTES);
  return longer;
}
