/**
 * The elements of a collection (hash, list, set, sorted set, stream) as one view reads and changes them: an ordered map
 * from (tag, key) to value. A small collection is packed into its head, and a large one is stored in cells. Commands do
 * not see the difference.
 *
 * Tags distinguish kinds of elements; the file of each type defines its tags. Only elements with tag ELEMENT are
 * counted, so `count` is the reply of HLEN, LLEN, SCARD, ZCARD and XLEN. `meta` holds a few type-specific bytes, such
 * as a list's first position or a stream's last id. They are stored in the head, and written with every change.
 *
 * Invariants: staged changes shadow the base for every later read. A scan sees the elements as they were when it began.
 * Staged keys and values are not copied until the view commits, in the same tick, so the caller must not modify them.
 * Bytes returned by `get` or a scan belong to the store, and those of a scan are valid until its next step. The caller
 * must copy them to write them back or to keep them longer.
 */

import { assert } from '../../util/assert.ts';
import { type Bytes, compareBytes, copyOf, EMPTY, latin1, pooledCopy } from '../../util/bytes.ts';
import { budget } from '../../util/budget.ts';
import { Miss } from '../rows/miss.ts';
import { packCollection, PackedElements, readCollectionHead } from './element-pack.ts';
import type { ElementBase, ElementSteps, PackedElement, TagRange } from './element-steps.ts';
import { SortedTree } from '../../util/sorted-tree.ts';

/** Tag of the elements that are counted: fields, members, list positions, entries. Tags go from here to 0xfe. */
export const ELEMENT = 0x10;

/** A change that is not written yet. An undefined `value` is a deletion. */
export interface StagedElement {
  readonly tag: number;
  /** It may be replaced only by a copy. */
  key: Uint8Array;
  value: Uint8Array | undefined;
  /** Whether the element exists in the base. */
  readonly stored: boolean;
}

/** The keys of a tag in [lower, upper). */
export interface DroppedRange {
  readonly tag: number;
  readonly lower: Uint8Array;
  readonly upper: Uint8Array;
  /** The packed size of its elements, excluding those of earlier dropped ranges. Undefined until it is computed. */
  readonly bytes?: number;
}

/** Changes of earlier commands that are not written yet; count and meta are those after them. */
export interface EarlierChanges {
  readonly staged: readonly StagedElement[];
  readonly dropped: readonly DroppedRange[];
  /** What the scans of those commands have found out, if that is still known. See `Elements`. */
  readonly sorted?: SortedChanges | undefined;
  readonly shadowed?: readonly Shadowed[];
}

/** The first `count` staged changes in the order of their keys. The tree has copies, so that a scan sees no later value. */
export interface SortedChanges {
  readonly tree: SortedTree<StagedElement>;
  readonly count: number;
  /** The changes that have got another value since. */
  readonly revised: StagedElement[];
}

/** A scan of this range has found that every stored element before `first` has a staged change, or is dropped. */
export interface Shadowed {
  readonly tag: number;
  readonly reverse: boolean;
  /** The bound at which the scan began. */
  readonly start: Uint8Array | undefined;
  /** A bound like `start`, so in a reverse scan it is exclusive. */
  readonly first: Uint8Array;
}

/** Shared and never modified, so that a command without changes allocates no array. */
const NO_CHANGES: StagedElement[] = [];
const NO_RANGES: readonly DroppedRange[] = [];

/** Up to this many changes are spliced into the packed bytes one by one; for more, all elements are packed again. */
const SPLICED_CHANGES = 4;

const NOT_SHADOWED: readonly Shadowed[] = [];
const NO_TREE = new SortedTree<StagedElement>({
  compare: compareElements,
  isTombstone: ({ value }) => value === undefined,
});

/** A loop in a script may scan several tags, and from both ends. */
const MAX_SHADOWED = 8;

/**
 * A map of the changes is built once there are more than LINEAR_CHANGES, and they have been searched more than
 * LINEAR_SEARCHES times. Building it costs as much as many searches.
 */
const LINEAR_CHANGES = 12;
const LINEAR_SEARCHES = 16;

/** The flags of a row that a change of its elements sets. */
export interface TouchedRow {
  dirty: boolean;
  changes: number;
  replaced: boolean;
  isSeen: boolean;
}

