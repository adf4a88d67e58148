/** DUMP and RESTORE (key-dump.ts) of a large string in slices. */

import { DamagedError } from '../../util/byte-cursor.ts';
import type { PiecesAhead } from '../../keyspace/cells/pieces-ahead.ts';
import { type StringPieces, withoutTrailingZeros } from '../../keyspace/cells/string-pieces.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import { Crc64 } from '../../rdb/crc64.ts';
import type { Format } from '../../rdb/format.ts';
import { compressLzfPart, decompressLzfInParts } from '../../rdb/lzf.ts';
import { FOOTER_BYTES } from '../../rdb/payload.ts';
import { MAX_STRING_BYTES, RdbReader } from '../../rdb/reader.ts';
import { LZF, RdbWriter } from '../../rdb/writer.ts';
import type { Reply } from '../reply.ts';
import type { Sliced } from '../sliced.ts';
import { type ByteSource, StreamedBulk } from '../streamed-bulk.ts';
import { SLICE_BYTES, WindowReader } from '../strings/string-slices.ts';
import { PART_BYTES } from './rdb-payload.ts';

/** The first byte of a string's payload. */
const STRING_FORM = 0;

/** The LZF stream of a part that is all zeros. Sparse strings have many, so it is computed only once. */
let gapStream: Uint8Array | undefined;

function compressed(part: Uint8Array): Uint8Array {
  const isGap = part.length === PART_BYTES && withoutTrailingZeros(part).length === 0;
  return isGap ? (gapStream ??= compressLzfPart(part)) : compressLzfPart(part);
}

/**
 * Returns the payload of a string in pieces, which is compressed only if that makes it shorter, as in Redis. Its length
 * comes first, so the string is read twice: to measure its compressed form, and again while the reply is sent.
 */
export function* dumpStringSliced(view: View, row: Row, { version }: Format): Sliced<Reply> {
  const pieces = view.lastingPieces(row);
  const { length } = pieces;
  const string = new StreamedBulk(length, view.stream(row, 0, length) ?? sourceOf(pieces));
  let payload: StreamedBulk | undefined;
  try {
    const streamLength = yield* compressedLength(pieces);
    const isCompressed = streamLength < length;
    const front = new RdbWriter().u8(STRING_FORM);
    if (isCompressed) front.u8(LZF).length(streamLength);
    front.length(length);
    const source = new PayloadSource(string, { front: front.bytes(0), isCompressed, version });
    payload = new StreamedBulk(front.size + Math.min(streamLength, length) + FOOTER_BYTES, source);
  } finally {
    if (payload === undefined) string.close();
  }
  return view.mayStream ? payload : yield* gathered(payload);
}

/** Returns the total length of the LZF streams of a string, each PART_BYTES of which are compressed separately. */
function* compressedLength(pieces: StringPieces): Sliced<number> {
  const { length } = pieces;
  const window = new Uint8Array(PART_BYTES);
  const gapBytes = compressed(window).length;
  let total = 0;
  const reader = new WindowReader(pieces.walk(0, length));
  try {
    for (let offset = 0; offset < length; offset += PART_BYTES) {
      const end = offset + PART_BYTES;
      if (end <= length && (yield* reader.nextStored()) >= end) {
        total += gapBytes;
        continue;
      }
      yield* reader.readInto(window, offset);
      total += compressed(window.subarray(0, length - offset)).length;
      yield undefined;
    }
  } finally {
    reader.close();
  }
  return total;
}

/** Reads a string for a reply that is not streamed, and so is made without waiting for a client. */
function sourceOf(pieces: StringPieces): ByteSource {
  const reader = new WindowReader(pieces.walk(0, pieces.length));
  const window = new Uint8Array(PART_BYTES);
  let offset = 0;
  let reading: Sliced<void> | undefined;
  const next = (): Uint8Array | Promise<void> => {
    const step = (reading ??= reader.readInto(window, offset)).next();
    if (step.done !== true) return step.value ?? Promise.resolve();
    reading = undefined;
    offset += PART_BYTES;
    return window;
  };
  return { next, close: () => reader.close() };
}

