/**
 * Several sources merged into one walk over their keys, live or dead.
 *
 * Sources are ordered by age, newest first. For equal keys the newest source's record counts, and a deletion hides
 * older ones. Invariants: between calls every source is on a key, at its end, or still has a seek or step to do; the
 * sources on the current key step only when the walk does, so that the slices shown stay valid.
 */

import { type Bytes, compareRanges } from '../../util/bytes.ts';
import { kind } from '../log/record.ts';
import type { Memtable } from '../memtable/memtable.ts';
import { lookup, type Lookup } from '../store.ts';
import { NO_RECORDS } from './merge-iterator.ts';
import type { Source } from './source.ts';

const state = { OWES_SEEK: 0, OWES_STEP: 1, FOUND: 2, ENDED: 3 } as const;
type State = (typeof state)[keyof typeof state];

export interface MergedKeysOptions {
  readonly sources: readonly Source[];
  /** The memtables among the sources. Some of their deletions are not records of their source. */
  readonly memtables: readonly Memtable[];
  readonly limit: number;
  readonly reverse: boolean;
}

export class MergedKeys {
  /** After FOUND: the newest source that has the key. */
  current: Source = NO_RECORDS;
  /** After FOUND: the number of sources that have the key. */
  records = 0;
  readonly #sources: readonly Source[];
  readonly #states: State[];
  readonly #memtables: readonly Memtable[];
  readonly #limit: number;
  readonly #reverse: boolean;
  /** The positions (position.ts) between which it walks. Undefined: the end of all keys. */
  #start: Bytes | undefined;
  #stop: Bytes | undefined;

  constructor(options: MergedKeysOptions) {
    this.#sources = options.sources;
    this.#states = options.sources.map(() => state.OWES_SEEK);
    this.#memtables = options.memtables;
    this.#limit = options.limit;
    this.#reverse = options.reverse;
  }

  /** Forgets where the sources are, so that the next `walk` may begin anywhere. */
  rewind(): void {
    this.#states.fill(state.OWES_SEEK);
  }

  /** Begins a walk from `start` to `stop`. Requires: `rewind`, unless the last walk has stopped at or before `start`. */
  walk(start: Bytes | undefined, stop: Bytes | undefined): void {
    this.#start = start;
    this.#stop = stop;
    const states = this.#states;
    for (let i = 0; i < states.length; i++) {
      const isAhead = states[i] === state.FOUND && (start === undefined || this.#isPast(i, start));
      if (!isAhead && states[i] !== state.ENDED) states[i] = state.OWES_SEEK;
    }
  }

  /** Steps to the next key. After MISS: `await load()`, then step again. */
  step(): Lookup {
    if (!this.#settle()) return lookup.MISS;
    const sources = this.#sources;
    const states = this.#states;
    let first = -1;
    let isShared = false;
    for (let i = 0; i < sources.length; i++) {
      if (states[i] !== state.FOUND) continue;
      const order = first < 0 ? -1 : this.#compare(i, first);
      if (order < 0) first = i;
      if (order <= 0) isShared = order === 0;
    }
    if (first < 0 || (this.#stop !== undefined && this.#isPast(first, this.#stop))) return lookup.ABSENT;
    this.current = sources[first] as Source;
    this.records = 1;
    states[first] = state.OWES_STEP;
    if (!isShared) return lookup.FOUND;
    for (let i = first + 1; i < sources.length; i++) {
      if (states[i] !== state.FOUND || this.#compare(i, first) !== 0) continue;
      states[i] = state.OWES_STEP;
      this.records++;
    }
    return lookup.FOUND;
  }

  /** Whether the current key has a value. */
  get isLive(): boolean {
    const { current } = this;
    if (current.kind === kind.DELETE) return false;
    for (const memtable of this.#memtables) if (memtable.hides(current, this.#limit)) return false;
    return true;
  }

  async load(): Promise<void> {
    const loads: Promise<void>[] = [];
    for (let i = 0; i < this.#sources.length; i++) {
      const owed = this.#states[i] as State;
      if (owed === state.OWES_SEEK || owed === state.OWES_STEP) loads.push((this.#sources[i] as Source).load());
    }
    await Promise.all(loads);
  }

  close(): void {
    for (const source of this.#sources) source.close();
  }

  /** Does the pending seek or step of every source. Returns false if at least one missed. */
  #settle(): boolean {
    let settled = true;
    for (let i = 0; i < this.#sources.length; i++) {
      const owed = this.#states[i] as State;
      if (owed === state.FOUND || owed === state.ENDED) continue;
      const found = owed === state.OWES_SEEK ? this.#seek(i) : (this.#sources[i] as Source).step();
      if (found === lookup.MISS) settled = false;
      else this.#states[i] = found === lookup.FOUND ? state.FOUND : state.ENDED;
    }
    return settled;
  }

  #seek(i: number): Lookup {
    const source = this.#sources[i] as Source;
    const start = this.#start;
    const found = source.seek(start);
    // A backward seek may stop at the key that names the position, which lies behind the walk.
    if (found !== lookup.FOUND || !this.#reverse || start === undefined || this.#isPast(i, start)) return found;
    this.#states[i] = state.OWES_STEP;
    return source.step();
  }

  /** Whether the walk comes to the key of source i only after this position. */
  #isPast(i: number, position: Bytes): boolean {
    const { keyBytes, keyStart, keyEnd } = this.#sources[i] as Source;
    return compareRanges(keyBytes, keyStart, keyEnd, position, 0, position.length) < 0 === this.#reverse;
  }

  /** Negative if the walk comes to the key of source i before that of source k. */
  #compare(i: number, k: number): number {
    const a = this.#sources[i] as Source;
    const b = this.#sources[k] as Source;
    const order = compareRanges(a.keyBytes, a.keyStart, a.keyEnd, b.keyBytes, b.keyStart, b.keyEnd);
    return this.#reverse ? -order : order;
  }
}
