/**
 * A list as the elements of a row. list-keys.ts has their keys, and list-layout.ts says which keys are in use. A push or
 * pop writes one element however long the list is or was. An index in the middle of the layout is found through the
 * cached ranks, like a rank in a sorted set.
 *
 * Invariant: walks begin and end at the bounds of the layout, so they never meet the tombstones of pops.
 */

import { copyOf } from '../../util/bytes.ts';
import type { CellsAhead } from '../../keyspace/cells/cells-ahead.ts';
import { CellElements } from '../../keyspace/cells/element-cells.ts';
import { countIn, ranksOf } from '../../keyspace/cells/element-places.ts';
import { type Elements, ELEMENT } from '../../keyspace/cells/elements.ts';
import type { TagRange } from '../../keyspace/cells/element-steps.ts';
import { rowType } from '../../keyspace/rows/head.ts';
import { blockEnd, blockStart, ListBlocks } from '../../keyspace/cells/list-blocks.ts';
import type { View } from '../../keyspace/rows/view.ts';
import type { Row } from '../../keyspace/rows/row.ts';
import type { Args } from '../args.ts';
import { commandsOf, docsOf, typedRowAt } from './collection-row.ts';
import { checkStored } from '../errors.ts';
import { isWhole, MIDDLE, POSITION_BYTES, positionKey, positionOf } from './list-keys.ts';
import { ListLayout, type Run } from './list-layout.ts';

export const listCommand = commandsOf('list');
export const listDoc = docsOf('list');

/** More elements than this at an end are deleted as a range, which slows readers down until it is compacted away. */
const DROPPED_ONE_BY_ONE = 500;

/** An index that is so near to an end of the middle is found by a walk from there, which needs no ranks. */
const WALKED_ELEMENTS = 128;

/** When pops reach the middle, one walk looks so far for a run, so that the next pops need none. */
const UNCOVERED_ELEMENTS = 64;
const UNCOVERED_BYTES = 16 * 1024;

/** An end of a list. */
export type End = 'head' | 'tail';

/** An element that a search has found. */
export interface Match {
  readonly index: number;
  readonly key: Uint8Array;
}

export interface Listed {
  readonly key: Uint8Array;
  readonly value: Uint8Array;
}

/** All methods but `push` may throw `Miss`. */
export class List {
  readonly elements: Elements;
  readonly layout: ListLayout;

  constructor(elements: Elements) {
    this.elements = elements;
    this.layout = new ListLayout(elements.meta);
  }

  get length(): number {
    return this.elements.count;
  }

  get isInCells(): boolean {
    return this.elements.base instanceof CellElements;
  }

  /** Requires: 0 ≤ index < length. */
  keyAt(index: number): Uint8Array {
    const { layout } = this;
    return layout.isInMiddle(index) ? this.keyInMiddle(index) : positionKey(layout.positionAt(index));
  }

  private keyInMiddle(index: number): Uint8Array {
    const { elements, layout } = this;
    const fromHead = index - layout.head;
    const fromTail = layout.middle - 1 - fromHead;
    const nearest = Math.min(fromHead, fromTail);
    const ranks = nearest > WALKED_ELEMENTS ? ranksOf(elements, ELEMENT, this.length) : undefined;
    const start = ranks?.startAt(index, false);
    let skip = start?.skip ?? nearest;
    let found: Uint8Array | undefined;
    elements.each(ELEMENT, start?.range ?? { ...layout.middleRange, reverse: fromTail < fromHead }, (key) => {
      if (skip-- === 0) found = copyOf(key);
      return found === undefined;
    });
    checkStored(found !== undefined, 'an element at every index of a list');
    return found;
  }

  /** Returns the index of the element with this key, or undefined if there is none. */
  indexOfKey(key: Uint8Array): number | undefined {
    const { elements, layout, length } = this;
    for (const { start, end, position } of isWhole(key) ? layout.runs(length) : []) {
      const index = start + positionOf(key) - position;
      if (index >= start && index < end) return index;
    }
    if (layout.middle === 0 || !elements.has(ELEMENT, key)) return undefined;
    return layout.head + countIn(elements, ELEMENT, { lower: layout.middleRange.lower, upper: key }, length);
  }

  /** The element at an index in [0, length), valid until the tick ends. */
  at(index: number): Uint8Array {
    const value = this.elements.get(ELEMENT, this.keyAt(index));
    checkStored(value !== undefined, 'an element at every position of a list');
    return value;
  }

  /** Requires: 0 ≤ index < length. */
  set(index: number, value: Uint8Array): void {
    this.elements.replace(ELEMENT, this.keyAt(index), value);
  }

  push(end: End, value: Uint8Array): void {
    const { elements, layout } = this;
    if (end === 'tail') elements.add(ELEMENT, positionKey(layout.positionAt(elements.count)), value);
    else {
      const position = layout.pushHead();
      const meta = layout.encode();
      elements.meta = meta;
      // The short form of the meta bytes is the key of the first element.
      elements.add(ELEMENT, layout.edits === 0 ? meta : positionKey(position), value);
    }
  }

