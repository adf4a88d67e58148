/**
 * A large string, stored as a collection of pieces (type PIECED_STRING). A change writes only the pieces that it
 * touches, and storage and replication treat the row like any other collection.
 *
 * ```
 * meta bytes   u64 BE length of the string | u8 binary logarithm of the piece size
 * element      tag ELEMENT | key: u32 BE index of the piece | value: its bytes, without trailing zeros
 * ```
 *
 * Piece i covers the bytes from i × piece size on. Bytes that no element holds are zeros, so gaps take no space, and a
 * string may have no elements at all.
 *
 * Invariant: no element reaches beyond the length of the string. A string never shrinks; it can only be replaced.
 */

import { assert } from '../../util/assert.ts';
import { type Bytes, copyInto, EMPTY, pooledBytes, pooledCopy } from '../../util/bytes.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { MAX_VARINT_BYTES, VarintReader } from '../../engine/varint.ts';
import { Miss } from '../rows/miss.ts';
import type { Row } from '../rows/row.ts';
import { readStamp, writeStamp } from '../rows/row-key.ts';
import { CellElements } from './element-cells.ts';
import { PackedElements, readCollectionHead } from './element-pack.ts';
import type { ElementSteps, TagRange } from './element-steps.ts';
import { ELEMENT, Elements, type StagedElement } from './elements.ts';
import type { LoadedPieces } from './loaded-pieces.ts';
import type { PieceLoader } from './piece-loader.ts';

/** When strings are stored in pieces. docs/design/storage.md explains the defaults. */
export interface PieceSizes {
  /** The size of new pieces, a power of two. A longer string is cut into pieces when a part of it is changed. */
  readonly pieceBytes: number;
  /** The longest string that stays in one record when it is written as a whole. At least `pieceBytes`. */
  readonly wholeBytes: number;
}

export const DEFAULT_PIECE_SIZES: PieceSizes = { pieceBytes: 1024, wholeBytes: 512 * 1024 };

const META_BYTES = 9;
const KEY_BYTES = 4;

/** Up to this many pieces are looked up one by one. A cursor costs more to open, but skips gaps. */
const LOOKED_UP_PIECES = 32;

export const LOST_PIECES = 'a part of this string was lost with a damaged SSTable; set or delete the key';

/** Called with the stored bytes that begin at `offset` of the string. They are valid during the call. */
export type VisitPiece = (offset: number, bytes: Bytes) => boolean | void;

/** A scan over the stored parts of a range, in order. The bytes between them are zeros. The caller must close it. */
export interface PieceSteps {
  /** The position of `bytes` in the string. */
  readonly offset: number;
  /** Never empty, and valid until the next step. */
  readonly bytes: Bytes;
  /** After a `Miss`, await its `load` and call this again. */
  next(): boolean;
  close(): void;
}

export function piecesMeta(length: number, pieceBytes: number): Uint8Array {
  const meta = new Uint8Array(META_BYTES);
  writeStamp(meta, 0, length);
  meta[META_BYTES - 1] = 31 - Math.clz32(pieceBytes);
  return meta;
}

/** Returns an upper bound of the bytes in `count` pieces of the string with these meta bytes. */
export function storedPieceBytes(count: number, meta: Bytes): number {
  return Math.min(readStamp(meta, 0), count * 2 ** (meta[META_BYTES - 1] as number));
}

export function pieceKey(index: number): Uint8Array {
  const key = new Uint8Array(KEY_BYTES);
  writeU32(key, 0, index);
  return key;
}

/** Returns the part of a piece that is stored. */
export function withoutTrailingZeros(piece: Bytes): Bytes {
  let end = piece.length;
  if (end === 0 || piece[end - 1] !== 0) return piece;
  // A native comparison finds a gap many times faster than the loop.
  if (piece[0] === 0 && Buffer.compare(piece.subarray(1), piece.subarray(0, end - 1)) === 0) return EMPTY;
  while (piece[end - 1] === 0) end--;
  return piece.subarray(0, end);
}

/** Returns new elements for `row` that hold `value`. They refer to its bytes. */
export function cutIntoPieces(row: Row, value: Bytes, pieceBytes: number): Elements {
  const staged: StagedElement[] = [];
  for (let at = 0; at < value.length; at += pieceBytes) {
    const piece = withoutTrailingZeros(value.subarray(at, at + pieceBytes));
    if (piece.length > 0) staged.push({ tag: ELEMENT, key: pieceKey(at / pieceBytes), value: piece, stored: false });
  }
  const meta = piecesMeta(value.length, pieceBytes);
  return new Elements(row, PackedElements.NONE, staged.length, meta, { staged, dropped: [] });
}

