/**
 * A replica's Paxos promises: the highest ballot promised for each row. They are kept in memory only.
 *
 * Invariants: the result of `of` for a row never decreases while the process runs. It is at least every promise made
 * for the row, and at least `promisedBefore`, which covers all promises of earlier processes.
 *
 * Raising a promise is always safe, because it only makes the replica refuse more. The table relies on that in two
 * places. An evicted promise raises the slot's floor, a promise that applies to all rows of the slot. And rows with the
 * same hash (row-records.ts) share the highest of their promises.
 *
 * A slot's flush marker and its lease journal are slot-wide registers. A promise for one of them applies to every row
 * of the slot, and their own promise is at least the highest promise of any row in the slot.
 */

import { LOCAL_PREFIX } from '../../keyspace/rows/row-key.ts';
import { isSystemRow, speaksForSlot, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { FIRST_FIELD, RowRecords } from './row-records.ts';
import { compareVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/**
 * The capacity of the promise table. Promises take about 72 bytes each, and the oldest are evicted. Proposers cache
 * promised ballots for later writes (ballot-cache.ts). This table is much larger than such a cache, so that a proposer
 * has stopped using a ballot before the replica evicts its promise.
 */
const MAX_PROMISES = 1_000_000;

/** The offset of the promised ballot (a timestamp and a node id) in a row's record. */
const PROMISE_FIELD = FIRST_FIELD;

/**
 * A row's record in the promise table also caches the row's stored version, for `HeldRows` (replica/held-rows.ts). This
 * is the offset of those fields, which follow the promise. They are zero in a new record.
 */
export const HELD_FIELD = FIRST_FIELD + 2;
const FIELDS = 6;

/**
 * The offsets of the two ballots that are kept for each slot. `FLOOR` is a promise that applies to all rows of the
 * slot. `HIGHEST` is the highest promise made for any client's key. Each takes two numbers: a timestamp and a node id.
 */
const slotField = { FLOOR: 0, HIGHEST: 2 } as const;
const SLOT_FIELDS = 4;

/** Keeps the compiler from removing the reads of `touch`. */
const touched = new Float64Array(1);

export class PromiseTable {
  /**
   * The promises of single rows. Eviction spares recently used records, because an evicted promise becomes a promise
   * for all rows of its slot, which makes the replica refuse more.
   */
  readonly rows: RowRecords;
  /**
   * Holds two ballots for each slot: the promise that applies to all its rows, and the highest promise for any one row.
   * They are adjacent because every ACCEPT needs both. The array also covers LOCAL_PREFIX, the pseudo-slot in which the
   * cluster's topology is stored as a register.
   */
  private readonly slots = new Float64Array((LOCAL_PREFIX + 1) * SLOT_FIELDS);
  /** For each slot, the highest promise of a row such as a transaction record. It is kept apart because no lease covers those. */
  private readonly ofSystem = new Float64Array((LOCAL_PREFIX + 1) * 2);
  private promisedBefore: Version;
  /**
   * The highest timestamp of any promise that applies to a whole slot. Nearly all ballots are newer than this, which
   * lets `isSlotAbove` return without looking up their slot.
   */
  private highestFloor = 0;

  constructor(options: { promisedBefore: Version; limit?: number }) {
    this.promisedBefore = options.promisedBefore;
    this.rows = new RowRecords({ limit: options.limit ?? MAX_PROMISES, fields: FIELDS });
  }

  of(row: RowName): Version {
    const slot = slotOfRow(row);
    if (speaksForSlot(row)) return this.highestIn(slot);
    const own = this.ownOf(this.rows.find(row));
    const general = this.ofSlot(slot);
    return own === undefined ? general : maxVersion(own, general);
  }

  /** Returns the promise that applies to all rows of the slot. It includes every promise for a slot-wide register. */
  ofSlot(slot: number): Version {
    return maxVersion(this.promisedBefore, versionAt(this.slots, slot * SLOT_FIELDS + slotField.FLOOR));
  }

  /** Whether the row's promise is higher than the ballot. Unlike `of`, this allocates nothing for an ordinary row. */
  isAbove(row: RowName, ballot: Version): boolean {
    if (speaksForSlot(row)) return compareVersions(this.of(row), ballot) > 0;
    return this.isAboveAt(this.rows.find(row), slotOfRow(row), ballot);
  }

  /**
   * Whether the row's promise is higher than the ballot. `at` is the offset of the row's record, or -1 if it has none.
   * Requires: the row is not a slot-wide register (a flush marker or a journal).
   */
  isAboveAt(at: number, slot: number, ballot: Version): boolean {
    if (compareVersions(this.promisedBefore, ballot) > 0) return true;
    if (this.isSlotAbove(slot, ballot)) return true;
    return at >= 0 && isHigherAt(this.rows.numbers, at + PROMISE_FIELD, ballot);
  }

  /**
   * Returns the id of the node for which the row is reserved, or 0 if there is none. A row is reserved for a node that
   * was promised a ballot and can still use it. `at` is the offset of the row's record, or -1 if it has none. `held` is
   * the row's stored version.
   */
  reservedAt(at: number, slot: number, held: Version): number {
    const { numbers } = this.rows;
    if (at < 0 || !isHigherAt(numbers, at + PROMISE_FIELD, held)) return 0;
    const promise = versionAt(numbers, at + PROMISE_FIELD);
    return this.isSlotAbove(slot, promise) ? 0 : promise.actor;
  }

  /** Returns the id of the node that was promised a ballot for the row and can still use it, or 0 if there is none. */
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
    this.raiseAt(at < 0 ? this.add(row) : at, slotOfRow(row), ballot, isSystemRow(row));
  }

  /**
   * Raises the promise of the row whose record is at offset `at`. Requires: the row is not a slot-wide register (a
   * flush marker or a journal).
   */
  raiseAt(at: number, slot: number, ballot: Version, isSystem = false): void {
    this.rows.use(at);
    raiseTo(this.rows.numbers, at + PROMISE_FIELD, ballot);
    if (isSystem) raiseTo(this.ofSystem, 2 * slot, ballot);
    else raiseTo(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST, ballot);
  }

  /** Keeps `highestOfRows` above a version that is stored or claimed without a promise for its row. */
  noteVersion(slot: number, version: Version): void {
    raiseTo(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST, version);
  }

  /** Brings the promises of these rows and of their slots into the processor's cache (`RowRecords.touch`). */
  touch(rows: readonly { readonly row: RowName }[]): void {
    const { slots } = this;
    let sum = 0;
    for (const { row } of rows) sum += slots[slotOfRow(row) * SLOT_FIELDS + slotField.HIGHEST] as number;
    touched[0] = sum;
    this.rows.touch(rows);
  }

  private ownOf(at: number): Version | undefined {
    return at < 0 ? undefined : versionAt(this.rows.numbers, at + PROMISE_FIELD);
  }

  /**
   * Adds a record for a new row and returns its offset. If another row is evicted to make room, the evicted row's
   * promise becomes a promise for its whole slot.
   */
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

  /** Returns an upper bound of all promises in the slot, including slot-wide ones. */
  highestIn(slot: number): Version {
    const floor = versionAt(this.slots, slot * SLOT_FIELDS + slotField.FLOOR);
    return maxVersion(this.highestOfRows(slot), floor);
  }

  /**
   * Returns an upper bound of the promises made for single rows of the slot, ignoring promises for the slot as a whole.
   * A replica that accepts a version also promises it, so the result is an upper bound of those rows' versions too.
   */
  highestOfRows(slot: number): Version {
    const highest = versionAt(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST);
    return maxVersion(this.promisedBefore, maxVersion(highest, versionAt(this.ofSystem, 2 * slot)));
  }

  /** Whether a client's key in one of the slots [from, end) may have been promised more than the ballot. */
  isAnyKeyAbove(from: number, end: number, ballot: Version): boolean {
    const { slots } = this;
    const { stamp } = ballot;
    for (let at = from * SLOT_FIELDS + slotField.HIGHEST; at < end * SLOT_FIELDS; at += SLOT_FIELDS)
      if ((slots[at] as number) >= stamp && isHigherAt(slots, at, ballot)) return true;
    return compareVersions(this.promisedBefore, ballot) > 0;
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
