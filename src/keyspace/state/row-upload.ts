/**
 * Describes a new value that is too large for one message, and is therefore *uploaded* to the row's replicas in parts
 * before its transaction commits (docs/design/large-values.md). The state that the transaction writes is then an empty
 * delta (row-delta.ts) whose base is the transaction's id. No row ever has that version; the uploaded cells stand in
 * for it.
 */

import { type Bytes, EMPTY, pooledCopy } from '../../util/bytes.ts';
import { CutValue } from '../cells/cut-value.ts';
import { CellElements } from '../cells/element-cells.ts';
import { packCollection, PackedElements } from '../cells/element-pack.ts';
import type { ElementSteps, PackedElement } from '../cells/element-steps.ts';
import { ELEMENT, type Elements } from '../cells/elements.ts';
import { equalVersions, type Version, ZERO_VERSION } from '../versions/version.ts';
import type { RowLock } from './row-lock.ts';
import { baseOf, type CellsBase, decodeRowState, encodeRowState, isDelta, type RowState } from './row-state.ts';
import { elementName } from '../cells/cell-questions.ts';

/** The generation in a state that refers to no cells of this node. Real generations are timestamps. */
export const NO_GENERATION = 0;

/** The most bytes that a changed element takes in a state besides its key and value. */
const CHANGE_BYTES = 14;

/** A scan over all elements of a collection, whatever their tags and in no particular order. It must be closed. */
export interface ElementScan extends ElementSteps {
  readonly tag: number;
}

/** Opens the scan over a value that is to be uploaded. Requires: the handlers have run in this tick. */
export type Upload = () => ElementScan;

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

/**
 * Opens a scan over the elements after the view's changes. The scan stays valid after the view's tick. It copies the
 * staged bytes for that, because they may belong to the store, unless `isLasting` says that they do not.
 */
export function scanToUpload(elements: Elements, isLasting: (bytes: Uint8Array) => boolean): ElementScan {
  const kept = (bytes: Uint8Array): Bytes => (isLasting(bytes) ? bytes : pooledCopy(bytes));
  const { base } = elements;
  let stored: ElementScan | undefined;
  if (base instanceof CutValue) {
    stored = Object.assign(new CutValue(kept(base.value), base.pieceBytes).steps(ELEMENT, {}), { tag: ELEMENT });
  } else if (base instanceof CellElements) stored = base.everyStep();
  const listed: PackedElement[] = [];
  const inMemory = stored !== undefined || base === PackedElements.NONE ? elements.staged : elements.merged();
  for (const { tag, key, value } of inMemory) {
    if (value !== undefined) listed.push({ tag, key: kept(key), value: kept(value) });
  }
  return new UploadScan(listed, stored && unchangedOf(elements, stored));
}

interface StoredCells {
  readonly scan: ElementScan;
  isChanged(tag: number, key: Uint8Array): boolean;
}

function unchangedOf({ staged, dropped }: Elements, scan: ElementScan): StoredCells {
  const changed = new Set(staged.filter(({ stored }) => stored).map(({ tag, key }) => elementName(tag, key)));
  const ranges = dropped.map(({ tag, lower, upper }) => [elementName(tag, lower), elementName(tag, upper)] as const);
  const isChanged = (tag: number, key: Uint8Array): boolean => {
    if (changed.size === 0 && ranges.length === 0) return false;
    const name = elementName(tag, key);
    return changed.has(name) || ranges.some(([lower, upper]) => name >= lower && name < upper);
  };
  return { scan, isChanged };
}

/** Returns the elements of the base that were not changed, and then the listed elements. */
class UploadScan implements ElementScan {
  tag = 0;
  key: Bytes = EMPTY;
  value: Bytes = EMPTY;
  private readonly listed: readonly PackedElement[];
  private at = 0;
  private stored: StoredCells | undefined;

  constructor(listed: readonly PackedElement[], stored: StoredCells | undefined) {
    this.listed = listed;
    this.stored = stored;
  }

  next(): boolean {
    const element = this.nextStored() ?? this.listed[this.at++];
    if (element === undefined) return false;
    this.tag = element.tag;
    this.key = element.key;
    this.value = element.value;
    return true;
  }

  close(): void {
    this.stored?.scan.close();
    this.stored = undefined;
  }

  private nextStored(): PackedElement | undefined {
    if (this.stored === undefined) return undefined;
    const { scan, isChanged } = this.stored;
    while (scan.next()) if (!isChanged(scan.tag, scan.key)) return scan;
    this.close();
    return undefined;
  }
}