/**
 * Returns the first bytes of a string from the start of its packed form (element-pack.ts), which may be truncated:
 * those of its first piece, or none if that is absent. Throws `DamagedError`.
 */
export function leadingBytes(packed: Bytes): Bytes {
  const { end } = readCollectionHead(packed);
  // The tag and the key's length precede the key, and the value's length follows it.
  const keyEnd = end + 2 + KEY_BYTES;
  if (packed.length < keyEnd + MAX_VARINT_BYTES || readU32(packed, end + 2) !== 0) return EMPTY;
  const reader = new VarintReader(packed, keyEnd);
  const length = reader.number();
  return packed.subarray(reader.at, reader.at + length);
}

/** A string in pieces, as one view reads and changes it. */
export class StringPieces {
  readonly pieceBytes: number;
  private readonly elements: Elements;
  private readonly loader: PieceLoader;

  constructor(elements: Elements, loader: PieceLoader) {
    const { meta } = elements;
    assert(meta.length === META_BYTES, 'a string in pieces must have a length and a piece size');
    this.elements = elements;
    this.loader = loader;
    this.pieceBytes = 1 << (meta[META_BYTES - 1] as number);
  }

  get length(): number {
    return readStamp(this.elements.meta, 0);
  }

  /** The number of stored pieces. */
  get count(): number {
    return this.elements.count;
  }

  /** Returns the bytes [start, end), valid until the tick ends. Requires: start ≤ end ≤ length. Throws `Miss`. */
  read(start: number, end: number): Bytes {
    if (start === end) return EMPTY;
    const index = this.indexOf(start);
    if (index === this.indexOf(end - 1)) {
      const from = index * this.pieceBytes;
      const piece = this.piece(index) ?? EMPTY;
      if (end - from <= piece.length) return piece.subarray(start - from, end - from);
    }
    const joined = pooledBytes(end - start);
    this.each(start, end, (offset, bytes) => joined.set(bytes, offset - start));
    return joined;
  }

  /**
   * Calls `visit` with the stored parts of [start, end) in order, until it returns false. Requires: start < end ≤
   * length. Throws `Miss`.
   */
  each(start: number, end: number, visit: VisitPiece): void {
    const first = this.indexOf(start);
    const past = this.indexOf(end - 1) + 1;
    if (past - first <= LOOKED_UP_PIECES) {
      this.eachOf(start, end, (index) => this.piece(index), visit);
      return;
    }
    const { base } = this.elements;
    const loaded = base instanceof CellElements ? this.loader.loaded(base, first, past) : undefined;
    if (loaded !== undefined) {
      this.eachLoaded(start, end, loaded, visit);
      return;
    }
    const steps = this.walk(start, end);
    try {
      while (steps.next()) if (visit(steps.offset, steps.bytes) === false) return;
    } catch (thrown) {
      if (!(thrown instanceof Miss) || !(base instanceof CellElements)) throw thrown;
      throw this.loader.load(base, first, past, rangeOf(first, past));
    } finally {
      steps.close();
    }
  }

  /** Returns a scan over [start, end) as it is now, which may take several ticks. Requires: start < end ≤ length. */
  walk(start: number, end: number): PieceSteps {
    const first = this.indexOf(start);
    const past = this.indexOf(end - 1) + 1;
    const steps = this.elements.walk(ELEMENT, rangeOf(first, past));
    return new StoredSteps(steps, this.pieceBytes, { start, end }, this.fewestIn(first, past));
  }

  /**
   * Overwrites the bytes from `offset` on, and grows the string as needed. `bytes` must not change until the view
   * commits. Throws `Miss`.
   */
  write(offset: number, bytes: Bytes): void {
    const { elements, pieceBytes } = this;
    const end = offset + bytes.length;
    // Pieces beyond the old end are known to be absent, so they are not looked up.
    const oldPieces = Math.ceil(this.length / pieceBytes);
    // In a string without gaps, neither are those that are overwritten entirely. Each lookup could throw `Miss`.
    const hasGaps = this.count < oldPieces;
    this.growTo(end);
    for (let at = offset; at < end;) {
      const index = this.indexOf(at);
      const from = index * pieceBytes;
      const to = Math.min(end, from + pieceBytes);
      const old = index >= oldPieces ? undefined : hasGaps || to - at < pieceBytes ? this.piece(index) : EMPTY;
      const part = to - at === bytes.length ? bytes : bytes.subarray(at - offset, to - offset);
      const piece = withoutTrailingZeros(overwritten(old ?? EMPTY, at - from, part));
      if (old !== undefined) elements.replace(ELEMENT, pieceKey(index), piece);
      else if (piece.length > 0) elements.add(ELEMENT, pieceKey(index), piece);
      at = to;
    }
  }

