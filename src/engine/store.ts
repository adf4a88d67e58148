/**
 * The interface of the engine: an ordered, durable, crash-safe map of bytes to bytes.
 *
 * Keys are ordered as unsigned bytes. Every read that starts after `write` returns sees the write. It may be
 * acknowledged once `durableSequence` has reached the sequence that `write` returned. Reads that find their answer in
 * memory are synchronous; others return MISS, and `fetch` or `load` reads the blocks.
 *
 * Requires: one writer, on one event loop. Keys of at least one byte.
 */

import { type Bytes, EMPTY } from '../util/bytes.ts';
import type { Placed } from './manifest/version.ts';

/** The result of a look-up or a cursor step. */
export const lookup = { ABSENT: 0, FOUND: 1, MISS: 2 } as const;
export type Lookup = (typeof lookup)[keyof typeof lookup];

/**
 * When a write may be acknowledged: after an fsync, or once the operating system has it (fsync every second, or
 * never).
 */
export type FsyncPolicy = 'always' | 'everysec' | 'no';

/**
 * Where a value was found: `bytes[start, end)`, valid until the current tick of the event loop ends, or until the key
 * is written by a `replaceLast`.
 */
export class Found {
  bytes: Bytes = EMPTY;
  start = 0;
  end = 0;
  /**
   * Sequence of the record; 0 if it was read from a table (and so is durable). On ABSENT: that of the deletion, or 0.
   */
  sequence = 0;
  /** Set by a look-up with `headerOnly`: the number of bytes of the value that were left out after `end`. */
  omitted = 0;
}

/** Writes that are applied together or not at all. Reusable after `clear`. */
export interface Batch {
  readonly count: number;
  readonly byteLength: number;
  put(key: Uint8Array, value: Uint8Array): void;
  /**
   * Adds a put whose key and value the caller then writes in place: the key at `bytes[offset]`, the value right
   * after it. Returns the offset; `bytes` may have been replaced by the call.
   */
  reservePut(keyLength: number, valueLength: number): number;
  readonly bytes: Uint8Array;
  /**
   * The last put added may overwrite the newest record of its key, if that is a put of the same size which is not being
   * written to the log yet and which no snapshot or cursor sees. It then takes no more room, and no new sequence.
   * Requires: no other put or delete in the batch has this key, and no reader still uses bytes of its old value that
   * were found in this tick.
   */
  replaceLast(): void;
  delete(key: Uint8Array): void;
  /** Adds a delete whose key the caller then writes at `bytes[offset]`, like `reservePut`. */
  reserveDelete(keyLength: number): number;
  /** Deletes every key in [from, to), at a cost that does not depend on their number. */
  deleteRange(from: Uint8Array, to: Uint8Array): void;
  clear(): void;
}

/** A fixed state of the map. Must be released. */
export interface Snapshot {
  readonly sequence: number;
  release(): void;
}

/** A walk over the keys in [lower, upper), forwards or, with `reverse`, backwards. Must be closed. */
export interface Cursor {
  /** The current pair after FOUND: `key[0, keyEnd)`-style slices valid until the next step. */
  readonly key: Bytes;
  readonly value: Bytes;
  /** The key or value without its first bytes. That creates one view, where `subarray` would create a second. */
  keyFrom(start: number): Bytes;
  valueFrom(start: number): Bytes;
  /** The length of the whole value, also if `value` is only its header. */
  readonly valueLength: number;
  /** Steps to the first or next pair. After MISS: `await load()`, then step again. */
  next(): Lookup;
  /**
   * Moves to the first key ≥ `key` (with `reverse`: the last key ≤ `key`). After MISS: `await load()`, then seek
   * again.
   */
  seek(key: Uint8Array): Lookup;
  /** The last MISS came only from `mostPassed`. The caller may then step on without `load`. */
  readonly isResting: boolean;
  load(): Promise<void>;
  close(): void;
}

export interface CursorOptions {
  readonly lower?: Uint8Array;
  /** Exclusive. */
  readonly upper?: Uint8Array;
  readonly reverse?: boolean;
  /** Without one: the state at the time the cursor is opened. */
  readonly snapshot?: Snapshot;
  /**
   * A step that passes so many deleted keys returns MISS, and its `load` waits for the next tick. Default: no limit.
   */
  readonly mostPassed?: number;
  /** The cursor may leave out puts for which `StoreHooks.isTombstone` holds. It does so where an earlier one met many. */
  readonly skipsTombstones?: boolean;
  /**
   * The cursor may leave out a key for which this returns true. It asks only where showing the key would cost a lookup.
   */
  readonly passes?: ((key: Bytes) => boolean) | undefined;
  /** A value that is in a blob file is not read, and the cursor shows only its header (`HeaderRule`). */
  readonly headersOnly?: boolean;
  /** The values in blob files are read once, and need not be cached. The caller limits the work of each tick. */
  readonly isBulk?: boolean;
}

/** Whether a put of key[keyStart, keyEnd), whose value begins at value[valueStart], marks something as deleted. */
export type TombstoneRule = (key: Bytes, keyStart: number, keyEnd: number, value: Bytes, valueStart: number) => boolean;

/**
 * Why writes are refused at present; `undefined` if they are accepted. `overloaded`: flush or compaction is so far
 * behind that memory or read cost would grow without bound (rare for writers that wait for `writeDelayMs`), or an
 * fsync under `everysec` takes more than two seconds. It passes, so a writer should wait.
 */
