/**
 * Collects cells that no head refers to. A large collection leaves them behind when it is deleted, replaced or expired.
 * That write only adds one local garbage record, so DEL costs the same for ten elements and for ten million:
 *
 * ```
 * "cells" | generation u64 BE | head of the row                value: empty, or the number of its elements, u64 BE
 * ```
 *
 * The collector deletes the cells a few at a time, or those of a large collection with one range delete, and then the
 * record. It does not scan the cells of a collection that is known to be large. That would sort the whole slot in the
 * memtable, at a microsecond per key, and delay a client that fills the key again. Such cells are never read, so there
 * is no hurry. After a crash the collector resumes from the remaining records.
 */

import { compareBytes } from '../../util/bytes.ts';
import { type Batch, Found, lookup, type Store } from '../../engine/store.ts';
import { CellElements, cellRange, deleteCell } from './element-cells.ts';
import { readCollectionHead } from './element-pack.ts';
import { type Elements, keyAfter } from './elements.ts';
import { firstKeys } from '../rows/first-keys.ts';
import { type Head, rowType } from '../rows/head.ts';
import { INSTALLED, readLock } from '../state/row-lock.ts';
import { localKey, readStamp, writeStamp } from '../rows/row-key.ts';

const PREFIX = localKey('cells');

/** Cells deleted per tick, which takes about half a millisecond. */
const GARBAGE_BATCH_CELLS = 500;

/**
 * More cells than this are removed with one range delete. That has a cost: every lookup checks the range until it is
 * flushed to an SSTable.
 */
export const DELETED_ONE_BY_ONE = 10_000;

/**
 * A string with this many pieces is removed at once, with a range delete. A client can overwrite such strings much
 * faster than the collector could delete their pieces. They are so large that a memtable fills up at about the time
 * when it has as many range deletes as it may hold.
 */
const DELETED_AT_ONCE_PIECES = 512;

const NOTHING = new Uint8Array(0);

/**
 * Adds the removal of a row's cells to the batch. If a view has removed all elements, the last few cells are deleted
 * directly. The collector would otherwise have to scan the tombstones of all earlier removals.
 */
export function endCells(batch: Batch, before: Head, head: Uint8Array, headLength: number, emptied?: Elements): void {
  const { generation } = before;
  // The row may have to adopt an upload's cells again (repl/replica/uploads.ts), so only the collector may delete them.
  const isUpload = before.lock !== undefined && readLock(before.lock, 0).deadlineMs === INSTALLED;
  if (!isUpload && before.type === rowType.PIECED_STRING && countOf(before) >= DELETED_AT_ONCE_PIECES) {
    const [lower, upper] = cellRange(head, headLength, generation);
    batch.deleteRange(lower, upper);
    return;
  }
  const isEmptied = emptied?.base instanceof CellElements && emptied.base.generation === generation;
  if (!isEmptied || emptied.dropped.length > 0 || emptied.staged.length > GARBAGE_BATCH_CELLS) {
    putGarbage(batch, before, head, headLength);
    return;
  }
  const cells = { head, headLength, generation };
  for (const { tag, key, stored } of emptied.staged) {
    if (stored) deleteCell(batch, cells, tag, key);
  }
}

/** Adds the garbage record for the cells that `before` refers to. */
function putGarbage(batch: Batch, before: Head, head: Uint8Array, headLength: number): void {
  batch.put(garbageKey(before.generation, head, headLength), garbageValue(countOf(before)));
}

/** Returns the value of the garbage record for so many elements. */
export function garbageValue(count: number): Uint8Array {
  let value = NOTHING;
  if (count > DELETED_ONE_BY_ONE) writeStamp((value = new Uint8Array(8)), 0, count);
  return value;
}

function countOf({ bytes, valueStart }: Head): number {
  return readCollectionHead(bytes as Uint8Array, valueStart).count;
}

/** Returns the key of the garbage record for a generation of a row. */
export function garbageKey(generation: number, head: Uint8Array, headLength: number): Uint8Array {
  const key = new Uint8Array(PREFIX.length + 8 + headLength);
  key.set(PREFIX);
  writeStamp(key, PREFIX.length, generation);
  key.set(head.subarray(0, headLength), PREFIX.length + 8);
  return key;
}

