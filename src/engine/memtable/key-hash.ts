/**
 * Hashes of keys for the index of a memtable; the same in all memtables with the same secret.
 *
 * Hashes four bytes a step, with two multiplications, one of them by the secret: with only one, two keys that differ
 * in the top bits of two neighbouring words would collide whatever the secret.
 *
 * The lowest bits of a key's last byte are left out and choose among NEIGHBOURS adjacent slots. So successive keys, as
 * the positions of a list or numbered names, share a cache line, so reading them in order waits for memory once and not
 * for each. With more neighbours there would be fewer waits, but more full lines that overflow into the next.
 */

/** Keeps clients from choosing keys that collide. */
export type HashSecret = { readonly seed: number; readonly multiplier: number };

const NEIGHBOURS = 4;

const WORD_BITS = 32;

export class KeyHash {
  readonly #seed: number;
  readonly #multiplier: number;

  constructor({ seed, multiplier }: HashSecret) {
    this.#seed = seed;
    this.#multiplier = multiplier | 1;
  }

  /** Hashes the key bytes[start, start + length). */
  of(bytes: Uint8Array, start: number, length: number): number {
    const multiplier = this.#multiplier;
    let hash = this.#seed ^ length;
    const end = start + length;
    let at = start;
    for (; at + 4 < end; at += 4) {
      const word =
        (bytes[at] as number) |
        ((bytes[at + 1] as number) << 8) |
        ((bytes[at + 2] as number) << 16) |
        ((bytes[at + 3] as number) << 24);
      hash = mix(hash, word, multiplier);
    }
    let last = 0;
    let bits = 0;
    for (; at < end; at++, bits += 8) last |= (bytes[at] as number) << bits;
    return ended(hash, last, bits, multiplier);
  }

  /** Like `of`, for a key that is aligned to a word. */
  ofWords(words: Uint32Array, start: number, length: number): number {
    const multiplier = this.#multiplier;
    let hash = this.#seed ^ length;
    if (length === 0) return ended(hash, 0, 0, multiplier);
    let word = start;
    for (const end = start + ((length - 1) >> 2); word < end; word++) {
      hash = mix(hash, words[word] as number, multiplier);
    }
    const bits = (((length - 1) & 3) + 1) * 8;
    return ended(hash, (words[word] as number) & (-1 >>> (WORD_BITS - bits)), bits, multiplier);
  }
}

function mix(hash: number, word: number, multiplier: number): number {
  const once = Math.imul(hash ^ word, multiplier);
  const twice = Math.imul(once ^ (once >>> 15), 0x2c1b_3c6d);
  return twice ^ (twice >>> 13);
}

/** `last`: the remaining bytes of the key, `bits` bits of them. */
function ended(hash: number, last: number, bits: number, multiplier: number): number {
  const place = bits === 0 ? 0 : (last >>> (bits - 8)) & (NEIGHBOURS - 1);
  let mixed = mix(hash, last ^ (place << (bits - 8)), multiplier);
  mixed = Math.imul(mixed ^ (mixed >>> 16), multiplier);
  return (mixed ^ (mixed >>> 15) ^ place) >>> 0;
}
