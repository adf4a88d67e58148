/**
 * Encodes the state of a large collection as a delta against a base version. Changing one element then costs one cell,
 * on the bus and on disk, whatever the size of the collection. A delta is only a compressed state, not a new protocol:
 *
 * ```
 * state(B) = state(m) + the changes of B       on a replica that holds exactly m
 * ```
 *
 * A version (ballot) identifies one state. A replica that holds m has exactly the cells of state(m), since each ACCEPT
 * is written in one batch. So if it may accept B, it produces exactly the state(B) that other replicas are sent whole.
 * A replica that holds any other version changes nothing and answers `need` (repl/register/acceptor.ts). It is then
 * sent state(B) whole, or repaired later. Promises, ballots, unknown outcomes, flush markers and epochs are not
 * affected.
 *
 * The coordinator runs handlers over its own cells, which must be at the base version in that same tick. An empty delta
 * is a *reference*: it denotes the elements at its base version, wherever they are stored. A delta is encoded as in
 * row-state.ts, with flag CELLS. Its value is, big-endian:
 *
 * ```
 * number of elements and meta bytes after the changes (element-pack.ts), then nothing: no changes; or
 *   u32 number of elements of the base
 *   u32 ranges, each: u8 tag | u32 size in the base | u32 length, lower | u32 length, upper
 *   changes to the end, each: u8 tag | u8 flags: 1 has a value, 2 is in the base | u32 size in the base
 *                             u32 length, key | u32 length, value
 * ```
 *
 * Ranges are deleted first, and the size of a range excludes elements of earlier ranges. Each key is changed at most
 * once. Sizes are those of the packed form. They limit a row's size, and decide when a collection moves back into its
 * head.
 */

import { assert } from '../../util/assert.ts';
import { copyInto, EMPTY, pooledCopy } from '../../util/bytes.ts';
import { DamagedError } from '../../util/byte-cursor.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { CellElements } from '../cells/element-cells.ts';
import { elementLength, packCollection, readCollectionHead } from '../cells/element-pack.ts';
import type { DroppedRange, EarlierChanges, Elements, Shadowed, StagedElement } from '../cells/elements.ts';
import type { ElementBase } from '../cells/element-steps.ts';
import { MAX_INLINE_BYTES } from '../rows/head.ts';
import {
  CELLS_BYTES,
  decodeRowState,
  encodeRowState,
  isDelta,
  MAX_STATE_BYTES,
  newRowState,
  type RowState,
} from './row-state.ts';
import { type SortedChanges } from '../cells/elements.ts';

/** A collection in cells moves back into its head when its packed size is at most this. */
const MIN_CELLS_BYTES = MAX_INLINE_BYTES / 2;

/** Bytes of a change besides its key and value, and of a range besides its bounds. */
const CHANGE_OVERHEAD = 14;
const RANGE_OVERHEAD = 13;

const HAS_VALUE = 1;
const STORED = 2;

/** A change, with the element's packed size in the base. */
export interface DeltaChange extends StagedElement {
  readonly sizeBefore: number;
}

/** A range, with the packed size of its elements in the base, without those in earlier ranges. */
export interface DeltaRange extends DroppedRange {
  readonly bytes: number;
}

/** The changes in a delta, which follow the count and meta bytes. */
export interface Delta extends EarlierChanges {
  readonly staged: readonly DeltaChange[];
  readonly dropped: readonly DeltaRange[];
}

const NO_CHANGES: Delta = { staged: [], dropped: [] };

/** Decodes the changes that begin at value[end]. The result refers to the bytes of `value`. Throws `DamagedError`. */
export function readDelta(value: Uint8Array, end: number): Delta {
  if (end === value.length) return NO_CHANGES;
  let at = end + 4;
  const block = (): Uint8Array => {
    const start = at + 4;
    if (start > value.length) throw new DamagedError('a delta is truncated');
    at = start + readU32(value, at);
    if (at > value.length) throw new DamagedError('a delta is truncated');
    return value.subarray(start, at);
  };
  if (at + 4 > value.length) throw new DamagedError('a delta is truncated');
  let ranges = readU32(value, at);
  at += 4;
  const dropped: DeltaRange[] = [];
  for (; ranges > 0; ranges--) {
    if (at + 5 > value.length) throw new DamagedError('a delta is truncated');
    const tag = value[at] as number;
    const bytes = readU32(value, at + 1);
    at += 5;
    const lower = block();
    dropped.push({ tag, lower, upper: block(), bytes });
  }
  const staged: DeltaChange[] = [];
  while (at < value.length) {
    if (at + 6 > value.length) throw new DamagedError('a delta is truncated');
    const tag = value[at] as number;
    const flags = value[at + 1] as number;
    const sizeBefore = readU32(value, at + 2);
    at += 6;
    const key = block();
    const bytes = block();
    staged.push({
      tag,
      key,
      value: (flags & HAS_VALUE) === 0 ? undefined : bytes,
      stored: (flags & STORED) !== 0,
      sizeBefore,
    });
  }
  return { staged, dropped };
}

