/** Makes a coded column from cells. A cell that equals an earlier one gets the same code, without becoming a string. */

import type { ByteText } from '../../../search/byte-text.ts';
import type { CodedColumn } from '../../../search/column.ts';
import type { Scalar } from '../../../search/projection.ts';
import { TermTable } from '../term-table.ts';

export class CellCoder {
  /** It holds the cells of one chunk only, which bounds the cost of collisions. */
  private readonly texts = new TermTable(0);
  private readonly codes: Uint16Array;
  /** Code 0 stands for an empty cell. */
  private readonly values: Scalar[] = [undefined];
  private readonly convert: (text: ByteText) => Scalar;

  constructor(size: number, convert: (text: ByteText) => Scalar) {
    this.codes = new Uint16Array(size);
    this.convert = convert;
  }

  get column(): CodedColumn {
    return { codes: this.codes, values: this.values };
  }

  set(place: number, bytes: Uint8Array, start: number, end: number): void {
    if (start === end) return;
    const code = (this.codes[place] = this.texts.numberOf(bytes, start + 1, end));
    if (code === this.values.length) this.values.push(this.convert(this.texts.termOf(code)));
  }
}
