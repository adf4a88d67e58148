/** Converts between the state of a row (row-state.ts) and its siblings (versions/siblings.ts). */

import { readCollectionHead } from '../cells/element-pack.ts';
import { decodeLinkHeader, siblingsOfHeader } from '../linked/link-header.ts';
import { isLinkedType, rowType } from '../rows/head.ts';
import { decodeSiblings, encodeSiblings } from '../versions/sibling-codec.ts';
import { EMPTY_ROW, type SiblingRow, soleSibling, withoutValues } from '../versions/siblings.ts';
import type { Version } from '../versions/version.ts';
import { decodeRowState, deletedRowState, encodeRowState, isLiveState, type RowState } from './row-state.ts';

/** Returns the state of a row with these siblings. If there is no value, that is a tombstone. */
export function stateOfSiblings(siblings: SiblingRow, modified: Version, expiresAtMs = 0): Uint8Array {
  const isLive = siblings.values.length > 0;
  if (!isLive && !siblings.takesMerges) return deletedRowState(modified);
  const existence = isLive ? { type: rowType.STRING, expiresAtMs } : { type: rowType.DELETED, expiresAtMs: 0 };
  return encodeRowState({ ...existence, modified, siblings: true, value: encodeSiblings(siblings) });
}

/** Like `View.siblings`, for a state. Returns undefined if the row exists and is not a string in one record. */
export function siblingsOfState(state: RowState, nowMs: number): SiblingRow | undefined {
  if (isLinkedType(state.type))
    return siblingsOfHeader(decodeLinkHeader(readCollectionHead(state.value).meta), isLiveState(state, nowMs));
  const stored = state.siblings === true ? decodeSiblings(state.value) : undefined;
  if (!isLiveState(state, nowMs)) return withoutValues(stored ?? EMPTY_ROW);
  return state.type === rowType.STRING ? (stored ?? soleSibling(state.modified, state.value)) : undefined;
}

/**
 * Returns the tombstone that replaces a state. If the row takes merges, the tombstone keeps its causal context, so that
 * a late or repeated merge cannot bring a deleted value back.
 */
export function tombstoneAfter(state: Uint8Array, modified: Version): Uint8Array {
  const { siblings, value } = decodeRowState(state);
  return siblings === true
    ? stateOfSiblings(withoutValues(decodeSiblings(value)), modified)
    : deletedRowState(modified);
}
