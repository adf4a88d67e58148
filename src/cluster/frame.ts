/**
 * The framing of the bus. Everything that one tick of the event loop sends to a peer is one frame of many messages,
 * with one checksum. Integers are big-endian.
 *
 * ```
 * frame    u16 magic "Kv" | u8 version (2) | u8 quiet | u32 length of the messages | u32 ~length XOR quiet
 *          u32 CRC32C of the messages | messages
 * message  u32 length of the payload | u8 type | u8 priority | u16 method
 *          u64 request id | u32 time left in ms when it was sent (0: no deadline) | u64 epoch of the topology | payload
 * ```
 *
 * `quiet` says how long the sender had written nothing before this frame, in units of `QUIET_UNIT_MS`. It takes the
 * place of heartbeats in telling a delayed frame from one that was sent late. It is 0 on a connection with heartbeats,
 * as earlier releases require.
 *
 * A frame is valid if and only if magic and version are right, its length is at most `MAX_FRAME_BYTES`
 * and matches the field after it, the checksum fits, and its messages, of known types and priorities, fill it exactly.
 * Anything else is a `DamagedError` and closes the connection, since the start of the next frame is unknown. The
 * length is checked before anything is allocated, and memory grows with what has arrived, not with what was
 * announced. The length has a check of its own because a frame that seems too long would swallow what comes after it,
 * on a connection that looks healthy.
 */

import { crc32c } from '@node-rs/crc32';
import { assert } from '../util/assert.ts';
import { compareRanges, EMPTY, equalBytes, Viewer } from '../util/bytes.ts';
import { readU32, readU64, writeU32, writeU64 } from '../util/big-endian.ts';
import { DamagedError } from '../util/byte-cursor.ts';
import { endLoan } from '../util/loans.ts';

const MAGIC_0 = 0x4b;
const MAGIC_1 = 0x76;
const FRAME_VERSION = 2;
export const FRAME_HEADER_BYTES = 16;
export const MESSAGE_HEADER_BYTES = 28;
const QUIET_UNIT_MS = 250;

/** The largest frame, and so the largest message: it bounds what a peer can make a node hold in memory. */
export const MAX_FRAME_BYTES = 64 * 1024 * 1024;

/** The maximum size of the data in one message: half a frame (bus-core.ts), less some room for other fields. */
export const MAX_CARRIED_BYTES = MAX_FRAME_BYTES / 2 - 1024;

/** BATCH is several requests sent as one, and PARTS carries some of their answers (bus-batch.ts). */
export const messageType = { HELLO: 1, REQUEST: 2, ANSWER: 3, NOTICE: 4, BATCH: 5, PARTS: 6 } as const;
export type MessageType = (typeof messageType)[keyof typeof messageType];

/** Lower numbers are sent first: control messages, then client requests, then hints, repair and moves. */
export const priority = { CONTROL: 0, CLIENT: 1, REPAIR: 2 } as const;
export type Priority = (typeof priority)[keyof typeof priority];

/** The number of priorities. */
export const PRIORITIES = 3;

export interface Message {
  readonly type: MessageType;
  readonly priority: Priority;
  /** For a request or notice, one of `busMethod`. For an answer, whether the request succeeded. A u16. */
  readonly method: number;
  /** A safe integer that matches an answer to its request. 0 in a notice. */
  readonly requestId: number;
  /** The milliseconds left until the deadline when the message was sent, or 0 if it has no deadline. */
  readonly timeLeftMs: number;
  readonly epoch: number;
  readonly payload: Uint8Array;
}

/** A payload that is assembled when it is written. */
export interface PayloadWriter {
  /** The length in bytes. */
  readonly length: number;
  /** Writes the payload to into[at…]. Called once. */
  writePayload(into: Uint8Array, at: number): void;
}

/** A message to be written. The writer copies its payload. */
export interface WrittenMessage extends Omit<Message, 'timeLeftMs' | 'payload'> {
  readonly payload: Uint8Array | PayloadWriter;
}

/** The size of the buffer that a writer keeps between frames, which is larger than a usual frame. */
const WRITER_BYTES = 512 * 1024;

