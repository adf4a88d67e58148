/**
 * The promises of an owner: the highest ballot promised for each row, in memory only.
 *
 * Invariants: what `of` returns for a row never goes down while the process runs; it is at least every promise made
 * for the row, and `promisedBefore`, which covers all promises of earlier processes. A promise that is evicted raises
 * its slot's floor, so forgetting can only refuse more: raising a promise is always safe.
 *
 * Rows with the same hash (row-records.ts) share a promise, the highest of theirs: that too can only refuse more.
 *
 * A slot's flush mark and its journal are registers of the whole slot: what is promised for them is promised for every
 * row of the slot, and their promise is at least the highest of any of them.
 */

import { LOCAL_PREFIX } from '../../keyspace/rows/row-key.ts';
import { speaksForSlot, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { FIRST_FIELD, RowRecords } from './row-records.ts';
import { compareVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/** Promises kept: about 72 bytes each. The oldest are evicted; nobody uses ballots that old (ballot-cache.ts). */
const MAX_PROMISES = 1_000_000;

/** Where a record has its promise: a stamp and an actor. */
const PROMISE_FIELD = FIRST_FIELD;

/** From here on a record has room for what `HeldRows` remembers: zero for a new row. */
export const HELD_FIELD = FIRST_FIELD + 2;
const FIELDS = 6;

/** Of a slot: what is promised for all its rows, and the highest promise ever made for one of them. Each is a stamp and an actor. */
const slotField = { FLOOR: 0, HIGHEST: 2 } as const;
const SLOT_FIELDS = 4;

export class PromiseTable {
  /** Records in use are kept: one that is evicted raises the promise of its slot, and so of all its rows. */
  readonly rows: RowRecords;
  /** Side by side, since every ACCEPT looks at both: see `slotField`. The topology's register has the slot LOCAL_PREFIX. */
  private readonly slots = new Float64Array((LOCAL_PREFIX + 1) * SLOT_FIELDS);
  private promisedBefore: Version;
  /** The highest stamp of a slot's floor. Nearly all ballots are newer, and need no look at their slot's. */
  private highestFloor = 0;

  constructor(options: { promisedBefore: Version; limit?: number }) {
    this.promisedBefore = options.promisedBefore;
    this.rows = new RowRecords({ limit: options.limit ?? MAX_PROMISES, fields: FIELDS });
  }

  get size(): number {
    return this.rows.size;
  }

  of(row: RowName): Version {
    const slot = slotOfRow(row);
    if (speaksForSlot(row)) return this.highestIn(slot);
    const own = this.ownOf(this.rows.find(row));
    const general = maxVersion(this.promisedBefore, versionAt(this.slots, slot * SLOT_FIELDS + slotField.FLOOR));
    return own === undefined ? general : maxVersion(own, general);
  }

  /** Whether the row's promise is above the ballot: as `of`, without an object. */
  isAbove(row: RowName, ballot: Version): boolean {
    if (speaksForSlot(row)) return compareVersions(this.of(row), ballot) > 0;
    return this.isAboveAt(this.rows.find(row), slotOfRow(row), ballot);
  }

  /** As `isAbove`, for the row with this record (-1: it has none), which does not speak for its slot. */
  isAboveAt(at: number, slot: number, ballot: Version): boolean {
    if (compareVersions(this.promisedBefore, ballot) > 0) return true;
    if (this.isSlotAbove(slot, ballot)) return true;
    return at >= 0 && isHigherAt(this.rows.numbers, at + PROMISE_FIELD, ballot);
  }

  /**
   * The actor for which the row with this record (-1: it has none) is reserved: it was promised a ballot that it may still use. 0: there
   * is none. `held`: the row's version.
   */
  reservedAt(at: number, slot: number, held: Version): number {
    const { numbers } = this.rows;
    if (at < 0 || !isHigherAt(numbers, at + PROMISE_FIELD, held)) return 0;
    const promise = versionAt(numbers, at + PROMISE_FIELD);
    return this.isSlotAbove(slot, promise) ? 0 : promise.actor;
  }

  /** As `reservedAt`. */
  reserved(row: RowName, held: Version): number {
    return this.reservedAt(this.rows.find(row), slotOfRow(row), held);
  }

  /** Whether the ballot is refused for every row of the slot. */
  isSlotAbove(slot: number, ballot: Version): boolean {
    return ballot.stamp <= this.highestFloor && isHigherAt(this.slots, slot * SLOT_FIELDS + slotField.FLOOR, ballot);
  }

  /** Promises to refuse ballots below `ballot` for this row. */
  raise(row: RowName, ballot: Version): void {
    if (speaksForSlot(row)) {
      this.raiseSlot(slotOfRow(row), ballot);
      return;
    }
    const at = this.rows.find(row);
    this.raiseAt(at < 0 ? this.add(row) : at, slotOfRow(row), ballot);
  }

  /** As `raise`, for the row with this record, which does not speak for its slot. */
  raiseAt(at: number, slot: number, ballot: Version): void {
    this.rows.use(at);
    raiseTo(this.rows.numbers, at + PROMISE_FIELD, ballot);
    raiseTo(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST, ballot);
  }

  /** Reads what `raiseAt` will write of the slot; the result means nothing. */
  touch(slot: number): number {
    return this.slots[slot * SLOT_FIELDS + slotField.HIGHEST] as number;
  }

  private ownOf(at: number): Version | undefined {
    return at < 0 ? undefined : versionAt(this.rows.numbers, at + PROMISE_FIELD);
  }

  /** A record for a new row; the promise of the row that had it before goes to its slot. */
  add(row: RowName): number {
    const at = this.rows.add(row);
    const { evictedSlot, numbers } = this.rows;
    if (evictedSlot < 0) return at;
    this.raiseSlot(evictedSlot, this.ownOf(at) as Version);
    numbers.fill(0, at + FIRST_FIELD, at + FIRST_FIELD + FIELDS);
    return at;
  }

  /** Promises to refuse ballots below `ballot` for every row. */
  raiseAll(ballot: Version): void {
    this.promisedBefore = maxVersion(this.promisedBefore, ballot);
  }

  /** At least every promise made for any row of the slot. */
  highestIn(slot: number): Version {
    const floor = versionAt(this.slots, slot * SLOT_FIELDS + slotField.FLOOR);
    return maxVersion(this.highestOfRows(slot), floor);
  }

  /** At least every promise for the slot's rows, and so every version taken, not counting its flush mark. */
  highestOfRows(slot: number): Version {
    const highest = versionAt(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST);
    return maxVersion(this.promisedBefore, highest);
  }

  /** Promises to refuse ballots below `ballot` for every row of the slot. */
  raiseSlot(slot: number, ballot: Version): void {
    this.highestFloor = Math.max(this.highestFloor, ballot.stamp);
    raiseTo(this.slots, slot * SLOT_FIELDS + slotField.FLOOR, ballot);
  }
}

function versionAt(numbers: Float64Array, at: number): Version {
  return { stamp: numbers[at] as number, actor: numbers[at + 1] as number };
}

function isHigherAt(numbers: Float64Array, at: number, { stamp, actor }: Version): boolean {
  const own = numbers[at] as number;
  return own > stamp || (own === stamp && (numbers[at + 1] as number) > actor);
}

function raiseTo(numbers: Float64Array, at: number, version: Version): void {
  if (isHigherAt(numbers, at, version)) return;
  numbers[at] = version.stamp;
  numbers[at + 1] = version.actor;
}
