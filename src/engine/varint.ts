/**
 * Variable-length integers: seven bits a byte, lowest first; the high bit says that another byte follows. Up to 53
 * bits, so that every safe integer fits; a number takes 1 to 8 bytes.
 */

import { assert } from '../util/assert.ts';
import { copyOf } from '../util/bytes.ts';

/** Most bytes that `writeVarint` writes. */
export const MAX_VARINT_BYTES = 8;

export function varintBytes(value: number): number {
  let count = 1;
  for (let rest = value; rest >= 0x80; rest = Math.floor(rest / 0x80)) count++;
  return count;
}

/** Writes `value` at target[at] and returns where it ends. Requires: a safe integer ≥ 0, room for it. */
export function writeVarint(target: Uint8Array, at: number, value: number): number {
  let rest = value;
  let end = at;
  while (rest > 0x7fff_ffff) {
    target[end++] = (rest % 0x80) | 0x80;
    rest = Math.floor(rest / 0x80);
  }
  while (rest >= 0x80) {
    target[end++] = (rest & 0x7f) | 0x80;
    rest >>>= 7;
  }
  target[end++] = rest;
  return end;
}

/** Returns the varint at bytes[at], or -1 if it is too long or does not end before `end`. */
export function varintAt(bytes: Uint8Array, at: number, end = bytes.length): number {
  const limit = Math.min(end, at + MAX_VARINT_BYTES);
  let value = 0;
  for (let i = at, unit = 1; i < limit; i++, unit *= 0x80) {
    const byte = bytes[i] as number;
    value += (byte & 0x7f) * unit;
    if (byte < 0x80) return value;
  }
  return -1;
}

/** End of the varint that has a byte at `at`. */
export function varintEnd(bytes: Uint8Array, at: number): number {
  let end = at;
  while ((bytes[end++] as number) >= 0x80);
  return end;
}

/** Reads varints one after another from bytes that may be damaged: a read past the end is an assertion error. */
export class VarintReader {
  readonly bytes: Uint8Array;
  at: number;
  readonly end: number;

  constructor(bytes: Uint8Array, at = 0, end = bytes.length) {
    this.bytes = bytes;
    this.at = at;
    this.end = end;
  }

  number(): number {
    const value = varintAt(this.bytes, this.at, this.end);
    if (value < 0) {
      assert(this.at + MAX_VARINT_BYTES <= this.end, 'a varint must end within its buffer');
      throw new RangeError('varint of more than 8 bytes');
    }
    this.at = varintEnd(this.bytes, this.at);
    return value;
  }

  /** A byte string with its length before it; a copy. */
  string(): Uint8Array {
    const length = this.number();
    assert(this.at + length <= this.end, 'a byte string must end within its buffer');
    const copy = copyOf(this.bytes.subarray(this.at, this.at + length));
    this.at += length;
    return copy;
  }
}

/** Bytes that grow while one writes; the counterpart of `VarintReader`. */
export class VarintWriter {
  bytes = new Uint8Array(256);
  length = 0;

  number(value: number): this {
    assert(Number.isSafeInteger(value) && value >= 0, 'a varint must be a safe integer');
    this.#reserve(MAX_VARINT_BYTES);
    this.length = writeVarint(this.bytes, this.length, value);
    return this;
  }

  string(value: Uint8Array): this {
    this.number(value.length);
    this.#reserve(value.length);
    this.bytes.set(value, this.length);
    this.length += value.length;
    return this;
  }

  /** What was written; a copy. */
  finish(): Uint8Array {
    return this.bytes.slice(0, this.length);
  }

  #reserve(count: number): void {
    if (this.length + count <= this.bytes.length) return;
    const larger = new Uint8Array(Math.max(this.length + count, this.bytes.length * 2));
    larger.set(this.bytes.subarray(0, this.length));
    this.bytes = larger;
  }
}
