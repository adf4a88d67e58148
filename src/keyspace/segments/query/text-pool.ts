/** Converts the cells of a column. A cell that equals a recent one gets the same value, without making a string first. */

import type { ByteText } from '../../../search/byte-text.ts';
import type { Scalar } from '../../../search/projection.ts';
import { latin1 } from '../../../util/bytes.ts';

/** It forgets all cells at this many, since such a column repeats little. */
const MAX_CELLS = 2048;

/** V8 makes and hashes a longer string faster than a loop reads it. */
const MAX_HASHED_BYTES = 32;

export class TextPool {
  private readonly known = new Map<number | ByteText, { readonly text: ByteText; readonly value: Scalar }>();
  private readonly convert: (text: ByteText) => Scalar;

  constructor(convert: (text: ByteText) => Scalar) {
    this.convert = convert;
  }

  valueAt(bytes: Uint8Array, start: number, end: number): Scalar {
    const name = end - start > MAX_HASHED_BYTES ? latin1(bytes, start, end) : hashOf(bytes, start, end);
    const known = this.known.get(name);
    if (known !== undefined && (typeof name === 'string' || spells(known.text, bytes, start, end))) return known.value;
    const text = typeof name === 'string' ? name : latin1(bytes, start, end);
    const value = this.convert(text);
    if (this.known.size === MAX_CELLS) this.known.clear();
    this.known.set(name, { text, value });
    return value;
  }
}

/** The result has 30 bits, so that V8 stores it without an allocation. */
function hashOf(bytes: Uint8Array, start: number, end: number): number {
  let hash = 0;
  for (let at = start; at < end; at++) hash = (Math.imul(hash, 31) + (bytes[at] as number)) & 0x3fff_ffff;
  return hash;
}

function spells(text: ByteText, bytes: Uint8Array, start: number, end: number): boolean {
  if (text.length !== end - start) return false;
  for (let i = 0; i < text.length; i++) if (text.charCodeAt(i) !== bytes[start + i]) return false;
  return true;
}
