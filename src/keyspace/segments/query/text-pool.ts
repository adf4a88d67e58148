/** Converts the cells of a column. A cell that equals a recent one gets the same value, without making a string first. */

import type { ByteText } from '../../../search/byte-text.ts';
import type { Scalar } from '../../../search/projection.ts';
import { TermTable } from '../term-table.ts';

/** It forgets all cells at this many, since such a column repeats little. That also bounds the cost of collisions. */
const MAX_CELLS = 2048;

export class TextPool {
  private cells = new TermTable(0);
  /** Element i belongs to the cell with the number i + 1. */
  private values: Scalar[] = [];
  private readonly convert: (text: ByteText) => Scalar;

  constructor(convert: (text: ByteText) => Scalar) {
    this.convert = convert;
  }

  valueAt(bytes: Uint8Array, start: number, end: number): Scalar {
    if (this.cells.size === MAX_CELLS) [this.cells, this.values] = [new TermTable(0), []];
    const { cells, values } = this;
    const number = cells.numberOf(bytes, start, end);
    if (number > values.length) values.push(this.convert(cells.termOf(number)));
    return values[number - 1];
  }
}
