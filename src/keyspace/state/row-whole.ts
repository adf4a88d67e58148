/** Expands deltas (row-delta.ts) into elements or whole states, on a node that holds their base. */

import { DamagedError } from '../../util/byte-cursor.ts';
import { EngineError } from '../../engine/engine-error.ts';
import type { Store } from '../../engine/store.ts';
import { CellElements } from '../cells/element-cells.ts';
import { packCollection, readCollectionHead } from '../cells/element-pack.ts';
import type { PackedElement } from '../cells/element-steps.ts';
import { ELEMENT, Elements } from '../cells/elements.ts';
import type { RowName } from '../rows/row-name.ts';
import { readDelta } from './row-delta.ts';
import { decodeRowState, encodeRowState, type RowState } from './row-state.ts';
import { Row } from '../rows/row.ts';
import type { Version } from '../versions/version.ts';

/** Returns a delta without its changes. A hint stores this as a placeholder for the row. */
export function markerOf(state: Uint8Array): Uint8Array {
  const decoded = decodeRowState(state);
  const { end } = readCollectionHead(decoded.value);
  return encodeRowState({ ...decoded, value: decoded.value.subarray(0, end) });
}

/** Returns a reference to the cells under `generation`, which hold `version` of a row: the result of the delta `bytes`. */
export function referenceTo(bytes: Uint8Array, version: Version, generation: number): Uint8Array {
  const state = decodeRowState(bytes);
  const size = state.cells?.size ?? 0;
  const value = state.value.subarray(0, readCollectionHead(state.value).end);
  return encodeRowState({ ...state, cells: { base: version, generation, sizeBefore: size, size }, value });
}

/** The elements of a delta whose base this store holds. */
export function elementsOf(store: Store, row: RowName, state: RowState): Elements {
  const { cells, value } = state;
  if (cells === undefined) throw new DamagedError('a row state refers to cells but has no base version');
  const head = Buffer.from(row, 'latin1');
  const base = new CellElements(store, head, head.length, cells.generation, ignore);
  const { count, meta, end } = readCollectionHead(value);
  return new Elements(new Row(0), base, count, meta, readDelta(value, end));
}

/** The whole state. Requires: this store holds the delta's base. Throws `Miss`. */
export function wholeState(store: Store, row: RowName, state: Uint8Array): Uint8Array {
  const decoded = decodeRowState(state);
  const elements = elementsOf(store, row, decoded);
  const value = packWhole(elements.count, elements.meta, elements.merged());
  return encodeRowState({ ...decoded, cells: undefined, value });
}

/**
 * Packs elements that were read from cells. Throws an `EngineError` `corruption` if `kvorum repair` has lost some of
 * them, because other replicas would mistake the rest for the complete state of this version.
 */
export function packWhole(count: number, meta: Uint8Array, elements: readonly PackedElement[]): Uint8Array {
  let counted = 0;
  for (const { tag } of elements) if (tag === ELEMENT) counted++;
  if (counted !== count) throw new EngineError('corruption', 'elements of this key were lost with a damaged SSTable');
  return packCollection(count, meta, elements);
}

function ignore(): void {
  return;
}
