/**
 * Reads the components of RDB values (writer.ts) from bytes[at, end). Invalid data is a `DamagedError`; data that
 * continues beyond `end` is a `CutError`: a caller with more data may set `at` back and try again.
 */

import { DamagedError } from '../util/byte-cursor.ts';
import { decompressLzf } from './lzf.ts';
import { INT16, INT32, INT8, LENGTH_32, LENGTH_64, LZF } from './writer.ts';

/** There are fewer bytes than the format asks for. */
export class CutError extends DamagedError {}

const INTEGER_BYTES: Readonly<Record<number, number>> = { [INT8]: 1, [INT16]: 2, [INT32]: 4 };

/** Redis's own limit, `proto-max-bulk-len`; a longer string is damage. */
export const MAX_STRING_BYTES = 2 ** 29;

const CUT = 'the data is truncated';

export class RdbReader {
  bytes: Uint8Array;
  at: number;
  end: number;
  private view: DataView;

  constructor(bytes: Uint8Array, at = 0, end = bytes.length) {
    this.bytes = bytes;
    this.view = viewOf(bytes);
    this.at = at;
    this.end = end;
  }

  /** Goes on in other bytes. */
  reset(bytes: Uint8Array, at: number, end: number): void {
    if (bytes !== this.bytes) {
      this.bytes = bytes;
      this.view = viewOf(bytes);
    }
    this.at = at;
    this.end = end;
  }

  get isAtEnd(): boolean {
    return this.at === this.end;
  }

  u8(): number {
    if (this.at >= this.end) throw new CutError(CUT);
    return this.bytes[this.at++] as number;
  }

  /** The next bytes, as a view. */
  raw(length: number): Uint8Array {
    const start = this.skip(length);
    return this.bytes.subarray(start, start + length);
  }

  /** Beyond the safe integers the result is not exact. */
  length(): number {
    const first = this.u8();
    if (first < 0x40) return first;
    if (first < 0x80) return (first & 0x3f) * 256 + this.u8();
    if (first === LENGTH_32) return this.view.getUint32(this.skip(4));
    if (first === LENGTH_64) return Number(this.view.getBigUint64(this.skip(8)));
    throw new DamagedError('a length has an unknown encoding');
  }

  /** A 64-bit number encoded as a length: 8 bytes, big-endian. */
  length64(): Uint8Array {
    if (this.at < this.end && this.bytes[this.at] === LENGTH_64) {
      this.at++;
      return this.raw(8);
    }
    const bytes = new Uint8Array(8);
    new DataView(bytes.buffer).setBigUint64(0, BigInt(this.length()));
    return bytes;
  }

  /** The number of items that follow, checked against one byte for each. */
  count(): number {
    const count = this.length();
    if (count > this.end - this.at) throw new CutError('an item count exceeds the remaining bytes');
    return count;
  }

  /** A string; a view of the input unless it was encoded. */
  string(): Uint8Array {
    const first = this.bytes[this.at] as number;
    if (this.at < this.end && first >= INT8) return first === LZF ? this.compressed() : this.integer(first);
    const length = this.length();
    checkString(length);
    return this.raw(length);
  }

  double(): number {
    return this.view.getFloat64(this.skip(8), true);
  }

  /** f32, little-endian. */
  float(): number {
    return this.view.getFloat32(this.skip(4), true);
  }

  /** ms since 1970. A value below `least` is returned as `least`. */
  ms(least = 0): number {
    const value = Number(this.view.getBigInt64(this.skip(8), true));
    return Math.min(Math.max(value, least), Number.MAX_SAFE_INTEGER);
  }

  /** Seconds since 1970 in 32 bits, as ms. */
  seconds(): number {
    return Math.max(this.view.getInt32(this.skip(4), true), 0) * 1000;
  }

  /** The position before the skipped bytes. */
  skip(length: number): number {
    const { at } = this;
    if (length > this.end - at) throw new CutError(CUT);
    this.at = at + length;
    return at;
  }

  private compressed(): Uint8Array {
    this.at++;
    const streamLength = this.length();
    const length = this.length();
    checkString(length);
    const whole = decompressLzf(this.raw(streamLength), length);
    if (whole === undefined) throw new DamagedError('a compressed string is damaged');
    return whole;
  }

  private integer(encoding: number): Uint8Array {
    const size = INTEGER_BYTES[encoding];
    if (size === undefined) throw new DamagedError('a string has an unknown encoding');
    this.at++;
    const at = this.skip(size);
    const { view } = this;
    const value = size === 1 ? view.getInt8(at) : size === 2 ? view.getInt16(at, true) : view.getInt32(at, true);
    return Buffer.from(String(value), 'latin1');
  }
}

function viewOf({ buffer, byteOffset, length }: Uint8Array): DataView {
  return new DataView(buffer, byteOffset, length);
}

function checkString(length: number): void {
  if (length > MAX_STRING_BYTES) throw new DamagedError(`a string has ${length} bytes, more than Redis allows`);
}