  /** Pops an element; its bytes are valid until the tick ends. Requires: not empty. */
  pop(end: End): Uint8Array {
    const { elements } = this;
    this.uncover(end);
    const isFirst = end === 'head' && elements.meta.length === POSITION_BYTES;
    const key = isFirst ? elements.meta : this.keyAt(end === 'head' ? 0 : elements.count - 1);
    const value = elements.take(ELEMENT, key);
    checkStored(value !== undefined, 'an element at each end of a list');
    this.dropped(end, 1, key);
    return value;
  }

  /** If the middle has reached this end, makes a run of its outer elements, as far as they have successive positions. */
  private uncover(end: End): void {
    const { elements, layout } = this;
    if (layout.middle === 0 || !layout.isInMiddle(end === 'head' ? 0 : this.length - 1)) return;
    const step = end === 'head' ? 1 : -1;
    let [outer, count, bytes] = [0, 0, 0];
    elements.each(ELEMENT, { ...layout.middleRange, reverse: end === 'tail' }, (key, value) => {
      if (count === 0) outer = positionOf(key);
      if (!isWhole(key) || positionOf(key) !== outer + step * count) return false;
      return ++count < UNCOVERED_ELEMENTS && (bytes += value.length) < UNCOVERED_BYTES;
    });
    if (count === 0) return;
    if (end === 'head') layout.growHead(outer, count);
    else layout.growTail(outer - count + 1, count);
  }

  /** Elements [start, end) as a range for a walk. Requires: 0 ≤ start < end ≤ length. */
  range(start: number, end: number, reverse = false): Required<TagRange> {
    return { lower: this.boundAt(start), upper: this.boundAt(end), reverse };
  }

  /** Returns a key that has exactly so many elements below it. */
  private boundAt(index: number): Uint8Array {
    const { layout } = this;
    return index === layout.head && layout.middle > 0 ? layout.middleRange.lower : this.keyAt(index);
  }

  /** Calls `visit` with the elements [start, end) until it returns false. */
  each(start: number, end: number, visit: (value: Uint8Array) => boolean | void, reverse = false): void {
    if (start < end) this.elements.each(ELEMENT, this.range(start, end, reverse), (_key, value) => visit(value));
  }

  /** Copies of the elements [start, end). */
  copy(start: number, end: number): Uint8Array[] {
    const values: Uint8Array[] = [];
    this.each(start, end, (value) => void values.push(copyOf(value)));
    return values;
  }

  /** Copies of up to `count` elements, from a key towards an end. An element with that key is on the side of the tail. */
  beside(key: Uint8Array, end: End, count: number): Listed[] {
    const whole = this.range(0, this.length, end === 'head');
    const range = end === 'head' ? { ...whole, upper: key } : { ...whole, lower: key };
    const found: Listed[] = [];
    this.elements.each(
      ELEMENT,
      range,
      (each, value) => found.push({ key: copyOf(each), value: copyOf(value) }) < count,
    );
    return found;
  }

  /** The elements [start, end); their bytes are valid until the tick ends. */
  values(start: number, end: number): Uint8Array[] {
    const { base, staged } = this.elements;
    if (staged.length > 0) return this.copy(start, end);
    if (!(base instanceof CellElements)) return this.seen(start, end);
    const run = this.layout.runs(this.length).find((each) => each.start <= start && end <= each.end);
    const note = base.note();
    if (note === undefined || run === undefined) return this.copy(start, end);
    const blocks = (note.blocks ??= new ListBlocks());
    const values: Uint8Array[] = [];
    const past = run.position + end - run.start;
    for (let from = run.position + start - run.start; from < past;) {
      const to = Math.min(blockEnd(from), past);
      if (!blocks.collect(from, to, values)) {
        this.keepBlock(base, blocks, run, from);
        blocks.collect(from, to, values);
      }
      from = to;
    }
    return values;
  }

  /** Loads the part of a run that is in the block of this position. */
  private keepBlock(base: CellElements, blocks: ListBlocks, run: Run, position: number): void {
    const first = Math.max(blockStart(position), run.position);
    const offset = run.start - run.position;
    base.keepBlock(blocks, first, this.copy(first + offset, Math.min(blockEnd(position) + offset, run.end)));
  }

  /** Elements of a list packed in its head; their bytes do not change until the tick ends. */
  private seen(start: number, end: number): Uint8Array[] {
    const values: Uint8Array[] = [];
    this.each(start, end, (value) => void values.push(value));
    return values;
  }

  /** Removes the first `count` elements. */
  dropHead(count: number): void {
    this.drop('head', count, DROPPED_ONE_BY_ONE);
  }