/** Like `readDelta`, for a whole encoded state. */
export function changesOf(state: Uint8Array): Delta {
  const { value } = decodeRowState(state);
  return readDelta(value, readCollectionHead(value).end);
}

/** Returns the number of elements in the base of a delta whose changes begin at value[end]. */
export function countBefore(value: Uint8Array, count: number, end: number): number {
  return end === value.length ? count : readU32(value, end);
}

/**
 * The delta that `deltaState` made last. The writes of one ACCEPT run one after another, each on the delta of the one
 * before. If each decoded and encoded all earlier changes, a write would cost in proportion to the size of its batch.
 */
class LastDelta implements EarlierChanges {
  readonly staged: readonly StagedElement[];
  readonly sorted: SortedChanges | undefined;
  readonly shadowed: readonly Shadowed[];
  readonly dropped: readonly DeltaRange[];
  /** For each change, the element's packed size in the base. */
  readonly sizes: readonly number[];
  /** The encoded changes, which end the state. */
  readonly encoded: Uint8Array;
  /** For each change, the value that was encoded. A later command may overwrite the value in `staged`. */
  private readonly values: readonly (Uint8Array | undefined)[];

  constructor(elements: Elements, dropped: readonly DeltaRange[], sizes: readonly number[], encoded: Uint8Array) {
    this.staged = elements.staged;
    this.sorted = elements.sorted;
    this.shadowed = elements.shadowed;
    this.dropped = dropped.map((range) => ({
      ...range,
      lower: pooledCopy(range.lower),
      upper: pooledCopy(range.upper),
    }));
    this.sizes = sizes;
    this.encoded = encoded;
    this.values = elements.staged.map(({ value }) => value);
  }

  /** Whether these are the changes of the delta whose value this is. */
  ends(value: Uint8Array): boolean {
    const { encoded } = this;
    return value.buffer === encoded.buffer && value.byteOffset + value.length === encoded.byteOffset + encoded.length;
  }

  /** Whether `encoded` still describes the changes. */
  get isIntact(): boolean {
    const { staged, values } = this;
    if (staged.length !== values.length) return false;
    for (let i = 0; i < values.length; i++) if (staged[i]?.value !== values[i]) return false;
    return true;
  }
}

let lastDelta: LastDelta | undefined;

/** A larger delta is not kept as `lastDelta`, which would keep it from the garbage collector. */
const MAX_KEPT_BYTES = 256 * 1024;

/** Like `readDelta`, for a command that may add to the changes. It costs nothing for the delta that was made last. */
export function resumeDelta(value: Uint8Array, end: number): EarlierChanges {
  const last = lastDelta;
  if (last === undefined || !last.ends(value)) return readDelta(value, end);
  // The command modifies the changes in place, so nobody else may get them.
  lastDelta = undefined;
  return last.isIntact ? last : readDelta(value, end);
}

/**
 * The state after the staged changes in `elements`: a delta against the base of `before`, or whole if the collection
 * has become small. Requires: `elements` were made from `before`. Throws `Miss`.
 */
export function deltaState(
  before: Uint8Array,
  elements: Elements,
  parts: Omit<RowState, 'value' | 'cells'>,
): Uint8Array {
  const { cells, value } = decodeRowState(before);
  if (cells === undefined) throw new DamagedError('a row state refers to cells but has no base version');
  const { count, end } = readCollectionHead(value);
  const { staged, base } = elements;
  const resumed = elements.earlier instanceof LastDelta ? elements.earlier : undefined;
  const known = resumed?.sizes ?? readDelta(value, end).staged.map(({ sizeBefore }) => sizeBefore);
  const sizes = staged.map((change, i) => (change.stored ? (known[i] ?? sizeIn(base, change)) : 0));
  const dropped = droppedWithBytes(elements);
  const size = sizeAfter(elements, sizes, dropped, cells.sizeBefore);
  const head = packCollection(elements.count, elements.meta, []);
  if (head.length + size <= MIN_CELLS_BYTES) {
    const packed = elements.packed();
    return encodeRowState({ value: packed, ...parts });
  }
  const kept = resumed?.isIntact === true ? resumed : undefined;
  const first = kept?.staged.length ?? 0;
  let length = head.length + 8 + (kept?.encoded.length ?? 0);
  for (const { lower, upper } of dropped) length += RANGE_OVERHEAD + lower.length + upper.length;
  for (let i = first; i < staged.length; i++) length += encodedLength(staged[i] as StagedElement);
  const { type, expiresAtMs, modified, lock } = parts;
  const state = newRowState({ type, expiresAtMs, modified, lock, cells: { ...cells, size } }, length);
  let at = state.length - length;
  state.set(head, at);
  at += head.length;
  writeU32(state, at, countBefore(value, count, end));
  const start = writeRanges(state, at + 4, dropped);
  if (kept !== undefined) state.set(kept.encoded, start);
  at = start + (kept?.encoded.length ?? 0);
  for (let i = first; i < staged.length; i++)
    at = writeChange(state, at, staged[i] as StagedElement, sizes[i] as number);
  if (state.length > MAX_KEPT_BYTES) return state;
  elements.detach(first);
  lastDelta = new LastDelta(elements, dropped, sizes, state.subarray(start));
  return state;
}

