/**
 * Reads a version of the store: look-ups through the levels, and walks over all of them.
 *
 * Invariant: `#levels` mirrors `version.levels`. The first table that has a record or a range tombstone for a key
 * decides, since newer tables come first (version.ts).
 */

import { must } from '../../util/assert.ts';
import { compareBytes, compareRanges } from '../../util/bytes.ts';
import { BlockHit } from '../table/block-reader.ts';
import { hashKey } from '../table/bloom-filter.ts';
import { MergeIterator, NO_RECORDS, type MergeInput } from '../cursor/merge-iterator.ts';
import { RangeTombstones } from '../table/range-tombstones.ts';
import type { Source } from '../cursor/source.ts';
import { tableDamage, type TableMeta } from '../table/format.ts';
import { tableAnswer, type Table } from '../table/reader.ts';
import { Found, lookup, type Lookup } from '../store.ts';
import type { Extent, TableCache } from '../table/cache.ts';
import { TableSource } from '../table/source.ts';
import { Level } from './level.ts';
import { LAST_LEVEL, type Version } from './version.ts';
import type { PendingTable } from '../ingest/pending-tables.ts';
import { Reference } from '../blob/reference.ts';
import { kind } from '../log/record.ts';

/** Tables that do not overlap. */
interface Run {
  readonly tables: Level;
  /** Set if there is just one. */
  readonly only: Table | undefined;
}

export interface WalkOptions {
  readonly sequence: number;
  readonly reverse: boolean;
  /** The walk will stay within [lower, upper); tables outside are skipped. */
  readonly lower: Uint8Array | undefined;
  readonly upper: Uint8Array | undefined;
  /** Whether dead keys are shown too, as deletions. */
  readonly showsDead?: boolean;
}

/** A part of a table, and the look-up that has missed it. */
interface Missed {
  readonly table: Table;
  readonly part: number;
  readonly extent: Extent;
  readonly hash: number;
  readonly sequence: number;
}

const hit = new BlockHit();
const reference = new Reference();