export class Elements {
  readonly base: ElementBase;
  /** Elements with tag ELEMENT. */
  count: number;
  /** What `meta` was before this view. */
  metaBefore: Uint8Array;
  private metaBytes: Uint8Array;
  /** The changes of this view, in the order in which they were made. */
  staged: StagedElement[] = NO_CHANGES;
  /** Ranges whose stored elements this view deletes. They are applied before `staged`. */
  dropped: readonly DroppedRange[] = NO_RANGES;
  private places: Map<string, StagedElement> | undefined = undefined;
  private searches = 0;
  /** It is brought up to date by each scan. */
  sorted: SortedChanges | undefined = undefined;
  /** With this, each of many pops in one view or one ACCEPT need not pass the elements that the others have taken. */
  shadowed = NOT_SHADOWED;
  readonly earlier: EarlierChanges | undefined;
  /** The key that was last looked up in `places`. Most keys are looked up twice in a row. */
  private namedKey: Uint8Array | undefined = undefined;
  private namedTag = 0;
  private name = '';
  private readonly row: TouchedRow;

  constructor(row: TouchedRow, base: ElementBase, count: number, meta: Uint8Array, before?: EarlierChanges) {
    this.row = row;
    this.base = base;
    this.count = count;
    this.metaBefore = meta;
    this.metaBytes = meta;
    this.earlier = before;
    if (before === undefined) return;
    this.sorted = before.sorted && { ...before.sorted, revised: before.sorted.revised.slice() };
    this.shadowed = before.shadowed ?? NOT_SHADOWED;
    this.staged = before.staged.slice();
    this.dropped = before.dropped.slice();
  }

  /** Called after a commit, when the staged changes have become part of `base`. */
  clearStaged(): void {
    this.metaBefore = this.metaBytes;
    this.staged = NO_CHANGES;
    this.dropped = NO_RANGES;
    this.places = undefined;
    this.searches = 0;
    this.sorted = undefined;
    this.shadowed = NOT_SHADOWED;
    this.namedKey = undefined;
  }

  /** Returns the same elements over an equal base, without copying the changes. It serves reads until the next change. */
  readerOn(base: ElementBase): Elements {
    const reader = new Elements(this.row, base, this.count, this.meta);
    this.tree();
    reader.staged = this.staged;
    reader.dropped = this.dropped;
    reader.places = this.places;
    reader.sorted = this.sorted;
    reader.shadowed = this.shadowed;
    return reader;
  }

  /** Gives the changes from `first` on their own bytes, since those that a command has staged are valid only in its tick. */
  detach(first: number): void {
    const { staged } = this;
    for (let i = first; i < staged.length; i++) {
      const change = staged[i] as StagedElement;
      change.key = pooledCopy(change.key);
      change.value &&= pooledCopy(change.value);
    }
    if (this.sorted === undefined || this.sorted.count <= first) return;
    // The tree still refers to the lent bytes.
    this.sorted = first === 0 ? undefined : { ...this.sorted, count: first };
    if (first > 0) this.tree();
  }

  get meta(): Bytes {
    return this.metaBytes;
  }

  set meta(bytes: Uint8Array) {
    this.metaBytes = bytes;
    this.touch();
  }

  /** Returns the value, valid until the tick ends. Throws `Miss`. */
  get(tag: number, key: Uint8Array): Bytes | undefined {
    const staged = this.change(tag, key);
    return staged === undefined ? this.stored(tag, key) : staged.value;
  }

  /** Throws `Miss`. */
  has(tag: number, key: Uint8Array): boolean {
    return this.get(tag, key) !== undefined;
  }

  /** Whether a staged change deletes the element. */
  isStagedDeletion(tag: number, key: Uint8Array): boolean {
    const staged = this.change(tag, key);
    return staged !== undefined && staged.value === undefined;
  }

  /** Sets an element. Returns true if it is new. Throws `Miss`. */
  set(tag: number, key: Uint8Array, value: Uint8Array): boolean {
    const staged = this.change(tag, key);
    if (staged === undefined) {
      const stored = this.stored(tag, key) !== undefined;
      this.stage(tag, key, value, stored);
      if (!stored) this.counted(tag, 1);
      return !stored;
    }
    const isNew = staged.value === undefined;
    this.revise(staged, value);
    this.touch();
    if (isNew) this.counted(tag, 1);
    return isNew;
  }

  /** Adds an element that the caller knows to be absent, without a lookup. */
  add(tag: number, key: Uint8Array, value: Uint8Array): void {
    const staged = this.change(tag, key);
    if (staged === undefined) this.stage(tag, key, value, false);
    else this.revise(staged, value);
    this.touch();
    this.counted(tag, 1);
  }

