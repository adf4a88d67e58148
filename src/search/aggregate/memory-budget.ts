/** Bounds the memory of an aggregation. The sizes are estimates of what V8 uses. */

import { bytesText } from '../../util/bytes.ts';
import { bytesOfColumns } from '../query/column.ts';
import { SearchError } from '../query/search-error.ts';
import type { ColumnPage } from './column-page.ts';
import { isList, type ResultRow, type Value } from './value.ts';
import { budget } from '../../util/budget.ts';
import { cost } from '../query/limits.ts';
import { MAX_AGGREGATION_BYTES } from './limits.ts';

/** A small object, or an entry of a `Map` or `Set`. */
export const ENTRY_BYTES = 48;

/** A row without fields. */
const ROW_BYTES = 256;

/** A row may hold one long list in many fields, and is measured again and again. */
const SHORT_LIST = 64;
const listSizes = new WeakMap<readonly Value[], number>();

/** The share of the heap that one aggregation may hold. */
const HEAP_SHARE = 0.25;

export function aggregationLimitBytes(): number {
  return Math.min(MAX_AGGREGATION_BYTES, Math.floor((budget.heapBytes * HEAP_SHARE) / 2 ** 20) * 2 ** 20);
}

export function sizeOfValue(value: Value): number {
  if (!isList(value)) return ENTRY_BYTES + (typeof value === 'string' ? value.length : 0);
  const isLong = value.length > SHORT_LIST;
  const known = isLong ? listSizes.get(value) : undefined;
  if (known !== undefined) return known;
  budget.spend(value.length * cost.FOLDED_BYTE);
  let size = ENTRY_BYTES;
  for (let i = 0; i < value.length; i++) size += sizeOfValue(value[i] as Value);
  if (isLong) listSizes.set(value, size);
  return size;
}

export function sizeOfRow({ fields }: ResultRow): number {
  let size = ROW_BYTES;
  budget.spend((fields.size + 1) * cost.CLAUSE);
  for (const [name, value] of fields) size += name.length + sizeOfValue(value);
  return size;
}

export function sizeOfPage({ columns, stamps }: ColumnPage): number {
  budget.spend(columns.length * stamps.length * cost.FOLDED_BYTE);
  return stamps.byteLength + bytesOfColumns(columns);
}

export class MemoryBudget {
  private readonly limitBytes: number;
  usedBytes = 0;

  constructor(limitBytes: number) {
    this.limitBytes = limitBytes;
  }

  /** Throws `SearchError` at the limit. */
  take(bytes: number): void {
    this.usedBytes += bytes;
    if (this.usedBytes <= this.limitBytes) return;
    throw new SearchError(
      `ERR the aggregation needs more than ${bytesText(this.limitBytes)} of memory: ` +
        'narrow the query, give SORTBY a MAX, or read the results with WITHCURSOR',
    );
  }

  /** Throws `SearchError` unless there is room for this much more. */
  check(bytes: number): void {
    this.take(bytes);
    this.release(bytes);
  }

  release(bytes: number): void {
    this.usedBytes -= bytes;
  }
}
