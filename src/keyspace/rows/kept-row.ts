/**
 * Caches the row that a view's last commit wrote, for the view's next command. Clients often push to or pop from one
 * list repeatedly, and its head then need not be looked up and decoded again.
 *
 * Invariant: the kept row equals the stored one as long as nothing else has been written. Only collections in cells
 * without a deadline are kept. Other heads hold more data, or change their meaning with time.
 */

import type { Bytes } from '../../util/bytes.ts';
import { CellElements } from '../cells/element-cells.ts';
import type { Elements } from '../cells/elements.ts';
import { type Head, headFlag, rowType, type RowType, shownType } from './head.ts';
import { HEAD_OVERHEAD } from './row-key.ts';
import type { Row } from './row.ts';

/** The head of a collection in cells holds only a count and a few meta bytes: at most 17 bytes for a list. */
const MAX_VALUE_BYTES = 32;

export class KeptRow {
  private row: Row | undefined = undefined;
  /** The row's elements. The changes that the commit wrote are still staged in them. */
  private elements: Elements | undefined = undefined;
  private type: RowType = rowType.DELETED;
  private stamp = 0;
  private actor = 0;
  private modifiedStamp = 0;
  private modifiedActor = 0;
  private generation = 0;
  private readonly value = new Uint8Array(MAX_VALUE_BYTES);
  private valueLength = 0;
  /** Sequence of the commit. */
  sequence = 0;
  private writeCount = -1;

  /**
   * Keeps `row` after a commit that wrote only this row, with this head. `writeCount` is the store's after that commit.
   */
  note(row: Row, head: Head, sequence: number, writeCount: number): void {
    const { valueStart } = head;
    const length = head.valueEnd - valueStart;
    if ((head.flags & ~headFlag.MODIFIED) !== headFlag.CELLS || !row.live || length > MAX_VALUE_BYTES) return;
    if (row.link !== undefined) return;
    this.row = row;
    // If the collection has just moved into cells, its base is still the packed form.
    this.elements = row.elements?.base instanceof CellElements ? row.elements : undefined;
    this.type = head.type;
    this.stamp = head.stamp;
    this.actor = head.actor;
    this.modifiedStamp = head.modifiedStamp;
    this.modifiedActor = head.modifiedActor;
    this.generation = head.generation;
    for (let i = 0; i < length; i++) this.value[i] = (head.bytes as Bytes)[valueStart + i] as number;
    this.valueLength = length;
    this.sequence = sequence;
    this.writeCount = writeCount;
  }

  /**
   * Returns the kept row, as if it had just been looked up, if its key is bytes[start, end) and nothing was written
   * since. Either way the row is no longer kept. Requires: the row was reset after its commit, and still has its key.
   */
  take(writeCount: number, database: number, bytes: Uint8Array, start: number, end: number): Row | undefined {
    const { row } = this;
    if (row === undefined) return undefined;
    this.row = undefined;
    if (writeCount !== this.writeCount || !isHeadOf(row, database, bytes, start, end)) return undefined;
    const { before } = row;
    before.type = this.type;
    row.type = shownType(this.type);
    before.flags = headFlag.CELLS;
    before.stamp = this.stamp;
    before.actor = this.actor;
    before.modifiedStamp = this.modifiedStamp;
    before.modifiedActor = this.modifiedActor;
    before.generation = this.generation;
    before.bytes = this.value;
    before.valueEnd = this.valueLength;
    row.counted = true;
    row.live = true;
    row.elements = this.elements;
    this.elements?.clearStaged();
    return row;
  }
}

/**
 * Whether the row's key is bytes[start, end). Returns false for a key with a zero byte, since head keys escape those.
 * It compares from the end, where an application's keys usually differ.
 */
export function isHeadOf(
  { head, headLength }: Row,
  database: number,
  bytes: Uint8Array,
  start: number,
  end: number,
): boolean {
  if (headLength !== end - start + HEAD_OVERHEAD || head[2] !== database) return false;
  for (let i = end - 1, at = headLength - 2; i >= start; i--, at--) {
    const byte = bytes[i] as number;
    if (byte !== head[at] || byte === 0) return false;
  }
  return true;
}