  /** Adds many absent elements. The keys must ascend. Requires: nothing is staged. */
  addRising(tag: number, keys: readonly Uint8Array[], valueAt: (index: number) => Uint8Array): void {
    assert(this.staged.length === 0, 'addRising() requires that no changes are staged');
    budget.step(keys.length);
    this.staged = keys.map((key, i) => ({ tag, key, value: valueAt(i), stored: false }));
    this.places = undefined;
    this.touch();
    if (tag === ELEMENT) this.count += keys.length;
  }

  /** Replaces an element that the caller knows to exist, without a lookup. */
  replace(tag: number, key: Uint8Array, value: Uint8Array): void {
    const staged = this.change(tag, key);
    if (staged === undefined) this.stage(tag, key, value, true);
    else this.revise(staged, value);
    this.touch();
  }

  /** Says that a command has added an element with tag ELEMENT that existed already. Only a linked row records that. */
  confirm(_key: Uint8Array): void {}

  /** Says that the last change was an increment of this element with tag ELEMENT. Only a linked row records that. */
  wasAddition(_key: Uint8Array): void {}

  /** Deletes an element. Returns true if it existed. Throws `Miss`. */
  delete(tag: number, key: Uint8Array): boolean {
    return this.take(tag, key) !== undefined;
  }

  /** Deletes an element that the caller knows to exist, without a lookup. */
  drop(tag: number, key: Uint8Array): void {
    const staged = this.change(tag, key);
    if (staged === undefined) this.stage(tag, key, undefined, true);
    else this.revise(staged, undefined);
    this.touch();
    this.counted(tag, -1);
  }

  /** Deletes many elements that are in the store and have no staged change. */
  dropStored(tag: number, keys: readonly Uint8Array[]): void {
    for (const key of keys) this.stage(tag, key, undefined, true);
    if (tag === ELEMENT) this.count -= keys.length;
  }

  /** Deletes an element and returns its value, valid until the tick ends. Throws `Miss`. */
  take(tag: number, key: Uint8Array): Bytes | undefined {
    const value = this.get(tag, key);
    if (value !== undefined) this.drop(tag, key);
    return value;
  }

  /** Deletes the elements in a range at a cost that does not grow with their number, which the caller must know. */
  dropRange(range: DroppedRange, count: number): void {
    const next = changesIn(this.tree(), range.tag, range, true);
    for (let each = next(); each !== undefined; each = next())
      this.revise(this.change(each.tag, each.key) as StagedElement, undefined);
    this.dropped = withRange(this.dropped, range);
    if (range.tag === ELEMENT) this.count -= count;
    this.touch();
  }

  /** Returns a scan over the elements of a tag, in the byte order of their keys. The caller must close it. */
  walk(tag: number, range: TagRange = {}): ElementSteps {
    const { dropped, staged } = this;
    if (staged.length + dropped.length === 0) return this.base.steps(tag, range);
    const reverse = range.reverse === true;
    const known = this.shadowed.find((each) => each.tag === tag && beginsIn(each, range));
    const rest =
      known === undefined ? range : reverse ? { ...range, upper: known.first } : { ...range, lower: known.first };
    const whole = this.base.steps(tag, rest);
    const base = dropped.length === 0 ? whole : new LeftSteps(whole, tag, dropped);
    const tree = this.tree();
    const changes = { live: changesIn(tree, tag, range, true), all: changesIn(tree, tag, rest, false) };
    return new MergedSteps(base, changes, reverse, (key, hasPassed) => {
      if (!hasPassed && dropped.length === 0) return;
      const bound = reverse ? range.upper : range.lower;
      const start = known === undefined ? bound && copyOf(bound) : known.start;
      const others = this.shadowed.filter((each) => each !== known).slice(0, MAX_SHADOWED - 1);
      this.shadowed = [{ tag, reverse, start, first: reverse ? keyAfter(key) : copyOf(key) }, ...others];
    });
  }

  /** Whether the keys and values with tag ELEMENT have more than so many bytes. It reads no further. Throws `Miss`. */
  exceeds(bytes: number): boolean {
    let left = bytes;
    this.each(ELEMENT, {}, (key, value) => (left -= key.length + value.length) >= 0);
    return left < 0;
  }

  /** Calls `visit` with each element until it returns false. Key and value are valid during the call. Throws `Miss`. */
  each(tag: number, range: TagRange, visit: (key: Bytes, value: Bytes) => boolean | void): void {
    eachStep(this.walk(tag, range), visit);
  }

