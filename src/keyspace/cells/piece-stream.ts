/**
 * Reads a range of a large string (string-pieces.ts) as it was in one tick, for as long as a client takes to receive it.
 *
 * A cursor keeps memtables and replaced SSTables alive, so the stream closes its cursor while the client is slow, and
 * keeps only a snapshot. But compaction drops the rows under a flush marker whatever the snapshots. So after a flush
 * the stream keeps a cursor that is open, and fails if it has none.
 */

import type { Bytes } from '../../util/bytes.ts';
import { readU32 } from '../../util/big-endian.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { type Cursor, lookup, type Snapshot, type Store } from '../../engine/store.ts';
import { ELEMENT_HEADER } from '../rows/head.ts';
import { cellKey, type CellOwner } from './element-cells.ts';
import { ELEMENT } from './elements.ts';
import { LOST_PIECES, pieceKey, type StringPieces } from './string-pieces.ts';

const ZEROS = new Uint8Array(64 * 1024);

export interface PieceStreamOptions {
  readonly store: Store;
  /** The stream releases it. */
  readonly snapshot: Snapshot;
  /** The string's cells. Its `head` must not change. */
  readonly cells: CellOwner;
  readonly string: Pick<StringPieces, 'length' | 'count' | 'pieceBytes'>;
  /** The range is [start, end). */
  readonly start: number;
  readonly end: number;
  /** Whether a flush marker has deleted the string. */
  isFlushed(): boolean;
}

export class PieceStream {
  private readonly options: PieceStreamOptions;
  private readonly pieceBytes: number;
  private snapshot: Snapshot | undefined;
  private cursor: Cursor | undefined;
  /** The position of the next byte. */
  private at: number;
  /** The index of the piece at the cursor, or of the piece after the range if the cursor has ended; -1 before a step. */
  private index = -1;
  /** How many more pieces may be absent. If more are, `kvorum repair` has lost them, and they are not gaps. */
  private gapsLeft: number;

  constructor(options: PieceStreamOptions) {
    const { length, count, pieceBytes } = options.string;
    this.options = options;
    this.pieceBytes = pieceBytes;
    this.gapsLeft = Math.ceil(length / pieceBytes) - count;
    this.at = options.start;
    this.snapshot = options.snapshot;
    this.cursor = this.open();
  }

  /**
   * Returns the next bytes, valid until the next call, or a promise to wait for first. Requires: bytes are left. Throws
   * `EngineError`.
   */
  next(): Bytes | Promise<void> {
    const { pieceBytes, at } = this;
    const cursor = (this.cursor ??= this.reopen());
    const wanted = Math.floor(at / pieceBytes);
    if (this.index < wanted) {
      const step = cursor.next();
      if (step === lookup.MISS) return cursor.load();
      this.index = step === lookup.ABSENT ? this.pastIndex : readU32(cursor.key, cursor.key.length - 4);
      this.gapsLeft -= this.index - wanted;
      if (this.gapsLeft < 0) throw new EngineError('corruption', LOST_PIECES);
    }
    const from = this.index * pieceBytes;
    const { end } = this.options;
    if (at < from) return this.zeros(Math.min(from, end));
    const stored = cursor.value.subarray(ELEMENT_HEADER + at - from, ELEMENT_HEADER + end - from);
    if (stored.length === 0) return this.zeros(Math.min(from + pieceBytes, end));
    this.at += stored.length;
    return stored;
  }

  /** Closes the cursor until the next call of `next`. */
  idle(): void {
    if (this.cursor === undefined || this.options.isFlushed()) return;
    this.cursor.close();
    this.cursor = undefined;
    // The new cursor passes the rest of the current gap again.
    this.gapsLeft += Math.max(0, this.index - Math.floor(this.at / this.pieceBytes));
    this.index = -1;
  }

  /** May be called more than once. */
  close(): void {
    this.cursor?.close();
    this.snapshot?.release();
    this.cursor = this.snapshot = undefined;
  }

  private get pastIndex(): number {
    return Math.ceil(this.options.end / this.pieceBytes);
  }

  private reopen(): Cursor {
    if (this.options.isFlushed()) throw new Error('the database was flushed while the client was not reading');
    return this.open();
  }

  private open(): Cursor {
    const { store, cells } = this.options;
    const keyOf = (index: number): Uint8Array =>
      cellKey(cells.head, cells.headLength, cells.generation, ELEMENT, pieceKey(index));
    const lower = keyOf(Math.floor(this.at / this.pieceBytes));
    return store.cursor({ lower, upper: keyOf(this.pastIndex), snapshot: this.snapshot as Snapshot });
  }

  private zeros(until: number): Bytes {
    const zeros = ZEROS.subarray(0, until - this.at);
    this.at += zeros.length;
    return zeros;
  }
}
