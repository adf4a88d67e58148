/**
 * The bytes of live rows in each physical database and slot, which `maxmemory` bounds. They are counted only with
 * `eviction yes`, and only in memory.
 *
 * A row's size is a function of its head alone, so a write adds the difference between the new head and the old one.
 * What a slot held before counting began is added by a scan of its heads (features/eviction/size-scan.ts). So is whatever
 * changes without the row writer. Such a slot is *unscanned* until then.
 *
 * Invariant: a slot that is not unscanned has exactly the sum of `sizeOfRow` over its live rows. An unscanned slot may
 * have less, so that nothing is evicted or refused because of data that does not exist.
 */

import type { Bytes } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { storedSize } from '../cells/collection-size.ts';
import { readCollectionHead } from '../cells/element-pack.ts';
import { storedPieceBytes } from '../cells/string-pieces.ts';
import { type Head, headFlag, isAbsentType, rowType } from './head.ts';
import { databaseOfHead, slotOfHead, SYSTEM_DATABASE } from './row-key.ts';

/** The bytes of a head record besides its key and the value: the fixed fields, and room for an expiry time. */
const HEAD_BYTES = 24;

/** The bytes of a cell besides the row's key and the packed element: its generation and its version. */
const CELL_BYTES = 20;

/** Returns the bytes of a live row whose head key has this length. Elements of an unknown size count as empty. */
export function sizeOfRow(keyLength: number, head: Head): number {
  const { flags, valueStart, valueEnd } = head;
  const fixed = keyLength + HEAD_BYTES;
  if ((flags & headFlag.CELLS) === 0) return fixed + head.apartLength + valueEnd - valueStart;
  const { count, meta, end } = readCollectionHead(head.bytes as Bytes, valueStart, valueEnd);
  const elements = head.type === rowType.PIECED_STRING ? storedPieceBytes(count, meta) : storedSize(head, end);
  return fixed + meta.length + count * (keyLength + CELL_BYTES) + (elements ?? 0);
}

/** Whether the head is that of a collection in cells whose size is unknown (collection-size.ts). */
export function lacksSize({ flags, type, bytes, valueStart, valueEnd }: Head): boolean {
  if ((flags & headFlag.CELLS) === 0 || type === rowType.PIECED_STRING) return false;
  return readCollectionHead(bytes as Bytes, valueStart, valueEnd).end === valueEnd;
}

export class RowSizes {
  /** The bytes of all user databases. */
  total = 0;
  readonly unscanned = new Set<number>();
  /** Called when a slot has become unscanned. */
  private readonly needsScan: () => void;
  private readonly bySlot = new Map<number, Float64Array>();
  /** For each row of the batch that is being built: its database, its slot, and the change of its size. */
  private readonly staged: number[] = [];
  private stagedLength = 0;
  /** The slot that is being scanned, or -1, and what each database had in it when the scan began. */
  private scanned = -1;
  private bytesBeforeScan = new Map<number, number>();

  constructor(needsScan: () => void) {
    this.needsScan = needsScan;
    for (let slot = 0; slot < SLOT_COUNT; slot++) this.unscanned.add(slot);
  }

  private add(database: number, slot: number, bytes: number): void {
    if (bytes === 0) return;
    let slots = this.bySlot.get(database);
    if (slots === undefined) this.bySlot.set(database, (slots = new Float64Array(SLOT_COUNT)));
    slots[slot] = (slots[slot] as number) + bytes;
    this.total += bytes;
  }

  /** Counts a live row that was written without the row writer, over a head that has no other records. */
  replace(database: number, slot: number, keyLength: number, before: Head, after: Head): void {
    const old = before.type === rowType.DELETED ? 0 : sizeOfRow(keyLength, before);
    this.add(database, slot, sizeOfRow(keyLength, after) - old);
  }

  /** Forgets the rows of a batch that was never written. */
  beginBatch(): void {
    this.stagedLength = 0;
  }

  /**
   * Notes a row of the batch. `before` is undefined if the row was not live. This must precede the write, which may
   * overwrite the old head in memory.
   */
  stage(key: Bytes, keyLength: number, before: Head | undefined, after: Head): void {
    const database = databaseOfHead(key);
    if (database === SYSTEM_DATABASE) return;
    const slot = slotOfHead(key);
    const isLive = !isAbsentType(after.type);
    // A scan may have given the stored head its size since `before` was read.
    if ((isLive && lacksSize(after)) || (before !== undefined && lacksSize(before))) this.rescan(slot);
    const { staged } = this;
    staged[this.stagedLength++] = database;
    staged[this.stagedLength++] = slot;
    staged[this.stagedLength++] =
      (isLive ? sizeOfRow(keyLength, after) : 0) - (before === undefined ? 0 : sizeOfRow(keyLength, before));
  }

  /** Called when the batch has been written. */
  commit(): void {
    const { staged } = this;
    for (let at = 0; at < this.stagedLength; at += 3) {
      this.add(staged[at] as number, staged[at + 1] as number, staged[at + 2] as number);
    }
    this.stagedLength = 0;
  }

  /** Called when rows of the slot have gone without the row writer. A scan finds those that are left. */
  forget(database: number, slot: number): void {
    this.add(database, slot, -(this.bySlot.get(database)?.[slot] ?? 0));
    if (slot === this.scanned) this.scanned = -1;
    this.rescan(slot);
  }

  /** Like `forget`, for all slots. */
  forgetDatabase(database: number): void {
    const slots = this.bySlot.get(database);
    for (let slot = 0; slot < SLOT_COUNT; slot++) {
      if ((slots?.[slot] ?? 0) !== 0 || slot === this.scanned) this.forget(database, slot);
    }
  }

  rescan(slot: number): void {
    this.unscanned.add(slot);
    this.needsScan();
  }

  /** Must be called in the tick in which the scan takes its snapshot. One slot is scanned at a time. */
  beginScan(slot: number): void {
    this.unscanned.delete(slot);
    this.scanned = slot;
    this.bytesBeforeScan = new Map([...this.bySlot].map(([database, slots]) => [database, slots[slot] as number]));
  }

  /** Takes the bytes that the snapshot had in each database. The writes since then stay counted. */
  endScan(found: ReadonlyMap<number, number>): void {
    const slot = this.scanned;
    if (slot < 0) return;
    this.scanned = -1;
    for (const [database, bytes] of this.bytesBeforeScan) this.add(database, slot, -bytes);
    for (const [database, bytes] of found) this.add(database, slot, bytes);
  }
}