  /** The elements after the changes, of every tag, by tag and then by key. Throws `Miss`. */
  merged(): PackedElement[] {
    const changes = this.inOrder();
    const merged: PackedElement[] = [];
    let at = 0;
    const put = ({ tag, key, value }: StagedElement): void => {
      if (value !== undefined) merged.push({ tag, key, value });
    };
    for (const element of this.base.all()) {
      if (this.isDropped(element.tag, element.key)) continue;
      let order = -1;
      while (at < changes.length) {
        order = compareElements(changes[at] as StagedElement, element);
        if (order > 0) break;
        put(changes[at++] as StagedElement);
        if (order === 0) break;
      }
      if (order !== 0) merged.push(element);
    }
    while (at < changes.length) put(changes[at++] as StagedElement);
    return merged;
  }

  /** Like `merged`, but in any order, and possibly with deletions of elements that were never stored. Throws `Miss`. */
  whole(): readonly { readonly tag: number; readonly key: Uint8Array; readonly value: Uint8Array | undefined }[] {
    return this.base === PackedElements.NONE ? this.staged : this.merged();
  }

  /**
   * Writes the collection after the changes, packed, to `into` if there is room; returns its length in any case.
   * Throws `Miss`.
   */
  writePacked(into: Uint8Array): number {
    const { base, staged, count, meta } = this;
    const [change] = staged;
    if (base instanceof PackedElements && this.dropped.length === 0) {
      if (change !== undefined && staged.length === 1) return base.writeChanged(count, meta, change, into);
      const length = base.writeMerged(count, meta, this.inOrder(), into);
      if (length !== undefined) return length;
    }
    const packed = this.packed();
    if (packed.length <= into.length) into.set(packed);
    return packed.length;
  }

  /** The collection after the changes, packed (element-pack.ts). Throws `Miss`. */
  packed(): Uint8Array {
    const { base, staged, count, meta } = this;
    if (!(base instanceof PackedElements) || staged.length > SPLICED_CHANGES) {
      return packCollection(count, meta, this.merged());
    }
    let elements = base;
    let bytes: Uint8Array | undefined;
    for (const change of staged) {
      bytes = elements.changed(count, meta, change);
      if (staged.length > 1) elements = new PackedElements(bytes, readCollectionHead(bytes).end);
    }
    return bytes ?? packCollection(count, meta, this.merged());
  }

  private stored(tag: number, key: Uint8Array): Uint8Array | undefined {
    return this.isDropped(tag, key) ? undefined : this.base.find(tag, key);
  }

  /** Whether a stored element is in a dropped range. */
  isDropped(tag: number, key: Uint8Array): boolean {
    return this.dropped.length > 0 && this.dropped.some((range) => isIn(range, tag, key));
  }

  private touch(): void {
    const { row } = this;
    row.dirty = true;
    row.changes++;
    row.replaced = true;
    row.isSeen = true;
  }

  private counted(tag: number, by: 1 | -1): void {
    if (tag === ELEMENT) this.count += by;
  }

  private stage(tag: number, key: Uint8Array, value: Uint8Array | undefined, stored: boolean): void {
    budget.step(2);
    budget.grew(this.staged.length + 1);
    const change: StagedElement = { tag, key, value, stored };
    // Most commands change one element, and `push` on an empty array would reserve room for many.
    if (this.staged.length === 0) this.staged = [change];
    else this.staged.push(change);
    this.places?.set(this.nameOf(tag, key), change);
    this.touch();
  }

  private change(tag: number, key: Uint8Array): StagedElement | undefined {
    const { staged } = this;
    if (staged.length === 0) return undefined;
    if (staged.length > LINEAR_CHANGES && (this.places !== undefined || ++this.searches > LINEAR_SEARCHES)) {
      this.places ??= new Map(staged.map((each) => [placeName(each.tag, each.key), each]));
      return this.places.get(this.nameOf(tag, key));
    }
    for (let i = 0; i < staged.length; i++) {
      const each = staged[i] as StagedElement;
      if (each.tag === tag && isSame(each.key, key)) return each;
    }
    return undefined;
  }

  private nameOf(tag: number, key: Uint8Array): string {
    if (key !== this.namedKey || tag !== this.namedTag) {
      this.name = placeName(tag, key);
      this.namedKey = key;
      this.namedTag = tag;
    }
    return this.name;
  }

  /** Returns the staged changes by tag and then by key. */
  private inOrder(): readonly StagedElement[] {
    return this.staged.toSorted(compareElements);
  }

