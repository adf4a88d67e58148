/**
 * The number of live rows in each physical database and slot. It stays exact across restarts without reading old
 * values.
 *
 * Every memtable ends with a record of the counts (`encode`), and each later head in the WAL that changes them carries
 * BORN or DIED. After a restart, the counts are the newest stored ones plus those flags (`replayCounts`, `note`,
 * `endReplay`). Format, repeated for each nonzero count: `u8 database | u16 BE slot | u32 BE live rows`.
 */

import { assert } from '../../util/assert.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { BLOCK_COUNT, BLOCK_SLOTS, blockOf, BlockRevisions } from '../../schema/slot-blocks.ts';
import { readU32, writeU32 } from '../../util/big-endian.ts';
import { ExpiringCounts } from './expiring-counts.ts';
import { headFlag } from './head.ts';
import { SYSTEM_DATABASE } from './row-key.ts';
import type { RowSizes } from './row-sizes.ts';

const ENTRY_LENGTH = 7;

/** A row by its index among the rows of a slot. */
export interface RowPlace {
  readonly slot: number;
  readonly row: number;
}

/** The numbers of live rows in physical databases, including expired rows that have not been removed yet. */
export interface CountedRows {
  total(database: number): number;
  inSlot(database: number, slot: number): number;
  /** Locates the row with this index, counting slot by slot. Returns the first position if there are fewer rows. */
  slotOfRow(database: number, row: number): RowPlace;
}

function rowPlaceIn(slots: ArrayLike<number>, row: number): RowPlace {
  let left = row;
  for (let slot = 0; slot < slots.length; slot++) {
    const count = slots[slot] as number;
    if (left < count) return { slot, row: left };
    left -= count;
  }
  return { slot: 0, row: 0 };
}

export class RowCounts implements CountedRows {
  private readonly totals = new Float64Array(256);
  /** It ends with the last database in use, so that a sum over the databases is short. */
  private readonly bySlot: (Int32Array | undefined)[] = [];
  /** For each database in `bySlot`, the number of slots with rows in each block. */
  private readonly occupied: Uint8Array[] = [];
  /** During replay: whether stored counts have been seen, and which databases were flushed before that. */
  private baseKnown = false;
  private readonly flushedInReplay = new Set<number>();
  /**
   * During replay: the (database, slot) pairs and the slots whose counts were set before any stored counts were seen.
   */
  private readonly setInReplay = new Set<number>();
  private readonly clearedInReplay = new Set<number>();
  readonly revisions = new BlockRevisions();
  /** The counts of rows that have a deadline. */
  readonly expiring = new ExpiringCounts();
  /** The bytes of the rows. It is set only with `eviction yes`. */
  sizes: RowSizes | undefined = undefined;

  add(database: number, slot: number, change: number): void {
    const slots = this.bySlot[database] ?? this.open(database);
    const before = slots[slot] as number;
    slots[slot] = before + change;
    const filled = Number(before + change !== 0) - Number(before !== 0);
    if (filled !== 0) {
      const blocks = this.occupied[database] as Uint8Array;
      blocks[blockOf(slot)] = (blocks[blockOf(slot)] as number) + filled;
    }
    this.totals[database] = (this.totals[database] as number) + change;
    this.revisions.raise(slot);
  }

  private open(database: number): Int32Array {
    this.occupied[database] = new Uint8Array(BLOCK_COUNT);
    return (this.bySlot[database] = new Int32Array(SLOT_COUNT));
  }

  clear(database: number): void {
    this.revisions.raiseAll();
    this.totals[database] = 0;
    if (database < this.bySlot.length) this.bySlot[database] = undefined;
    this.expiring.keepPart(database, 0);
    this.sizes?.forgetDatabase(database);
    this.flushedInReplay.add(database);
  }

  /** Sets the number of rows that are left after a flush of the slot. */
  set(database: number, slot: number, count: number): void {
    this.shrink(database, slot, count - this.inSlot(database, slot));
    if (!this.baseKnown) this.setInReplay.add(placeOf(database, slot));
  }

  /** Called when the slot has left this node. */
  clearSlot(slot: number): void {
    for (let database = 0; database < this.bySlot.length; database++) {
      const count = this.inSlot(database, slot);
      if (count !== 0) this.shrink(database, slot, -count);
    }
    if (!this.baseKnown) this.clearedInReplay.add(slot);
  }

  /** Accounts for rows that were flushed or dropped without being visited. */
  private shrink(database: number, slot: number, change: number): void {
    const before = this.total(database);
    this.add(database, slot, change);
    this.sizes?.forget(database, slot);
    if (before > 0) this.expiring.keepPart(database, this.total(database) / before);
  }

  total(database: number): number {
    return this.totals[database] as number;
  }

  inSlot(database: number, slot: number): number {
    return this.bySlot[database]?.[slot] ?? 0;
  }

