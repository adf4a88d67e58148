/**
 * A source of rows for a view (view.ts) other than the local store. In a cluster it holds what the replicas returned.
 */

import type { Head } from './head.ts';
import type { CountedRows } from './row-counts.ts';
import type { RowScan, ScanOptions } from './row-scan.ts';
import type { KeyPages, OrderedQuery } from '../order/key-range.ts';
import type { CellElements } from '../cells/element-cells.ts';

/** Elements of large collections, by the name of their row, that a view reads instead of the store's present ones. */
export interface GivenCells {
  get(row: string): CellElements | undefined;
  /** Whether the handlers have read elements that are not fetched yet, which voids their run (fetched-cells.ts). */
  readonly isIncomplete?: boolean;
}

export interface RowSource {
  readonly cells?: GivenCells | undefined;
  /** Whether what the view stages is an eventual write, which must not wait for a majority. */
  readonly isEventual?: boolean;
  /** The row counts, if the source covers the whole database. May throw `Miss`. */
  readonly counts?: CountedRows;
  /**
   * Fills `before` with the head of the row head[0, headLength), or leaves it unchanged if there is none. Throws
   * `Miss`.
   */
  fill(head: Uint8Array, headLength: number, before: Head): void;
  /** Scans the live rows of the view's database. Present only if the source covers the whole database. */
  scan?(options: ScanOptions): RowScan;
  /** Like `scan`, for a range within an ordered prefix. */
  keysInOrder?(query: OrderedQuery): KeyPages;
  /** Whether the row head[0, headLength) keeps concurrent values (siblings), which are never stored in pieces. */
  keepsSiblings?(head: Uint8Array, headLength: number): boolean;
  /** Prefetches rows by name, if reading them concurrently is faster. */
  bring?(rows: readonly string[]): Promise<void>;
}

/** Thrown if a handler needs a whole database, but its view has only individual rows. */
export class WholeDatabase extends Error {
  override readonly name = 'WholeDatabase';
}
