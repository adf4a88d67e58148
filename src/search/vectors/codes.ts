/**
 * Quantises a point to one bit for each element, after RaBitQ. The *residual* r is the point minus its centroid c, and s
 * has the signs of r as 1 and -1. For any u, factor × ⟨s, u⟩ estimates ⟨r, u⟩.
 *
 * ```
 * list       each: u32 id | each: code                          little-endian
 * code       f32 offset | f32 factor | bit i: whether r[i] > 0
 * offset     ⟨c, r⟩ for IP, and otherwise ⟨r, r⟩
 * factor     ⟨r, r⟩ / ⟨s, r⟩
 * ```
 */

import { budget } from '../../util/budget.ts';
import type { Metric } from './points.ts';

export const ID_BYTES = 4;
const CODE_HEADER_BYTES = 8;

export function codeBytesOf(width: number): number {
  return CODE_HEADER_BYTES + width / 8;
}

export interface Codes {
  readonly ids: Int32Array;
  readonly codes: Int32Array;
  readonly heldBytes: number;
}

/** Requires: the bytes are aligned. */
export function decodeList({ buffer, byteOffset, length }: Uint8Array, width: number): Codes {
  const words = new Int32Array(buffer, byteOffset, length / 4);
  const count = length / (ID_BYTES + codeBytesOf(width));
  return { ids: words.subarray(0, count), codes: words.subarray(count), heldBytes: length };
}

/** Collects the codes of one partition. */
export class CodeList {
  /** The length of the longest residual so far. */
  radius = 0;
  private count = 0;
  private readonly metric: Metric;
  private readonly centroid: Float32Array;
  private readonly capacity: number;
  private readonly codeWords: number;
  private readonly integers: Int32Array;
  private readonly floats: Float32Array;

  constructor(metric: Metric, centroid: Float32Array, capacity: number) {
    this.metric = metric;
    this.centroid = centroid;
    this.capacity = capacity;
    this.codeWords = codeBytesOf(centroid.length) / 4;
    this.integers = new Int32Array(capacity * (1 + this.codeWords));
    this.floats = new Float32Array(this.integers.buffer);
  }

  get isFull(): boolean {
    return this.count === this.capacity;
  }

  /** Requires: the list is not full. */
  add(id: number, point: Float32Array): void {
    const { centroid, integers, floats } = this;
    budget.spend(5 * point.length);
    const at = this.capacity + this.count * this.codeWords;
    let squares = 0;
    let magnitudes = 0;
    let alongCentroid = 0;
    for (let i = 0, to = at + CODE_HEADER_BYTES / 4; i < point.length; to++) {
      let word = 0;
      for (let bit = 0; bit < 32; bit++, i++) {
        const residual = (point[i] as number) - (centroid[i] as number);
        squares += residual * residual;
        magnitudes += Math.abs(residual);
        alongCentroid += residual * (centroid[i] as number);
        word |= +(residual > 0) << bit;
      }
      integers[to] = word;
    }
    integers[this.count++] = id;
    floats[at] = this.metric === 'IP' ? alongCentroid : squares;
    floats[at + 1] = magnitudes === 0 ? 0 : squares / magnitudes;
    this.radius = Math.max(this.radius, Math.sqrt(squares));
  }

  /** Removes the codes and returns their list, which is valid until the next `add`. */
  take(): Uint8Array {
    const { integers, count, capacity, codeWords } = this;
    integers.copyWithin(count, capacity, capacity + count * codeWords);
    this.count = 0;
    return new Uint8Array(integers.buffer, 0, 4 * count * (1 + codeWords));
  }
}
