/** Removes expired fields from the state of a hash. For a hash in cells the result is a delta (row-delta.ts). */

import type { Store } from '../../engine/store.ts';
import { PackedElements, readCollectionHead } from '../cells/element-pack.ts';
import { Elements } from '../cells/elements.ts';
import { earliestDeadline, removeDueFields, tidyDeadlines } from '../rows/field-deadlines.ts';
import { rowType } from '../rows/head.ts';
import type { RowName } from '../rows/row-name.ts';
import { Row } from '../rows/row.ts';
import { deltaState } from './row-delta.ts';
import { decodeRowState, deletedRowState, encodeRowState } from './row-state.ts';
import { elementsOf } from './row-whole.ts';

export interface DueFields {
  readonly store: Store;
  readonly row: RowName;
  readonly nowMs: number;
  /** The most fields to remove. */
  readonly most: number;
}

export interface WithoutDueFields {
  readonly state: Uint8Array;
  readonly removed: readonly Uint8Array[];
  /** Whether the hash had no other fields. */
  readonly isGone: boolean;
  /** Whether further fields have expired. */
  readonly hasMore: boolean;
}

/** Returns undefined if no field has expired. Requires: the store holds the base of a delta. Throws `Miss`. */
export function withoutDueFields(
  state: Uint8Array | undefined,
  { store, row, nowMs, most }: DueFields,
): WithoutDueFields | undefined {
  if (state === undefined) return undefined;
  const decoded = decodeRowState(state);
  const { type, expiresAtMs, modified, lock, cells, value } = decoded;
  // A transaction that has locked the hash may have read its fields, so no field is removed while the hash is locked.
  if (type !== rowType.HASH || lock !== undefined) return undefined;
  const { count, meta, end } = readCollectionHead(value);
  if (!isDue(meta, nowMs)) return undefined;
  const elements =
    cells === undefined
      ? new Elements(new Row(0), new PackedElements(value, end), count, meta)
      : elementsOf(store, row, decoded);
  const removed = removeDueFields(elements, nowMs, most);
  if (removed.length === 0) tidyDeadlines(elements);
  if (elements.count === 0) return { state: deletedRowState(modified), removed, isGone: true, hasMore: false };
  const parts = { type, expiresAtMs, modified };
  const after =
    cells === undefined ? encodeRowState({ ...parts, value: elements.packed() }) : deltaState(state, elements, parts);
  return { state: after, removed, isGone: false, hasMore: isDue(elements.meta, nowMs) };
}

function isDue(meta: Uint8Array, nowMs: number): boolean {
  const dueMs = earliestDeadline(meta);
  return dueMs !== 0 && dueMs <= nowMs;
}
