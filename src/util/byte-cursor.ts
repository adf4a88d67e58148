/**
 * Writes and reads binary formats: big-endian numbers, and length-prefixed texts and byte strings. The reader throws
 * `DamagedError` instead of reading past the end, and never allocates more than the input holds.
 *
 * A *count*, such as the length of a block, takes four bytes. In the *compact* form it takes seven bits a byte, the
 * lowest first, and each byte but the last has its top bit set. Both sides must know which form a message has.
 */

import { assert } from './assert.ts';
import { type Bytes, copyInto, pooledBytes, textOf, utf8, writeLatin1 } from './bytes.ts';
import { recurringText } from './recurring-text.ts';
import { readU16, readU32, writeU16, writeU32, readU64 } from './big-endian.ts';
import { endLoan } from './loans.ts';

/** The bytes do not follow their format: they are corrupt, or their sender speaks another protocol. */
export class DamagedError extends Error {
  override readonly name = 'DamagedError';
  readonly code = 'damaged';
}

/** Largest buffer that a writer keeps when it is cleared. */
const MAX_KEPT_BYTES = 64 * 1024;

const FIRST_BYTES = 256;

const doubleBytes = new Uint8Array(8);
const double = new DataView(doubleBytes.buffer);

export class ByteWriter {
  isCompact = false;
  private bytes: Uint8Array;
  private end = 0;

  /** `room` is the memory to begin with, or its size in bytes. The writer moves to other memory if it needs more. */
  constructor(room: number | Uint8Array = FIRST_BYTES) {
    this.bytes = typeof room === 'number' ? pooledBytes(room) : room;
  }

  get length(): number {
    return this.end;
  }

  /** Starts over in the same buffer, unless that has become unusually large. */
  clear(): this {
    this.isCompact = false;
    this.rewind();
    if (this.bytes.length > MAX_KEPT_BYTES) {
      this.bytes = pooledBytes(FIRST_BYTES);
    }
    return this;
  }

  /** Starts over in the same buffer, however large it is. */
  rewind(): this {
    endLoan(this.bytes, 0, this.end);
    this.end = 0;
    return this;
  }

  u8(value: number): this {
    this.reserve(1);
    this.bytes[this.end] = value;
    this.end += 1;
    return this;
  }

  u16(value: number): this {
    this.reserve(2);
    writeU16(this.bytes, this.end, value);
    this.end += 2;
    return this;
  }

  u32(value: number): this {
    this.reserve(4);
    writeU32(this.bytes, this.end, value);
    this.end += 4;
    return this;
  }

  /** Sets the form of the counts that follow, until `clear`. */
  compact(isCompact: boolean): this {
    this.isCompact = isCompact;
    return this;
  }

  /** Requires: 0 ≤ value < 2^32. */
  count(value: number): this {
    if (!this.isCompact) return this.u32(value);
    let rest = value;
    for (; rest > 0x7f; rest >>>= 7) this.u8(rest | 0x80);
    return this.u8(rest);
  }

  /** A count that takes two bytes unless the form is compact. Requires: 0 ≤ value < 2^16. */
  shortCount(value: number): this {
    return this.isCompact ? this.count(value) : this.u16(value);
  }

  /** A safe integer ≥ 0 as u64. */
  u64(value: number): this {
    assert(Number.isSafeInteger(value) && value >= 0, 'a safe integer');
    return this.u32(Math.floor(value / 0x1_0000_0000)).u32(value >>> 0);
  }

  i64(value: bigint): this {
    double.setBigInt64(0, value);
    return this.raw(doubleBytes);
  }

  f64(value: number): this {
    double.setFloat64(0, value);
    return this.raw(doubleBytes);
  }

  raw(value: Bytes, start = 0, end = value.length): this {
    this.reserve(end - start);
    this.end = copyInto(this.bytes, this.end, value, start, end);
    return this;
  }

