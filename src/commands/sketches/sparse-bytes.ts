/**
 * The stored form of every sketch: a few numbers, and one array of bytes in pieces.
 *
 * ```
 * meta bytes            the numbers, each an f64 LE; the file of each type lists them
 * ELEMENT, u32 BE n     bytes [256 n, 256 n + 256) of the array without their trailing zeros; absent if all are zero
 * ```
 *
 * A piece that is not cached reads as zeros, and `confirm` or `save` then throws one `Miss` for all of them. Otherwise
 * a command with many items would start over for each block. So no result counts before one of those has returned.
 */

import { readU32, writeU32 } from '../../util/big-endian.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { budget } from '../../util/budget.ts';
import { EMPTY, pooledBytes } from '../../util/bytes.ts';

export const PIECE_BYTES = 256;

/** The largest array. Its bit positions, times 65,536, are still safe integers. */
export const MAX_SKETCH_BYTES = 2 ** 34;

/** The work of looking up a piece and writing it back. */
export const PIECE_COST = 2_000;

const PARALLEL_LOADS = 64;

const scratch = new Uint8Array(8);
const scratchView = new DataView(scratch.buffer);

function doubleIn(bytes: Uint8Array, at: number): number {
  for (let i = 0; i < 8; i++) scratch[i] = byteIn(bytes, at + i);
  return scratchView.getFloat64(0, true);
}

function putDouble(bytes: Uint8Array, at: number, value: number): void {
  scratchView.setFloat64(0, value, true);
  for (let i = 0; i < 8; i++) bytes[at + i] = scratch[i] as number;
}

function byteIn(piece: Uint8Array, at: number): number {
  return at < piece.length ? (piece[at] as number) : 0;
}

/** The u32 LE at an offset of a piece. */
export function wordIn(piece: Uint8Array, at: number): number {
  return (
    (byteIn(piece, at) |
      (byteIn(piece, at + 1) << 8) |
      (byteIn(piece, at + 2) << 16) |
      (byteIn(piece, at + 3) << 24)) >>>
    0
  );
}

export function metaNumber(meta: Uint8Array, index: number): number {
  return doubleIn(meta, 8 * index);
}

export function metaOf(numbers: readonly number[]): Uint8Array {
  const meta = pooledBytes(8 * numbers.length);
  for (let i = 0; i < numbers.length; i++) putDouble(meta, 8 * i, numbers[i] as number);
  return meta;
}

export function numberKey(index: number): Uint8Array {
  const key = new Uint8Array(4);
  writeU32(key, 0, index);
  return key;
}

/** The pieces that hold bytes [start, end). */
export function pieceRange(start: number, end: number): TagRange {
  return { lower: numberKey(Math.floor(start / PIECE_BYTES)), upper: numberKey(Math.ceil(end / PIECE_BYTES)) };
}

/** Copies what a piece has of the bytes from `start` on. */
export function copyPiece(into: Uint8Array, start: number, key: Uint8Array, piece: Uint8Array): void {
  const at = readU32(key, 0) * PIECE_BYTES - start;
  into.set(piece.subarray(Math.max(0, -at), into.length - at), Math.max(0, at));
}

interface Piece {
  readonly key: Uint8Array;
  readonly isStored: boolean;
  /** The store's own bytes until the piece is changed, and then a copy of full length. */
  bytes: Uint8Array;
  isChanged: boolean;
}

/** The array as one command reads and changes it. The offsets of words and doubles are multiples of their size. */
export class SparseBytes {
  readonly elements: Elements;
  private readonly pieces = new Map<number, Piece>();
  private readonly changed: Piece[] = [];
  private readonly misses: Miss[] = [];
  /** Most accesses are to the piece of the one before. */
  private lastIndex = -1;
  private lastPiece: Piece | undefined = undefined;

  constructor(elements: Elements) {
    this.elements = elements;
  }

  byte(at: number): number {
    return byteIn(this.pieceAt(at).bytes, offsetOf(at));
  }

  setByte(at: number, value: number): void {
    this.writable(at)[offsetOf(at)] = value;
  }

