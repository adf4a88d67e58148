/** The weighted sum of count-min sketches with equal dimensions. Its cost depends only on their stored pieces. */

import { readU32 } from '../../cluster/big-endian.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { CELLS_PER_SLICE } from '../../keyspace/cells/long-change.ts';
import { budget } from '../../util/budget.ts';
import { pooledBytes } from '../../util/bytes.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import { putSliced } from '../collections/long-store.ts';
import type { Sliced } from '../sliced.ts';
import { COUNTER_BYTES } from './count-min-sketch.ts';
import { isWithin, MAX_COUNTER } from './sketch-row.ts';
import { numberKey, PIECE_BYTES, trimmed, wordIn } from './sparse-bytes.ts';

const ZEROS: readonly number[] = Array.from({ length: PIECE_BYTES / COUNTER_BYTES }, () => 0);

export interface Summand {
  readonly elements: Elements;
  readonly weight: number;
}

export class CounterSums {
  private readonly pieces = new Map<number, number[]>();
  /** The sums that a counter cannot hold. A later summand may bring one back into range. */
  private misfits = 0;

  get fits(): boolean {
    return this.misfits === 0;
  }

  /** Throws `Miss`. */
  add({ elements, weight }: Summand): void {
    elements.each(ELEMENT, {}, (key, piece) => this.addPiece(key, piece, weight));
  }

  /** Like `add`, in slices. It sees all summands as they are in its first slice. */
  *addSliced(summands: readonly Summand[]): Sliced<void> {
    const walks: { steps: ElementSteps; weight: number }[] = [];
    try {
      for (const summand of summands) {
        const { elements, weight } = summand;
        // The bytes of a packed sketch are valid only in this tick.
        if (elements.base instanceof CellElements) walks.push({ steps: elements.walk(ELEMENT), weight });
        else this.add(summand);
      }
      for (const { steps, weight } of walks) {
        yield* eachStepSliced(steps, (key, piece) => this.addPiece(key, piece, weight));
        yield undefined;
      }
    } finally {
      for (const { steps } of walks) steps.close();
    }
  }

  /** Adds the pieces in ascending order. Requires: the sums fit. */
  writeTo(empty: Pick<Elements, 'add'>): Sliced<void> {
    return putSliced(Uint32Array.from(this.pieces.keys()).sort(), 1, (index) => {
      const sums = this.pieces.get(index) as number[];
      const piece = pooledBytes(PIECE_BYTES);
      for (let i = 0; i < sums.length; i++) {
        for (let rest = sums[i] as number, at = i * COUNTER_BYTES; rest !== 0; rest >>>= 8) piece[at++] = rest;
      }
      const value = trimmed(piece);
      if (value.length > 0) empty.add(ELEMENT, numberKey(index), value);
    });
  }

  private addPiece(key: Uint8Array, piece: Uint8Array, weight: number): void {
    const index = readU32(key, 0);
    let sums = this.pieces.get(index);
    if (sums === undefined) {
      this.pieces.set(index, (sums = ZEROS.slice()));
      if (this.pieces.size % CELLS_PER_SLICE === 0) budget.check();
    }
    for (let i = 0; i * COUNTER_BYTES < piece.length; i++) {
      const counter = wordIn(piece, i * COUNTER_BYTES);
      if (counter === 0) continue;
      const before = sums[i] as number;
      const sum = before + counter * weight;
      sums[i] = Number.isSafeInteger(sum) ? sum : Number.NaN;
      this.misfits += Number(isWithin(before, 0, MAX_COUNTER)) - Number(isWithin(sum, 0, MAX_COUNTER));
    }
  }
}
