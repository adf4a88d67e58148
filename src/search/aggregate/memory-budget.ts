/** Bounds the memory of an aggregation. The sizes are estimates of what V8 uses. */

import { bytesText } from '../../util/bytes.ts';
import { SearchError } from '../search-error.ts';
import { isList, type ResultRow, type Value } from './value.ts';

/** A small object, or an entry of a `Map` or `Set`. */
export const ENTRY_BYTES = 48;

/** A row without fields. */
const ROW_BYTES = 256;

export function sizeOfValue(value: Value): number {
  if (isList(value)) return value.reduce<number>((size, item) => size + sizeOfValue(item), ENTRY_BYTES);
  return ENTRY_BYTES + (typeof value === 'string' ? value.length : 0);
}

export function sizeOfRow({ fields }: ResultRow): number {
  let size = ROW_BYTES;
  for (const [name, value] of fields) size += name.length + sizeOfValue(value);
  return size;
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

  release(bytes: number): void {
    this.usedBytes -= bytes;
  }
}
