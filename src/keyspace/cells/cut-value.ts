/**
 * A value in memory, seen as the pieces of a large string (string-pieces.ts). It makes a piece only when that is read,
 * so staging a value of any length takes no object per piece.
 */

import { type Bytes, EMPTY } from '../../util/bytes.ts';
import { readU32 } from '../../util/big-endian.ts';
import type { ElementBase, ElementSteps, PackedElement, TagRange } from './element-steps.ts';
import { ELEMENT } from './elements.ts';
import { pieceKey, withoutTrailingZeros } from './string-pieces.ts';

export class CutValue implements ElementBase {
  readonly value: Bytes;
  readonly pieceBytes: number;

  constructor(value: Bytes, pieceBytes: number) {
    this.value = value;
    this.pieceBytes = pieceBytes;
  }

  /** Returns the number of pieces that are not all zeros. */
  count(): number {
    const { value, pieceBytes } = this;
    let count = 0;
    for (let at = 0; at < value.length; at += pieceBytes) {
      if (value[at] !== 0 || this.piece(at / pieceBytes).length > 0) count++;
    }
    return count;
  }

  find(tag: number, key: Uint8Array): Bytes | undefined {
    const piece = tag === ELEMENT ? this.piece(readU32(key, 0)) : EMPTY;
    return piece.length === 0 ? undefined : piece;
  }

  /** Requires: the bounds are keys of pieces, and the scan goes forwards. */
  steps(tag: number, { lower, upper }: TagRange): ElementSteps {
    const pieces = tag === ELEMENT ? Math.ceil(this.value.length / this.pieceBytes) : 0;
    const past = upper === undefined ? pieces : Math.min(pieces, readU32(upper, 0));
    let index = lower === undefined ? 0 : readU32(lower, 0);
    const steps = {
      key: EMPTY as Bytes,
      value: EMPTY as Bytes,
      next: (): boolean => {
        for (; index < past; index++) {
          steps.value = this.piece(index);
          if (steps.value.length === 0) continue;
          steps.key = pieceKey(index++);
          return true;
        }
        return false;
      },
      close: (): void => {},
    };
    return steps;
  }

  *all(): Generator<PackedElement, void> {
    for (const steps = this.steps(ELEMENT, {}); steps.next();)
      yield { tag: ELEMENT, key: steps.key, value: steps.value };
  }

  private piece(index: number): Bytes {
    const { value, pieceBytes } = this;
    return withoutTrailingZeros(value.subarray(index * pieceBytes, (index + 1) * pieceBytes));
  }
}