  private revise(change: StagedElement, value: Uint8Array | undefined): void {
    change.value = value;
    // With that many, sorting anew is cheaper.
    if (this.sorted !== undefined && this.sorted.revised.push(change) > this.sorted.count) this.sorted = undefined;
  }

  private tree(): SortedTree<StagedElement> {
    const { staged, sorted } = this;
    if (staged.length === 0) return NO_TREE;
    if (sorted?.count === staged.length && sorted.revised.length === 0) return sorted.tree;
    const isAnew = sorted === undefined || 2 * sorted.count < staged.length;
    const changes = isAnew ? staged : sorted.revised.concat(staged.slice(sorted.count));
    budget.step(changes.length);
    const tree = (isAnew ? NO_TREE : sorted.tree).with(
      changes.map(({ tag, key, value, stored }) => ({ tag, key, value, stored })),
    );
    this.sorted = { tree, count: staged.length, revised: [] };
    return tree;
  }
}

/** Whether a scan of the range begins among the shadowed elements, and goes beyond them. */
function beginsIn({ reverse, start, first }: Shadowed, range: TagRange): boolean {
  if (reverse !== (range.reverse === true)) return false;
  const sign = reverse ? -1 : 1;
  const [near, far] = reverse ? [range.upper, range.lower] : [range.lower, range.upper];
  if (far !== undefined && sign * compareBytes(first, far) >= 0) return false;
  if (near === undefined) return start === undefined;
  return (start === undefined || sign * compareBytes(start, near) <= 0) && sign * compareBytes(near, first) <= 0;
}

/** Returns undefined at the end. */
type NextChange = () => StagedElement | undefined;

function changesIn(
  tree: SortedTree<StagedElement>,
  tag: number,
  range: TagRange,
  skipsTombstones: boolean,
): NextChange {
  const { lower = EMPTY, upper, reverse = false } = range;
  const isBelow = (each: StagedElement): boolean =>
    each.tag === tag ? compareBytes(each.key, lower) < 0 : each.tag < tag;
  const isAbove = (each: StagedElement): boolean =>
    each.tag === tag ? upper !== undefined && compareBytes(each.key, upper) >= 0 : each.tag > tag;
  const next = tree.walk({ reverse, isEarly: reverse ? isAbove : isBelow, skipsTombstones });
  return () => {
    const change = next();
    return change === undefined || (reverse ? isBelow(change) : isAbove(change)) ? undefined : change;
  };
}

/** The least key above this one: makes an upper bound inclusive, or a lower bound exclusive. */
export function keyAfter(key: Uint8Array): Uint8Array {
  const after = new Uint8Array(key.length + 1);
  after.set(key);
  return after;
}

/** Returns the least key above every key with this prefix, or undefined if there is none. */
export function keyPastPrefix(prefix: Uint8Array): Uint8Array | undefined {
  let length = prefix.length;
  while (length > 0 && prefix[length - 1] === 0xff) length--;
  if (length === 0) return undefined;
  const past = prefix.slice(0, length);
  past[length - 1] = (past[length - 1] as number) + 1;
  return past;
}

/**
 * Calls `visit` with each element until it returns false, then closes the scan. Key and value are valid during the
 * call. Throws `Miss`.
 */
export function eachStep(steps: ElementSteps, visit: (key: Bytes, value: Bytes) => boolean | void): void {
  let missed = false;
  let made = 0;
  try {
    for (; steps.next(); made++) if (visit(steps.key, steps.value) === false) return;
  } catch (thrown) {
    if (!(thrown instanceof Miss)) throw thrown;
    missed = true;
    throw new Miss(() => loadAhead(steps, thrown, made));
  } finally {
    if (!missed) steps.close();
  }
}

/**
 * Loads the block that a scan missed after `made` steps, completes that step, reads as many steps ahead, and closes the
 * scan. The handler restarts after each miss, so it would otherwise restart for every block on disk, also for blocks that
 * hold only tombstones. No tick of this work is much longer than the handler's was.
 */
export async function loadAhead(steps: ElementSteps, missed: Miss, made: number): Promise<void> {
  try {
    await missed.load();
    for (let ahead = 0; ahead <= made; ahead++) {
      try {
        if (!steps.next()) return;
      } catch (thrown) {
        if (!(thrown instanceof Miss)) throw thrown;
        await thrown.load();
      }
    }
  } finally {
    steps.close();
  }
}

