/**
 * Merges several sources: shows for each key the record of the newest source that has it, without deleted keys.
 *
 * Sources are ordered by age, newest first; every record of a key in one source is newer than all its records in the
 * sources after it. So a tombstone or range tombstone only affects its own source and those after it, and a source
 * that reaches a newer source's range tombstone may seek to the end of that range: a deleted range costs a seek, not
 * a walk. Nothing is older than these sources, so deleted keys are shown only to a cursor that wants to count them.
 *
 * Invariants: `#heap` is a binary heap, by key and then by age, of the sources that are at a record; the
 * source in `#owing` has missed and is asked again before anything else.
 */

import { compareRanges, equalBytes } from '../../util/bytes.ts';
import type { RangeTombstones, TombstoneFragment } from '../table/range-tombstones.ts';
import { newestVisible } from '../table/range-tombstones.ts';
import { kind, type Kind } from '../log/record.ts';
import type { Source } from './source.ts';
import { lookup, type Lookup } from '../store.ts';
import { Heap } from '../../util/heap.ts';

export interface MergeInput {
  readonly source: Source;
  /** The range tombstones among the records of `source`. */
  readonly tombstones: RangeTombstones;
}

export interface MergeOptions {
  /** Newest first. */
  readonly inputs: readonly MergeInput[];
  readonly sequence: number;
  readonly reverse: boolean;
  /**
   * Where the walk ends: before this key; backwards at it, inclusive. Live records behind it may be shown, but none is looked for:
   * what follows may be a long row of deleted ones.
   */
  readonly end?: Uint8Array | undefined;
  /** Whether the dead keys that it steps over are shown, as deletions. */
  readonly showsDead?: boolean | undefined;
}

export class MergeIterator implements Source {
  readonly #sources: readonly Source[];
  /** Inputs that have range tombstones: age and tombstones. */
  readonly #covering: readonly { readonly age: number; readonly tombstones: RangeTombstones }[];
  readonly #sequence: number;
  readonly #reverse: boolean;
  readonly #end: Uint8Array | undefined;
  readonly #showsDead: boolean;
  /** Ages of sources. */
  readonly #heap = new Heap<number>((a, b) => this.#compare(a, b));
  /** Age of the source that has missed, or -1; and its target, if it missed in a seek. */
  #owing = -1;
  #owingSeek: Uint8Array | undefined;
  /**
   * The seek to `#seekKey` has missed; the next call continues it, with the sources in `#seekOwed` if there are any.
   * If each call started over, a seek would never end in a cache smaller than one block of every source.
   */
  #seeking = false;
  #seekKey: Uint8Array | undefined;
  #seekOwed: number[] = [];
  /** The key that was last shown or found deleted: its other records are skipped. */
  #lastKey = new Uint8Array(64);
  #lastKeyLength = 0;
  #passing = false;
  #missed: readonly Source[] = [];
  #current: Source;
  #kind: Kind = kind.DELETE;

  constructor(options: MergeOptions) {
    this.#sources = options.inputs.map((input) => input.source);
    this.#covering = options.inputs
      .map(({ tombstones }, age) => ({ age, tombstones }))
      .filter(({ tombstones }) => tombstones.count > 0);
    this.#sequence = options.sequence;
    this.#reverse = options.reverse;
    this.#end = options.end;
    this.#showsDead = options.showsDead === true;
    this.#current = this.#sources[0] ?? NO_RECORDS;
  }

  get keyBytes(): Uint8Array {
    return this.#current.keyBytes;
  }
  get keyStart(): number {
    return this.#current.keyStart;
  }
  get keyEnd(): number {
    return this.#current.keyEnd;
  }
  get kind(): Kind {
    return this.#kind;
  }
  get sequence(): number {
    return this.#current.sequence;
  }
  get valueBytes(): Uint8Array {
    return this.#current.valueBytes;
  }
  get valueStart(): number {
    return this.#current.valueStart;
  }
  get valueEnd(): number {
    return this.#current.valueEnd;
  }

