/**
 * A long bulk string whose bytes are produced while it is sent, so that neither memory nor the length of a tick grows
 * with the value. A handler may return one, alone or in a flat array, only if `view.mayStream` is set.
 *
 * Invariant: a streamed reply holds a snapshot of the store, so code that drops one must call `discardStreams`.
 */

import { assert } from '../util/assert.ts';
import { EMPTY } from '../util/bytes.ts';

/** Produces the bytes of one version of a value, in order. */
export interface ByteSource {
  /**
   * Returns the next bytes, which are valid until the next call of any method, or a promise to wait for before the
   * next call. Requires: bytes are left. Throws or rejects if the rest of the value cannot be read.
   */
  next(): Uint8Array | Promise<void>;
  /** Releases the memory that only makes reading faster, because the client is slow. */
  idle?(): void;
  /** Called once. It may be called while a promise from `next` is pending. */
  close(): void;
}

export class StreamedBulk {
  readonly length: number;
  /** The number of bytes that `fill` has not returned yet. */
  left: number;
  private source: ByteSource | undefined;
  /** Bytes that the source has returned, but that did not fit into the last buffer. */
  private rest: Uint8Array = EMPTY;
  private waiting: Promise<void> | undefined = undefined;

  constructor(length: number, source: ByteSource) {
    this.length = this.left = length;
    this.source = source;
  }

  /**
   * Writes the next bytes to `buffer` and returns their number. Returns a promise if there are none yet; the caller
   * must wait for it before it calls again. Closes the source after the last byte. Throws or rejects like the source.
   */
  fill(buffer: Uint8Array): number | Promise<void> {
    const { source } = this;
    assert(source !== undefined, 'a streamed reply must not be read after it was closed');
    const wanted = Math.min(buffer.length, this.left);
    let length = 0;
    while (length < wanted) {
      const next = this.rest.length > 0 ? this.rest : (this.waiting ?? source.next());
      if (next instanceof Promise) return this.waitFor(next, length);
      const taken = Math.min(next.length, wanted - length);
      buffer.set(taken === next.length ? next : next.subarray(0, taken), length);
      this.rest = taken === next.length ? EMPTY : next.subarray(taken);
      length += taken;
    }
    this.left -= length;
    if (this.left === 0) this.close();
    return length;
  }

  /** Tells the source that the client is slow. */
  idle(): void {
    if (this.source?.idle === undefined || this.waiting !== undefined) return;
    this.rest = Uint8Array.from(this.rest);
    this.source.idle();
  }

  /** May be called more than once. */
  close(): void {
    this.source?.close();
    this.source = undefined;
    this.rest = EMPTY;
  }

  /** Returns the `length` bytes that are already in the buffer, if any, while the source loads the next ones. */
  private waitFor(loaded: Promise<void>, length: number): number | Promise<void> {
    if (this.waiting === undefined) {
      this.waiting = loaded;
      // After a failure the promise stays, so that the next call reports the failure.
      loaded.then(
        () => (this.waiting = undefined),
        () => undefined,
      );
    }
    this.left -= length;
    return length > 0 ? length : loaded;
  }
}

/** Closes the streams of a reply that will not be sent. */
export function discardStreams(reply: unknown): void {
  if (reply instanceof StreamedBulk) reply.close();
  else if (Array.isArray(reply)) for (const each of reply) if (each instanceof StreamedBulk) each.close();
}

export function hasStreams(reply: unknown): boolean {
  return reply instanceof StreamedBulk || (Array.isArray(reply) && reply.some((each) => each instanceof StreamedBulk));
}
