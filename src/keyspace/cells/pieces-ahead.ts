/** Writes a large string (string-pieces.ts) from its start to its end, as the cells of a long change (cells-ahead.ts). */

import type { Bytes } from '../../util/bytes.ts';
import type { CellsAhead } from './cells-ahead.ts';
import { ELEMENT } from './elements.ts';
import { pieceKey, piecesMeta, withoutTrailingZeros } from './string-pieces.ts';

export class PiecesAhead {
  /** The length of the string so far. */
  length = 0;
  private readonly cells: CellsAhead;
  /** The piece that contains position `length`. It is all zeros unless `isBegun`. */
  private readonly piece: Uint8Array;
  private isBegun = false;

  constructor(cells: CellsAhead, pieceBytes: number) {
    this.cells = cells;
    this.piece = new Uint8Array(pieceBytes);
    cells.begin();
  }

  /** Adds any number of bytes, which are copied. Throws `EngineError`. */
  append(bytes: Bytes): void {
    const { piece } = this;
    for (let at = 0; at < bytes.length;) {
      const filled = this.length % piece.length;
      const part = bytes.subarray(at, at + piece.length - filled);
      if (part.length === piece.length) this.put(part);
      else {
        piece.set(part, filled);
        this.isBegun = true;
      }
      this.skip(part.length);
      at += part.length;
    }
  }

  /** Adds this many zeros. Throws `EngineError`. */
  skip(count: number): void {
    if ((this.length % this.piece.length) + count >= this.piece.length) this.endPiece();
    this.length += count;
  }

  /** Completes the string. `View.setWritten` can then install the cells. Throws `EngineError`. */
  end(): void {
    this.endPiece();
    this.cells.meta = piecesMeta(this.length, this.piece.length);
  }

  private endPiece(): void {
    if (!this.isBegun) return;
    this.put(this.piece);
    this.piece.fill(0);
    this.isBegun = false;
  }

  private put(piece: Bytes): void {
    const stored = withoutTrailingZeros(piece);
    if (stored.length > 0) this.cells.add(ELEMENT, pieceKey(Math.floor(this.length / this.piece.length)), stored);
  }
}