  /** Returns new elements for `row` that hold a copy of this string. Throws `Miss`. */
  copyFor(row: Row): Elements {
    const { length, pieceBytes } = this;
    const staged: StagedElement[] = [];
    this.each(0, length, (offset, bytes) => {
      staged.push({ tag: ELEMENT, key: pieceKey(offset / pieceBytes), value: pooledCopy(bytes), stored: false });
    });
    return new Elements(row, PackedElements.NONE, staged.length, piecesMeta(length, pieceBytes), {
      staged,
      dropped: [],
    });
  }

  /** Pads the string with zeros to at least this length. The row counts as changed in any case. */
  growTo(length: number): void {
    const { elements } = this;
    elements.meta = length > this.length ? piecesMeta(length, this.pieceBytes) : elements.meta;
  }

  private indexOf(offset: number): number {
    return Math.floor(offset / this.pieceBytes);
  }

  /** Throws `Miss`. */
  private piece(index: number): Bytes | undefined {
    const piece = this.elements.get(ELEMENT, pieceKey(index));
    const isAbsent = piece === undefined && this.elements.base.isIncomplete !== true;
    if (isAbsent && this.fewestIn(index, index + 1) > 0) throw new EngineError('corruption', LOST_PIECES);
    return piece;
  }

  /**
   * The least number of elements among the pieces [first, past), given their total. If fewer are found, `kvorum repair`
   * has lost some, which must not be mistaken for gaps.
   */
  private fewestIn(first: number, past: number): number {
    const others = Math.ceil(this.length / this.pieceBytes) - (past - first);
    return this.count - others;
  }

  private eachOf(start: number, end: number, pieceAt: (index: number) => Bytes | undefined, visit: VisitPiece): void {
    const { pieceBytes } = this;
    for (let index = this.indexOf(start); index * pieceBytes < end; index++) {
      const piece = pieceAt(index);
      if (piece === undefined) continue;
      const from = index * pieceBytes;
      const bytes = partWithin(piece, from, start, end);
      if (bytes.length > 0 && visit(Math.max(from, start), bytes) === false) return;
    }
  }

  private eachLoaded(start: number, end: number, loaded: LoadedPieces, visit: VisitPiece): void {
    const staged = new Map(this.elements.staged.map(({ key, value }) => [readU32(key, 0), value]));
    const pieceAt = (index: number): Bytes | undefined => staged.get(index) ?? loaded.get(index);
    const first = this.indexOf(start);
    const past = this.indexOf(end - 1) + 1;
    let found = 0;
    for (let index = first; index < past; index++) if (pieceAt(index) !== undefined) found++;
    if (found < this.fewestIn(first, past)) throw new EngineError('corruption', LOST_PIECES);
    this.eachOf(start, end, pieceAt, visit);
  }
}

function rangeOf(first: number, past: number): TagRange {
  return { lower: pieceKey(first), upper: pieceKey(past) };
}

/** Returns `piece` with `part` at position `at`, without modifying either. */
function overwritten(piece: Bytes, at: number, part: Bytes): Bytes {
  if (at === 0 && part.length >= piece.length) return part;
  const changed = pooledBytes(Math.max(piece.length, at + part.length));
  changed.set(piece);
  copyInto(changed, at, part);
  return changed;
}

/** Returns the bytes of a piece that begins at `from` in the string, as far as they lie in [start, end). */
function partWithin(piece: Bytes, from: number, start: number, end: number): Bytes {
  if (from >= start && from + piece.length <= end) return piece;
  return piece.subarray(Math.max(start - from, 0), end - from);
}

class StoredSteps implements PieceSteps {
  offset = 0;
  bytes: Bytes = EMPTY;
  private readonly steps: ElementSteps;
  private readonly pieceBytes: number;
  private readonly start: number;
  private readonly end: number;
  /** The least number of elements that are still to come. */
  private expected: number;

  constructor(steps: ElementSteps, pieceBytes: number, range: { start: number; end: number }, expected: number) {
    this.steps = steps;
    this.pieceBytes = pieceBytes;
    this.start = range.start;
    this.end = range.end;
    this.expected = expected;
  }

  next(): boolean {
    const { steps, start, end } = this;
    while (steps.next()) {
      this.expected--;
      const from = readU32(steps.key, 0) * this.pieceBytes;
      this.offset = Math.max(from, start);
      this.bytes = partWithin(steps.value, from, start, end);
      if (this.bytes.length > 0) return true;
    }
    if (this.expected > 0) throw new EngineError('corruption', LOST_PIECES);
    return false;
  }

  close(): void {
    this.steps.close();
  }
}