  word(at: number): number {
    return wordIn(this.pieceAt(at).bytes, offsetOf(at));
  }

  setWord(at: number, value: number): void {
    const bytes = this.writable(at);
    for (let i = 0; i < 4; i++) bytes[offsetOf(at) + i] = value >>> (8 * i);
  }

  double(at: number): number {
    return doubleIn(this.pieceAt(at).bytes, offsetOf(at));
  }

  setDouble(at: number, value: number): void {
    putDouble(this.writable(at), offsetOf(at), value);
  }

  write(start: number, bytes: Uint8Array): void {
    for (let done = 0; done < bytes.length;) {
      const offset = offsetOf(start + done);
      const part = bytes.subarray(done, done + PIECE_BYTES - offset);
      this.writable(start + done).set(part, offset);
      done += part.length;
    }
  }

  /** Returns ascending parts of [start, end), outside of which all its bytes are zero. Throws `Miss`. */
  filledParts(start: number, end: number): (readonly [start: number, end: number])[] {
    // Searching for the pieces pays only if most of them must be absent.
    if (end - start <= 2 * PIECE_BYTES * (this.elements.count + this.changed.length)) return [[start, end]];
    const indexes = new Set(this.changed.map(({ key }) => readU32(key, 0)));
    this.elements.each(ELEMENT, pieceRange(start, end), (key) => void indexes.add(readU32(key, 0)));
    budget.spend(indexes.size * PIECE_COST);
    return [...indexes]
      .sort((a, b) => a - b)
      .map((index) => [Math.max(start, index * PIECE_BYTES), Math.min(end, (index + 1) * PIECE_BYTES)] as const)
      .filter(([from, to]) => from < to);
  }

  /** Throws `Miss` unless everything that was read was right. */
  confirm(): void {
    const { misses } = this;
    if (misses.length > 0) throw new Miss(() => loadAll(misses));
  }

  /** Stages the changed pieces, and the meta bytes if they are given. It ends the use of this object. Throws `Miss`. */
  save(meta?: Uint8Array): void {
    this.confirm();
    const { elements } = this;
    for (const { key, isStored, bytes } of this.changed) {
      const value = trimmed(bytes);
      if (value.length === 0) {
        if (isStored) elements.drop(ELEMENT, key);
      } else if (isStored) elements.replace(ELEMENT, key, value);
      else elements.add(ELEMENT, key, value);
    }
    if (meta !== undefined) elements.meta = meta;
  }

  private writable(at: number): Uint8Array {
    const piece = this.pieceAt(at);
    if (piece.isChanged) return piece.bytes;
    const copy = pooledBytes(PIECE_BYTES);
    copy.set(piece.bytes);
    piece.isChanged = true;
    this.changed.push(piece);
    return (piece.bytes = copy);
  }

  private pieceAt(at: number): Piece {
    const index = Math.floor(at / PIECE_BYTES);
    if (index !== this.lastIndex) {
      this.lastPiece = this.pieces.get(index) ?? this.lookUp(index);
      this.lastIndex = index;
    }
    return this.lastPiece as Piece;
  }

  private lookUp(index: number): Piece {
    budget.spend(PIECE_COST);
    const key = numberKey(index);
    let stored: Uint8Array | undefined;
    try {
      stored = this.elements.get(ELEMENT, key);
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      this.misses.push(thrown);
    }
    const piece = { key, isStored: stored !== undefined, bytes: stored ?? EMPTY, isChanged: false };
    this.pieces.set(index, piece);
    return piece;
  }
}

export function trimmed(piece: Uint8Array): Uint8Array {
  let { length } = piece;
  while (length > 0 && piece[length - 1] === 0) length--;
  return length === piece.length ? piece : piece.subarray(0, length);
}

function offsetOf(at: number): number {
  return at & (PIECE_BYTES - 1);
}

async function loadAll(misses: readonly Miss[]): Promise<void> {
  for (let at = 0; at < misses.length; at += PARALLEL_LOADS)
    await Promise.all(misses.slice(at, at + PARALLEL_LOADS).map((miss) => miss.load()));
}
