/** What the RDB encodings of all sketches share: their frame, and parts of the array as strings. */

import { readU32 } from '../../util/big-endian.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { MODULE, moduleId, modulePart, moduleVersion } from '../../rdb/foreign.ts';
import { compressLzfPart, decompressLzfInParts } from '../../rdb/lzf.ts';
import { expectPart, ofModuleType } from '../../rdb/module-parts.ts';
import type { RdbReader } from '../../rdb/reader.ts';
import { LZF } from '../../rdb/writer.ts';
import { sum } from '../../util/arrays.ts';
import { copyOf, pooledCopy } from '../../util/bytes.ts';
import { eachSliced } from '../collections/collection-row.ts';
import { CommandError } from '../errors.ts';
import type { DataType } from '../family.ts';
import { typeName } from '../key-row.ts';
import { type DumpTarget, encodedType, type Encoding, type RestoreTarget } from '../keys/encoded-type.ts';
import type { Sliced } from '../sliced.ts';
import { copyPiece, MAX_SKETCH_BYTES, numberKey, PIECE_BYTES, pieceRange, trimmed } from './sparse-bytes.ts';

/** The bytes that are compressed or written in one slice. */
const WINDOW_BYTES = 64 * 1024;

/** A payload is built in memory. */
const MAX_DUMPED_BYTES = 2 ** 30;

export interface SketchEncoding extends Pick<Encoding, 'type' | 'dump' | 'contentOf'> {
  readonly versions: { readonly oldest: number; readonly written: number; readonly newest: number };
  /** Returns the meta bytes. Throws `DamagedError`. */
  readonly restore: (from: RdbReader, array: ArrayBuilder, version: number) => Sliced<Uint8Array>;
}

/** `dump` and `restore` handle what lies between the name of the module's type and the end mark. */
export function sketchType({ versions, dump, restore, ...declared }: SketchEncoding): DataType {
  const name = typeName(declared.type);
  return encodedType({
    ...declared,
    feature: 'sketches',
    accepts: ofModuleType(name, versions.oldest, versions.newest),
    *dump(elements, target, key) {
      if (elements.count * PIECE_BYTES > MAX_DUMPED_BYTES)
        throw new CommandError('ERR a filter or sketch of more than 1 GiB cannot be dumped as one value');
      target.out.u8(MODULE).length64(moduleId(name, versions.written));
      yield* dump(elements, target, key);
      target.out.length(modulePart.END);
    },
    *restore(from, target) {
      const array = new ArrayBuilder(target);
      target.meta = yield* restore(from, array, moduleVersion(from.length64()));
      array.endPiece();
      expectPart(from, modulePart.END);
    },
  });
}

export function expectValid(isValid: boolean): asserts isValid {
  if (!isValid) throw new DamagedError('a filter or sketch is invalid');
}

export function* readSliced(elements: Elements, start: number, length: number): Sliced<Buffer> {
  const bytes = Buffer.alloc(length);
  yield* eachSliced(elements, pieceRange(start, start + length), (key, piece) => copyPiece(bytes, start, key, piece));
  return bytes;
}

/** The LZF stream of a window of zeros, of which a new filter has many. */
let gapStream: Uint8Array | undefined;

/** Writes a range of the array as a string part. */
export function* dumpRange(elements: Elements, start: number, length: number, target: DumpTarget): Sliced<void> {
  target.out.length(modulePart.STRING);
  const sample = yield* readSliced(elements, start, Math.min(length, WINDOW_BYTES));
  const isSparse = elements.count * PIECE_BYTES < length / 2;
  if (length <= WINDOW_BYTES) target.out.string(sample);
  else if (isSparse || compressLzfPart(sample).length < sample.length)
    yield* dumpCompressed(elements, start, length, target);
  else {
    // Hashes spread evenly, so the rest would not shrink either.
    target.out.length(length);
    for (let done = 0; done < length; done += WINDOW_BYTES) {
      const window = yield* readSliced(elements, start + done, Math.min(WINDOW_BYTES, length - done));
      target.out.raw(window);
      yield* target.restIfDue();
    }
  }
}

function* dumpCompressed(elements: Elements, start: number, length: number, target: DumpTarget): Sliced<void> {
  const streams: Uint8Array[] = [];
  for (let at = start, end = start + length; at < end; at += WINDOW_BYTES) {
    let next = end;
    yield* eachSliced(elements, pieceRange(at, end), (key) => {
      next = readU32(key, 0) * PIECE_BYTES;
      return false;
    });
    for (; at + WINDOW_BYTES < next; at += WINDOW_BYTES)
      streams.push((gapStream ??= compressLzfPart(new Uint8Array(WINDOW_BYTES))));
    streams.push(copyOf(compressLzfPart(yield* readSliced(elements, at, Math.min(WINDOW_BYTES, end - at)))));
    yield undefined;
  }
  target.out
    .u8(LZF)
    .length(sum(streams.map((stream) => stream.length)))
    .length(length);
  for (const stream of streams) {
    target.out.raw(stream);
    yield* target.restIfDue();
  }
}

/** Writes the array of a new sketch from front to back. */
export class ArrayBuilder {
  readonly target: RestoreTarget;
  private readonly piece = new Uint8Array(PIECE_BYTES);
  private filled = 0;
  private index = 0;

  constructor(target: RestoreTarget) {
    this.target = target;
  }

  /** Appends a string part, which must have this length. Throws `DamagedError`. */
  *appendPart(from: RdbReader, length: number): Sliced<void> {
    expectPart(from, modulePart.STRING);
    expectValid(this.index * PIECE_BYTES + length <= MAX_SKETCH_BYTES);
    if (from.bytes[from.at] !== LZF) {
      const bytes = from.string();
      expectValid(bytes.length === length);
      yield* this.append(bytes);
      return;
    }
    from.u8();
    const streamLength = from.length();
    expectValid(from.length() === length);
    const windows = decompressLzfInParts(from.raw(streamLength), length, WINDOW_BYTES);
    let step = windows.next();
    for (; step.done !== true; step = windows.next()) yield* this.append(step.value);
    expectValid(step.value);
  }

  *append(bytes: Uint8Array): Sliced<void> {
    for (let done = 0; done < bytes.length;) {
      const part = bytes.subarray(done, done + PIECE_BYTES - this.filled);
      this.piece.set(part, this.filled);
      this.filled += part.length;
      done += part.length;
      if (this.filled < PIECE_BYTES) return;
      this.endPiece();
      if (this.index % (WINDOW_BYTES / PIECE_BYTES) === 0) yield undefined;
    }
  }

  endPiece(): void {
    const value = trimmed(this.piece.subarray(0, this.filled));
    if (value.length > 0) this.target.add(ELEMENT, numberKey(this.index), pooledCopy(value));
    this.index++;
    this.filled = 0;
  }
}