/** Nearly all frames are written to one buffer, and read from another. */
const written = new Viewer();
const received = new Viewer();

/** Writes frames into one reused buffer. */
export class FrameWriter {
  private memory = EMPTY;
  private end = FRAME_HEADER_BYTES;

  /** Adds a message to the next frame. Requires: the frame stays within `MAX_FRAME_BYTES`. */
  add(message: WrittenMessage, timeLeftMs: number): void {
    const { payload, requestId, epoch } = message;
    assert(isNumber(epoch) && isNumber(requestId), 'the epoch and the request id are safe integers');
    const start = this.end;
    const payloadStart = start + MESSAGE_HEADER_BYTES;
    const end = payloadStart + payload.length;
    if (end > this.memory.length) this.grow(end);
    const { memory } = this;
    writeU32(memory, start, payload.length);
    memory[start + 4] = message.type;
    memory[start + 5] = message.priority;
    memory[start + 6] = message.method >>> 8;
    memory[start + 7] = message.method;
    writeU64(memory, start + 8, requestId);
    writeU32(memory, start + 16, Math.min(0xffff_ffff, timeLeftMs));
    writeU64(memory, start + 20, epoch);
    if (payload instanceof Uint8Array) memory.set(payload, payloadStart);
    else payload.writePayload(memory, payloadStart);
    this.end = end;
  }

  /**
   * Returns the frame of the added messages, and begins the next one. It is valid until the next `add`, unless the
   * caller takes the buffer over with `give`. Requires: at least one message.
   */
  closeFrame(quietMs = 0): Uint8Array {
    const { memory, end } = this;
    const length = end - FRAME_HEADER_BYTES;
    assert(length > 0 && length <= MAX_FRAME_BYTES, 'a frame is neither empty nor too large');
    this.end = FRAME_HEADER_BYTES;
    memory[0] = MAGIC_0;
    memory[1] = MAGIC_1;
    memory[2] = FRAME_VERSION;
    const quiet = Math.min(0xff, Math.floor(quietMs / QUIET_UNIT_MS));
    memory[3] = quiet;
    writeU32(memory, 4, length);
    writeU32(memory, 8, (~length ^ quiet) >>> 0);
    writeU32(memory, 12, crc32c(written.view(memory, FRAME_HEADER_BYTES, end)));
    const frame = written.view(memory, 0, end);
    if (memory.length > WRITER_BYTES) this.memory = EMPTY;
    return frame;
  }

  /** Releases the buffer of the last frame, because the caller still uses it. */
  give(): void {
    this.memory = EMPTY;
  }

  private grow(needed: number): void {
    const larger = new Uint8Array(Math.max(WRITER_BYTES, needed, Math.min(2 * this.memory.length, MAX_FRAME_BYTES)));
    larger.set(this.memory.subarray(0, this.end));
    this.memory = larger;
  }
}

/** Shared by all calls of `encodeFrame`, because a writer allocates a large buffer. */
const frames = new FrameWriter();

/** One frame of these messages, in a new array. Requires: at least one; at most `MAX_FRAME_BYTES` in all. */
export function encodeFrame(messages: readonly Message[]): Uint8Array {
  for (const message of messages) frames.add(message, message.timeLeftMs);
  return frames.closeFrame().slice();
}

/** A received message. The view of its payload is created on demand, since one byte identifies most answers. */
class ReceivedMessage implements Message {
  readonly type: MessageType;
  readonly priority: Priority;
  readonly method: number;
  readonly requestId: number;
  readonly timeLeftMs: number;
  readonly epoch: number;
  readonly #bytes: Uint8Array;
  readonly #start: number;
  readonly #end: number;
  #payload: Uint8Array | undefined = undefined;

  /** The payload is bytes[start, end). */
  constructor(header: Omit<Message, 'payload'>, bytes: Uint8Array, start: number, end: number) {
    this.type = header.type;
    this.priority = header.priority;
    this.method = header.method;
    this.requestId = header.requestId;
    this.timeLeftMs = header.timeLeftMs;
    this.epoch = header.epoch;
    this.#bytes = bytes;
    this.#start = start;
    this.#end = end;
  }