/** Joins the range to the last one if they touch, since a script may trim a collection again and again. */
function withRange(ranges: readonly DroppedRange[], range: DroppedRange): DroppedRange[] {
  const last = ranges.at(-1);
  if (last?.tag === range.tag && last.bytes === undefined && range.bytes === undefined) {
    if (isSame(last.upper, range.lower)) return ranges.with(ranges.length - 1, { ...last, upper: range.upper });
    if (isSame(range.upper, last.lower)) return ranges.with(ranges.length - 1, { ...last, lower: range.lower });
  }
  return [...ranges, range];
}

function isIn(range: DroppedRange, tag: number, key: Uint8Array): boolean {
  return tag === range.tag && compareBytes(key, range.lower) >= 0 && compareBytes(key, range.upper) < 0;
}

/** The stored elements without those in dropped ranges. */
class LeftSteps implements ElementSteps {
  private readonly base: ElementSteps;
  private readonly tag: number;
  private readonly dropped: readonly DroppedRange[];

  constructor(base: ElementSteps, tag: number, dropped: readonly DroppedRange[]) {
    this.base = base;
    this.tag = tag;
    this.dropped = dropped;
  }

  get key(): Uint8Array {
    return this.base.key;
  }

  get value(): Uint8Array {
    return this.base.value;
  }

  next(): boolean {
    const { base, tag, dropped } = this;
    while (base.next()) if (!dropped.some((range) => isIn(range, tag, base.key))) return true;
    return false;
  }

  close(): void {
    this.base.close();
  }
}

/** The staged changes of a scan: those with a value, and all that may shadow one of its stored elements. */
interface ScannedChanges {
  readonly live: NextChange;
  readonly all: NextChange;
}

/** The stored elements with the staged changes merged in. */
class MergedSteps implements ElementSteps {
  private readonly base: ElementSteps;
  private readonly changes: ScannedChanges;
  private readonly sign: 1 | -1;
  private onFirst: ((key: Bytes, hasPassed: boolean) => void) | undefined;
  private live: StagedElement | undefined;
  private shadow: StagedElement | undefined;
  /** The key of the last change that `base` has reached. */
  private passed: Bytes | undefined = undefined;
  /** Whether `base` is at an element that has not been returned yet. */
  private ahead = false;
  private ended = false;
  key: Uint8Array = EMPTY;
  value: Uint8Array = EMPTY;

  /** `onFirst` is called at most once, with a key before which the scan has met no unchanged stored element. */
  constructor(base: ElementSteps, changes: ScannedChanges, reverse: boolean, onFirst: MergedSteps['onFirst']) {
    this.onFirst = onFirst;
    this.base = base;
    this.changes = changes;
    this.sign = reverse ? -1 : 1;
    this.live = changes.live();
    this.shadow = changes.all();
  }

  next(): boolean {
    const { base, live } = this;
    for (;;) {
      if (!this.ahead && !this.ended) {
        this.ahead = base.next();
        this.ended = !this.ahead;
      }
      const key = this.ahead ? base.key : undefined;
      const isLiveNext = live !== undefined && (key === undefined || compareBytes(live.key, key) * this.sign <= 0);
      if (this.passed !== undefined && (isLiveNext || key === undefined)) this.report(this.passed);
      if (isLiveNext) {
        this.key = live.key;
        this.value = live.value as Uint8Array;
        this.live = this.changes.live();
        return true;
      }
      if (key === undefined) return false;
      this.ahead = false;
      if (this.isShadowed(key)) continue;
      this.key = key;
      this.value = base.value;
      this.report(key);
      return true;
    }
  }

  close(): void {
    this.base.close();
  }

  private report(key: Bytes): void {
    this.onFirst?.(key, this.passed !== undefined);
    this.onFirst = undefined;
  }

  private isShadowed(key: Bytes): boolean {
    for (; this.shadow !== undefined; this.shadow = this.changes.all()) {
      const order = compareBytes(this.shadow.key, key) * this.sign;
      if (order > 0) break;
      this.passed = this.shadow.key;
      if (order === 0) return true;
    }
    return false;
  }
}

function compareElements(a: { tag: number; key: Uint8Array }, b: { tag: number; key: Uint8Array }): number {
  return a.tag === b.tag ? compareBytes(a.key, b.key) : a.tag - b.tag;
}

function placeName(tag: number, key: Uint8Array): string {
  return String.fromCharCode(tag) + latin1(key);
}

function isSame(a: Uint8Array, b: Uint8Array): boolean {
  if (a.length !== b.length) return false;
  // Positions and ids differ at their ends.
  for (let i = a.length - 1; i >= 0; i--) if (a[i] !== b[i]) return false;
  return true;
}
