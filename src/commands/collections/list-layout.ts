/**
 * Where the elements of a list are. In a *run* they have successive whole positions, so the key of an index is simply
 * calculated. A list begins as one run. LREM and LINSERT leave gaps and fractions (list-keys.ts) in a *middle*, between
 * two runs. Pushes extend the runs, and pops use the middle up, so a queue soon is one run again.
 *
 * ```
 * first                 first + head             first + head + width
 * | head run            | middle                 | tail run
 * ```
 *
 * The meta bytes, big-endian. Only the feature `list-gaps` allows the long form, which a list then keeps.
 *
 * ```
 * nothing      one run from MIDDLE
 * u64 first    one run
 * u64 first | u64 origin | u64 head | u64 middle | u64 width | u64 edits | u8 1 if a key has ever had a fraction
 * ```
 *
 * Invariants: the keys of the middle are above position first + head - 1, and below the tail run. Any of the three parts
 * may be empty.
 */

import { keyAfter } from '../../keyspace/cells/elements.ts';
import { readStamp, writeStamp } from '../../keyspace/rows/row-key.ts';
import { isWhole, MIDDLE, POSITION_BYTES, positionKey, positionOf } from './list-keys.ts';

const FRACTIONS_AT = 48;

/** The elements with the indexes [start, end), of which the first has this position. */
export interface Run {
  readonly start: number;
  readonly end: number;
  readonly position: number;
}

export class ListLayout {
  private first: number;
  /** The elements of the head run and of the middle. The tail run has the others. */
  head = 0;
  middle = 0;
  private width = 0;
  /** `origin` minus `first`. */
  private skew = 0;
  /** How often elements were added or removed elsewhere than at the ends. It is 0 in the short forms. */
  edits = 0;
  hasFractions = false;

  constructor(meta: Uint8Array) {
    this.first = meta.length === 0 ? MIDDLE : readStamp(meta, 0);
    if (meta.length > POSITION_BYTES) this.readLong(meta);
  }

  private readLong(meta: Uint8Array): void {
    this.skew = readStamp(meta, 8) - this.first;
    this.head = readStamp(meta, 16);
    this.middle = readStamp(meta, 24);
    this.width = readStamp(meta, 32);
    this.edits = readStamp(meta, 40);
    this.hasFractions = meta[FRACTIONS_AT] === 1;
  }

  encode(): Uint8Array {
    if (this.edits === 0) return positionKey(this.first);
    const meta = new Uint8Array(FRACTIONS_AT + 1);
    const numbers = [this.first, this.origin, this.head, this.middle, this.width, this.edits];
    for (let i = 0; i < numbers.length; i++) writeStamp(meta, 8 * i, numbers[i] as number);
    meta[FRACTIONS_AT] = Number(this.hasFractions);
    return meta;
  }

  /** Until the next edit, `origin` plus its index is a fixed number for each element, whatever is pushed and popped. */
  get origin(): number {
    return this.first + this.skew;
  }

  isInMiddle(index: number): boolean {
    return index >= this.head && index < this.head + this.middle;
  }

  /** Requires: the index is not in the middle. The index after the last element gives the position of the next push. */
  positionAt(index: number): number {
    return this.first + (index < this.head ? index : index - this.middle + this.width);
  }

  get middleRange(): { readonly lower: Uint8Array; readonly upper: Uint8Array } {
    const end = this.first + this.head;
    return { lower: keyAfter(positionKey(end - 1)), upper: positionKey(end + this.width) };
  }

  /** The head run and the tail run of a list of this length. */
  runs(length: number): readonly [Run, Run] {
    const start = this.head + this.middle;
    return [
      { start: 0, end: this.head, position: this.first },
      { start, end: length, position: this.positionAt(start) },
    ];
  }

  /** Returns the position of the new element. */
  pushHead(): number {
    if (this.middle + this.width > 0) this.head++;
    return --this.first;
  }

  /** `last` is the key of the last dropped element. It is needed only if that is in the middle. */
  dropHead(count: number, last?: Uint8Array): void {
    const { head, middle } = this;
    if (count <= head) {
      this.first += count;
      this.head -= count;
    } else if (count < head + middle) {
      this.skew += count;
      this.middle -= count - head;
      this.moveHead(positionOf(last as Uint8Array) + 1, 0);
    } else {
      const first = this.positionAt(count);
      this.skew += count - (first - this.first);
      this.first = first;
      this.head = this.middle = this.width = 0;
    }
  }

  /** Keeps so many elements. `next` is the key of the first dropped one. It is needed only if that is in the middle. */
  keep(count: number, next?: Uint8Array): void {
    if (count <= this.head) {
      // Without a head run, `first` is only a bound, which is as good as any position for an empty list.
      this.head = this.middle = this.width = 0;
    } else if (this.isInMiddle(count)) {
      const key = next as Uint8Array;
      this.middle = count - this.head;
      this.width = positionOf(key) + Number(!isWhole(key)) - (this.first + this.head);
    }
  }

  /** Turns the first elements of the middle, which have successive positions, into the head run. Requires: it is empty. */
  growHead(position: number, count: number): void {
    this.middle -= count;
    this.moveHead(position, count);
  }

  /** Like `growHead`, for the last elements of the middle and the tail run. `position` is the lowest of theirs. */
  growTail(position: number, count: number): void {
    this.middle -= count;
    this.width = position - (this.first + this.head);
  }

  /**
   * Records an edit that replaces the elements [start, end) with `added` more, or fewer. Requires: there are elements
   * before and after them, and the new keys are between theirs.
   */
  edit(start: number, end: number, added: number): void {
    if (this.middle + this.width === 0) this.head = start;
    const before = Math.max(0, this.head - start);
    const after = Math.max(0, end - this.head - this.middle);
    this.head -= before;
    this.width += before + after;
    this.middle += before + after + added;
    this.edits++;
  }

  /** Joins the runs of a list of this length if nothing separates them, or one of them is empty. */
  tidy(length: number): void {
    if (this.middle > 0) return;
    if (this.head === 0) this.moveHead(this.first + this.width, 0);
    if (this.head === length || this.width === 0) this.head = this.width = 0;
  }

  /** The tail run and the origin stay where they are. */
  private moveHead(first: number, head: number): void {
    this.width += this.first + this.head - (first + head);
    this.skew += this.first - first;
    this.first = first;
    this.head = head;
  }
}