  /** Removes the last `count` elements. */
  dropTail(count: number): void {
    this.drop('tail', count, DROPPED_ONE_BY_ONE);
  }

  /** Replaces `count` elements at an end with these, which are in the order of the list. */
  replaceEnd(end: End, count: number, values: readonly Uint8Array[]): void {
    this.drop(end, count, values.length === 0 ? DROPPED_ONE_BY_ONE : Infinity);
    for (const value of end === 'head' ? values.toReversed() : values) this.push(end, value);
  }

  private drop(end: End, count: number, mostOneByOne: number): void {
    if (count === 0) return;
    const { elements, layout, length } = this;
    this.uncover(end);
    const start = end === 'head' ? 0 : length - count;
    const inner = this.keyAt(end === 'head' ? count - 1 : start);
    if (count > mostOneByOne && this.isInCells) {
      const { lower, upper } = this.range(start, start + count);
      elements.dropRange({ tag: ELEMENT, lower, upper }, count);
    } else if (layout.middle === 0 || start + count <= layout.head || start >= layout.head + layout.middle) {
      for (let i = start; i < start + count; i++) elements.drop(ELEMENT, this.keyAt(i));
    } else {
      const keys: Uint8Array[] = [];
      const whole = this.range(0, length, end === 'tail');
      elements.each(ELEMENT, whole, (key) => keys.push(copyOf(key)) < count);
      for (const key of keys) elements.drop(ELEMENT, key);
    }
    this.dropped(end, count, inner);
  }

  /** Updates the layout after elements have been removed at an end. `inner` is the key of the innermost one. */
  private dropped(end: End, count: number, inner: Uint8Array): void {
    const { layout } = this;
    if (end === 'head') layout.dropHead(count, inner);
    else if (layout.edits === 0) return;
    else layout.keep(this.length, inner);
    this.storeLayout();
  }

  /** Removes these elements, and leaves gaps. Requires: the feature `list-gaps`; the indexes ascend. */
  removeInside(matches: readonly Match[]): void {
    const { elements, length } = this;
    let [first, end] = [0, matches.length];
    // Those at the ends are dropped, so that the middle stays narrow.
    while (first < end && matches[first]?.index === first) first++;
    while (first < end && matches[end - 1]?.index === length - 1 - (matches.length - end)) end--;
    const inside = matches.slice(first, end);
    if (inside.length > 0) {
      for (const { key } of inside) elements.drop(ELEMENT, key);
      this.layout.edit((inside[0] as Match).index, (inside.at(-1) as Match).index + 1, -inside.length);
      this.storeLayout();
    }
    this.dropTail(matches.length - end);
    this.dropHead(first);
  }

  /** Replaces the elements from an index on. Requires: the feature `list-gaps`, and what `ListLayout.edit` requires. */
  replaceInside(start: number, old: readonly Listed[], added: readonly Listed[]): void {
    const { elements, layout } = this;
    for (const { key } of old) elements.drop(ELEMENT, key);
    for (const { key, value } of added) elements.add(ELEMENT, key, value);
    layout.edit(start, start + old.length, added.length - old.length);
    layout.hasFractions ||= added.some(({ key }) => !isWhole(key));
    this.storeLayout();
  }

  private storeLayout(): void {
    const { elements, layout } = this;
    if (layout.edits > 0) layout.tidy(elements.count);
    elements.meta = layout.encode();
  }
}

/** Adds the element at an index of a list that is being written. */
export function addListed(cells: CellsAhead, index: number, value: Uint8Array): void {
  cells.add(ELEMENT, positionKey(MIDDLE + index), value);
}

/** The list of a live row. Throws `Miss`. */
export function listOf(view: View, row: Row): List {
  return new List(view.elements(row));
}

/** The list in the key of argument i. Returns undefined if the key does not exist. Throws `Miss`, `CommandError`. */
export function listAt(view: View, args: Args, i: number): List | undefined {
  const row = typedRowAt(view, args, i, rowType.LIST);
  return row.live ? listOf(view, row) : undefined;
}

/** The list of a row that is a list or missing; a missing one becomes an empty list, which the caller must fill. */
export function listToFill(view: View, row: Row): List {
  return new List(row.live ? view.elements(row) : view.create(row, rowType.LIST));
}

/** Converts an index, where -1 is the last element, to [0, length). Returns undefined if it is outside. */
export function indexOf(index: number, length: number): number | undefined {
  const at = index < 0 ? index + length : index;
  return at >= 0 && at < length ? at : undefined;
}

/**
 * Converts the inclusive range from `start` to `stop`, where -1 is the last element, to [start, end) in [0, length).
 */
export function boundsOf(start: number, stop: number, length: number): readonly [start: number, end: number] {
  const from = Math.max(start < 0 ? start + length : start, 0);
  const end = Math.min((stop < 0 ? stop + length : stop) + 1, length);
  return from < end ? [from, end] : [0, 0];
}
