/**
 * The sparse ranges of a store (sparse-range.ts). Cursors find them, and every write keeps them up to date. They
 * describe the content of the store and not its files, so flushes and compactions do not affect them. They exist only in
 * memory, and any of them may be dropped at any time.
 *
 * Invariants: the ranges ascend and do not overlap. `#spanned` counts, for each prefix, the ranges that may have keys
 * with it. `bytes` is the sum of their sizes.
 */

import { type Bytes, compareBytes, compareRanges, equalBytes } from '../../util/bytes.ts';
import type { Arena, ArenaPlace } from '../log/arena.ts';
import {
  KEY_LENGTH_MASK,
  kind,
  KIND_SHIFT,
  RECORD_HEADER_BYTES,
  recordBytes,
  type StoredRecord,
} from '../log/record.ts';
import type { WriteBatch } from '../log/write-batch.ts';
import { PREFIXES, prefixOf } from '../memtable/memtable.ts';
import type { TombstoneRule } from '../store.ts';
import { SparseRange } from './sparse-range.ts';

export interface SparseLimits {
  /** A range with fewer tombstones is not worth keeping. */
  readonly minTombstones: number;
  /** Live keys of one range. With more it is split, or dropped if it is no longer sparse. */
  readonly maxKeys: number;
  /** Live keys after the last tombstone that a range may take in. */
  readonly aheadKeys: number;
  /** Memory of all ranges together. Beyond it the least recently used ones are dropped. */
  readonly maxBytes: number;
}

export const defaultSparseLimits: SparseLimits = { minTombstones: 16, maxKeys: 512, aheadKeys: 32, maxBytes: 32 << 20 };

/** A range is sparse with this many tombstones for each live key, since a lookup costs more than a step of a merge. */
export const TOMBSTONES_PER_KEY = 2;

/** A late finding is brought up to date if that takes at most this many records for each tombstone that it has. */
const REPLAYED_PER_TOMBSTONE = 64;

/** What a cursor has seen of [lower, upper): these live keys, ascending, and so many tombstones. */
export interface Finding {
  readonly lower: Bytes;
  readonly upper: Bytes;
  readonly keys: readonly Bytes[];
  readonly tombstones: number;
}

/** Records in the format of log/record.ts: a batch or an arena. */
interface Records {
  readonly bytes: Uint8Array;
  readonly words: Uint32Array;
}

export interface SparseRangesOptions {
  readonly limits: SparseLimits;
  /** The arena of the active memtable. */
  readonly arena: () => Arena;
  /** Whether any snapshot or cursor is open. */
  readonly hasReaders: () => boolean;
  /** Puts for which this holds count as deletions. */
  readonly isTombstone?: TombstoneRule | undefined;
}

export class SparseRanges {
  readonly limits: SparseLimits;
  bytes = 0;
  /** The number of dead keys that cursors have stepped over or looked up. */
  passedCount = 0;
  readonly #options: SparseRangesOptions;
  #ranges: SparseRange[] = [];
  readonly #spanned = new Uint32Array(PREFIXES);
  #uses = 0;
  /** Findings of cursors that were opened at or before this sequence are void. */
  #clearedAt = -1;

  constructor(options: SparseRangesOptions) {
    this.#options = options;
    this.limits = options.limits;
  }

  get count(): number {
    return this.#ranges.length;
  }

  /** The first range that ends above `position`; with `reverse`, the last one that begins below it. */
  next(position: Bytes | undefined, reverse: boolean): SparseRange | undefined {
    const ranges = this.#ranges;
    if (position === undefined) return reverse ? ranges.at(-1) : ranges[0];
    const index = this.#firstAbove(position, 0, position.length);
    const range = ranges[index];
    if (!reverse || (range !== undefined && compareBytes(range.lower, position) < 0)) return range;
    return index === 0 ? undefined : ranges[index - 1];
  }

  /** Whether this put counts as a deletion. */
  isCallersTombstone(put: StoredRecord): boolean {
    if (put.kind === kind.REFERENCE) return false;
    return this.#options.isTombstone?.(put.keyBytes, put.keyStart, put.keyEnd, put.valueBytes, put.valueStart) === true;
  }

  use(range: SparseRange): void {
    range.usedAt = ++this.#uses;
  }

