/**
 * The output of a session: a queue of sealed chunks, and one chunk that is being written.
 *
 * Invariants
 * - Bytes are sent in the order in which they were written.
 * - A chunk is sent only when everything up to its `sequence` is durable; sequences in the queue never decrease.
 * - A sealed chunk is not written to any more. Its buffer returns to the pool once the connection has sent it.
 * - The unsent bytes of a streamed reply count as sealed, although they take no memory. So the limits on output also
 *   bound the number of snapshots that clients hold.
 */

import type { StreamedBulk } from '../commands/streamed-bulk.ts';
import type { BufferPool } from './buffer-pool.ts';
import { CHUNK_FIRST_BYTES, CHUNK_MAX_BYTES } from './limits.ts';

export interface Chunk {
  readonly buffer: Buffer;
  readonly length: number;
  readonly sequence: number;
  /** If set, the chunk's bytes come from here, and `buffer` is empty. */
  readonly stream: StreamedBulk | undefined;
}

const NOTHING = Buffer.alloc(0);

export class Output {
  /** The chunk that is being written: bytes[0, length). Written to by `reply-writer.ts` after `reserve`. */
  bytes: Buffer = NOTHING;
  length = 0;
  /** The current chunk may be sent when the store is durable up to here. Never decreases. */
  sequence = 0;
  /** Unsent bytes in sealed chunks. */
  sealedBytes = 0;
  /** Sequence of the newest sealed chunk; -1 if there is none. */
  lastSealedSequence = -1;
  private readonly pool: BufferPool;
  private sealed: Chunk[] = [];
  private sent = 0;

  constructor(pool: BufferPool) {
    this.pool = pool;
  }

  get isEmpty(): boolean {
    return this.length === 0 && this.sealedBytes === 0;
  }

  /** Whether a streamed reply is unsent. */
  get hasStream(): boolean {
    return this.sealed.length > 0 && this.sealed.some(({ stream }) => stream !== undefined && stream.left > 0);
  }

  get sealedChunks(): number {
    return this.sealed.length - this.sent;
  }

  /** Makes room for `bytes` more in the current chunk, or starts another one. */
  reserve(bytes: number): void {
    if (this.length + bytes > this.bytes.length) this.enlarge(bytes);
  }

  /** Ends the current chunk. */
  seal(): void {
    if (this.length === 0) return;
    this.add(this.bytes, this.length);
    this.bytes = NOTHING;
    this.length = 0;
  }

  /** Adds a whole chunk; the caller must not use its memory any more. */
  addChunk(buffer: Buffer): void {
    this.seal();
    this.add(buffer, buffer.length);
  }

  /** Adds the bytes of a streamed reply, without their framing. The output closes the stream if it is not sent. */
  addStream(stream: StreamedBulk): void {
    this.seal();
    this.add(NOTHING, stream.length, stream);
  }

  /** So many bytes of the oldest sealed chunk, which is a stream, were sent. */
  streamSent(bytes: number): void {
    this.sealedBytes -= bytes;
  }

  /** Tells the streams that the client is slow. */
  idleStreams(): void {
    for (let i = this.sent; i < this.sealed.length; i++) (this.sealed[i] as Chunk).stream?.idle();
  }

  /** The oldest sealed chunk. */
  first(): Chunk | undefined {
    return this.sealed[this.sent];
  }

  /** The oldest sealed chunk was sent; `reusable`: its memory is ours again. */
  shift(reusable: boolean): void {
    const chunk = this.sealed[this.sent++] as Chunk;
    this.sealedBytes -= chunk.stream?.left ?? chunk.length;
    chunk.stream?.close();
    if (reusable) this.pool.give(chunk.buffer);
    if (this.sent === this.sealed.length) {
      this.sealed = [];
      this.sent = 0;
      this.lastSealedSequence = -1;
    }
  }

  /** The current chunk was sent. */
  currentSent(reusable: boolean): void {
    if (reusable) this.pool.give(this.bytes);
    this.bytes = NOTHING;
    this.length = 0;
  }

  /** Drops everything: the connection is closed. */
  letGo(): void {
    while (this.first() !== undefined) this.shift(true);
    this.currentSent(true);
  }

  private enlarge(bytes: number): void {
    const needed = this.length + bytes;
    if (needed > CHUNK_MAX_BYTES) {
      this.seal();
      this.bytes = this.pool.take(Math.max(bytes, CHUNK_MAX_BYTES));
      return;
    }
    const grown = this.pool.take(Math.max(needed, CHUNK_FIRST_BYTES, this.bytes.length * 2));
    if (this.bytes !== NOTHING) {
      grown.set(this.bytes.subarray(0, this.length));
      this.pool.give(this.bytes);
    }
    this.bytes = grown;
  }

  private add(buffer: Buffer, length: number, stream?: StreamedBulk): void {
    this.sealed.push({ buffer, length, sequence: this.sequence, stream });
    this.sealedBytes += length;
    this.lastSealedSequence = this.sequence;
  }
}
