/** A part of an index: a stored segment, or a tail in memory. Its documents are numbered in the order of their writes. */

import type { IndexDefinition } from '../../query/definition.ts';
import type { Reading, Sliced } from '../../../keyspace/rows/reading.ts';
import type { CellColumn, CellPage } from './columns.ts';
import type { Dictionary } from './dictionary.ts';
import type { PostingList } from './postings.ts';

/**
 * The deleted documents of a part. A write knows only the serial of the document that it replaces, and cannot wait for
 * the column that gives its number. So it appends the serial, and the next reader replaces the whole object.
 */
export interface Deletions {
  /** A bitset (docs.ts) that never changes. */
  readonly bits: Int32Array;
  /** The number of documents in `bits`. */
  readonly count: number;
  readonly serials: number[];
}

export function deletionsOf(serials: number[]): Deletions {
  return { bits: new Int32Array(0), count: 0, serials };
}

export interface Part {
  readonly definition: IndexDefinition;
  /** The number of documents, including the deleted ones. */
  readonly size: number;
  /** Its documents were added by the changes in [firstSerial, endSerial). */
  readonly firstSerial: number;
  readonly endSerial: number;
  /** See fields.ts. */
  readonly traits: ReadonlySet<string>;
  deletions: Deletions;
  /** No document that is not deleted is due before this time. */
  firstDueMs: number;
  dictionary(reading: Reading): Sliced<Dictionary>;
  longList(reading: Reading, number: number, withPositions: boolean): Sliced<PostingList>;
  numberPage(reading: Reading, file: number, page: number): Sliced<Float64Array>;
  cellPage(reading: Reading, column: CellColumn, page: number): Sliced<CellPage>;
}
