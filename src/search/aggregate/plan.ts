/** An aggregation as data: which fields to read from each match, and the steps that the rows then pass. */

import type { ByteText } from '../../util/byte-text.ts';
import type { Search } from '../query/search.ts';
import type { Evaluate } from './expression.ts';
import type { Load } from './loads.ts';
import type { Accumulator } from './reducers.ts';

export interface Aggregation {
  readonly search: Search;
  /** 0 means no limit. */
  readonly timeoutMs: number;
  readonly loads: readonly Load[];
  /** `LOAD *`: all fields of a hash, or a whole JSON document under the name `$`. */
  readonly loadsAll: boolean;
  readonly steps: readonly Step[];
  /** Whether a LIMIT reads on after its last row, so that the total is exact. */
  readonly countsAll: boolean;
  readonly cursor: CursorOptions | undefined;
}

export interface CursorOptions {
  /** Rows in each reply. */
  readonly count: number | undefined;
  readonly maxIdleMs: number | undefined;
}

export interface ApplyStep {
  readonly kind: 'apply';
  readonly name: ByteText;
  readonly evaluate: Evaluate;
}

export type Step =
  | ApplyStep
  | { readonly kind: 'filter'; readonly evaluate: Evaluate }
  | GroupStep
  | SortStep
  | LimitStep;

export interface GroupStep {
  readonly kind: 'group';
  readonly properties: readonly ByteText[];
  readonly reducers: readonly { readonly name: ByteText; readonly start: () => Accumulator }[];
}

export interface SortStep {
  readonly kind: 'sort';
  readonly keys: readonly { readonly property: ByteText; readonly isDescending: boolean }[];
  /** Only this many rows are kept. It may be infinite. */
  readonly max: number;
}

export interface LimitStep {
  readonly kind: 'limit';
  readonly offset: number;
  readonly count: number;
}
