/**
 * The part of a file that is in memory. The caller fills it; readers consume it from the front:
 *
 * ```
 * bytes   [0 … from.at)  consumed     [from.at … from.end)  not yet     [from.end … length)  room
 * ```
 *
 * Invariant: what a reader has returned as views of the window is valid until the next call of `room`.
 */

import { Crc64 } from './crc64.ts';
import { RdbReader } from './reader.ts';
import { endLoan } from '../util/loans.ts';

const FIRST_BYTES = 4 * 2 ** 20;

/** No value needs more at once: the longest string of Redis, and what belongs to it. */
const MAX_BYTES = 2 ** 29 + 2 ** 21;

export class FileWindow {
  readonly from: RdbReader;
  /** Nothing follows what is in the window. */
  isEnded = false;
  /** Position in the file of the window's first byte. */
  private start = 0;
  private readonly crc = new Crc64();
  /** Up to here the window's bytes are in the checksum. */
  private summed = 0;

  constructor(length = FIRST_BYTES) {
    this.from = new RdbReader(new Uint8Array(length), 0, 0);
  }

  /** Position in the file of the next byte to be read. */
  get position(): number {
    return this.start + this.from.at;
  }

  /** Bytes in memory that were not consumed. */
  get held(): number {
    return this.from.end - this.from.at;
  }

  /** Where the next bytes of the file belong; never empty. Throws an error if a value is too long. */
  room(): Uint8Array {
    const { from } = this;
    const { held } = this;
    let { bytes } = from;
    this.sum();
    if (held === bytes.length) {
      if (bytes.length >= MAX_BYTES) throw new Error('a value is longer than Redis allows: the file is damaged');
      bytes = new Uint8Array(Math.min(2 * bytes.length, MAX_BYTES));
      bytes.set(from.bytes);
    } else if (from.at > 0) bytes.copyWithin(0, from.at, from.end);
    endLoan(bytes, held, from.end);
    this.start += from.at;
    this.summed = 0;
    from.reset(bytes, 0, held);
    return bytes.subarray(held);
  }

  /** So many bytes were put into the room; 0: the file is over. */
  filled(length: number): void {
    if (length === 0) this.isEnded = true;
    else this.from.end += length;
  }

  /** The checksum of everything consumed. */
  checksum(): Uint8Array {
    this.sum();
    const sum = new Uint8Array(8);
    this.crc.write(sum, 0);
    return sum;
  }

  private sum(): void {
    this.crc.update(this.from.bytes, this.summed, this.from.at);
    this.summed = this.from.at;
  }
}