  seek(key: Uint8Array | undefined): Lookup {
    if (!this.#seeking || !isSameKey(key, this.#seekKey)) {
      this.#heap.clear();
      this.#owing = -1;
      this.#passing = false;
      this.#seekOwed = [...this.#sources.keys()];
      this.#seekKey = key?.slice();
      this.#seeking = true;
    }
    const found = this.#seekOn(key);
    this.#seeking = found === lookup.MISS;
    return found;
  }

  #seekOn(key: Uint8Array | undefined): Lookup {
    const owed = this.#seekOwed;
    if (owed.length === 0) return this.#show();
    this.#seekOwed = [];
    for (const age of owed) {
      const found = (this.#sources[age] as Source).seek(key);
      if (found === lookup.MISS) this.#seekOwed.push(age);
      else if (found === lookup.FOUND) this.#heap.push(age);
    }
    if (this.#seekOwed.length === 0) return this.#show();
    this.#missed = this.#seekOwed.map((age) => this.#sources[age] as Source);
    return lookup.MISS;
  }

  step(): Lookup {
    if (this.#owing < 0 && this.#heap.size > 0) {
      this.#rememberKey();
      if (!this.#stepFirst()) return lookup.MISS;
    }
    return this.#show();
  }

  resolve(isBulk: boolean): Uint8Array | undefined {
    const value = this.#current.resolve?.(isBulk);
    if (value === undefined) this.#missed = [this.#current];
    return value;
  }

  async load(): Promise<void> {
    const missed = this.#missed;
    this.#missed = [];
    await Promise.all(missed.map((source) => source.load()));
  }

  close(): void {
    for (const source of this.#sources) source.close();
    this.#heap.clear();
  }

  /** Skips the other records of the last key and everything deleted, and shows the first live record. */
  #show(): Lookup {
    for (;;) {
      if (this.#owing >= 0 && !this.#settle()) return lookup.MISS;
      if (this.#heap.size === 0) return lookup.ABSENT;
      const age = this.#heap.top as number;
      const source = this.#sources[age] as Source;
      if (this.#passing && this.#isLastKey(source)) {
        if (!this.#stepFirst()) return lookup.MISS;
        continue;
      }
      this.#passing = false;
      if (this.#covering.length > 0) {
        const fragment = this.#coveringFragment(source, age);
        if (fragment !== undefined) {
          if (this.#isPastEnd(source)) return lookup.ABSENT;
          if (!this.#skip(source, fragment)) return lookup.MISS;
          continue;
        }
      }
      const isLive = source.kind !== kind.DELETE && (this.#covering.length === 0 || !this.#isDead(source, age));
      if (isLive || this.#showsDead) {
        this.#current = source;
        this.#kind = isLive ? source.kind : kind.DELETE;
        return lookup.FOUND;
      }
      if (this.#isPastEnd(source)) return lookup.ABSENT;
      this.#rememberKey();
      if (!this.#stepFirst()) return lookup.MISS;
    }
  }

  /** Whether the first source, `source`, is past the end, and so are all others: the walk is over. */
  #isPastEnd({ keyBytes, keyStart, keyEnd }: Source): boolean {
    const end = this.#end;
    if (end === undefined) return false;
    const order = compareRanges(keyBytes, keyStart, keyEnd, end, 0, end.length);
    if (this.#reverse ? order >= 0 : order < 0) return false;
    this.#heap.clear();
    return true;
  }

  /** Returns a visible range tombstone of a newer source that covers the current key of `source`. */
  #coveringFragment(source: Source, age: number): TombstoneFragment | undefined {
    for (const holder of this.#covering) {
      if (holder.age >= age) return undefined;
      const { tombstones } = holder;
      const index = tombstones.fragmentOf(source.keyBytes, source.keyStart, source.keyEnd);
      const fragment = tombstones.fragments[index];
      if (fragment !== undefined && newestVisible(fragment, this.#sequence) >= 0) return fragment;
    }
    return undefined;
  }

  /** Whether a range tombstone of the source itself covers its record. */
  #isDead(source: Source, age: number): boolean {
    for (const holder of this.#covering) {
      if (holder.age !== age) continue;
      const { keyBytes, keyStart, keyEnd } = source;
      return holder.tombstones.coveringSequence(keyBytes, keyStart, keyEnd, this.#sequence) > source.sequence;
    }
    return false;
  }

  /** Moves the first source, `source`, past the range of `fragment`. */
  #skip(source: Source, fragment: TombstoneFragment): boolean {
    if (!this.#reverse) return this.#seekFirst(fragment.end);
    const { start } = fragment;
    const atStart = compareRanges(source.keyBytes, source.keyStart, source.keyEnd, start, 0, start.length) === 0;
    return atStart ? this.#stepFirst() : this.#seekFirst(start);
  }

  #seekFirst(key: Uint8Array): boolean {
    return this.#replaceFirst((this.#sources[this.#heap.top as number] as Source).seek(key), key);
  }

  #stepFirst(): boolean {
    return this.#replaceFirst((this.#sources[this.#heap.top as number] as Source).step(), undefined);
  }

  /** Restores the heap after its first source has moved. Returns false if the source has missed. */
  #replaceFirst(found: Lookup, seekKey: Uint8Array | undefined): boolean {
    const age = this.#heap.top as number;
    if (found === lookup.FOUND) {
      this.#heap.replaceTop(age);
      return true;
    }
    this.#heap.pop();
    if (found === lookup.ABSENT) return true;
    this.#owing = age;
    this.#owingSeek = seekKey;
    this.#missed = [this.#sources[age] as Source];
    return false;
  }

  /** Repeats the call of the source that has missed. Returns false if it misses again. */
  #settle(): boolean {
    const source = this.#sources[this.#owing] as Source;
    const found = this.#owingSeek === undefined ? source.step() : source.seek(this.#owingSeek);
    if (found === lookup.MISS) {
      this.#missed = [source];
      return false;
    }
    if (found === lookup.FOUND) this.#heap.push(this.#owing);
    this.#owing = -1;
    return true;
  }

  #rememberKey(): void {
    const source = this.#sources[this.#heap.top as number] as Source;
    this.#passing = this.#sources.length > 1;
    if (!this.#passing) return;
    const length = source.keyEnd - source.keyStart;
    if (length > this.#lastKey.length) this.#lastKey = new Uint8Array(length * 2);
    const from = source.keyBytes;
    for (let i = 0; i < length; i++) this.#lastKey[i] = from[source.keyStart + i] as number;
    this.#lastKeyLength = length;
  }

  #isLastKey(source: Source): boolean {
    const { keyBytes, keyStart, keyEnd } = source;
    return compareRanges(keyBytes, keyStart, keyEnd, this.#lastKey, 0, this.#lastKeyLength) === 0;
  }

  #compare(a: number, b: number): number {
    const x = this.#sources[a] as Source;
    const y = this.#sources[b] as Source;
    const order = compareRanges(x.keyBytes, x.keyStart, x.keyEnd, y.keyBytes, y.keyStart, y.keyEnd);
    if (order === 0) return a - b;
    return this.#reverse ? -order : order;
  }
}

function isSameKey(a: Uint8Array | undefined, b: Uint8Array | undefined): boolean {
  return a === b || (a !== undefined && b !== undefined && equalBytes(a, b));
}

/** A source without records. */
export const NO_RECORDS: Source = {
  keyBytes: new Uint8Array(0),
  keyStart: 0,
  keyEnd: 0,
  kind: kind.DELETE,
  sequence: 0,
  valueBytes: new Uint8Array(0),
  valueStart: 0,
  valueEnd: 0,
  seek: () => lookup.ABSENT,
  step: () => lookup.ABSENT,
  load: () => Promise.resolve(),
  close: () => {},
};