  /** Applies a batch that has just been written, and is visible from `sequence` on. */
  wrote(batch: WriteBatch, sequence: number): void {
    const { bytes, words, byteLength } = batch;
    for (let at = 0; at < byteLength; at = recordEnd(words, at)) {
      const first = words[at >> 2] as number;
      const keyStart = at + RECORD_HEADER_BYTES;
      const keyLength = first & KEY_LENGTH_MASK;
      const isRange = first >>> KIND_SHIFT === kind.DELETE_RANGE;
      if (!isRange && this.#spanned[prefixOf(bytes, keyStart, keyLength)] === 0) continue;
      const from = this.#firstAbove(bytes, keyStart, keyStart + keyLength);
      let to = from;
      while (to < this.#ranges.length && this.#applyTo(this.#ranges[to] as SparseRange, batch, at, sequence)) {
        to++;
        if (!isRange) break;
      }
      while (to > from) this.#tidy(--to);
    }
    if (this.bytes > this.limits.maxBytes) this.#dropOldest();
  }

  /**
   * Keeps what a cursor has found, if it is sparse, alone or together with a range next to it. The cursor was opened
   * when the log ended at `opened`. Returns false if the finding is not kept.
   */
  add(finding: Finding, opened: ArenaPlace): boolean {
    const { lower, upper, keys, tombstones } = finding;
    const ranges = this.#ranges;
    const index = this.#firstAbove(lower, 0, lower.length);
    const below = index === 0 ? undefined : ranges[index - 1];
    const above = ranges[index];
    if (compareBytes(lower, upper) >= 0 || (above !== undefined && compareBytes(above.lower, upper) < 0)) return false;
    const isWorthKeeping =
      (tombstones >= this.limits.minTombstones && tombstones >= TOMBSTONES_PER_KEY * keys.length) ||
      (below !== undefined && equalBytes(below.upper, lower) && this.#takesIn(below, keys.length, tombstones)) ||
      (above !== undefined && equalBytes(above.lower, upper) && this.#takesIn(above, keys.length, tombstones));
    if (!isWorthKeeping || !this.#mayCatchUp(opened, tombstones)) return false;

    const range = new SparseRange({ lower, upper, since: opened.sequence, tombstones });
    for (const key of keys) range.append(key);
    this.bytes += range.bytes;
    this.#catchUp(range, opened);
    this.use(range);
    this.#span(range, 1);
    ranges.splice(index, 0, range);
    this.#join(index);
    this.#tidy(index > 0 && this.#join(index - 1) ? index - 1 : index);
    if (this.bytes > this.limits.maxBytes) this.#dropOldest();
    return true;
  }

  /** Drops the ranges that overlap `changed`, or all, because the content of the store has changed without a write. */
  clear(changed?: Pick<Finding, 'lower' | 'upper'>): void {
    this.#clearedAt = this.#options.arena().lastSequence;
    this.#keepOnly(
      ({ lower, upper }) =>
        changed !== undefined && (compareBytes(upper, changed.lower) <= 0 || compareBytes(changed.upper, lower) <= 0),
    );
  }

  /** Whether a range is still sparse, and not too large, with these further keys and tombstones. */
  #takesIn(range: SparseRange, keys: number, tombstones: number): boolean {
    const count = range.liveCount + keys;
    return count <= this.limits.maxKeys && range.tombstones + tombstones >= TOMBSTONES_PER_KEY * count;
  }

  #mayCatchUp(opened: ArenaPlace, tombstones: number): boolean {
    const arena = this.#options.arena();
    const written = arena.lastSequence - opened.sequence;
    if (opened.sequence <= this.#clearedAt) return false;
    return written === 0 || (arena === opened.arena && written <= REPLAYED_PER_TOMBSTONE * tombstones);
  }

  /** Applies to a new range what has been written since its cursor was opened. */
  #catchUp(range: SparseRange, opened: ArenaPlace): void {
    const arena = this.#options.arena();
    if (arena.lastSequence === opened.sequence) return;
    const { bytes, words } = arena;
    for (const [start, end] of arena.recordsAfter(opened)) {
      for (let at = start; at < end; at = recordEnd(words, at)) {
        const keyStart = at + RECORD_HEADER_BYTES;
        const keyEnd = keyStart + ((words[at >> 2] as number) & KEY_LENGTH_MASK);
        if (compareRanges(bytes, keyStart, keyEnd, range.upper, 0, range.upper.length) >= 0) continue;
        this.#applyTo(range, arena, at, arena.lastSequence);
      }
    }
  }

  /** Applies the record at `at`. Returns false if it lies below the range. Requires: its key is below `upper`. */
  #applyTo(range: SparseRange, { bytes, words }: Records, at: number, sequence: number): boolean {
    const first = words[at >> 2] as number;
    const keyStart = at + RECORD_HEADER_BYTES;
    const keyEnd = keyStart + (first & KEY_LENGTH_MASK);
    const valueEnd = keyEnd + (words[(at >> 2) + 1] as number);
    const { lower } = range;
    if (first >>> KIND_SHIFT === kind.DELETE_RANGE) {
      if (compareRanges(bytes, keyEnd, valueEnd, lower, 0, lower.length) <= 0) return false;
      const end = range.indexOf(bytes, keyEnd, valueEnd);
      for (let i = range.indexOf(bytes, keyStart, keyEnd); i < end; i++) range.deleteAt(i, sequence);
      return true;
    }
    if (compareRanges(bytes, keyStart, keyEnd, lower, 0, lower.length) < 0) return false;
    if (
      first >>> KIND_SHIFT === kind.DELETE ||
      this.#options.isTombstone?.(bytes, keyStart, keyEnd, bytes, keyEnd) === true
    ) {
      range.delete(bytes, keyStart, keyEnd, sequence);
      return true;
    }
    this.bytes -= range.bytes;
    range.put(bytes, keyStart, keyEnd);
    this.bytes += range.bytes;
    return true;
  }

