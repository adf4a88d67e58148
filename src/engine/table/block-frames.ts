/**
 * Memory for cached blocks: frames of a few sizes within larger slabs, reused as blocks come and go.
 *
 * An array buffer for each block costs more than reading the block from the operating system's cache does: it is
 * allocated, its pages are faulted in one by one, and the garbage collector is driven by what has been allocated. Frames
 * cost none of that once the cache is full.
 *
 * Invariants: a frame is free, in its slab's list, or taken; a slab with a free frame is in the list of open slabs for
 * its size; `reservedBytes` is the sum of all slabs and never above `limitBytes`, `takenBytes` that of the taken
 * frames. A frame may be overwritten as soon as it is given back: block-cache.ts waits until it can no longer be read.
 */

import { assert } from '../../util/assert.ts';
import { endLoan, loans } from '../../util/loans.ts';

/** Frames come in multiples of this, so that on average half of it is wasted. */
const STEP_BYTES = 512;

/** Blocks of 8 KiB end with the record that fills them, which has up to 16 KiB; larger ones get memory of their own. */
export const MAX_FRAME_BYTES = 24 * 1024;

/** 15 frames for blocks of 8 KiB; what is left over at the end is wasted. */
const SLAB_BYTES = 128 * 1024;

/** Slabs without a taken frame are kept up to this part of all that may be reserved. */
const SPARE_PART = 1 / 16;

const NOTHING = new Uint8Array(0);

/** Stands for the view of a frame that is still taken. */
const FORGOTTEN = new Uint8Array(0);

export class Frame {
  /** Exactly as long as requested; its initial content is arbitrary. */
  bytes: Uint8Array = NOTHING;
  readonly slab: Slab;
  readonly start: number;

  constructor(slab: Slab, start: number) {
    this.slab = slab;
    this.start = start;
  }

  /** Lets the garbage collector have `bytes`, once the frame is filled. */
  forgetView(): void {
    this.bytes = FORGOTTEN;
  }
}

class Slab {
  readonly buffer: ArrayBuffer;
  readonly frameBytes: number;
  readonly frames: number;
  readonly free: Frame[] = [];

  constructor(frameBytes: number) {
    this.buffer = Buffer.allocUnsafeSlow(SLAB_BYTES).buffer;
    this.frameBytes = frameBytes;
    this.frames = Math.floor(SLAB_BYTES / frameBytes);
    for (let i = this.frames - 1; i >= 0; i--) this.free.push(new Frame(this, i * frameBytes));
  }
}

export class BlockFrames {
  /** Slabs together take no more than this. */
  limitBytes: number;
  reservedBytes = 0;
  takenBytes = 0;
  /** By size: slabs with free frames; the last one is taken from. */
  readonly #open: Slab[][] = Array.from({ length: MAX_FRAME_BYTES / STEP_BYTES }, () => []);

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  /** A frame of this length. Returns undefined if it is too long, or no memory is left. */
  take(length: number): Frame | undefined {
    if (length > MAX_FRAME_BYTES || length === 0) return undefined;
    const size = Math.ceil(length / STEP_BYTES);
    const open = this.#open[size - 1] as Slab[];
    let slab = open.at(-1);
    if (slab === undefined) {
      if (this.reservedBytes + SLAB_BYTES > this.limitBytes) return undefined;
      slab = new Slab(size * STEP_BYTES);
      this.reservedBytes += SLAB_BYTES;
      open.push(slab);
    }
    const frame = slab.free.pop() as Frame;
    if (slab.free.length === 0) open.pop();
    this.takenBytes += slab.frameBytes;
    frame.bytes = new Uint8Array(slab.buffer, frame.start, length);
    return frame;
  }

  /** Requires: the frame was taken, and is no longer in use. */
  give(frame: Frame): void {
    const { slab } = frame;
    assert(frame.bytes !== NOTHING, 'a block frame must be released only once');
    if (loans.areOverwritten) endLoan(new Uint8Array(slab.buffer, frame.start, slab.frameBytes));
    frame.bytes = NOTHING;
    slab.free.push(frame);
    this.takenBytes -= slab.frameBytes;
    const open = this.#open[slab.frameBytes / STEP_BYTES - 1] as Slab[];
    if (slab.free.length === 1) open.push(slab);
    if (slab.free.length < slab.frames) return;
    if (this.reservedBytes - this.takenBytes <= this.limitBytes * SPARE_PART + SLAB_BYTES) return;
    open.splice(open.indexOf(slab), 1);
    this.reservedBytes -= SLAB_BYTES;
  }
}