export type Refusal = { readonly code: 'disk-full' | 'overloaded' | 'closing'; readonly message: string };

/** The write-ahead log, as far as records have been written to it (up to `durableSequence`). */
export interface SyncedLog {
  /** Whether all of that is fsynced. */
  readonly isSynced: boolean;
  /** Resolves when it is, whatever the fsync policy. Concurrent calls share fsyncs. */
  sync(): Promise<void>;
}

export interface Store {
  readonly log: SyncedLog;
  readonly lastSequence: number;
  /** Batches written since the store was opened; if it is the same as before, nothing has changed. */
  readonly writeCount: number;
  /** Every record up to here is as durable as the fsync policy asks. */
  readonly durableSequence: number;
  /** Milliseconds that a writer should wait before its next write; 0 when compaction keeps up. */
  readonly writeDelayMs: number;
  readonly refusal: Refusal | undefined;
  /** Whether the disk has no room for more data. Writes may still be accepted, so that data can be deleted (disk-space.ts). */
  readonly isFull: boolean;
  /** Whether writes that `frees` space are accepted, although `refusal` is `disk-full`. */
  readonly takesOnlyDeletions: boolean;

  /** Looks up key[0, keyLength). On FOUND fills `found`. For `headerOnly`, see `CursorOptions.headersOnly`. */
  get(key: Uint8Array, keyLength: number, found: Found, headerOnly?: boolean): Lookup;
  /** Like `get`, in a snapshot. */
  getAt(snapshot: Snapshot, key: Uint8Array, keyLength: number, found: Found, headerOnly?: boolean): Lookup;
  /**
   * Loads the blocks that a `get` or `getAt` of this key missed. They stay until the callers of this tick have run
   * again. Concurrent calls run in parallel, and read each block only once.
   */
  fetch(key: Uint8Array, headerOnly?: boolean): Promise<void>;

  /**
   * Announces a `get` or `write` of the key bytes[start, start + keyLength). `touchExpected` then fetches the memory
   * of all keys announced since its last call in parallel. Affects nothing but speed.
   */
  expect(bytes: Uint8Array, keyLength: number, start?: number): void;
  touchExpected(): void;

  /**
   * What is found from this turn on stays valid until the returned function is called, for a reader that continues
   * later: memory released in the meantime is not reused.
   */
  keepFound(): () => void;
  /** Memory that is not reused because of that. */
  readonly keptBytes: number;

  newBatch(): Batch;
  /**
   * Applies the batch and returns the sequence to wait for, the highest of the batch. Throws if `refusal` is set. A
   * batch that `frees` more space than it takes may use a part of the reserve on a full disk.
   */
  write(batch: Batch, frees?: boolean): number;
  /** Calls `listener` whenever `durableSequence` has grown, until the returned function is called. */
  onDurable(listener: () => void): () => void;
  setFsyncPolicy(policy: FsyncPolicy): void;

  cursor(options: CursorOptions): Cursor;
  snapshot(): Snapshot;

  /** Flushes the memtable and waits until it is a table. */
  flush(): Promise<void>;
  /**
   * Makes a consistent copy in `directory`, on the same file system, with every write that returned before the call.
   * It consists of hard links, which take no space until the store replaces the linked tables.
   */
  checkpoint(directory: string): Promise<void>;
  /**
   * The tables that together hold every write that returned before the call, and none that came later. They are there
   * until they are released.
   */
  retainTables(): Promise<RetainedTables>;
  /** Compacts everything; for tests, tools and DEBUG. */
  compact(): Promise<void>;
  /** Flushes what must survive, waits for running work and closes the files. */
  close(): Promise<void>;

  /** Metrics for INFO, by stable name: bytes, counts and microseconds. */
  metrics(): Readonly<Record<string, number>>;
}

/** Tables whose files are not deleted until `release`, so that they can be copied. */
export interface RetainedTables {
  readonly placed: readonly Placed[];
  /** Up to `length` bytes of a table's file. Rejects with a `DiskError`. */
  read(table: number, offset: number, length: number): Promise<Uint8Array>;
  /** May be called again. */
  release(): void;
}

/** What the caller provides, since the engine knows neither slots nor versions. */
export interface StoreHooks {
  /** Called for each record of each WAL that is replayed at opening, oldest first. */
  onReplay?(key: Uint8Array, value: Uint8Array | undefined): void;
  /** Called before a memtable is frozen; what it adds to the batch becomes the last records of that memtable. */
  onFreeze?(batch: Batch): void;
  /** Recognises the caller's own tombstones, which are values to the engine. See `CursorOptions.skipsTombstones`. */
  readonly isTombstone?: TombstoneRule;
}

/** Waits until the sequence is durable. */
export function whenDurable(store: Store, sequence: number): Promise<void> {
  if (store.durableSequence >= sequence) return Promise.resolve();
  return new Promise((resolve) => {
    const stop = store.onDurable(() => {
      if (store.durableSequence < sequence) return;
      stop();
      resolve();
    });
  });
}

/** Resolves when every record so far is fsynced, whatever the fsync policy. */
export async function syncStore(store: Store): Promise<void> {
  await whenDurable(store, store.lastSequence);
  await store.log.sync();
}

/** For a store that has no log. */
export const NO_LOG: SyncedLog = { isSynced: true, sync: () => Promise.resolve() };
