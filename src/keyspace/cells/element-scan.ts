/** Scans all elements of a collection as a view has changed them, over several ticks: for a copy, or for an upload. */

import { type Bytes, EMPTY, pooledCopy } from '../../util/bytes.ts';
import { elementName } from './cell-questions.ts';
import { CutValue } from './cut-value.ts';
import { CellElements } from './element-cells.ts';
import { PackedElements } from './element-pack.ts';
import type { ElementSteps, PackedElement } from './element-steps.ts';
import { ELEMENT, type Elements } from './elements.ts';

/** A scan over all elements of a collection, whatever their tags and in no particular order. It must be closed. */
export interface ElementScan extends ElementSteps {
  readonly tag: number;
}

interface ScanOptions {
  /** Staged bytes are copied, because they may belong to the store, unless this says that they do not. */
  readonly isLasting?: (bytes: Uint8Array) => boolean;
  /** See `CellElements.everyStep`. */
  readonly rests?: boolean;
}

/** Opens a scan over the elements after the view's changes. The scan stays valid after the view's tick. */
export function scanAll(elements: Elements, { isLasting, rests = false }: ScanOptions = {}): ElementScan {
  const kept = (bytes: Uint8Array): Bytes => (isLasting?.(bytes) === true ? bytes : pooledCopy(bytes));
  const { base } = elements;
  let stored: ElementScan | undefined;
  if (base instanceof CutValue) {
    stored = Object.assign(new CutValue(kept(base.value), base.pieceBytes).steps(ELEMENT, {}), { tag: ELEMENT });
  } else if (base instanceof CellElements) stored = base.everyStep({ rests });
  if (stored !== undefined && elements.staged.length + elements.dropped.length === 0) return stored;
  const listed: PackedElement[] = [];
  const inMemory = stored !== undefined || base === PackedElements.NONE ? elements.staged : elements.merged();
  for (const { tag, key, value } of inMemory) {
    if (value !== undefined) listed.push({ tag, key: kept(key), value: kept(value) });
  }
  return new ChangedScan(listed, stored && unchangedOf(elements, stored));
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
class ChangedScan implements ElementScan {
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
