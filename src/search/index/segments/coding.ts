/** Writes and reads the parts of which the formats of this folder consist. A text is its length as a varint, and its bytes. */

import { MAX_VARINT_BYTES, varintAt, varintEnd, writeVarint } from '../../../engine/varint.ts';
import type { ByteText } from '../../../util/byte-text.ts';
import { copyInto, latin1, writeLatin1 } from '../../../util/bytes.ts';
import { EngineError } from '../../../engine/engine-error.ts';
import { endLoan } from '../../../util/loans.ts';

/** Doubles are little-endian, like every supported platform. */
const double = new Float64Array(1);
const doubleBytes = new Uint8Array(double.buffer);

const FIRST_BYTES = 64;

/** `clear` gives up a larger buffer. */
const KEPT_BYTES = 256 * 1024;

/** Throws `EngineError` unless stored bytes are as they must be. The engine's checksums do not cover damage in memory. */
export function requireIntact(isIntact: boolean): asserts isIntact {
  if (!isIntact) throw new EngineError('corruption', 'a part of a search index is damaged');
}

export class Encoder {
  bytes = new Uint8Array(FIRST_BYTES);
  length = 0;

  /** Valid until `clear`. */
  get written(): Uint8Array {
    return this.bytes.subarray(0, this.length);
  }

  clear(): this {
    endLoan(this.bytes, 0, this.length);
    if (this.bytes.length > KEPT_BYTES) this.bytes = new Uint8Array(FIRST_BYTES);
    this.length = 0;
    return this;
  }

  varint(value: number): this {
    this.reserve(MAX_VARINT_BYTES);
    if (value < 0x80) this.bytes[this.length++] = value;
    else this.length = writeVarint(this.bytes, this.length, value);
    return this;
  }

  double(value: number): this {
    double[0] = value;
    return this.raw(doubleBytes, 0, doubleBytes.length);
  }

  raw(source: Uint8Array, start = 0, end = source.length): this {
    requireIntact(start <= end && end <= source.length);
    this.reserve(end - start);
    this.length = copyInto(this.bytes, this.length, source, start, end);
    return this;
  }

  /** Copies varints from `source`, which it advances. */
  varints(source: Decoder, count: number): void {
    this.reserve(count * MAX_VARINT_BYTES);
    const { bytes } = this;
    const from = source.bytes;
    let { length } = this;
    let { at } = source;
    for (let left = count; left > 0; left--) while ((bytes[length++] = from[at++] as number) >= 0x80);
    requireIntact(count === 0 || at <= from.length);
    this.length = length;
    source.at = at;
  }

  /** Writes the bytes of a text without its length. */
  characters(text: ByteText): this {
    this.reserve(text.length);
    this.length = writeLatin1(this.bytes, this.length, text);
    return this;
  }

  text(text: ByteText): this {
    return this.varint(text.length).characters(text);
  }

  private reserve(count: number): void {
    if (this.length + count > this.bytes.length) this.bytes = grown(this.bytes, this.length + count);
  }
}

/** Throws `EngineError` if a number or text does not end within the bytes. */
export class Decoder {
  bytes: Uint8Array;
  at: number;

  constructor(bytes: Uint8Array, at = 0) {
    this.bytes = bytes;
    this.at = at;
  }

  get isAtEnd(): boolean {
    return this.at >= this.bytes.length;
  }

  varint(): number {
    const { bytes, at } = this;
    const first = bytes[at] as number;
    if (first < 0x80) {
      this.at = at + 1;
      return first;
    }
    const second = bytes[at + 1] as number;
    if (second < 0x80) {
      this.at = at + 2;
      return (first & 0x7f) | (second << 7);
    }
    const value = varintAt(bytes, at);
    requireIntact(value >= 0);
    this.at = varintEnd(bytes, at);
    return value;
  }

  skipVarints(count: number): void {
    const { bytes } = this;
    let { at } = this;
    for (let left = count; left > 0; left--) while ((bytes[at++] as number) >= 0x80);
    this.at = at;
  }

  double(): number {
    copyInto(doubleBytes, 0, this.bytes, this.at, (this.at += doubleBytes.length));
    return double[0] as number;
  }

  text(): ByteText {
    const length = this.varint();
    requireIntact(this.at + length <= this.bytes.length);
    return latin1(this.bytes, this.at, (this.at += length));
  }
}

/** Returns a copy with room for at least `length` elements. */
export function grown<T extends Uint8Array | Int32Array | Float64Array>(array: T, length: number): T {
  const larger = new (array.constructor as new (length: number) => T)(Math.max(length, 2 * array.length));
  larger.set(array);
  return larger;
}

export function bytesIn({ buffer, byteOffset, byteLength }: ArrayBufferView): Uint8Array {
  return new Uint8Array(buffer, byteOffset, byteLength);
}
