/**
 * What a handler needs to make a write that is too large for one tick of the event loop (docs/design/long-writes.md).
 *
 * ```
 * handler ── throws LongChange ─▶ slices write a new generation of cells (long-write.ts)
 * handler, run again ◀── `View.made` ── done
 *    └─▶ stages the head for those cells
 * ```
 */

import { copyOf } from '../../util/bytes.ts';
import type { CellsAhead } from './cells-ahead.ts';
import type { ElementScan } from './element-scan.ts';
import { Miss } from '../rows/miss.ts';
import type { Row } from '../rows/row.ts';

/** A handler that would read or copy more elements than this does it in slices. */
export const LONG_ELEMENTS = 1000;

/** The default of `Keyspace.mostAtOnce`. So many cells take some 30 ms, and bulk loads rarely send more in one command. */
export const MOST_AT_ONCE = 10_000;

/** A long change rewrites its collection. That is worth it only if it changes more than one element in this many. */
export const REWRITTEN_SHARE = 32;

/** Cells that one slice writes: one to two milliseconds. */
export const CELLS_PER_SLICE = 500;

/** Work in slices: yields a promise to wait for, or `undefined` to let others run. */
export type Slices<T> = Generator<Promise<void> | undefined, T>;

/** Writes the row's new cells. Its result is passed to the handler. The view's rows are as the handler saw them. */
export type Make = (cells: CellsAhead) => Slices<unknown>;

/** Thrown by a handler that has looked up all its rows and has staged nothing, and only if `view.maySpanTicks`. */
export class LongChange {
  readonly row: Row;
  readonly make: Make;
  /**
   * How many elements the slices are known to visit; Infinity if the change is long in any case. If these are few, the
   * slices may end soon, as when a search finds its element early. A cluster then tries a few at once.
   */
  readonly visits: number;

  /** `row` is the row that gets new cells. */
  constructor(row: Row, make: Make, { visits = 0 } = {}) {
    this.row = row;
    this.make = make;
    this.visits = visits;
  }
}

/** The result of the slices. */
export interface Made {
  /** If `cells.begin` was never called, the row stays as it is. */
  readonly cells: CellsAhead;
  /** What `make` returned. */
  readonly answer: unknown;
}

/** Lets long work yield between its slices. */
export interface TickHost {
  /** Resolves when other commands have run and the store accepts writes. */
  rest(): Promise<void>;
}

/** Copies a collection, and closes the scan. */
export function* copyCells(scan: ElementScan, meta: Uint8Array, cells: CellsAhead): Slices<void> {
  cells.begin();
  cells.meta = copyOf(meta);
  try {
    for (let made = 0; ;) {
      try {
        if (!scan.next()) return;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        yield thrown.load();
        continue;
      }
      cells.add(scan.tag, scan.key, scan.value);
      if (++made % CELLS_PER_SLICE === 0 || cells.isSliceFull) yield undefined;
    }
  } finally {
    scan.close();
  }
}
