/**
 * A queue of records in shared memory, which one thread writes and another reads.
 *
 * ```
 * control   i32 tail, i32 head, i32 isAwake, i32 wantsRoom; each on a cache line of its own
 * records   i32 kind, i32 id, i32 value, i32 length, `length` bytes, padding to a multiple of 16
 * ```
 *
 * `tail` and `head` count the bytes that were published and consumed, modulo 2^32. A record never wraps around: one of the
 * kind SKIP fills the end instead.
 *
 * Invariant: if there are published records that the reader has not consumed, it is awake or is being woken.
 */

import { copyShared } from '../../util/bytes.ts';
import { endLoan } from '../../util/loans.ts';

/** A power of two. It is the most that one thread can pass to another while that one is busy. */
const RING_BYTES = 2 * 2 ** 20;

/** The largest payload of a record, which is that of one read from a socket. */
export const RECORD_MAX_BYTES = 64 * 1024;

const HEADER_BYTES = 16;
const SKIP = -1;

const LINE_WORDS = 16;
const [TAIL, HEAD, IS_AWAKE, WANTS_ROOM] = [0, LINE_WORDS, 2 * LINE_WORDS, 3 * LINE_WORDS];
const CONTROL_WORDS = 4 * LINE_WORDS;

export function newRing(): SharedArrayBuffer {
  return new SharedArrayBuffer(RING_BYTES + 4 * CONTROL_WORDS);
}

function sizeOf(length: number): number {
  return (length + 2 * HEADER_BYTES - 1) & -HEADER_BYTES;
}

class RingEnd {
  protected readonly bytes: Uint8Array;
  protected readonly words: Int32Array;
  protected readonly control: Int32Array;

  constructor(ring: SharedArrayBuffer) {
    this.bytes = new Uint8Array(ring, 0, RING_BYTES);
    this.words = new Int32Array(ring, 0, RING_BYTES / 4);
    this.control = new Int32Array(ring, RING_BYTES, CONTROL_WORDS);
  }
}

export class RingWriter extends RingEnd {
  #tail = 0;
  /** The reader may be further. */
  #head = 0;

  /** Returns false if the ring is full. Then the reader's `takeWishForRoom` will be true. */
  add(kind: number, id: number, value: number, bytes: Uint8Array, start: number, end: number): boolean {
    const { words } = this;
    const size = sizeOf(end - start);
    let at = this.#tail & (RING_BYTES - 1);
    const skipped = at + size > RING_BYTES ? RING_BYTES - at : 0;
    if (!this.#fits(skipped + size) && !this.#findRoom(skipped + size)) return false;
    if (skipped > 0) {
      words[at >> 2] = SKIP;
      at = 0;
    }
    const header = at >> 2;
    words[header] = kind;
    words[header + 1] = id;
    words[header + 2] = value;
    words[header + 3] = end - start;
    copyShared(this.bytes, at + HEADER_BYTES, bytes, start, end);
    this.#tail = (this.#tail + skipped + size) | 0;
    return true;
  }

  /** Shows the reader the records so far. Returns true if the caller must wake it. */
  publish(): boolean {
    Atomics.store(this.control, TAIL, this.#tail);
    return Atomics.exchange(this.control, IS_AWAKE, 1) === 0;
  }

  #fits(size: number): boolean {
    return ((this.#tail - this.#head) | 0) + size <= RING_BYTES;
  }

  #findRoom(size: number): boolean {
    this.#head = Atomics.load(this.control, HEAD);
    if (this.#fits(size)) return true;
    Atomics.store(this.control, WANTS_ROOM, 1);
    // The reader may have finished just before it could see the wish.
    this.#head = Atomics.load(this.control, HEAD);
    return this.#fits(size);
  }
}

/** The current record of a reader. Its payload is lent until the next one. */
export interface RingRecord {
  readonly kind: number;
  readonly id: number;
  readonly value: number;
  readonly length: number;
  /** Returns a view of the payload, which is shared memory. */
  view(): Uint8Array;
  copyTo(target: Uint8Array): void;
}

export class RingReader extends RingEnd implements RingRecord {
  kind = 0;
  id = 0;
  value = 0;
  length = 0;
  #start = 0;
  #head = 0;

  view(): Uint8Array {
    return this.bytes.subarray(this.#start, this.#start + this.length);
  }

  copyTo(target: Uint8Array): void {
    copyShared(target, 0, this.bytes, this.#start, this.#start + this.length);
  }

  /** Consumes the records that are published now. Returns false if there were none. */
  consume(onRecord: (record: RingRecord) => void): boolean {
    const { words } = this;
    const tail = Atomics.load(this.control, TAIL);
    if (tail === this.#head) return false;
    while (this.#head !== tail) {
      const at = this.#head & (RING_BYTES - 1);
      const header = at >> 2;
      this.kind = words[header] as number;
      if (this.kind === SKIP) {
        this.#head = (this.#head + RING_BYTES - at) | 0;
        continue;
      }
      this.id = words[header + 1] as number;
      this.value = words[header + 2] as number;
      this.length = words[header + 3] as number;
      this.#start = at + HEADER_BYTES;
      onRecord(this);
      endLoan(this.bytes, this.#start, this.#start + this.length);
      this.#head = (this.#head + sizeOf(this.length)) | 0;
    }
    Atomics.store(this.control, HEAD, tail);
    return true;
  }

  /** Whether the writer has found the ring full since the last call. */
  takeWishForRoom(): boolean {
    return Atomics.exchange(this.control, WANTS_ROOM, 0) === 1;
  }

  /** Asks to be woken for the next record. Returns false if one has arrived meanwhile, for which nobody will do that. */
  fallAsleep(): boolean {
    const { control } = this;
    Atomics.store(control, IS_AWAKE, 0);
    return Atomics.load(control, TAIL) === this.#head || Atomics.exchange(control, IS_AWAKE, 1) === 1;
  }
}
