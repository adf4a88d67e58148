/**
 * Cursors: a walk over the live keys of a range.
 *
 * A cursor divides its range into legs. In a sparse range (sparse-range.ts) it looks up the listed keys, and never meets
 * the tombstones between them. Elsewhere it merges the memtables and tables, and reports the runs of tombstones that it
 * passes (survey.ts). So only the first cursor that comes to a tombstone pays for it.
 *
 * Invariant: the cursor has shown every live key between its last seek and `#position`, and none beyond it, except for
 * those of the present leg.
 */

import { tickEnd } from '../../env/env.ts';
import { assert } from '../../util/assert.ts';
import { type Bytes, EMPTY, equalBytes, pooledCopy, Viewer } from '../../util/bytes.ts';
import { isStorageError } from '../engine-error.ts';
import type { ArenaPlace } from '../log/arena.ts';
import { type Cursor, type CursorOptions, Found, lookup, type Lookup } from '../store.ts';
import type { CursorState } from './cursor-state.ts';
import type { MergedKeys } from './merged-keys.ts';
import { positionAfter, positionBefore, precedes } from './position.ts';
import type { SparseRange } from './sparse-range.ts';
import { type SparseRanges, TOMBSTONES_PER_KEY } from './sparse-ranges.ts';
import { Survey } from './survey.ts';
import { Reference } from '../blob/reference.ts';
import { kind } from '../log/record.ts';

const leg = { NONE: 0, MERGE: 1, SPARSE: 2, ENDED: 3 } as const;
type Leg = (typeof leg)[keyof typeof leg];

export interface Sparse {
  readonly ranges: SparseRanges;
  /** Where the log ended when the cursor was opened. Without it the cursor uses sparse ranges, but reports none. */
  readonly opened: ArenaPlace | undefined;
}

const keys = new Viewer();
const values = new Viewer();
const reference = new Reference();

export class StoreCursor implements Cursor {
  isResting = false;
  readonly #state: CursorState;
  readonly #sparse: Sparse | undefined;
  readonly #lower: Bytes | undefined;
  readonly #upper: Bytes | undefined;
  readonly #reverse: boolean;
  readonly #mostPassed: number;
  readonly #headersOnly: boolean;
  readonly #isBulk: boolean;
  readonly #passes: CursorOptions['passes'];
  #leg: Leg = leg.NONE;
  /** Where the present or next leg begins (position.ts). Undefined: at the end of all keys. */
  #position: Bytes | undefined;
  /** Where the present leg ends, and whether the walk ends there too. */
  #stop: Bytes | undefined;
  #isLastLeg = false;
  #merged: MergedKeys | undefined;
  #survey: Survey | undefined;
  /** The sparse range of the present leg, or the one in front of the present merge. */
  #range: SparseRange | undefined;
  /** In a sparse range: its `changes` when the leg began, and the indexes of the next key and of the end of the leg. */
  #changes = 0;
  #index = 0;
  #endIndex = 0;
  /** The value at the cursor. */
  readonly #found = new Found();
  /** In a sparse range: the last key shown, and the key whose lookup has missed. */
  #listedKey: Bytes | undefined;
  #missedKey: Bytes | undefined;
  /** Key of the last seek, if it missed. */
  #missedSeek: Uint8Array | undefined;
  #isOnKey = false;
  /** Whether the merge is at a key whose value has not been loaded from its blob file yet. */
  #owesValue = false;
  #closed = false;

  constructor(state: CursorState, options: CursorOptions, sparse?: Sparse) {
    this.#state = state;
    this.#sparse = sparse;
    this.#lower = options.lower;
    this.#upper = options.upper;
    this.#reverse = options.reverse === true;
    this.#mostPassed = options.mostPassed ?? Infinity;
    this.#headersOnly = options.headersOnly === true;
    this.#isBulk = options.isBulk === true;
    this.#passes = options.passes;
    this.#position = this.#reverse ? options.upper : options.lower;
  }

  get key(): Bytes {
    return this.keyFrom(0);
  }

  get value(): Bytes {
    return this.valueFrom(0);
  }

