/** A page of matches as an index stores them: by column. GROUPBY reads it as it is, and the other steps need its rows. */

import type { ByteText } from '../../util/byte-text.ts';
import { type Column, columnOf, valueAt, valuesOf } from '../query/column.ts';
import type { ReadRow, ResultRow, Value } from './value.ts';

export class ColumnPage {
  readonly stamps: Float64Array;
  readonly columns: readonly Column[];
  private readonly names: readonly ByteText[];

  constructor(names: readonly ByteText[], columns: readonly Column[], stamps: Float64Array) {
    this.stamps = stamps;
    this.columns = columns;
    this.names = names;
  }

  /** If several columns have the name, the last value that is present wins, as in a row. */
  column(name: ByteText): Column {
    const named = this.columns.filter((_, i) => this.names[i] === name);
    if (named.length === 0) return { codes: new Uint16Array(this.stamps.length), values: [undefined] };
    return named.reduce((old, next) =>
      columnOf(valuesOf(next).map((value, place) => (value === undefined ? valueAt(old, place) : value))),
    );
  }

  rows(): ResultRow[] {
    const { names, columns, stamps } = this;
    const rows: ResultRow[] = [];
    for (let place = 0; place < stamps.length; place++) {
      const fields = new Map<ByteText, Value>();
      for (let i = 0; i < names.length; i++) {
        const value = valueAt(columns[i] as Column, place);
        if (value !== undefined) fields.set(names[i] as ByteText, value);
      }
      rows.push({ fields, stamp: stamps[place] as number });
    }
    return rows;
  }
}

/** Stands for the row at `place`, so that reading a page allocates nothing. */
export class PageRow implements ReadRow {
  readonly fields = this;
  place = 0;
  private readonly page: ColumnPage;
  /** The properties that have been asked for. A reducer has at most two. */
  private readonly names: ByteText[] = [];
  private readonly columns: Column[] = [];

  constructor(page: ColumnPage) {
    this.page = page;
  }

  get stamp(): number {
    return this.page.stamps[this.place] as number;
  }

  get(name: ByteText): Value | undefined {
    const { names, columns } = this;
    for (let i = 0; i < names.length; i++) if (names[i] === name) return valueAt(columns[i] as Column, this.place);
    names.push(name);
    columns.push(this.page.column(name));
    return this.get(name);
  }
}
