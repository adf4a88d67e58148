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
import { DamagedError } from '../../cluster/byte-cursor.ts';
import { readU32, writeU32 } from '../../cluster/big-endian.ts';
import { CellElements } from '../cells/element-cells.ts';
import { elementLength, packCollection, readCollectionHead } from '../cells/element-pack.ts';
import type { DroppedRange, EarlierChanges, Elements, StagedElement } from '../cells/elements.ts';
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

/** Returns the number of elements in the base of a delta whose changes begin at value[end]. */
export function countBefore(value: Uint8Array, count: number, end: number): number {
  return end === value.length ? count : readU32(value, end);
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
  const baseCount = countBefore(value, count, end);
  const earlier = readDelta(value, end).staged;
  const { staged, base } = elements;
  const sizes = staged.map((change, i) => sizeIn(base, change, earlier[i]));
  const dropped = elements.dropped.map((range, i) => withBytes(base, range, elements.dropped.slice(0, i)));
  const size = sizeAfter(elements, sizes, dropped, cells.sizeBefore);
  const head = packCollection(elements.count, elements.meta, []);
  if (head.length + size <= MIN_CELLS_BYTES) {
    const packed = elements.packed();
    return encodeRowState({ value: packed, ...parts });
  }
  let length = head.length + 8;
  for (const { lower, upper } of dropped) length += RANGE_OVERHEAD + lower.length + upper.length;
  for (const change of staged)
    if (isChange(change)) length += CHANGE_OVERHEAD + change.key.length + (change.value?.length ?? 0);
  const { type, expiresAtMs, modified, lock } = parts;
  const state = newRowState({ type, expiresAtMs, modified, lock, cells: { ...cells, size } }, length);
  let at = state.length - length;
  const block = (bytes: Uint8Array | undefined): void => {
    writeU32(state, at, bytes?.length ?? 0);
    if (bytes !== undefined) state.set(bytes, at + 4);
    at += 4 + (bytes?.length ?? 0);
  };
  state.set(head, at);
  at += head.length;
  writeU32(state, at, baseCount);
  writeU32(state, at + 4, dropped.length);
  at += 8;
  for (const { tag, lower, upper, bytes } of dropped) {
    state[at] = tag;
    writeU32(state, at + 1, bytes);
    at += 5;
    block(lower);
    block(upper);
  }
  for (const [i, change] of staged.entries()) {
    if (!isChange(change)) continue;
    state[at] = change.tag;
    state[at + 1] = (change.value === undefined ? 0 : HAS_VALUE) | (change.stored ? STORED : 0);
    writeU32(state, at + 2, sizes[i] as number);
    at += 6;
    block(change.key);
    block(change.value);
  }
  return state;
}

function isChange({ value, stored }: StagedElement): boolean {
  return value !== undefined || stored;
}

/** Packed size of the element in the base. Throws `Miss`. */
function sizeIn(base: ElementBase, { tag, key, stored }: StagedElement, earlier: DeltaChange | undefined): number {
  if (!stored) return 0;
  if (earlier !== undefined) return earlier.sizeBefore;
  const value = base.find(tag, key);
  return value === undefined ? 0 : elementLength(key, value);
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
  for (const [i, { tag, key, value }] of elements.staged.entries()) {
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