function isChange({ value, stored }: StagedElement): boolean {
  return value !== undefined || stored;
}

function encodedLength(change: StagedElement): number {
  return isChange(change) ? CHANGE_OVERHEAD + change.key.length + (change.value?.length ?? 0) : 0;
}

/** Writes the number of ranges and the ranges. Like the next two functions, it returns where it has ended. */
function writeRanges(state: Uint8Array, start: number, dropped: readonly DeltaRange[]): number {
  writeU32(state, start, dropped.length);
  let at = start + 4;
  for (const { tag, lower, upper, bytes } of dropped) {
    state[at] = tag;
    writeU32(state, at + 1, bytes);
    at = writeBlock(state, writeBlock(state, at + 5, lower), upper);
  }
  return at;
}

function writeChange(state: Uint8Array, at: number, change: StagedElement, sizeBefore: number): number {
  if (!isChange(change)) return at;
  state[at] = change.tag;
  state[at + 1] = (change.value === undefined ? 0 : HAS_VALUE) | (change.stored ? STORED : 0);
  writeU32(state, at + 2, sizeBefore);
  return writeBlock(state, writeBlock(state, at + 6, change.key), change.value ?? EMPTY);
}

function writeBlock(state: Uint8Array, at: number, bytes: Uint8Array): number {
  writeU32(state, at, bytes.length);
  copyInto(state, at + 4, bytes);
  return at + 4 + bytes.length;
}

/** Packed size of the element in the base. Throws `Miss`. */
function sizeIn(base: ElementBase, { tag, key }: StagedElement): number {
  const value = base.find(tag, key);
  return value === undefined ? 0 : elementLength(key, value);
}

/** Returns the packed size of the elements after their staged changes, given that of their base. Throws `Miss`. */
export function sizeAfterChanges(elements: Elements, sizeBefore: number): number {
  const sizes = elements.staged.map((change) => (change.stored ? sizeIn(elements.base, change) : 0));
  return sizeAfter(elements, sizes, droppedWithBytes(elements), sizeBefore);
}

function droppedWithBytes({ base, dropped }: Elements): DeltaRange[] {
  return dropped.map((range, i) => withBytes(base, range, dropped.slice(0, i)));
}

function withBytes(base: ElementBase, range: DroppedRange, before: readonly DroppedRange[]): DeltaRange {
  const { bytes } = range;
  if (bytes !== undefined) return { ...range, bytes };
  // Ranges are dropped only in collections in cells.
  assert(base instanceof CellElements, 'only a collection stored in cells can drop a range');
  return { ...range, bytes: base.bytesIn(range, before) };
}

function sizeAfter(
  elements: Elements,
  sizes: readonly number[],
  dropped: readonly DeltaRange[],
  sizeBefore: number,
): number {
  let size = sizeBefore;
  for (const { bytes } of dropped) size -= bytes;
  const { staged } = elements;
  for (let i = 0; i < staged.length; i++) {
    const { tag, key, value } = staged[i] as StagedElement;
    if (value !== undefined) size += elementLength(key, value);
    // An element in a dropped range was subtracted with the range.
    if (!elements.isDropped(tag, key)) size -= sizes[i] as number;
  }
  return Math.max(0, size);
}

/** Size of the whole state; for a delta that is longer than that, its own size. */
export function wholeLength(state: Uint8Array): number {
  const { length } = state;
  if (!isDelta(state)) return length;
  const { cells, value } = decodeRowState(state);
  const { end } = readCollectionHead(value);
  return Math.max(length, length - value.length - CELLS_BYTES + end + (cells?.size ?? 0));
}

/** Whether the state is small enough to be sent to another node. */
export function isSendable(state: Uint8Array | undefined): boolean {
  return state === undefined || state.length <= MAX_STATE_BYTES;
}
