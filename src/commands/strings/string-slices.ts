/** Reads a large string (keyspace/cells/string-pieces.ts) in slices that let other commands run. */

import type { PieceSteps, VisitPiece } from '../../keyspace/cells/string-pieces.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Sliced } from '../sliced.ts';

/** The bytes of one slice, which take about a millisecond to read and to count or combine. */
export const SLICE_BYTES = 256 * 1024;

/** Finding a piece costs about as much as reading this many bytes, however few it has. */
const STEP_BYTES = 512;

/** Whether reading this many bytes of a row may take more than one slice. */
export function hasManyPieces(view: View, row: Row, bytes: number): boolean {
  if (bytes <= SLICE_BYTES || !row.isInPieces) return false;
  const { count, pieceBytes } = view.pieces(row);
  return count * pieceBytes > SLICE_BYTES;
}

/** Like `steps.next`, but waits for the disk. */
function* step(steps: PieceSteps): Sliced<boolean> {
  for (;;) {
    try {
      return steps.next();
    } catch (thrown) {
      if (!(thrown instanceof Miss)) throw thrown;
      yield thrown.load();
    }
  }
}

/** Calls `visit` with each part until it returns false, then closes the scan. */
export function* eachPieceSliced(steps: PieceSteps, visit: VisitPiece): Sliced<void> {
  try {
    for (let work = 0; yield* step(steps);) {
      if (visit(steps.offset, steps.bytes) === false) return;
      work += STEP_BYTES + steps.bytes.length;
      if (work < SLICE_BYTES) continue;
      work = 0;
      yield undefined;
    }
  } finally {
    steps.close();
  }
}

/** Copies a string into windows of the caller's size, from its start to its end. The caller must close it. */
export class WindowReader {
  private readonly steps: PieceSteps;
  /** The position of the first stored byte that has not been copied; Infinity if there is none. */
  private at = 0;
  /** Whether the scan's current part has been copied, so that `at` is not known before the next step. */
  private needsStep = true;

  constructor(steps: PieceSteps) {
    this.steps = steps;
  }

  /** Returns the position of the first stored byte after the last window, or Infinity if only zeros follow. */
  *nextStored(): Sliced<number> {
    if (this.needsStep) {
      this.at = (yield* step(this.steps)) ? this.steps.offset : Infinity;
      this.needsStep = false;
    }
    return this.at;
  }

  /** Fills `window` with the bytes from `offset` on. Requires: only zeros lie between the last window and this one. */
  *readInto(window: Uint8Array, offset: number): Sliced<void> {
    const { steps } = this;
    const end = offset + window.length;
    window.fill(0);
    while ((yield* this.nextStored()) < end) {
      const partEnd = steps.offset + steps.bytes.length;
      window.set(steps.bytes.subarray(this.at - steps.offset, end - steps.offset), this.at - offset);
      this.needsStep = partEnd <= end;
      this.at = end;
    }
  }

  close(): void {
    this.steps.close();
  }
}
