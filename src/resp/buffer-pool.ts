/**
 * Buffers for short use: input carried from one read to the next, output of one tick.
 *
 * Invariants: no other code refers to a buffer in the pool; sizes are powers of two; the pool keeps at most `maxBytes`,
 * and leaves the rest to the garbage collector.
 */

import { must } from '../util/assert.ts';
import { POOL_LARGEST_BYTES, POOL_MAX_BYTES, POOL_SMALLEST_BYTES } from './limits.ts';
import { endLoan } from '../util/loans.ts';

const SMALLEST_SHIFT = Math.log2(POOL_SMALLEST_BYTES);

export class BufferPool {
  heldBytes = 0;
  private readonly free: Buffer[][] = [];
  private readonly maxBytes: number;

  constructor(maxBytes = POOL_MAX_BYTES) {
    this.maxBytes = maxBytes;
    for (let size = POOL_SMALLEST_BYTES; size <= POOL_LARGEST_BYTES; size *= 2) this.free.push([]);
  }

  /**
   * A buffer of at least `minBytes` with arbitrary content. Sizes above the largest pooled one are allocated exactly.
   */
  take(minBytes: number): Buffer {
    if (minBytes > POOL_LARGEST_BYTES) return Buffer.allocUnsafeSlow(minBytes);
    const place = placeOf(minBytes);
    const pooled = must(this.free[place], "the buffer must have one of the pool's sizes").pop();
    if (pooled === undefined) return Buffer.allocUnsafeSlow(POOL_SMALLEST_BYTES << place);
    this.heldBytes -= pooled.length;
    return pooled;
  }

  /** Requires: `buffer` is no longer in use. Buffers that are not of a pooled size are dropped. */
  give(buffer: Buffer): void {
    const size = buffer.length;
    if (size < POOL_SMALLEST_BYTES || size > POOL_LARGEST_BYTES || (size & (size - 1)) !== 0) return;
    endLoan(buffer);
    if (this.heldBytes + size > this.maxBytes) return;
    this.heldBytes += size;
    must(this.free[placeOf(size)], "the buffer must have one of the pool's sizes").push(buffer);
  }
}

/** Index of the smallest power of two that holds `bytes`. */
function placeOf(bytes: number): number {
  return bytes <= POOL_SMALLEST_BYTES ? 0 : 32 - Math.clz32(bytes - 1) - SMALLEST_SHIFT;
}
