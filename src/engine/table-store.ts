/** A store that is only read: the tables of a backup, wherever they are. Nothing is written, nor compacted. */

import type { Disk, Timers } from '../env/env.ts';
import { CursorState } from './cursor/cursor-state.ts';
import { StoreCursor } from './cursor/cursor.ts';
import { EngineError } from './engine-error.ts';
import { VersionReader } from './manifest/version-reader.ts';
import { type Placed, Version } from './manifest/version.ts';
import type { Batch, Cursor, CursorOptions, Found, Lookup, Refusal, Snapshot, Store } from './store.ts';
import { NO_LOG } from './store.ts';
import { TableCache } from './table/cache.ts';

/** As a limit of sequences: the present. */
const PRESENT = Number.MAX_SAFE_INTEGER;

const READ_ONLY: Refusal = { code: 'closing', message: 'this store is read-only' };

export interface TableStoreOptions {
  readonly disk: Disk;
  readonly directory: string;
  readonly timers: Timers;
  readonly placed: readonly Placed[];
  /** Memory for blocks, and for filters and indexes. */
  readonly cacheBytes: number;
}

export class TableStore implements Store {
  readonly log = NO_LOG;
  readonly lastSequence = PRESENT;
  readonly durableSequence = PRESENT;
  readonly writeCount = 0;
  readonly writeDelayMs = 0;
  readonly refusal = READ_ONLY;
  readonly isFull = false;
  readonly takesOnlyDeletions = false;
  readonly #cache: TableCache;
  readonly #reader: VersionReader;
  readonly #timers: Timers;

  constructor({ disk, directory, timers, placed, cacheBytes }: TableStoreOptions) {
    this.#timers = timers;
    this.#cache = new TableCache({
      disk,
      directory,
      timers,
      blockCacheBytes: cacheBytes,
      indexCacheBytes: cacheBytes,
      maxOpenFiles: 128,
      // The reader gets the error.
      onDamage: () => undefined,
    });
    this.#reader = new VersionReader(Version.of(placed), this.#cache);
  }

  get(key: Uint8Array, keyLength: number, found: Found): Lookup {
    return this.#reader.get(key, keyLength, PRESENT, found);
  }

  getAt(_snapshot: Snapshot, key: Uint8Array, keyLength: number, found: Found): Lookup {
    return this.get(key, keyLength, found);
  }

  fetch(key: Uint8Array): Promise<void> {
    return this.#reader.fetch(key, PRESENT);
  }

  cursor(options: CursorOptions): Cursor {
    const state = new CursorState({
      memtables: [],
      tables: this.#reader,
      limit: PRESENT,
      pinned: () => [],
      timers: this.#timers,
      onRelease: () => undefined,
    });
    return new StoreCursor(state, options);
  }

  close(): Promise<void> {
    this.#cache.close();
    return Promise.resolve();
  }

  snapshot(): Snapshot {
    return { sequence: PRESENT, release: () => undefined };
  }

  readonly keptBytes = 0;

  keepFound(): () => void {
    this.#cache.blocks.keep();
    return () => this.#cache.blocks.unkeep();
  }

  onDurable(): () => void {
    return () => undefined;
  }

  metrics(): Readonly<Record<string, number>> {
    return {};
  }

  expect(): void {}
  touchExpected(): void {}
  setFsyncPolicy(): void {}

  newBatch(): Batch {
    throw readOnly();
  }

  write(): number {
    throw readOnly();
  }

  flush(): Promise<void> {
    return Promise.reject(readOnly());
  }

  checkpoint(): Promise<void> {
    return Promise.reject(readOnly());
  }

  retainTables(): Promise<never> {
    return Promise.reject(readOnly());
  }

  compact(): Promise<void> {
    return Promise.reject(readOnly());
  }
}

function readOnly(): EngineError {
  return new EngineError('refused', READ_ONLY.message);
}