  /** Never a Buffer, because `Buffer.slice` does not copy, and callers use `slice` to keep a payload. */
  get payload(): Uint8Array {
    this.#payload ??= received.view(this.#bytes, this.#start, this.#end);
    return this.#payload;
  }

  hasPayload(bytes: Uint8Array): boolean {
    return compareRanges(this.#bytes, this.#start, this.#end, bytes, 0, bytes.length) === 0;
  }
}

/** One request or answer in a message that carries many. */
export class PartMessage implements Message {
  readonly method: number;
  readonly #whole: Message;
  readonly #bytes: Uint8Array;
  readonly #start: number;
  readonly #end: number;
  #payload: Uint8Array | undefined = undefined;

  /** The payload is bytes[start, end). */
  constructor(whole: Message, method: number, bytes: Uint8Array, start: number, end: number) {
    this.method = method;
    this.#whole = whole;
    this.#bytes = bytes;
    this.#start = start;
    this.#end = end;
  }

  get type(): MessageType {
    return this.#whole.type;
  }

  get priority(): Priority {
    return this.#whole.priority;
  }

  get requestId(): number {
    return this.#whole.requestId;
  }

  get timeLeftMs(): number {
    return this.#whole.timeLeftMs;
  }

  get epoch(): number {
    return this.#whole.epoch;
  }

  get payload(): Uint8Array {
    this.#payload ??= this.#bytes.subarray(this.#start, this.#end);
    return this.#payload;
  }

  hasPayload(bytes: Uint8Array): boolean {
    return compareRanges(this.#bytes, this.#start, this.#end, bytes, 0, bytes.length) === 0;
  }
}

/** Whether the message's payload equals these bytes. Avoids creating a view of the payload where possible. */
export function hasPayload(message: Message, bytes: Uint8Array): boolean {
  if (message instanceof PartMessage || message instanceof ReceivedMessage) return message.hasPayload(bytes);
  return equalBytes(message.payload, bytes);
}

function isNumber(value: number): boolean {
  return Number.isSafeInteger(value) && value >= 0;
}

/** The buffer of an incomplete frame is at most this many times as large as what has arrived, so it is rarely copied. */
const PENDING_GROWTH = 8;

/** Splits a stream of bytes into messages. After a `DamagedError` it must not be used again. */
export class FrameReader {
  /** How long the sender had been quiet before the frame that is being read. */
  quietMs = 0;
  private maxFrameBytes: number;
  /** The start of an incomplete frame: pending[0, pendingEnd). */
  private pending = EMPTY;
  private pendingEnd = 0;

  constructor(maxFrameBytes = MAX_FRAME_BYTES) {
    this.maxFrameBytes = maxFrameBytes;
  }

  /** Applies from the next frame on. An authenticated peer may send larger frames than one in its handshake. */
  setMaxFrameBytes(maxFrameBytes: number): void {
    this.maxFrameBytes = maxFrameBytes;
  }

  /** Length of the incomplete frame so far. */
  get pendingBytes(): number {
    return this.pendingEnd;
  }

  /**
   * Takes bytes[start, end) and calls `take` for each complete message. Payloads are views, valid only during the
   * call. Returns the number of frames completed. Throws `DamagedError`.
   */
  push(bytes: Uint8Array, start: number, end: number, take: (message: Message) => void): number {
    let at = start;
    let frames = 0;
    while (at < end) {
      if (this.pendingEnd === 0) {
        const frameEnd = end - at < FRAME_HEADER_BYTES ? Number.POSITIVE_INFINITY : at + this.frameBytes(bytes, at);
        if (frameEnd <= end) {
          readFrame(bytes, at, frameEnd, take);
          at = frameEnd;
          frames++;
          continue;
        }
      }
      at = this.complete(bytes, at, end);
      if (this.pendingEnd < FRAME_HEADER_BYTES) {
        this.judgeStart();
        return frames;
      }
      const frameEnd = this.frameBytes(this.pending, 0);
      if (this.pendingEnd < frameEnd) return frames;
      const frame = this.pending;
      this.pending = EMPTY;
      this.pendingEnd = 0;
      readFrame(frame, 0, frameEnd, take);
      frames++;
    }
    return frames;
  }

