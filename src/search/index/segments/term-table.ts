/**
 * Numbers the distinct terms of a tail, or cells of a column, from 1 on. A `Map` would need a string for every occurrence,
 * and several times as many cache misses.
 */

import type { ByteText } from '../../../util/byte-text.ts';
import { latin1 } from '../../../util/bytes.ts';
import { Encoder, grown } from './coding.ts';

export class TermTable {
  size = 0;
  private readonly seed: number;
  /** Open addressing. Each slot is a hash and the number of its term, or two zeros. */
  private slots = new Int32Array(16);
  /** Term n is texts[ends[n - 1], ends[n]). */
  private readonly texts = new Encoder();
  private ends = new Int32Array(8);

  /** The seed keeps any fixed set of words from colliding in every table. */
  constructor(seed: number) {
    this.seed = seed | 0;
  }

  get heldBytes(): number {
    return this.texts.length + this.slots.byteLength;
  }

  /** Returns the number of the term bytes[start, end), which it adds if it is new. */
  numberOf(bytes: Uint8Array, start: number, end: number): number {
    let hash = this.seed;
    for (let i = start; i < end; i++) {
      hash = Math.imul(hash ^ (bytes[i] as number), 0x5bd1e995);
      hash ^= hash >>> 15;
    }
    const { slots } = this;
    for (let at = hash & (slots.length - 2); slots[at + 1] !== 0; at = (at + 2) & (slots.length - 2)) {
      if (slots[at] === hash && this.equals(slots[at + 1] as number, bytes, start, end)) return slots[at + 1] as number;
    }
    const number = ++this.size;
    if (number === this.ends.length) this.ends = grown(this.ends, 0);
    this.ends[number] = this.texts.raw(bytes, start, end).length;
    this.place(hash, number);
    if (3 * number > slots.length) this.grow();
    return number;
  }

  termOf(number: number): ByteText {
    return latin1(this.texts.bytes, this.ends[number - 1], this.ends[number]);
  }

  private equals(number: number, bytes: Uint8Array, start: number, end: number): boolean {
    const own = this.texts.bytes;
    let at = this.ends[number - 1] as number;
    if ((this.ends[number] as number) - at !== end - start) return false;
    for (let i = start; i < end; i++) if (own[at++] !== bytes[i]) return false;
    return true;
  }

  private place(hash: number, number: number): void {
    const { slots } = this;
    let at = hash & (slots.length - 2);
    while (slots[at + 1] !== 0) at = (at + 2) & (slots.length - 2);
    slots[at] = hash;
    slots[at + 1] = number;
  }

  private grow(): void {
    const old = this.slots;
    this.slots = new Int32Array(2 * old.length);
    for (let at = 0; at < old.length; at += 2)
      if (old[at + 1] !== 0) this.place(old[at] as number, old[at + 1] as number);
  }
}
