/** The rows that a view has looked up, by key, and the pool from which their objects come. */

import { placeOf, PLACES, recurringText } from '../../util/recurring-text.ts';
import { budget } from '../../util/budget.ts';
import { isHeadOf } from './kept-row.ts';
import { maxHeadLength, writeHeadKeyOf } from './row-key.ts';
import { Row } from './row.ts';
import { SortedTree } from '../../util/sorted-tree.ts';
import { compareRanges } from '../../util/bytes.ts';

/**
 * With more rows than this, they are found through a map. Below it a linear search is fast, since it compares key ends.
 */
const LINEAR_ROWS = 32;

/** With up to this many rows, a known row is found by its user key, without building its head key. */
const FAMILIAR_ROWS = 32;

/** Slot, database and terminator. */
const HEAD_BYTES_BESIDE_KEY = 4;

/**
 * The number of row objects that a view reuses, and the room for each key, so that a small command allocates nothing. A
 * row must not be kept after the command that looked it up.
 */
const POOLED_ROWS = 256;
const POOLED_HEAD_BYTES = 256;

/** The orders of rows, as the offsets at which their head keys are compared: by slot, or by database and key. */
export const rowOrder = { PHYSICAL: 0, BY_KEY: 2 } as const;
type RowOrder = (typeof rowOrder)[keyof typeof rowOrder];

interface RowFiller {
  fill(row: Row): void;
}

export class SeenRows {
  /** rows[0, rowCount) are the rows that have been looked up. Later entries are left over from earlier commands. */
  readonly rows: Row[] = [];
  rowCount = 0;
  private readonly pool: Row[] = [];
  /** The pool's rows in use: pool[0, taken). */
  private taken = 0;
  private byHead: Map<string, Row> | undefined = undefined;
  /** A direct-mapped cache of recently used rows. It is used when there are more than FAMILIAR_ROWS. */
  private recent: (Row | undefined)[] | undefined = undefined;
  /** The first `count` rows, in each order that a scan has needed. */
  private trees: Map<RowOrder, { tree: SortedTree<Row>; count: number }> | undefined = undefined;

  /** Whether no row has been added since `clear`. */
  get isUnused(): boolean {
    return this.rowCount === 0 && this.taken === 0;
  }

  /** The only row, if it is the first of the pool, which the next command will use first. */
  get solePooled(): Row | undefined {
    return this.rowCount === 1 && this.rows[0] === this.pool[0] ? this.rows[0] : undefined;
  }

  clear(): void {
    // Emptying the array would free its memory, only to allocate it again for the next command.
    this.rowCount = 0;
    if (this.rows.length > POOLED_ROWS) this.rows.length = 0;
    for (let i = 0; i < this.taken; i++) (this.pool[i] as Row).reset();
    this.taken = 0;
    this.byHead = this.recent = this.trees = undefined;
  }

  /** Returns the row of the key bytes[start, end). If it is new, `filler` fills it first, and may throw. */
  rowOf(bytes: Uint8Array, start: number, end: number, physical: number, filler: RowFiller): Row {
    const { rows, rowCount } = this;
    if (rowCount <= FAMILIAR_ROWS) {
      // Scripts and transactions ask for the same rows again and again: the newest first.
      for (let i = rowCount - 1; i >= 0; i--) {
        const familiar = rows[i] as Row;
        if (isHeadOf(familiar, physical, bytes, start, end)) return familiar;
      }
    } else {
      const recent = (this.recent ??= Array<Row | undefined>(PLACES));
      const place = placeOf(bytes, end, end - start);
      const row = recent[place];
      if (row !== undefined && isHeadOf(row, physical, bytes, start, end)) return row;
      return (recent[place] = this.rowByHead(bytes, start, end, physical, filler));
    }
    return this.rowByHead(bytes, start, end, physical, filler);
  }

  /** Requires: if there are at most FAMILIAR_ROWS rows, none has this key, unless it has a zero byte. */
  private rowByHead(bytes: Uint8Array, start: number, end: number, physical: number, filler: RowFiller): Row {
    const row = this.blank(end - start);
    row.headLength = writeHeadKeyOf(row.head, 0, physical, bytes, start, end);
    // `rowOf` has already compared this key with all known rows, unless the key has zero bytes, which are escaped.
    const isNew = this.rowCount <= FAMILIAR_ROWS && row.headLength === end - start + HEAD_BYTES_BESIDE_KEY;
    const known = isNew ? undefined : this.known(row);
    if (known !== undefined) return known;
    filler.fill(row);
    this.add(row);
    return row;
  }

  add(row: Row): void {
    if (this.rowCount < this.rows.length) this.rows[this.rowCount] = row;
    else this.rows.push(row);
    this.rowCount++;
    budget.grew(this.rowCount);
    this.byHead?.set(headText(row), row);
    if (row === this.pool[this.taken]) this.taken++;
  }

  keepRows(stays: (row: Row) => boolean): void {
    const { rows, rowCount } = this;
    this.rowCount = 0;
    for (let i = 0; i < rowCount; i++) {
      const row = rows[i] as Row;
      if (stays(row)) rows[this.rowCount++] = row;
    }
    if (this.rowCount < rowCount) this.byHead = this.recent = this.trees = undefined;
  }

  /** Sorts only the rows that are new since the last call, because a script may scan after each of its writes. */
  sorted(order: RowOrder): SortedTree<Row> {
    const compare = (a: Row, b: Row): number => compareRanges(a.head, order, a.headLength, b.head, order, b.headLength);
    this.trees ??= new Map();
    const known = this.trees.get(order) ?? { tree: new SortedTree({ compare }), count: 0 };
    const tree = known.tree.with(this.rows.slice(known.count, this.rowCount));
    this.trees.set(order, { tree, count: this.rowCount });
    return tree;
  }

  /** The row with the same key that has already been added. */
  known(row: Row): Row | undefined {
    const { rows, rowCount } = this;
    if (rowCount > LINEAR_ROWS) {
      this.byHead ??= new Map(rows.slice(0, rowCount).map((each) => [headText(each), each]));
      return this.byHead.get(headText(row));
    }
    for (let i = 0; i < rowCount; i++) {
      const each = rows[i] as Row;
      if (each.hasHeadOf(row)) return each;
    }
    return undefined;
  }

  /** A row with room for a key of `keyLength` bytes: the pool's next, or a new one. */
  private blank(keyLength: number): Row {
    const capacity = maxHeadLength(keyLength);
    if (capacity > POOLED_HEAD_BYTES || this.taken >= POOLED_ROWS) return new Row(capacity);
    let row = this.pool[this.taken];
    if (row === undefined) this.pool.push((row = new Row(POOLED_HEAD_BYTES)));
    return row;
  }
}

export function headText(row: Row): string {
  return recurringText(row.head, 0, row.headLength);
}