  /** UTF-8 after a length of one byte. Requires: at most 255 bytes. */
  text(value: string): this {
    const length = Buffer.byteLength(value);
    assert(length <= 0xff, 'a text of at most 255 bytes');
    if (length !== value.length) return this.u8(length).raw(utf8(value));
    // ASCII needs no encoder, which would allocate an array for each of the many names in gossip.
    this.u8(length).reserve(length);
    this.end = writeLatin1(this.bytes, this.end, value);
    return this;
  }

  /** Bytes after their count. */
  block(value: Bytes, start = 0, end = value.length): this {
    return this.count(end - start).raw(value, start, end);
  }

  /** Writes a latin1 string after its length, which is a count. */
  name(value: string): this {
    this.count(value.length).reserve(value.length);
    this.end = writeLatin1(this.bytes, this.end, value);
    return this;
  }

  /** Overwrites four bytes that were written before. */
  patchU32(at: number, value: number): void {
    assert(at + 4 <= this.end, 'only written bytes are patched');
    writeU32(this.bytes, at, value);
  }

  /** Returns a view of the written bytes, which is valid until the next write. */
  written(from = 0): Uint8Array {
    return this.bytes.subarray(from, this.end);
  }

  finish(): Uint8Array {
    return this.bytes.slice(0, this.end);
  }

  private reserve(count: number): void {
    if (this.end + count <= this.bytes.length) return;
    const larger = pooledBytes(Math.max(this.bytes.length * 2, this.end + count));
    larger.set(this.bytes.subarray(0, this.end));
    this.bytes = larger;
  }
}

export class ByteReader {
  isCompact = false;
  private readonly bytes: Uint8Array;
  private at: number;
  private readonly end: number;

  constructor(bytes: Uint8Array, start = 0, end = bytes.length) {
    this.bytes = bytes;
    this.at = start;
    this.end = end;
  }

  get left(): number {
    return this.end - this.at;
  }

  u8(): number {
    return this.bytes[this.take(1)] as number;
  }

  u16(): number {
    return readU16(this.bytes, this.take(2));
  }

  u32(): number {
    return readU32(this.bytes, this.take(4));
  }

  compact(isCompact: boolean): this {
    this.isCompact = isCompact;
    return this;
  }

  shortCount(): number {
    if (!this.isCompact) return this.u16();
    const value = this.count();
    if (value > 0xffff) throw new DamagedError('a count is too large');
    return value;
  }

  count(): number {
    if (!this.isCompact) return this.u32();
    let value = 0;
    for (let shift = 0; shift < 35; shift += 7) {
      const byte = this.u8();
      value |= (byte & 0x7f) << shift;
      if (byte < 0x80) return value >>> 0;
    }
    throw new DamagedError('a count of more than five bytes');
  }

  /** A u64, which must be a safe integer. */
  u64(): number {
    const value = readU64(this.bytes, this.take(8));
    if (!Number.isSafeInteger(value)) throw new DamagedError('a number above 2^53');
    return value;
  }

  i64(): bigint {
    return (BigInt(this.u32() | 0) << 32n) | BigInt(this.u32());
  }

  f64(): number {
    double.setUint32(0, this.u32());
    double.setUint32(4, this.u32());
    return double.getFloat64(0);
  }

  /** Returns a view of the next bytes, not a copy. */
  raw(length: number): Uint8Array {
    const from = this.take(length);
    return this.bytes.subarray(from, from + length);
  }

  text(): string {
    return textOf(this.raw(this.u8()));
  }

  block(): Uint8Array {
    return this.raw(this.count());
  }

  /** Reads a latin1 string after its length, which is a count. */
  name(): string {
    const from = this.take(this.count());
    return recurringText(this.bytes, from, this.at);
  }

  /** Throws unless everything was read. */
  finish(): void {
    if (this.left !== 0) throw new DamagedError(`${this.left} bytes too many`);
  }

  /** Skips `count` bytes and returns their offset. */
  take(count: number): number {
    if (count > this.left) throw new DamagedError(`${count} bytes wanted, ${this.left} left`);
    const from = this.at;
    this.at += count;
    return from;
  }
}
