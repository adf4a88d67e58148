/**
 * Reads some slots from a snapshot in one sequential scan, and encodes their rows as entries of BULK_PART (bulk-part.ts).
 * It leaves out what the Merkle trees leave out, namely flushed rows and purged tombstones, and cells that are garbage.
 *
 * Requires: the flush markers of the slots do not change while they are read.
 */

import { type Bytes, compareBytes, compareRanges, equalBytes } from '../../util/bytes.ts';
import type { ByteWriter } from '../../util/byte-cursor.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { EngineError } from '../../engine/engine-error.ts';
import { type Cursor, lookup, type Snapshot, type Store } from '../../engine/store.ts';
import { cellRange } from '../../keyspace/cells/element-cells.ts';
import { keyAfter } from '../../keyspace/cells/elements.ts';
import { ELEMENT_HEADER, Head, headFlag, readHead } from '../../keyspace/rows/head.ts';
import type { KeyspaceState } from '../../keyspace/rows/keyspace-state.ts';
import {
  databaseOfHead,
  databaseStart,
  elementKey,
  headEnd,
  rowEnd,
  slotOfHead,
  SYSTEM_DATABASE,
} from '../../keyspace/rows/row-key.ts';
import { entryKind, PART_RECORDS } from './bulk-part.ts';

/** The keys in [lower, upper), which belong to one slot. */
interface KeyRange {
  readonly lower: Uint8Array;
  readonly upper: Uint8Array;
}

/** How long a part may become, and how many more records may be read for it. */
interface Room {
  readonly length: number;
  records: number;
}

export class SnapshotReader {
  private readonly store: Store;
  private readonly state: KeyspaceState;
  private readonly snapshot: Snapshot;
  /** The ranges that are left, with the current one last. */
  private readonly ranges: KeyRange[];
  private readonly head = new Head();
  private cursor: Cursor | undefined = undefined;
  /** The key to seek next. Undefined if the cursor only has to step. */
  private target: Uint8Array | undefined;
  /** The key after the last record of the previous part. */
  private resumeAt: Uint8Array | undefined = undefined;
  /** The key of the record that must follow, because it holds the value of the last head. */
  private valueKey: Uint8Array | undefined = undefined;
  /** While the elements of a collection are being read: the lower bound of its cells, which ends with tag 0. */
  private firstCell: Uint8Array | undefined = undefined;

  constructor(options: { store: Store; state: KeyspaceState; snapshot: Snapshot; slots: readonly number[] }) {
    this.store = options.store;
    this.state = options.state;
    this.snapshot = options.snapshot;
    this.ranges = options.slots.flatMap((slot) => this.rangesOf(slot)).reverse();
    this.target = this.ranges.at(-1)?.lower;
  }

  /** The first slot that has not been read completely, or `SLOT_COUNT` at the end. */
  get nextSlot(): number {
    const range = this.ranges.at(-1);
    return range === undefined ? SLOT_COUNT : slotOfHead(range.lower);
  }

  /**
   * Appends entries to `part` until they have `bytes` bytes or the part is full, and adds their sizes to `sent`, by slot.
   * Rejects with an `EngineError`.
   */
  async read(part: ByteWriter, bytes: number, sent: Map<number, number>): Promise<void> {
    const cursor = (this.cursor ??= this.store.cursor({
      snapshot: this.snapshot,
      mostPassed: PART_RECORDS,
      isBulk: true,
    }));
    const room = { length: part.length + bytes, records: PART_RECORDS };
    while (this.ranges.length > 0) {
      const slot = this.nextSlot;
      const before = part.length;
      const stop = this.readRange(cursor, part, room);
      sent.set(slot, (sent.get(slot) ?? 0) + part.length - before);
      if (stop === 'full') return;
      if (stop === 'missed') await cursor.load();
    }
    part.u8(entryKind.SNAPSHOT_END);
  }

  /** Closes the cursor, which would keep memtables in memory. The next `read` continues with another one. */
  pause(): void {
    this.cursor?.close();
    this.cursor = undefined;
    this.target ??= this.resumeAt;
  }

  private rangesOf(slot: number): KeyRange[] {
    const lower = databaseStart(slot, 0);
    const upper = databaseStart(slot + 1, 0);
    if (this.state.slotMarks.list(slot).length === 0) return [{ lower, upper }];
    const system = databaseStart(slot, SYSTEM_DATABASE);
    return [
      { lower: system, upper },
      { lower, upper: system },
    ];
  }

  private readRange(cursor: Cursor, part: ByteWriter, room: Room): 'full' | 'missed' | 'ended' {
    const { upper } = this.ranges.at(-1) as KeyRange;
    for (;;) {
      const step = this.target === undefined ? cursor.next() : cursor.seek(this.target);
      if (step === lookup.MISS) return 'missed';
      this.target = undefined;
      const { key } = cursor;
      if (this.valueKey !== undefined) this.takeValue(cursor, this.valueKey, part);
      else if (step === lookup.ABSENT || compareBytes(key, upper) >= 0) break;
      else if (this.firstCell === undefined || !this.takeCell(cursor, key, this.firstCell, part)) {
        this.takeHead(cursor, key, part);
      }
      if ((--room.records <= 0 || part.length >= room.length) && this.valueKey === undefined) {
        this.resumeAt = keyAfter(key);
        return 'full';
      }
    }
    this.endCollection(part);
    this.ranges.pop();
    this.target = this.ranges.at(-1)?.lower;
    return 'ended';
  }

  private takeHead(cursor: Cursor, key: Bytes, part: ByteWriter): void {
    const { head, state } = this;
    const end = headEnd(key);
    if (end < key.length) {
      this.target = rowEnd(key.subarray(0, end));
      return;
    }
    const { value } = cursor;
    readHead(head, value, 0, value.length);
    const slot = slotOfHead(key);
    if (state.isGone(slot, head) || state.isFlushed(databaseOfHead(key), slot, head.stamp, head.actor)) return;
    part.u8(entryKind.ROW).block(key).block(value);
    if ((head.flags & headFlag.APART) !== 0) this.valueKey = elementKey(key, end);
    if ((head.flags & headFlag.CELLS) !== 0) [this.firstCell] = cellRange(key, end, head.generation);
  }

  private takeValue(cursor: Cursor, valueKey: Uint8Array, part: ByteWriter): void {
    if (!equalBytes(cursor.key, valueKey)) {
      throw new EngineError('corruption', 'the value record of a long string is missing');
    }
    part.block(cursor.valueFrom(ELEMENT_HEADER));
    this.valueKey = undefined;
  }

  /** Returns false if the record comes after the cells of the collection. */
  private takeCell(cursor: Cursor, key: Bytes, firstCell: Uint8Array, part: ByteWriter): boolean {
    const tagAt = firstCell.length - 1;
    const order = compareRanges(key, 0, Math.min(key.length, tagAt), firstCell, 0, tagAt);
    if (order > 0) this.endCollection(part);
    else if (order < 0) this.target = firstCell;
    else {
      part.u8(entryKind.ELEMENT).u8(key[tagAt] as number);
      part.block(key, tagAt + 1).block(cursor.valueFrom(ELEMENT_HEADER));
    }
    return order <= 0;
  }

  private endCollection(part: ByteWriter): void {
    if (this.firstCell !== undefined) part.u8(entryKind.COLLECTION_END);
    this.firstCell = undefined;
  }
}