  /** The user databases that may have rows. */
  get databases(): readonly number[] {
    return this.bySlot.flatMap((slots, database) =>
      slots === undefined || database === SYSTEM_DATABASE ? [] : [database],
    );
  }

  /** Rows of the slot in all databases. */
  ofSlot(slot: number): number {
    let count = 0;
    for (const slots of this.bySlot) count += slots?.[slot] ?? 0;
    return count;
  }

  /** The first slot in [from, end) with rows; `end` if there is none. */
  nextSlot(database: number, from: number, end: number): number {
    const slots = this.bySlot[database];
    if (slots === undefined) return end;
    const blocks = this.occupied[database] as Uint8Array;
    for (let slot = from; slot < end;) {
      if (slots[slot] !== 0) return slot;
      const block = blockOf(slot);
      slot = blocks[block] === 0 ? (block + 1) * BLOCK_SLOTS : slot + 1;
    }
    return end;
  }

  slotOfRow(database: number, row: number): RowPlace {
    return rowPlaceIn(this.bySlot[database] ?? [], row);
  }

  /** Applies the BORN or DIED flag of a head that was just written or replayed. */
  note(database: number, slot: number, flags: number): void {
    if ((flags & headFlag.BORN) !== 0) this.add(database, slot, 1);
    if ((flags & headFlag.DIED) !== 0) this.add(database, slot, -1);
  }

  /** Replaces the counts with a record from the WAL, which covers everything before it. */
  replayCounts(bytes: Uint8Array): void {
    this.revisions.raiseAll();
    this.totals.fill(0);
    this.bySlot.fill(undefined);
    this.flushedInReplay.clear();
    this.setInReplay.clear();
    this.clearedInReplay.clear();
    this.baseKnown = true;
    this.addWritten(bytes);
  }

  /** Sets all counts to zero, before a recount. */
  reset(): void {
    this.revisions.raiseAll();
    this.totals.fill(0);
    this.bySlot.fill(undefined);
    this.baseKnown = true;
    this.expiring.reset();
  }

  /**
   * Ends the replay. `written` and `expiring` are the newest counts in the SSTables. They are used if the WAL had none.
   */
  endReplay(written: Uint8Array | undefined, expiring?: Uint8Array): void {
    if (!this.baseKnown && written !== undefined) {
      const parts = this.addWritten(written);
      if (expiring !== undefined) this.expiring.addWritten(expiring, (database) => parts.get(database) ?? 0);
    }
    this.baseKnown = true;
    this.setInReplay.clear();
    this.clearedInReplay.clear();
    // The system database is exempt: a replica writes its rows without counting them, and they may have been deleted
    // since.
    for (let database = 0; database < SYSTEM_DATABASE; database++) {
      assert((this.totals[database] as number) >= 0, 'the key count of a database must not be negative');
    }
  }

  encode(): Uint8Array {
    const entries = this.bySlot.reduce(
      (sum, slots, database) =>
        slots === undefined ? sum : (this.occupied[database] as Uint8Array).reduce((a, b) => a + b, sum),
      0,
    );
    const bytes = new Uint8Array(entries * ENTRY_LENGTH);
    let at = 0;
    for (const [database, slots] of this.bySlot.entries()) {
      if (slots === undefined) continue;
      for (let slot = 0; slot < SLOT_COUNT; slot++) {
        const count = slots[slot] as number;
        if (count === 0) continue;
        bytes[at++] = database;
        bytes[at++] = slot >>> 8;
        bytes[at++] = slot;
        writeU32(bytes, at, count);
        at += 4;
      }
    }
    assert(at === bytes.length, 'the blocks count every slot that has rows');
    return bytes;
  }

  /**
   * Adds stored counts. Returns, for each database, the fraction of its rows that the replay has not flushed or
   * dropped.
   */
  private addWritten(bytes: Uint8Array): Map<number, number> {
    const written = new Map<number, number>();
    const added = new Map<number, number>();
    for (let at = 0; at + ENTRY_LENGTH <= bytes.length; at += ENTRY_LENGTH) {
      const database = bytes[at] as number;
      const slot = ((bytes[at + 1] as number) << 8) | (bytes[at + 2] as number);
      const count = readU32(bytes, at + 3);
      written.set(database, (written.get(database) ?? 0) + count);
      if (this.flushedInReplay.has(database) || this.clearedInReplay.has(slot)) continue;
      if (this.setInReplay.has(placeOf(database, slot))) continue;
      this.add(database, slot, count);
      added.set(database, (added.get(database) ?? 0) + count);
    }
    return new Map([...added].map(([database, count]) => [database, count / (written.get(database) as number)]));
  }
}

function placeOf(database: number, slot: number): number {
  return database * SLOT_COUNT + slot;
}
