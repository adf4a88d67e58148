/**
 * A replica's Paxos promises: the highest ballot promised for each row. They are kept in memory only.
 *
 * Invariants: the result of `of` for a row never decreases while the process runs. It is at least every promise made
 * for the row, and at least `promisedBefore`, which covers all promises of earlier processes.
 *
 * Raising a promise is always safe, because it only makes the replica refuse more. The table relies on this twice. An
 * evicted promise raises the slot's floor, a promise that applies to all rows of the slot. And rows with the same hash
 * (row-records.ts) share the highest of their promises.
 *
 * A slot's flush marker and its lease journal are slot-wide registers. A promise for one of them applies to every row
 * of the slot, and their own promise is at least the highest promise of any row in the slot.
 */

import { LOCAL_PREFIX } from '../../keyspace/rows/row-key.ts';
import { speaksForSlot, slotOfRow, type RowName } from '../../keyspace/rows/row-name.ts';
import { FIRST_FIELD, RowRecords } from './row-records.ts';
import { compareVersions, maxVersion, type Version } from '../../keyspace/versions/version.ts';

/** Promises take about 72 bytes each. The oldest are evicted, but ballot caches have dropped them by then. */
const MAX_PROMISES = 1_000_000;

/** Offset of the promise (a stamp and an actor) in a record. */
const PROMISE_FIELD = FIRST_FIELD;

/** Offset of the fields that `HeldRows` keeps in the same record. They are zero for a new row. */
export const HELD_FIELD = FIRST_FIELD + 2;
const FIELDS = 6;

/** Each slot has two versions (stamp and actor): the promise for all its rows, and the highest promise for any one. */
const slotField = { FLOOR: 0, HIGHEST: 2 } as const;
const SLOT_FIELDS = 4;

export class PromiseTable {
  /** Eviction spares recently used records, because an evicted promise is raised for all rows of its slot. */
  readonly rows: RowRecords;
  /**
   * Holds the `slotField`s side by side, since every ACCEPT needs both. The topology register uses slot LOCAL_PREFIX.
   */
  private readonly slots = new Float64Array((LOCAL_PREFIX + 1) * SLOT_FIELDS);
  private promisedBefore: Version;
  /** The highest stamp of any slot's floor. Nearly all ballots are newer, so their slot's floor need not be read. */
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

  /** Whether the row's promise is higher than the ballot. Unlike `of`, this allocates nothing for an ordinary row. */
  isAbove(row: RowName, ballot: Version): boolean {
    if (speaksForSlot(row)) return compareVersions(this.of(row), ballot) > 0;
    return this.isAboveAt(this.rows.find(row), slotOfRow(row), ballot);
  }

  /** Whether an ordinary (not slot-wide) row's promise is higher than the ballot. `at` is its record, or -1. */
  isAboveAt(at: number, slot: number, ballot: Version): boolean {
    if (compareVersions(this.promisedBefore, ballot) > 0) return true;
    if (this.isSlotAbove(slot, ballot)) return true;
    return at >= 0 && isHigherAt(this.rows.numbers, at + PROMISE_FIELD, ballot);
  }

  /**
   * Returns the actor for which the row is reserved, or 0. A row is reserved for an actor that was promised a ballot
   * and can still use it. `at` is the row's record, or -1 if it has none; `held` is its stored version.
   */
  reservedAt(at: number, slot: number, held: Version): number {
    const { numbers } = this.rows;
    if (at < 0 || !isHigherAt(numbers, at + PROMISE_FIELD, held)) return 0;
    const promise = versionAt(numbers, at + PROMISE_FIELD);
    return this.isSlotAbove(slot, promise) ? 0 : promise.actor;
  }

  /** Returns the actor that holds a usable promise for the row, or 0. */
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

  /** Raises the promise of an ordinary (not slot-wide) row whose record is `at`. */
  raiseAt(at: number, slot: number, ballot: Version): void {
    this.rows.use(at);
    raiseTo(this.rows.numbers, at + PROMISE_FIELD, ballot);
    raiseTo(this.slots, slot * SLOT_FIELDS + slotField.HIGHEST, ballot);
  }

  /** Prefetches the slot's memory that `raiseAt` will write. The result has no meaning. */
  touch(slot: number): number {
    return this.slots[slot * SLOT_FIELDS + slotField.HIGHEST] as number;
  }

  private ownOf(at: number): Version | undefined {
    return at < 0 ? undefined : versionAt(this.rows.numbers, at + PROMISE_FIELD);
  }

  /** Adds a record for a new row. If that evicts another row, its promise becomes a promise for its whole slot. */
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

  /** Returns an upper bound of the promises, and so of the accepted versions, of the slot's ordinary rows. */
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
