/** The state of the store that one cursor reads: memtables and tables, up to a sequence. */

import type { Timers } from '../../env/env.ts';
import { type Bytes, pooledCopy } from '../../util/bytes.ts';
import type { VersionReader } from '../manifest/version-reader.ts';
import { answer, type Memtable } from '../memtable/memtable.ts';
import { MemtableSource } from '../memtable/source.ts';
import { type Found, lookup, type Lookup } from '../store.ts';
import { NO_RECORDS } from './merge-iterator.ts';
import { MergedKeys } from './merged-keys.ts';
import type { Source } from './source.ts';

export interface CursorStateOptions {
  /** Newest first. */
  readonly memtables: readonly Memtable[];
  readonly tables: VersionReader | undefined;
  /** Newest sequence that may be seen. */
  readonly limit: number;
  /** Returns the sequences of all open snapshots and cursors, ascending. */
  readonly pinned: () => readonly number[];
  readonly timers: Timers;
  /** Called once, when the memtables and tables are no longer needed. */
  readonly onRelease: () => void;
}

export class CursorState {
  readonly limit: number;
  readonly timers: Timers;
  readonly #options: CursorStateOptions;
  /** The cursor, and each `fetch` that is under way. */
  #users = 1;

  constructor(options: CursorStateOptions) {
    this.#options = options;
    this.limit = options.limit;
    this.timers = options.timers;
  }

  get memtables(): readonly Memtable[] {
    return this.#options.memtables;
  }

  /** Opens a merge of everything that may have keys in [lower, upper). It must be closed before `release`. */
  merge(lower: Bytes | undefined, upper: Bytes | undefined, reverse: boolean): MergedKeys {
    const { memtables, tables, limit, pinned, timers } = this.#options;
    const sources: Source[] = [];
    for (const memtable of memtables) {
      if (memtable.keyCount === 0) continue;
      sources.push(new MemtableSource({ memtable, timers, limit, pinned, reverse, lower, upper }));
    }
    const stored = tables?.source({ sequence: limit, reverse, lower, upper, showsDead: true }) ?? NO_RECORDS;
    if (stored !== NO_RECORDS) sources.push(stored);
    return new MergedKeys({ sources, memtables, limit, reverse });
  }

  /** Looks a key up. The value stays valid until `release`. After MISS: `await fetch(key)`. */
  get(key: Bytes, found: Found, headerOnly: boolean): Lookup {
    found.omitted = 0;
    const { memtables, tables, limit } = this.#options;
    for (const memtable of memtables) {
      const said = memtable.getAt(limit, key, key.length, found);
      if (said !== answer.UNKNOWN) return said;
    }
    const said = tables?.get(key, key.length, limit, found, headerOnly) ?? lookup.ABSENT;
    if (said !== lookup.FOUND) return said;
    // The block may leave the cache when this tick ends.
    found.bytes = pooledCopy(found.bytes, found.start, found.end);
    found.start = 0;
    found.end = found.bytes.length;
    return said;
  }

  async fetch(key: Bytes, headerOnly: boolean): Promise<void> {
    this.#users++;
    try {
      await this.#options.tables?.fetch(key, this.limit, headerOnly);
    } finally {
      this.release();
    }
  }

  release(): void {
    if (--this.#users === 0) this.#options.onRelease();
  }
}