export class VersionReader {
  readonly version: Version;
  /** Number of users of this reader; maintained by `VersionSet`. */
  references = 0;
  readonly #cache: TableCache;
  readonly #pending: readonly PendingTable[];
  /** Each table of level 0 as a level of its own, then the deeper levels that have tables. */
  readonly #levels: readonly Run[];
  /** What the last `get` has missed, until a `fetch` takes it. */
  #missed: Missed | undefined;
  readonly #blobFile = (number: number): Table => {
    const meta = this.#cache.known(number)?.meta ?? this.version.blobFile(number);
    if (meta === undefined) throw tableDamage(number, 0, 'the blob file is not in the manifest');
    return this.#cache.table(meta);
  };

  constructor(version: Version, cache: TableCache, pending: readonly PendingTable[] = []) {
    this.#pending = pending.filter(({ table }) => version.find(table.number) !== undefined);
    this.version = version;
    this.#cache = cache;
    this.#levels = [...version.level0.map((table) => Level.ofOne(table)), ...version.levels.slice(1)]
      .filter((tables) => tables.length > 0)
      .map((tables) => ({ tables, only: tables.length === 1 ? cache.table(tables.get(0) as TableMeta) : undefined }));
  }

  /**
   * Looks up key[0, keyLength) as of `sequence`. On FOUND fills `found` (with sequence 0: tables are durable). After
   * MISS: `fetch`. Throws `corruption` if a damaged table may have the key.
   */
  get(key: Uint8Array, keyLength: number, sequence: number, found: Found, headerOnly = false): Lookup {
    const hash = hashKey(key, 0, keyLength);
    const levels = this.#levels;
    for (let i = 0; i < levels.length; i++) {
      const { tables, only } = levels[i] as Run;
      // A level of one table mostly spans all keys: its filter says more than its bounds, and sooner.
      if (only?.denies(hash) === true) continue;
      const meta = tables.tableAbove(key, keyLength);
      if (meta === undefined) continue;
      const { lower, rangeTombstones } = meta;
      if (compareRanges(lower, 0, lower.length, key, 0, keyLength) > 0) continue;
      if (this.#pending.length > 0 && this.#isHidden(meta, sequence)) continue;
      const table = only ?? this.#cache.table(meta);
      let answer = table.get(key, keyLength, hash, sequence, hit);
      if (answer === tableAnswer.MISS) {
        const { missing } = table;
        if (!this.#cache.loadNow(table, missing)) {
          this.#missed = { table, part: missing, extent: 0, hash, sequence };
          return lookup.MISS;
        }
        if (missing >= 0) answer = table.find(missing, key, keyLength, sequence, hit);
        if (answer === tableAnswer.MISS) {
          i--;
          continue;
        }
      }
      const covered = rangeTombstones.count === 0 ? -1 : rangeTombstones.coveringSequence(key, 0, keyLength, sequence);
      if (answer === tableAnswer.ABSENT) {
        if (covered >= 0) return lookup.ABSENT;
        continue;
      }
      if (answer === tableAnswer.DELETED || covered > hit.sequence) return lookup.ABSENT;
      found.bytes = hit.block;
      found.start = hit.valueStart;
      found.end = hit.valueEnd;
      found.sequence = 0;
      found.omitted = 0;
      if (hit.kind !== kind.REFERENCE) return lookup.FOUND;
      reference.read(hit.block, hit.valueStart);
      if (!headerOnly) return this.#resolve(table, hash, sequence, found);
      reference.narrowToHeader(found);
      return lookup.FOUND;
    }
    return lookup.ABSENT;
  }

  #isHidden({ number }: TableMeta, sequence: number): boolean {
    return this.#pending.some(({ table, visibleFrom }) => table.number === number && sequence < visibleFrom);
  }

  /** Returns the version without the SSTables within these bounds that were not yet ingested at `sequence`. */
  visibleAt(sequence: number, lower?: Uint8Array, upper?: Uint8Array): Version {
    const removed: number[] = [];
    for (const { table, visibleFrom } of this.#pending) {
      if (visibleFrom <= sequence || (lower !== undefined && compareBytes(table.upper, lower) <= 0)) continue;
      if (upper === undefined || compareBytes(table.lower, upper) < 0) removed.push(table.number);
    }
    return removed.length === 0 ? this.version : this.version.with({ added: [], removed });
  }

  /** Follows `reference`, which a `get` has just found in `table`. */
  #resolve(table: Table, hash: number, sequence: number, found: Found): Lookup {
    const { offset, length } = reference;
    const file = this.#blobFile(reference.file);
    let value = file.block(offset)?.bytes;
    if (value === undefined) {
      this.#cache.checkValue(table, file, offset);
      const extent = [offset + length];
      if (this.#cache.loadNow(file, offset, extent)) value = file.block(offset)?.bytes;
      if (value === undefined) {
        this.#missed = { table: file, part: offset, extent, hash, sequence };
        return lookup.MISS;
      }
    }
    found.bytes = value;
    found.start = 0;
    found.end = value.length;
    return lookup.FOUND;
  }

  /**
   * Loads everything that a `get` of this key misses; the blocks stay until the second tick end from then. Parts
   * already loaded are held until the last is there; otherwise a small cache could evict one for the other forever.
   */
  async fetch(key: Uint8Array, sequence: number, headerOnly = false): Promise<void> {
    const found = new Found();
    const holds: (() => void)[] = [];
    try {
      // Usually the `get` that missed has just run, and need not be repeated to learn what to load first.
      const last = this.#missed;
      let isMissing =
        last?.sequence === sequence &&
        last.hash === hashKey(key, 0, key.length) &&
        last.table.peek(last.part) === undefined;
      for (; isMissing || this.get(key, key.length, sequence, found, headerOnly) === lookup.MISS; isMissing = false) {
        const { table, part, extent } = must(this.#missed, 'a look-up that misses must say what is missing');
        this.#missed = undefined;
        await this.#cache.load(table, part, extent);
        holds.push(this.#cache.hold(table, part));
        if (part >= 0) this.#cache.discountUse(table, part);
      }
    } finally {
      for (const letGo of holds) letGo();
    }
  }

  /** Sequence of the newest range tombstone up to `limit` that covers bytes[start, end); -1: none. */
  coveringSequence(bytes: Uint8Array, start: number, end: number, limit: number): number {
    let newest = -1;
    for (const { tables } of this.#levels) {
      const tombstones = tables.get(tables.firstAbove(bytes, start, end))?.rangeTombstones ?? RangeTombstones.NONE;
      newest = Math.max(newest, tombstones.coveringSequence(bytes, start, end, limit));
    }
    return newest;
  }

  /**
   * A walk over the live records of all tables; `NO_RECORDS` if no table has any within the bounds. Requires: the
   * reader is retained until the source is closed.
   */
  source(options: WalkOptions): Source {
    const { sequence, reverse, lower, upper, showsDead } = options;
    const inputs: MergeInput[] = [];
    let prefixHash: number | undefined;
    for (let { tables } of this.#levels) {
      if (tables === this.version.level(LAST_LEVEL)) tables = this.visibleAt(sequence, lower, upper).level(LAST_LEVEL);
      const from = lower === undefined ? 0 : tables.firstAbove(lower, 0, lower.length);
      const to = upper === undefined ? tables.length : tables.firstFrom(upper);
      if (from >= to) continue;
      if (inputs.length === 0) prefixHash = this.#prefixHash(lower, upper);
      const source = new TableSource({
        cache: this.#cache,
        blobFiles: this.#blobFile,
        tables,
        from,
        to,
        sequence,
        reverse,
        prefixHash,
      });
      const fragments = tables.covering(from, to).flatMap((table) => table.rangeTombstones.fragments);
      const tombstones = fragments.length === 0 ? RangeTombstones.NONE : new RangeTombstones(fragments);
      inputs.push({ source, tombstones });
    }
    const end = reverse ? lower : upper;
    return inputs.length === 0 ? NO_RECORDS : new MergeIterator({ inputs, sequence, reverse, end, showsDead });
  }

  /** Hash of the prefix shared by all keys in [lower, upper). Returns undefined if they have none in common. */
  #prefixHash(lower: Uint8Array | undefined, upper: Uint8Array | undefined): number | undefined {
    const { prefix } = this.#cache;
    if (prefix === undefined || lower === undefined || upper === undefined) return undefined;
    const end = prefix.end(lower, 0, lower.length);
    if (end === 0 || !isWithinPrefix(lower, end, upper)) return undefined;
    return hashKey(lower, 0, end);
  }
}

/** Whether all keys in [key, upper) begin with key[0, end). */
function isWithinPrefix(key: Uint8Array, end: number, upper: Uint8Array): boolean {
  // The first key after the prefix: the prefix up to its last byte that is not 255, with that byte incremented.
  let last = end - 1;
  while (last >= 0 && key[last] === 255) last--;
  if (last < 0) return false;
  const behind = key.slice(0, last + 1);
  behind[last] = (behind[last] as number) + 1;
  return compareRanges(upper, 0, upper.length, behind, 0, behind.length) <= 0;
}
