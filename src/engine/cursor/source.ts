/**
 * Sources: what a cursor merges. A source walks over the keys of one memtable, or of all tables of a version, in one
 * direction, and shows for each key the newest record that the cursor may see, including deletions.
 *
 * After FOUND the fields describe the record; they stay valid until the next call. A source never shows a key twice.
 */

import type { StoredRecord } from '../log/record.ts';
import type { Lookup } from '../store.ts';

export interface Source extends StoredRecord {
  /**
   * Moves to the first key ≥ `key` (backwards: the last key ≤ `key`); without a key to the first (the last) one.
   * After MISS: `await load()`, then seek again.
   */
  seek(key: Uint8Array | undefined): Lookup;
  /** Moves to the next key in the source's direction. After MISS: `await load()`, then step again. */
  step(): Lookup;
  /**
   * At a record of kind REFERENCE: returns the value, which is valid until the next call. After undefined: `await load()`,
   * then call this again.
   */
  resolve?(isBulk: boolean): Uint8Array | undefined;
  load(): Promise<void>;
  close(): void;
}