  /** Adds bytes to the incomplete frame, up to the end of its header or of the frame; returns where it stopped. */
  private complete(bytes: Uint8Array, start: number, end: number): number {
    let at = start;
    if (this.pendingEnd < FRAME_HEADER_BYTES) {
      const to = Math.min(end, at + FRAME_HEADER_BYTES - this.pendingEnd);
      this.keep(bytes, at, to, FRAME_HEADER_BYTES);
      at = to;
      if (this.pendingEnd < FRAME_HEADER_BYTES) return at;
    }
    const frameBytes = this.frameBytes(this.pending, 0);
    const to = Math.min(end, at + frameBytes - this.pendingEnd);
    this.keep(bytes, at, to, frameBytes);
    return to;
  }

  private keep(bytes: Uint8Array, start: number, end: number, maxBytes: number): void {
    const needed = this.pendingEnd + end - start;
    if (needed > this.pending.length) {
      const larger = new Uint8Array(Math.min(PENDING_GROWTH * needed, maxBytes));
      larger.set(this.pending.subarray(0, this.pendingEnd));
      this.pending = larger;
    }
    this.pending.set(bytes.subarray(start, end), this.pendingEnd);
    this.pendingEnd = needed;
  }

  /** Recognizes a foreign protocol by its first bytes, before a whole header has arrived. */
  private judgeStart(): void {
    const start = this.pending;
    if ((this.pendingEnd > 0 && start[0] !== MAGIC_0) || (this.pendingEnd > 1 && start[1] !== MAGIC_1)) {
      throw new DamagedError('not a bus frame');
    }
  }

  /** Length of the frame whose header is at bytes[at…]. */
  private frameBytes(bytes: Uint8Array, at: number): number {
    if (bytes[at] !== MAGIC_0 || bytes[at + 1] !== MAGIC_1) throw new DamagedError('not a bus frame');
    if (bytes[at + 2] !== FRAME_VERSION) throw new DamagedError('unknown frame version');
    const length = readU32(bytes, at + 4);
    const quiet = bytes[at + 3] as number;
    if (readU32(bytes, at + 8) !== (~length ^ quiet) >>> 0) throw new DamagedError('corrupt frame length');
    this.quietMs = quiet * QUIET_UNIT_MS;
    if (length > this.maxFrameBytes) throw new DamagedError(`a frame of ${length} bytes is too large`);
    return FRAME_HEADER_BYTES + length;
  }
}

function readFrame(bytes: Uint8Array, start: number, end: number, take: (message: Message) => void): void {
  const first = start + FRAME_HEADER_BYTES;
  const messages = received.view(bytes, first, end);
  if (crc32c(messages) !== readU32(bytes, start + 12)) throw new DamagedError('wrong frame checksum');
  if (first === end) throw new DamagedError('a frame without messages');
  for (let at = first; at < end;) {
    if (end - at < MESSAGE_HEADER_BYTES) throw new DamagedError('truncated message header');
    const payloadStart = at + MESSAGE_HEADER_BYTES;
    const next = payloadStart + readU32(bytes, at);
    if (next > end) throw new DamagedError('a message extends beyond its frame');
    const type = bytes[at + 4] as MessageType;
    const level = bytes[at + 5] as Priority;
    if (type < 1 || type > 6 || level >= PRIORITIES) throw new DamagedError('unknown message type or priority');
    const requestId = readU64(bytes, at + 8);
    const epoch = readU64(bytes, at + 20);
    if (!isNumber(requestId) || !isNumber(epoch)) throw new DamagedError('a number above 2^53');
    const method = ((bytes[at + 6] as number) << 8) | (bytes[at + 7] as number);
    const timeLeftMs = readU32(bytes, at + 16);
    take(
      new ReceivedMessage({ type, priority: level, method, requestId, timeLeftMs, epoch }, bytes, payloadStart, next),
    );
    endLoan(bytes, payloadStart, next);
    at = next;
  }
}
