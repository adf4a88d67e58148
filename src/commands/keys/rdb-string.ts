/** DUMP and RESTORE (key-dump.ts) of a large string in slices. */

import { DamagedError } from '../../cluster/byte-cursor.ts';
import type { PiecesAhead } from '../../keyspace/cells/pieces-ahead.ts';
import type { StringPieces } from '../../keyspace/cells/string-pieces.ts';
import { Crc64 } from '../../rdb/crc64.ts';
import type { Format } from '../../rdb/format.ts';
import { compressLzfPart, decompressLzf, decompressLzfInParts } from '../../rdb/lzf.ts';
import { FOOTER_BYTES } from '../../rdb/payload.ts';
import { MAX_STRING_BYTES, RdbReader } from '../../rdb/reader.ts';
import { LZF, RdbWriter } from '../../rdb/writer.ts';
import type { Sliced } from '../sliced.ts';
import { SLICE_BYTES, WindowReader } from '../strings/string-slices.ts';

/** The first byte of a string's payload. */
const STRING_FORM = 0;

/** The bytes that are compressed in one slice, which takes a millisecond or two. */
const PART_BYTES = 64 * 1024;

/** Returns the payload of a string. It is compressed only if that makes it shorter, as in Redis. */
export function* dumpStringSliced(pieces: StringPieces, { version }: Format): Sliced<Uint8Array> {
  const { length } = pieces;
  const streams = yield* compressedParts(pieces);
  const streamLength = streams.reduce((sum, stream) => sum + stream.length, 0);
  const isCompressed = streamLength < length;
  const front = new RdbWriter().u8(STRING_FORM);
  if (isCompressed) front.u8(LZF).length(streamLength);
  front.length(length);
  const payload = new Uint8Array(front.size + Math.min(streamLength, length) + FOOTER_BYTES);
  const crc = new Crc64();
  let end = 0;
  const put = (bytes: Uint8Array): void => {
    payload.set(bytes, end);
    crc.update(bytes, 0, bytes.length);
    end += bytes.length;
  };
  put(front.bytes(0));
  let sliceStart = 0;
  for (const [i, stream] of streams.entries()) {
    const partLength = Math.min(PART_BYTES, length - i * PART_BYTES);
    put(isCompressed ? stream : (decompressLzf(stream, partLength) as Uint8Array));
    if (end - sliceStart < SLICE_BYTES) continue;
    sliceStart = end;
    yield undefined;
  }
  put(Uint8Array.of(version & 0xff, version >> 8));
  crc.write(payload, end);
  return payload;
}

/** Compresses each PART_BYTES of the string separately. All parts that are gaps share one stream. */
function* compressedParts(pieces: StringPieces): Sliced<Uint8Array[]> {
  const { length } = pieces;
  const window = new Uint8Array(PART_BYTES);
  const gap = compressLzfPart(window);
  const streams: Uint8Array[] = [];
  const reader = new WindowReader(pieces.walk(0, length));
  try {
    for (let offset = 0; offset < length; offset += PART_BYTES) {
      const end = offset + PART_BYTES;
      if (end <= length && (yield* reader.nextStored()) >= end) {
        streams.push(gap);
        continue;
      }
      yield* reader.readInto(window, offset);
      streams.push(compressLzfPart(window.subarray(0, length - offset)));
      yield undefined;
    }
  } finally {
    reader.close();
  }
  return streams;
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
