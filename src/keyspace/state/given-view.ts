/**
 * The view of a command in a cluster, whose rows are given (given-rows.ts). It avoids touching the elements of large
 * values for as long as it can, because this node may not have them, or they may not fit into memory.
 */

import { type Bytes, latin1 } from '../../util/bytes.ts';
import { CutValue } from '../cells/cut-value.ts';
import { piecesMeta } from '../cells/string-pieces.ts';
import { CellElements } from '../cells/element-cells.ts';
import { PackedElements } from '../cells/element-pack.ts';
import type { ElementBase } from '../cells/element-steps.ts';
import { Elements } from '../cells/elements.ts';
import { hasElements, headFlag, rowType, type RowType } from '../rows/head.ts';
import { Miss } from '../rows/miss.ts';
import type { RowName } from '../rows/row-name.ts';
import { KEEP_DEADLINE, type Row } from '../rows/row.ts';
import type { RowSource } from '../rows/row-source.ts';
import type { CellsAhead } from '../cells/cells-ahead.ts';
import { View } from '../rows/view.ts';
import { NO_GENERATION } from './row-upload.ts';

/** Thrown if a handler needs the elements of a row that was given without them (`withoutCells`). */
export class CellsElsewhere extends Miss {
  readonly row: RowName;

  constructor(row: RowName) {
    super(() => Promise.resolve());
    this.row = row;
  }
}

/** A longer string moves into pieces when its deadline is renewed. Pieces make a read about twice as dear. */
const MAX_RENEWED_BYTES = 64 * 1024;

export class GivenView extends View {
  /** The rows whose stored cells have been copied to other rows, by those cells. */
  private sources: Map<ElementBase, Row> | undefined = undefined;
  /** The results of long changes, by the bases of the elements that refer to them. */
  private ahead: Map<ElementBase, CellsAhead> | undefined = undefined;

  override begin(database: number, nowMs: number): void {
    super.begin(database, nowMs);
    this.sources = this.ahead = undefined;
  }

  protected override sibling(source: RowSource | undefined): View {
    return new GivenView(this.keyspace, this.store, source);
  }

  override setWritten(row: Row, type: RowType, cells: CellsAhead, expiresAtMs: number): void {
    super.setWritten(row, type, cells, expiresAtMs);
    if (row.elements !== undefined) (this.ahead ??= new Map()).set(row.elements.base, cells);
  }

  /** Returns the cells of a long change, if the row's elements refer to such. Only this node has them. */
  cellsAheadOf({ elements }: Row): CellsAhead | undefined {
    return elements && this.ahead?.get(elements.base);
  }

  /** Also throws `CellsElsewhere`. */
  protected override openElements(row: Row): Elements {
    const { before } = row;
    if ((before.flags & headFlag.CELLS) !== 0 && before.generation === NO_GENERATION) {
      const name = latin1(row.head, 0, row.headLength);
      if (this.source?.cells?.get(name) === undefined) throw new CellsElsewhere(name);
    }
    return super.openElements(row);
  }

  /** A long value is cut into pieces only when they are read, which for an upload is over many ticks. */
  override setInPieces(row: Row, value: Bytes, expiresAtMs: number): void {
    const cut = new CutValue(value, this.keyspace.pieceSizes.pieceBytes);
    this.create(row, rowType.STRING, expiresAtMs);
    row.elements = new Elements(row, cut, cut.count(), piecesMeta(value.length, cut.pieceBytes));
  }

  /**
   * The state of a string in one record has all its bytes, so a new deadline rewrites it. A long one is therefore cut into
   * pieces, after which a deadline changes only its head. Throws like `mayHavePieces`.
   */
  override setExpiry(row: Row, expiresAtMs: number): void {
    const isStoredWhole = row.before.type === rowType.STRING && (row.before.flags & headFlag.SIBLINGS) === 0;
    if (isStoredWhole && !row.replaced) {
      const { wholeBytes } = this.keyspace.pieceSizes;
      const isRenewed = row.expiresAtMs !== 0 && expiresAtMs !== 0;
      const isLong = this.stringLength(row) > Math.min(wholeBytes, isRenewed ? MAX_RENEWED_BYTES : Infinity);
      if (isLong && this.mayHavePieces(row)) this.setInPieces(row, this.string(row), KEEP_DEADLINE);
    }
    super.setExpiry(row, expiresAtMs);
  }

  /** A copy of a row in cells reads no element: it refers to the cells of its source until `detach` or an upload. */
  override copyRow(from: Row, to: Row): void {
    const source = hasElements(from.storedType) && from.link === undefined ? this.elements(from) : undefined;
    if (!(source?.base instanceof CellElements) || (from.isInPieces && !this.mayHavePieces(to))) {
      super.copyRow(from, to);
      return;
    }
    const { base, count, meta, dropped } = source;
    const { expiresAtMs } = from;
    this.sources ??= new Map();
    if (!this.sources.has(base)) this.sources.set(base, from);
    this.create(to, from.type);
    // A later command changes a staged element in place, so each row needs its own.
    to.elements = new Elements(to, base, count, meta, { staged: source.staged.map((each) => ({ ...each })), dropped });
    to.expiresAtMs = expiresAtMs;
  }

  /** Returns the other row whose cells this row's elements refer to, if there is one. */
  sourceOf(row: Row): Row | undefined {
    const source = row.elements === undefined ? undefined : this.sources?.get(row.elements.base);
    return source === row ? undefined : source;
  }

  /** Reads the elements of a copy into memory, so that it no longer refers to its source. Throws `Miss`. */
  detach(row: Row): void {
    if (this.sourceOf(row) === undefined) return;
    const elements = row.elements as Elements;
    const staged = elements.merged().map(({ tag, key, value }) => ({ tag, key, value, stored: false }));
    row.elements = new Elements(row, PackedElements.NONE, elements.count, elements.meta, { staged, dropped: [] });
  }
}
