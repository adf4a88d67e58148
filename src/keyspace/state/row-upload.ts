/**
 * Describes a new value that is too large for one message, and is therefore *uploaded* to the row's replicas in parts
 * before its transaction commits (docs/design/large-values.md). The state that the transaction writes is then an empty
 * delta (row-delta.ts) whose base is the transaction's id. No row ever has that version; the uploaded cells stand in
 * for it.
 */

import { CutValue } from '../cells/cut-value.ts';
import { packCollection } from '../cells/element-pack.ts';
import type { ElementScan } from '../cells/element-scan.ts';
import type { CellsAhead } from '../cells/cells-ahead.ts';
import type { Elements } from '../cells/elements.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../versions/version.ts';
import type { RowLock } from './row-lock.ts';
import { baseOf, type CellsBase, decodeRowState, encodeRowState, isDelta, type RowState } from './row-state.ts';

/** The generation in a state that refers to no cells of this node. Real generations are timestamps. */
export const NO_GENERATION = 0;

/** The most bytes that a changed element takes in a state besides its key and value. */
const CHANGE_BYTES = 14;

/** A value that is to be uploaded. */
export interface Upload {
  /** Requires: the handlers have run in this tick. */
  open(): ElementScan;
  /** Set if a long change has stored exactly this value at this node, which then need not receive it. */
  readonly cells: CellsAhead | undefined;
}

/** Returns the state of a value that is to be uploaded. `uploadedState` completes it. */
export function stateToUpload(parts: Omit<RowState, 'value' | 'cells'>, { count, meta }: Elements): Uint8Array {
  const cells = { base: ZERO_VERSION, generation: NO_GENERATION, sizeBefore: 0, size: 0 };
  return encodeRowState({ ...parts, cells, value: packCollection(count, meta, []) });
}

/** Returns the state that refers to the upload of the transaction `id`, whose elements have this packed size. */
export function uploadedState(state: Uint8Array, id: Version, size: number): Uint8Array {
  const cells = { base: id, generation: NO_GENERATION, sizeBefore: size, size };
  return encodeRowState({ ...decodeRowState(state), cells });
}

/** Whether the state, which the lock's transaction has written, refers to an upload. */
export function isUploaded(state: Uint8Array | undefined, lock: RowLock): state is Uint8Array {
  return isDelta(state) && equalVersions(baseOf(state), lock.id);
}

/** Returns the state of a large value for a node that does not have its cells. Handlers can use all but its elements. */
export function withoutCells(state: Uint8Array): Uint8Array {
  const decoded = decodeRowState(state);
  return encodeRowState({ ...decoded, cells: { ...(decoded.cells as CellsBase), generation: NO_GENERATION } });
}

/** Whether the state is a delta whose cells this node cannot read. */
export function lacksCells(state: Uint8Array | undefined): boolean {
  return isDelta(state) && decodeRowState(state).cells?.generation === NO_GENERATION;
}

/** Returns an upper bound of the bytes that the elements which a view has written take, in a delta or packed. */
export function changeBytes({ base, count, staged }: Elements): number {
  let bytes = base instanceof CutValue ? base.value.length + CHANGE_BYTES * count : 0;
  for (const { key, value } of staged) bytes += CHANGE_BYTES + key.length + (value?.length ?? 0);
  return bytes;
}
