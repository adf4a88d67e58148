/** The elements that commits have added to a collection, or removed from it, while snapshots of it are open. */

import { pooledCopy } from '../../util/bytes.ts';
import type { StagedElement } from './elements.ts';
import { type Shift, shiftOf } from './shifted-ranks.ts';

/** The most changes that are kept. A snapshot that is further behind computes its own ranks. */
const MAX_SHIFTS = 4_096;

export class CellTrail {
  readonly head: Uint8Array;
  /** The number of open snapshots. */
  readers = 0;
  /** Grows with each change of an element. */
  position = 0;
  /** The changes just before `position`. */
  private shifts: (Shift & { readonly tag: number })[] = [];

  constructor(head: Uint8Array) {
    this.head = head;
  }

  add(staged: readonly StagedElement[]): void {
    if (staged.length > MAX_SHIFTS / 2) {
      this.lose();
      return;
    }
    if (this.shifts.length + staged.length > MAX_SHIFTS) this.shifts = this.shifts.slice(-MAX_SHIFTS / 2);
    for (const change of staged)
      this.shifts.push({ tag: change.tag, key: pooledCopy(change.key), by: -shiftOf(change) });
    this.position += staged.length;
  }

  /** Records a change whose elements are not known. */
  lose(): void {
    this.position++;
    this.shifts = [];
  }

  /** Returns what would undo the changes of a tag since `position`, or undefined if that is no longer known. */
  backTo(position: number, tag: number): Shift[] | undefined {
    const first = this.shifts.length - (this.position - position);
    return first < 0 ? undefined : this.shifts.slice(first).filter((shift) => shift.tag === tag);
  }
}
