/** Rows that are given to a view (view.ts): in a cluster, what their owners have told. */

import type { Head } from './head.ts';
import type { CountedRows } from './row-counts.ts';
import type { RowScan, ScanOptions } from './row-scan.ts';

/** Where a view finds rows instead of in the store. */
export interface RowSource {
  /** Of the view's database, if there is a whole one. May throw `Miss`. */
  readonly counts?: CountedRows;
  /** Fills `before` with the row head[0, headLength); leaves it as it is if there is none. Throws `Miss`. */
  fill(head: Uint8Array, headLength: number, before: Head): void;
  /** A walk over the live rows of the view's database, if there is one. */
  scan?(options: ScanOptions): RowScan;
  /** Reads rows by the names of their heads, if that takes less time side by side. */
  bring?(rows: readonly string[]): Promise<void>;
}

/** Thrown if a handler that runs on given rows asks for a whole database. */
export class WholeDatabase extends Error {
  override readonly name = 'WholeDatabase';
}
