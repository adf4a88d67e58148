/** The end of a connection's output, which is kept until the peer is known to have received it (bus-stream.ts). */

import { EMPTY } from '../util/bytes.ts';
import { MAX_FRAME_BYTES } from './frame.ts';

/** Backpressure keeps a connection far below this limit, unless the peer reads but its answers do not arrive. */
const MAX_KEPT_BYTES = MAX_FRAME_BYTES;

const MIN_BUFFER_BYTES = 1024;

/** A buffer above this size is replaced as soon as most of it is free. */
const LARGE_BUFFER_BYTES = 4 * 1024 * 1024;

export class SentBytes {
  /** The positions in the stream of the first byte that is kept, and of the next one to be sent. */
  start = 0;
  end = 0;
  private buffer = EMPTY;
  /** The position of the buffer's first byte. */
  private origin = 0;

  get length(): number {
    return this.end - this.start;
  }

  add(bytes: Uint8Array): void {
    if (this.length + bytes.length > MAX_KEPT_BYTES) this.start = this.end;
    if (this.end - this.origin + bytes.length > this.buffer.length) this.compact(this.length + bytes.length);
    this.buffer.set(bytes, this.end - this.origin);
    this.end += bytes.length;
  }

  /** Drops the bytes before this position. */
  confirm(position: number): void {
    if (position > this.start) this.start = position;
    if (isWasteful(this.buffer, this.length)) this.compact(this.length);
  }

  /** Returns a copy of the bytes from this position on, or undefined if not all of them are kept. */
  from(position: number): Uint8Array | undefined {
    if (position < this.start || position > this.end) return undefined;
    return this.buffer.slice(position - this.origin, this.end - this.origin);
  }

  /** Moves the bytes to the front of a buffer of twice the needed size, so that each is moved about once. */
  private compact(needed: number): void {
    const kept = this.buffer.subarray(this.start - this.origin, this.end - this.origin);
    if (this.buffer.length < 1.5 * needed || isWasteful(this.buffer, needed))
      this.buffer = new Uint8Array(Math.max(MIN_BUFFER_BYTES, 2 * needed));
    this.buffer.set(kept);
    this.origin = this.start;
  }
}

function isWasteful({ length }: Uint8Array, needed: number): boolean {
  return length > LARGE_BUFFER_BYTES && length > 8 * needed;
}
