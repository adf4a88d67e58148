/** The hashes of Redis's sketches (Austin Appleby, public domain). BigInts would cost more than the rest of a command. */

/** The multiplier 0xc6a4a7935bd1e995 in halves. */
const MULTIPLIER_HIGH = 0xc6a4a793;
const MULTIPLIER_LOW = 0x5bd1e995;

/** For shifts by 47 bits: what moves from the high half to the low one. */
const FOLD = 15;

/** The halves of the last result of `hash64`. */
export let high = 0;
export let low = 0;

/** Sets (high, low) to the product with the multiplier, modulo 2^64. */
function multiply(h: number, l: number): void {
  const a = l >>> 16;
  const b = l & 0xffff;
  const c = MULTIPLIER_LOW >>> 16;
  const d = MULTIPLIER_LOW & 0xffff;
  const middle = a * d + Math.floor((b * d) / 0x10000);
  const carried = b * c + (middle & 0xffff);
  const upper = a * c + Math.floor(middle / 0x10000) + Math.floor(carried / 0x10000);
  high = (upper + Math.imul(h, MULTIPLIER_LOW) + Math.imul(l, MULTIPLIER_HIGH)) >>> 0;
  low = Math.imul(l, MULTIPLIER_LOW) >>> 0;
}

function wordAt(bytes: Uint8Array, at: number): number {
  return (
    ((bytes[at] as number) |
      ((bytes[at + 1] as number) << 8) |
      ((bytes[at + 2] as number) << 16) |
      ((bytes[at + 3] as number) << 24)) >>>
    0
  );
}

/** MurmurHash64A. It sets `high` and `low`. */
export function hash64(bytes: Uint8Array, seedHigh: number, seedLow: number): void {
  const { length } = bytes;
  multiply(0, length);
  let h = (high ^ seedHigh) >>> 0;
  let l = (low ^ seedLow) >>> 0;
  const whole = length & ~7;
  for (let at = 0; at < whole; at += 8) {
    multiply(wordAt(bytes, at + 4), wordAt(bytes, at));
    multiply(high, (low ^ (high >>> FOLD)) >>> 0);
    multiply(h ^ high, l ^ low);
    h = high;
    l = low;
  }
  if (whole < length) {
    for (let i = length - 1; i >= whole; i--) {
      const byte = bytes[i] as number;
      if (i - whole >= 4) h ^= byte << (8 * (i - whole - 4));
      else l ^= byte << (8 * (i - whole));
    }
    multiply(h >>> 0, l >>> 0);
    h = high;
    l = low;
  }
  multiply(h >>> 0, (l ^ (h >>> FOLD)) >>> 0);
  low = (low ^ (high >>> FOLD)) >>> 0;
}

/** MurmurHash2. */
export function hash32(bytes: Uint8Array, seed: number): number {
  const { length } = bytes;
  const whole = length & ~3;
  let hash = seed ^ length;
  for (let at = 0; at < whole; at += 4) {
    const word = Math.imul(wordAt(bytes, at), MULTIPLIER_LOW);
    hash = Math.imul(hash, MULTIPLIER_LOW) ^ Math.imul(word ^ (word >>> 24), MULTIPLIER_LOW);
  }
  for (let at = whole; at < length; at++) hash ^= (bytes[at] as number) << (8 * (at - whole));
  if (whole < length) hash = Math.imul(hash, MULTIPLIER_LOW);
  hash = Math.imul(hash ^ (hash >>> 13), MULTIPLIER_LOW);
  return (hash ^ (hash >>> 15)) >>> 0;
}