  /** Keeps the range at `index` within its limits after a change. */
  #tidy(index: number): void {
    const range = this.#ranges[index] as SparseRange;
    const { aheadKeys, maxKeys } = this.limits;
    // While a snapshot may need the deleted keys, more of them stay listed.
    const mostDeleted = this.#options.hasReaders() ? 2 * maxKeys : Math.max(aheadKeys, range.liveCount >> 1);
    if (range.deletedCount <= mostDeleted && range.liveCount <= maxKeys) return;
    this.#uncount(range);
    range.purge();
    if (range.count <= maxKeys) this.#count(range);
    else if (range.tombstones < TOMBSTONES_PER_KEY * range.count) this.#ranges.splice(index, 1);
    else {
      const above = range.split();
      this.#ranges.splice(index + 1, 0, above);
      this.#count(range);
      this.#count(above);
    }
  }

  /** Joins the ranges at `index` and `index + 1` if they are adjacent and fit into one. */
  #join(index: number): boolean {
    const below = this.#ranges[index] as SparseRange;
    const above = this.#ranges[index + 1];
    if (above === undefined || !equalBytes(below.upper, above.lower)) return false;
    if (below.liveCount + above.liveCount > this.limits.maxKeys) return false;
    this.#uncount(below);
    this.#uncount(above);
    const kept = below.count >= above.count ? below : above;
    if (kept === below) below.absorb(above, 'above');
    else above.absorb(below, 'below');
    this.use(kept);
    this.#ranges.splice(index, 2, kept);
    this.#count(kept);
    return true;
  }

  /** Drops the least recently used ranges, until a quarter of the memory is free. */
  #dropOldest(): void {
    const kept = new Set<SparseRange>();
    let room = (this.limits.maxBytes * 3) / 4;
    for (const range of this.#ranges.toSorted((a, b) => b.usedAt - a.usedAt)) {
      if (range.bytes > room) continue;
      room -= range.bytes;
      kept.add(range);
    }
    this.#keepOnly((range) => kept.has(range));
  }

  #keepOnly(isKept: (range: SparseRange) => boolean): void {
    for (const range of this.#ranges) if (!isKept(range)) this.#uncount(range);
    this.#ranges = this.#ranges.filter(isKept);
  }

  #count(range: SparseRange): void {
    this.bytes += range.bytes;
    this.#span(range, 1);
  }

  /** Takes a range out of the totals before it is changed or dropped, and makes its cursors find their place again. */
  #uncount(range: SparseRange): void {
    this.bytes -= range.bytes;
    this.#span(range, -1);
    range.changes++;
  }

  #span({ lower, upper }: SparseRange, by: 1 | -1): void {
    const last = prefixOf(upper, 0, upper.length);
    for (let prefix = prefixOf(lower, 0, lower.length); prefix <= last; prefix++) {
      this.#spanned[prefix] = (this.#spanned[prefix] as number) + by;
    }
  }

  /** Index of the first range that ends above the key bytes[start, end). */
  #firstAbove(bytes: Bytes, start: number, end: number): number {
    const ranges = this.#ranges;
    let low = 0;
    let high = ranges.length;
    while (low < high) {
      const middle = (low + high) >> 1;
      const { upper } = ranges[middle] as SparseRange;
      if (compareRanges(upper, 0, upper.length, bytes, start, end) <= 0) low = middle + 1;
      else high = middle;
    }
    return low;
  }
}

function recordEnd(words: Uint32Array, at: number): number {
  return at + recordBytes((words[at >> 2] as number) & KEY_LENGTH_MASK, words[(at >> 2) + 1] as number);
}
