/** Makes coded columns from cells. A cell that equals an earlier one gets the same code, without becoming a string. */

import type { ByteText } from '../../../../util/byte-text.ts';
import type { Scalar } from '../../../query/projection.ts';
import { TermTable } from '../term-table.ts';

/** The next chunk goes on with the same codes unless there are more. It could not use so many, and each has its cost. */
const MAX_SHARED_VALUES = 256;

export class CellCoder {
  /** By code. Code 0 stands for an empty cell. */
  values: Scalar[] = [undefined];
  /** It holds little more than the cells of one chunk, which bounds the cost of collisions. */
  private texts = new TermTable(0);
  private readonly convert: (text: ByteText) => Scalar;

  constructor(convert: (text: ByteText) => Scalar) {
    this.convert = convert;
  }

  beginChunk(): void {
    if (this.values.length <= MAX_SHARED_VALUES) return;
    this.values = [undefined];
    this.texts = new TermTable(0);
  }

  codeOf(bytes: Uint8Array, start: number, end: number): number {
    if (start === end) return 0;
    const code = this.texts.numberOf(bytes, start + 1, end);
    if (code === this.values.length) this.values.push(this.convert(this.texts.termOf(code)));
    return code;
  }
}