  keyFrom(start: number): Bytes {
    if (!this.#isOnKey) return EMPTY;
    if (this.#leg === leg.SPARSE) {
      const key = this.#listedKey as Bytes;
      return start === 0 ? key : key.subarray(start);
    }
    const { keyBytes, keyStart, keyEnd } = (this.#merged as MergedKeys).current;
    return keys.view(keyBytes, Math.min(keyStart + start, keyEnd), keyEnd);
  }

  valueFrom(start: number): Bytes {
    if (!this.#isOnKey) return EMPTY;
    const found = this.#found;
    return values.view(found.bytes, Math.min(found.start + start, found.end), found.end);
  }

  get valueLength(): number {
    const { start, end, omitted } = this.#found;
    return this.#isOnKey ? end - start + omitted : 0;
  }

  next(): Lookup {
    assert(!this.#closed, 'the cursor must be open');
    this.#missedSeek = undefined;
    return this.#find();
  }

  seek(key: Uint8Array): Lookup {
    assert(!this.#closed, 'the cursor must be open');
    // After a miss the sources that are in position stay there; otherwise everything would have to be in memory at
    // once.
    if (this.#missedSeek === undefined || !equalBytes(this.#missedSeek, key)) {
      const reverse = this.#reverse;
      const position = positionBefore(pooledCopy(key), reverse);
      const first = reverse ? this.#upper : this.#lower;
      this.#endLeg(first !== undefined && precedes(position, first, reverse) ? first : position);
      this.#merged?.rewind();
      this.#range = undefined;
    }
    const found = this.#find();
    this.#missedSeek = found === lookup.MISS ? key.slice() : undefined;
    return found;
  }

  async load(): Promise<void> {
    if (this.isResting) await tickEnd(this.#state.timers);
    else if (this.#leg === leg.MERGE) await this.#merged?.load();
    else if (this.#missedKey !== undefined) await this.#state.fetch(this.#missedKey, this.#headersOnly);
  }

  close(): void {
    if (this.#closed) return;
    this.#closed = true;
    try {
      if (this.#isOnKey && this.#leg === leg.MERGE) this.#readAhead();
      this.#finishSurvey();
    } finally {
      this.#isOnKey = false;
      this.#leg = leg.ENDED;
      this.#missedKey = undefined;
      this.#merged?.close();
      this.#state.release();
    }
  }

  #find(): Lookup {
    this.isResting = false;
    this.#isOnKey = false;
    if (this.#leg === leg.SPARSE && this.#changes !== (this.#range as SparseRange).changes) {
      const shown = this.#listedKey;
      this.#endLeg(shown === undefined ? this.#position : positionAfter(shown, this.#reverse));
    }
    for (;;) {
      if (this.#leg === leg.NONE) this.#beginLeg();
      if (this.#leg === leg.ENDED) return lookup.ABSENT;
      const found = this.#leg === leg.SPARSE ? this.#nextListed() : this.#nextWithValue();
      this.#isOnKey = found === lookup.FOUND;
      if (found !== lookup.ABSENT) return found;
      this.#survey?.finish(this.#stop);
      this.#endLeg(this.#stop);
      if (this.#isLastLeg) this.#leg = leg.ENDED;
    }
  }

  #endLeg(next: Bytes | undefined): void {
    this.#finishSurvey();
    if (this.#leg === leg.MERGE) this.#range = undefined;
    this.#leg = leg.NONE;
    this.#owesValue = false;
    this.#position = next;
    this.#listedKey = undefined;
    this.#missedKey = undefined;
  }

  #finishSurvey(): void {
    if (this.#survey?.isOpen === true)
      this.#survey.finish(this.#isOnKey ? positionAfter(pooledCopy(this.key), this.#reverse) : undefined);
    this.#survey = undefined;
  }

  /** Begins the leg that leads through the sparse range at the position, or up to the next one, or to the end. */
  #beginLeg(): void {
    const reverse = this.#reverse;
    const position = this.#position;
    const sparse = this.#sparse;
    const last = reverse ? this.#lower : this.#upper;
    const range = sparse?.ranges.next(position, reverse);
    let isInside = false;
    let stop: Bytes | undefined;
    if (range !== undefined) {
      const near = reverse ? range.upper : range.lower;
      isInside = position !== undefined && !precedes(position, near, reverse);
      stop = !isInside ? near : reverse ? range.lower : range.upper;
    }
    this.#isLastLeg = stop === undefined || (last !== undefined && !precedes(stop, last, reverse));
    this.#stop = this.#isLastLeg ? last : stop;
    if (isInside && range !== undefined && range.since <= this.#state.limit) {
      this.#enter(range, position as Bytes, this.#stop as Bytes);
      return;
    }
    this.#leg = leg.MERGE;
    this.#merged ??= this.#state.merge(this.#lower, this.#upper, reverse);
    this.#merged.walk(position, this.#stop);
    if (!isInside && sparse?.opened !== undefined) {
      this.#survey = new Survey(sparse.ranges, sparse.opened, reverse, position);
    }
  }

  #enter(range: SparseRange, position: Bytes, stop: Bytes): void {
    this.#sparse?.ranges.use(range);
    this.#leg = leg.SPARSE;
    this.#range = range;
    this.#changes = range.changes;
    const back = Number(this.#reverse);
    this.#index = range.indexAt(position) - back;
    this.#endIndex = range.indexAt(stop) - back;
  }

  #nextListed(): Lookup {
    const range = this.#range as SparseRange;
    const { ranges } = this.#sparse as Sparse;
    const found = this.#found;
    const step = this.#reverse ? -1 : 1;
    for (; (this.#endIndex - this.#index) * step > 0; this.#index += step) {
      if (!range.mayBeLive(this.#index, this.#state.limit)) continue;
      const key = range.keyAt(this.#index);
      if (this.#missedKey === undefined && this.#passes?.(key) === true) continue;
      const said = this.#state.get(key, found, this.#headersOnly);
      this.#missedKey = said === lookup.MISS ? key : undefined;
      if (said === lookup.MISS) return said;
      if (said === lookup.FOUND) {
        this.#listedKey = key;
        this.#index += step;
        return said;
      }
      ranges.passedCount++;
    }
    return lookup.ABSENT;
  }

  #nextWithValue(): Lookup {
    const said = this.#owesValue ? lookup.FOUND : this.#nextMerged(this.#mostPassed);
    if (said !== lookup.FOUND) return said;
    const { current } = this.#merged as MergedKeys;
    const found = this.#found;
    found.bytes = current.valueBytes;
    found.start = current.valueStart;
    found.end = current.valueEnd;
    found.omitted = 0;
    if (current.kind !== kind.REFERENCE) return said;
    if (this.#headersOnly) {
      reference.read(found.bytes, found.start).narrowToHeader(found);
      return said;
    }
    this.#owesValue = true;
    const value = current.resolve?.(this.#isBulk);
    if (value === undefined) return lookup.MISS;
    this.#owesValue = false;
    found.bytes = value;
    found.start = 0;
    found.end = value.length;
    return said;
  }

  #nextMerged(mostPassed: number): Lookup {
    const merged = this.#merged as MergedKeys;
    const ranges = this.#sparse?.ranges;
    for (let passed = 0; passed <= mostPassed; passed++) {
      const said = merged.step();
      if (said !== lookup.FOUND) return said;
      const { current } = merged;
      const { isLive } = merged;
      if (isLive && ranges?.isCallersTombstone(current) !== true) {
        this.#survey?.found(current);
        return said;
      }
      this.#survey?.passed(current, merged.records);
      if (ranges !== undefined) ranges.passedCount++;
      // The caller decides how far to walk over tombstones of its own.
      if (isLive) return said;
    }
    this.isResting = true;
    return lookup.MISS;
  }

  /**
   * Surveys a few more keys if the cursor is closed just after a sparse range. A queue that is consumed at its head would
   * otherwise need a merge for every element.
   */
  #readAhead(): void {
    const range = this.#range;
    const survey = this.#survey;
    if (range === undefined || survey === undefined) return;
    const { aheadKeys } = (this.#sparse as Sparse).ranges.limits;
    const most = Math.min(aheadKeys, range.tombstones / TOMBSTONES_PER_KEY - range.liveCount);
    try {
      for (let steps = survey.keyCount; survey.isOpen && this.#isOnKey && steps + 1 <= most; steps++) {
        this.#isOnKey = false;
        const said = this.#nextMerged(aheadKeys);
        this.#isOnKey = said === lookup.FOUND;
        if (said === lookup.ABSENT) survey.finish(this.#stop);
      }
    } catch (error) {
      // The reader that needs the unreadable block gets the error.
      if (!isStorageError(error)) throw error;
    }
  }
}
