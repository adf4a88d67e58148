/** The register and rank of an element, from MurmurHash64A with Redis's seed. */

import { hash64, high, low } from '../murmur.ts';

const SEED = 0xadc83b19;

/** Bits of a hash that name the register; the rest is its rank. */
const REGISTER_BITS = 14;

/** The hash of the bytes in hexadecimal: for tests. */
export function murmur64(bytes: Uint8Array): string {
  hash64(bytes, 0, SEED);
  return high.toString(16).padStart(8, '0') + low.toString(16).padStart(8, '0');
}

/** Register of the element that was hashed last. */
export let register = 0;
/** 1 to 51: one more than the zeros at the low end of the hash's other 50 bits. */
export let rank = 0;

/** Sets `register` and `rank` for an element. */
export function place(element: Uint8Array): void {
  hash64(element, 0, SEED);
  register = low & ((1 << REGISTER_BITS) - 1);
  const rest = (low >>> REGISTER_BITS) | (high << (32 - REGISTER_BITS));
  if (rest !== 0) rank = 32 - Math.clz32(rest & -rest);
  else {
    // A 1 above the last bit ends the count.
    const upper = (high >>> REGISTER_BITS) | (1 << (32 - REGISTER_BITS));
    rank = 64 - Math.clz32(upper & -upper);
  }
}
