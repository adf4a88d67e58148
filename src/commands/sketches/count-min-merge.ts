/** The weighted sum of count-min sketches with equal dimensions. Its cost depends only on their stored pieces. */

import { readU32 } from '../../util/big-endian.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import type { ElementSteps } from '../../keyspace/cells/element-steps.ts';
import { ELEMENT, type Elements } from '../../keyspace/cells/elements.ts';
import { CELLS_PER_SLICE } from '../../keyspace/cells/long-change.ts';
import { budget } from '../../util/budget.ts';
import { eachStepSliced } from '../collections/collection-steps.ts';
import { putSliced } from '../collections/long-store.ts';
import type { Sliced } from '../sliced.ts';
import { COUNTER_BYTES } from './count-min-sketch.ts';
import { isWithin, MAX_COUNTER } from './sketch-row.ts';
import { numberKey, PIECE_BYTES, wordIn } from './sparse-bytes.ts';

const ZEROS: readonly number[] = Array.from({ length: PIECE_BYTES / COUNTER_BYTES }, () => 0);

/** The number of pieces that share one buffer. An array for each piece would keep the garbage collector busy. */
const SLAB_PIECES = 64;

const scratch = new Uint8Array(PIECE_BYTES);
const scratchView = new DataView(scratch.buffer);

export interface Summand {
  readonly elements: Elements;
  readonly weight: number;
}

export class CounterSums {
  /** The sums as they are stored, and the place of each piece among them. */
  private readonly slabs: DataView[] = [];
  private readonly places = new Map<number, number>();
  /** The sums of the pieces in which one has left the range of a counter, by place. They replace those in the slab. */
  private readonly wide = new Map<number, number[]>();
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

  /** Adds the pieces in ascending order. They share the memory of the sums. Requires: the sums fit. */
  writeTo(empty: Pick<Elements, 'add'>): Sliced<void> {
    return putSliced(Uint32Array.from(this.places.keys()).sort(), 1, (index) => {
      const place = this.places.get(index) as number;
      const slab = this.slabOf(place);
      const start = startOf(place);
      this.wide.get(place)?.forEach((sum, i) => slab.setUint32(start + i * COUNTER_BYTES, sum, true));
      let end = start + PIECE_BYTES;
      while (end > start && slab.getUint8(end - 1) === 0) end--;
      if (end > start) empty.add(ELEMENT, numberKey(index), new Uint8Array(slab.buffer, start, end - start));
    });
  }

  private slabOf(place: number): DataView {
    return this.slabs[Math.floor(place / SLAB_PIECES)] as DataView;
  }

  private placeOf(index: number): number {
    const { places, slabs } = this;
    let place = places.get(index);
    if (place === undefined) {
      places.set(index, (place = places.size));
      if (place % SLAB_PIECES === 0) slabs.push(new DataView(new ArrayBuffer(SLAB_PIECES * PIECE_BYTES)));
      if (places.size % CELLS_PER_SLICE === 0) budget.check();
    }
    return place;
  }

  private addPiece(key: Uint8Array, piece: Uint8Array, weight: number): void {
    const place = this.placeOf(readU32(key, 0));
    const wide = this.wide.size === 0 ? undefined : this.wide.get(place);
    if (wide !== undefined) {
      this.addWide(wide, piece, 0, weight);
      return;
    }
    const slab = this.slabOf(place);
    const start = startOf(place);
    // Reading words from a copy is several times faster than assembling them from bytes.
    scratch.set(piece);
    scratch.fill(0, piece.length, piece.length + COUNTER_BYTES);
    for (let at = 0; at < piece.length; at += COUNTER_BYTES) {
      const counter = scratchView.getUint32(at, true);
      if (counter === 0) continue;
      const sum = slab.getUint32(start + at, true) + counter * weight;
      if (sum < 0 || sum > MAX_COUNTER) {
        this.addWide(this.widen(place), piece, at, weight);
        return;
      }
      slab.setUint32(start + at, sum, true);
    }
  }

  private widen(place: number): number[] {
    const slab = this.slabOf(place);
    const sums = ZEROS.slice();
    for (let i = 0; i < sums.length; i++) sums[i] = slab.getUint32(startOf(place) + i * COUNTER_BYTES, true);
    this.wide.set(place, sums);
    if (this.wide.size % CELLS_PER_SLICE === 0) budget.check();
    return sums;
  }

  /** Adds the counters of a piece from the offset `from` on. */
  private addWide(sums: number[], piece: Uint8Array, from: number, weight: number): void {
    for (let i = from / COUNTER_BYTES; i * COUNTER_BYTES < piece.length; i++) {
      const counter = wordIn(piece, i * COUNTER_BYTES);
      if (counter === 0) continue;
      const before = sums[i] as number;
      const sum = before + counter * weight;
      sums[i] = Number.isSafeInteger(sum) ? sum : Number.NaN;
      this.misfits += Number(isWithin(before, 0, MAX_COUNTER)) - Number(isWithin(sum, 0, MAX_COUNTER));
    }
  }
}

function startOf(place: number): number {
  return (place % SLAB_PIECES) * PIECE_BYTES;
}
