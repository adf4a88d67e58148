/** Keeps the filters of running searches in the memory of the kernels, since each is applied to hundreds of lists. */

import { assert } from '../../util/assert.ts';
import { BITSET_AREA_BYTES, kernels, memoryArea } from './kernels.ts';

let addresses = new WeakMap<Int32Array, number>();
let usedBytes = 0;

/** Returns the address of a copy, which is valid until the next call. Requires: the bitset never changes. */
export function loadBitset(bits: Int32Array): number {
  const known = addresses.get(bits);
  if (known !== undefined) return known;
  assert(bits.byteLength <= BITSET_AREA_BYTES, 'a bitset must fit the memory of the kernels');
  if (usedBytes + bits.byteLength > BITSET_AREA_BYTES) [addresses, usedBytes] = [new WeakMap(), 0];
  const address = memoryArea.BITSETS + usedBytes;
  kernels().integers.set(bits, address >> 2);
  addresses.set(bits, address);
  usedBytes += bits.byteLength;
  return address;
}