/** The collector of a store's garbage cells. */
export class CellGarbage {
  private readonly store: Store;
  private readonly batch: Batch;
  private readonly found = new Found();
  /** The record whose cells are being deleted. */
  private record: Uint8Array | undefined = undefined;
  /** Where to resume. A scan from the first cell would pass all that are already deleted. */
  private from: Uint8Array = PREFIX;
  private deleted = 0;
  /** Generations that are being written ahead of their heads (cells-ahead.ts), and must not be collected yet. */
  private readonly spared = new Map<number, { readonly slot: number; users: number }>();

  constructor(store: Store) {
    this.store = store;
    this.batch = store.newBatch();
  }

  /** Deletes one batch of cells. Returns true if there may be more. Throws `EngineError`. */
  async collect(): Promise<boolean> {
    const { store, batch } = this;
    // Start at the current record, since earlier ones are deleted. Any added there since are found in the next pass.
    const record = await this.nextRecord();
    if (record === undefined) {
      const wasBehind = this.record !== undefined;
      this.record = undefined;
      return wasBehind;
    }
    const head = record.subarray(PREFIX.length + 8);
    const [lower, upper] = cellRange(head, head.length, readStamp(record, PREFIX.length));
    if (this.record === undefined || compareBytes(this.record, record) !== 0) this.begin(record, lower);
    const size = await this.sizeOf(record);
    // The record is gone: a commit has installed these cells since the record was found.
    if (size === undefined) return true;
    const isLarge = Math.max(size, this.deleted) > DELETED_ONE_BY_ONE;
    const cells = isLarge ? [] : await firstKeys(store, { lower: this.from, upper }, GARBAGE_BATCH_CELLS);
    if (store.refusal !== undefined) return false;
    batch.clear();
    if (isLarge) batch.deleteRange(this.from, upper);
    else for (const cell of cells) batch.delete(cell);
    if (cells.length < GARBAGE_BATCH_CELLS) batch.delete(record);
    this.from = keyAfter(cells.at(-1) ?? upper);
    this.deleted += cells.length;
    store.write(batch, true);
    return true;
  }

  /** Protects this generation from the collector until `spareNoLonger` has been called as often. */
  spare(generation: number, slot: number): void {
    const users = (this.spared.get(generation)?.users ?? 0) + 1;
    this.spared.set(generation, { slot, users });
  }

  spareNoLonger(generation: number): void {
    const spared = this.spared.get(generation);
    if (spared !== undefined && --spared.users === 0) this.spared.delete(generation);
  }

  /** Whether a generation is protected, in this slot or in any. */
  isSparing(slot?: number): boolean {
    for (const each of this.spared.values()) if (slot === undefined || each.slot === slot) return true;
    return false;
  }

  private async nextRecord(): Promise<Uint8Array | undefined> {
    const range = { lower: this.record ?? PREFIX, upper: pastPrefix() };
    const records = await firstKeys(this.store, range, this.spared.size + 1);
    return records.find((record) => !this.spared.has(readStamp(record, PREFIX.length)));
  }

  /**
   * Returns the element count in a garbage record, 0 if it has none, or undefined if the record is gone. Throws
   * `EngineError`.
   */
  private async sizeOf(record: Uint8Array): Promise<number | undefined> {
    const { store, found } = this;
    for (;;) {
      const outcome = store.get(record, record.length, found);
      if (outcome === lookup.ABSENT) return undefined;
      if (outcome === lookup.FOUND) return found.end === found.start ? 0 : readStamp(found.bytes, found.start);
      await store.fetch(record);
    }
  }

  private begin(record: Uint8Array, lower: Uint8Array): void {
    this.record = record;
    this.from = lower;
    this.deleted = 0;
  }
}

function pastPrefix(): Uint8Array {
  const past = PREFIX.slice();
  past[past.length - 1] = (past.at(-1) as number) + 1;
  return past;
}