function* gathered(stream: StreamedBulk): Sliced<Uint8Array> {
  const bytes = new Uint8Array(stream.length);
  try {
    while (stream.left > 0) {
      const at = stream.length - stream.left;
      const filled = stream.fill(bytes.subarray(at, at + SLICE_BYTES));
      yield filled instanceof Promise ? filled : undefined;
    }
  } finally {
    stream.close();
  }
  return bytes;
}

/** Produces a string's payload: its front, its parts and its footer. */
class PayloadSource implements ByteSource {
  private readonly string: StreamedBulk;
  private readonly isCompressed: boolean;
  private readonly version: number;
  private readonly crc = new Crc64();
  private readonly window = new Uint8Array(PART_BYTES);
  private filled = 0;
  private front: Uint8Array | undefined;
  private hasJustCompressed = false;

  constructor(string: StreamedBulk, form: { front: Uint8Array; isCompressed: boolean; version: number }) {
    this.string = string;
    this.front = form.front;
    this.isCompressed = form.isCompressed;
    this.version = form.version;
  }

  next(): Uint8Array | Promise<void> {
    const { string, window, front, hasJustCompressed } = this;
    this.front = undefined;
    this.hasJustCompressed = false;
    if (front !== undefined) return this.summed(front);
    // A compressed part may be tiny, so the caller could otherwise have megabytes compressed in one tick.
    if (hasJustCompressed) return Promise.resolve();
    if (string.left === 0) return this.footer();
    while (this.filled < PART_BYTES && string.left > 0) {
      const length = string.fill(window.subarray(this.filled));
      if (length instanceof Promise) return length;
      this.filled += length;
    }
    const part = window.subarray(0, this.filled);
    this.filled = 0;
    this.hasJustCompressed = this.isCompressed;
    return this.summed(this.isCompressed ? compressed(part) : part);
  }

  idle(): void {
    this.string.idle();
  }

  close(): void {
    this.string.close();
  }

  private summed(bytes: Uint8Array): Uint8Array {
    this.crc.update(bytes, 0, bytes.length);
    return bytes;
  }

  private footer(): Uint8Array {
    const footer = new Uint8Array(FOOTER_BYTES);
    footer.set(this.summed(Uint8Array.of(this.version & 0xff, this.version >> 8)));
    this.crc.write(footer, 2);
    return footer;
  }
}

/** A string as a payload holds it. */
export interface DumpedString {
  readonly length: number;
  /** The string itself, or its LZF stream. */
  readonly bytes: Uint8Array;
  readonly isCompressed: boolean;
}

/** Returns the string in a payload without decompressing it, or undefined if the payload has any other structure. */
export function dumpedString(payload: Uint8Array): DumpedString | undefined {
  if (payload[0] !== STRING_FORM || payload.length <= FOOTER_BYTES) return undefined;
  const isCompressed = payload[1] === LZF;
  const from = new RdbReader(payload, isCompressed ? 2 : 1, payload.length - FOOTER_BYTES);
  try {
    const stored = from.length();
    const length = isCompressed ? from.length() : stored;
    const bytes = from.raw(stored);
    return from.isAtEnd && length <= MAX_STRING_BYTES ? { length, bytes, isCompressed } : undefined;
  } catch (thrown) {
    if (thrown instanceof DamagedError) return undefined;
    throw thrown;
  }
}

/** Writes the string's pieces. Returns false if its stream is damaged. */
export function* restoreStringSliced(
  { length, bytes, isCompressed }: DumpedString,
  pieces: PiecesAhead,
): Sliced<boolean> {
  const parts = isCompressed ? decompressLzfInParts(bytes, length, SLICE_BYTES) : slicesOf(bytes);
  let step = parts.next();
  for (; step.done !== true; step = parts.next()) {
    pieces.append(step.value);
    yield undefined;
  }
  pieces.end();
  return step.value;
}

function* slicesOf(bytes: Uint8Array): Generator<Uint8Array, boolean> {
  for (let at = 0; at < bytes.length; at += SLICE_BYTES) yield bytes.subarray(at, at + SLICE_BYTES);
  return true;
}
