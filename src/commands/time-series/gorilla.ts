/**
 * The compression of Gorilla (Pelkonen et al., VLDB 2015), with the bit layout of RedisTimeSeries. Bits fill each byte
 * from its lowest one. The first sample is kept apart, and each further one is:
 *
 * ```
 * time    the change of the interval: 0 if there is none; otherwise n ones, a zero unless n is 6, and a signed number
 *         of WIDTHS[n] bits
 * value   its XOR with the previous one: 0 if that is zero; 1 0 and the bits of the previous window;
 *         or 1 1, u5 leading zeros, u6 width less one, and the bits of this new window
 * ```
 */

import { DamagedError } from '../../util/byte-cursor.ts';
import { isTooLate, isWide, minus, plus, type Time } from './time.ts';

const WIDTHS = [0, 5, 8, 11, 15, 32, 64] as const;
const BOUNDS = WIDTHS.map((width) => 2 ** (width - 1));
const WIDEST = WIDTHS.length - 1;
const WINDOW_BITS = 11;
const WORD = 2 ** 32;

export const MAX_SAMPLE_BYTES = 19;

const scratch = new DataView(new ArrayBuffer(16));

/** A position in compressed samples, with the sample before it. It either reads or writes. */
export class Gorilla {
  readonly bytes: Uint8Array;
  bit = 0;
  time: Time;
  value: number;
  interval: Time = 0;
  leading = 32;
  trailing = 32;

  constructor(bytes: Uint8Array, time: Time, value: number) {
    this.bytes = bytes;
    this.time = time;
    this.value = value;
  }

  /** Requires: MAX_SAMPLE_BYTES zero bytes are left. */
  write(time: Time, value: number): void {
    const interval = minus(time, this.time);
    const change = minus(interval, this.interval);
    let ones = 0;
    while (change >= (BOUNDS[ones] as number) || change < -(BOUNDS[ones] as number)) ones++;
    this.put((1 << ones) - 1, Math.min(ones + 1, WIDEST));
    this.put(isWide(change) ? Number(BigInt.asIntN(32, change)) : change | 0, Math.min(WIDTHS[ones] as number, 32));
    if (ones === WIDEST) this.put(isWide(change) ? Number(change >> 32n) : Math.floor(change / WORD), 32);
    this.interval = interval;
    this.time = time;
    this.writeValue(value);
  }

  private writeValue(value: number): void {
    setDouble(0, this.value);
    setDouble(8, value);
    this.value = value;
    const high = scratch.getInt32(0) ^ scratch.getInt32(8);
    const low = scratch.getInt32(4) ^ scratch.getInt32(12);
    if ((high | low) === 0) {
      this.bit++;
      return;
    }
    const leading = Math.min(Math.clz32(high), 31);
    const trailing = low === 0 ? 63 - Math.clz32(high & -high) : 31 - Math.clz32(low & -low);
    const wasted = leading - this.leading + trailing - this.trailing;
    if (leading >= this.leading && trailing >= this.trailing && wasted < WINDOW_BITS) this.put(1, 2);
    else {
      this.put(3 | (leading << 2) | ((63 - leading - trailing) << 7), 2 + WINDOW_BITS);
      this.leading = leading;
      this.trailing = trailing;
    }
    const skipped = Math.max(this.trailing - 32, 0);
    this.put(low >>> this.trailing, 32 - this.trailing);
    this.put(high >>> skipped, 32 - this.leading - skipped);
  }

  private put(bits: number, width: number): void {
    const { bytes } = this;
    for (let done = 0; done < width;) {
      const at = this.bit >> 3;
      const offset = this.bit & 7;
      const count = Math.min(8 - offset, width - done);
      bytes[at] = (bytes[at] as number) | (((bits >>> done) & ((1 << count) - 1)) << offset);
      this.bit += count;
      done += count;
    }
  }

  /** Moves to the next sample. Throws `DamagedError`. */
  read(): void {
    let ones = 0;
    while (ones < WIDEST && this.take(1) === 1) ones++;
    const width = WIDTHS[ones] as number;
    if (ones === WIDEST) this.interval = plus(this.interval, plus(this.take(32) >>> 0, this.take(32) * WORD));
    else if (ones > 0) this.interval = plus(this.interval, (this.take(width) << (32 - width)) >> (32 - width));
    this.time = plus(this.time, this.interval);
    if (this.take(1) === 1) this.readValue();
    if (this.interval <= 0 || isTooLate(this.time) || this.trailing < 0 || this.bit > 8 * this.bytes.length)
      throw new DamagedError('a chunk of a time series is invalid');
  }

  private readValue(): void {
    if (this.take(1) === 1) {
      this.leading = this.take(5);
      this.trailing = 63 - this.leading - this.take(6);
    }
    const skipped = Math.max(this.trailing - 32, 0);
    setDouble(0, this.value);
    scratch.setInt32(4, scratch.getInt32(4) ^ (this.take(32 - this.trailing) << this.trailing));
    scratch.setInt32(0, scratch.getInt32(0) ^ (this.take(32 - this.leading - skipped) << skipped));
    this.value = scratch.getFloat64(0);
  }

  private take(width: number): number {
    let bits = 0;
    for (let done = 0; done < width;) {
      const offset = this.bit & 7;
      const count = Math.min(8 - offset, width - done);
      bits |= (((this.bytes[this.bit >> 3] as number) >> offset) & ((1 << count) - 1)) << done;
      this.bit += count;
      done += count;
    }
    return bits;
  }
}

/** JavaScript leaves the bits of a NaN open, but the next XOR depends on them. */
function setDouble(at: number, value: number): void {
  if (Number.isNaN(value)) scratch.setBigUint64(at, 0x7ff8_0000_0000_0000n);
  else scratch.setFloat64(at, value);
}

/** The bits of a value as the compression sees them, in big-endian order. */
export function bitsOf(value: number): Uint8Array {
  setDouble(0, value);
  return new Uint8Array(scratch.buffer.slice(0, 8));
}
