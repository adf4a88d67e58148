/**
 * What an owner remembers of the rows that it wrote last, next to their promises: version and type, so that the next
 * ACCEPT or digest need not ask the engine.
 *
 * Two rows whose names have the same hash (row-records.ts) share a record. That is harmless: a version belongs to one
 * row only, so whoever compares versions notices; the shared promise is at least what either row holds, so nothing
 * older is accepted; and a state always comes from the engine.
 *
 * Invariant: nothing remembered is used after a write to the store that was not reported here.
 */

import type { Batch, Store } from '../../engine/store.ts';
import { fieldDeadlines } from '../../keyspace/rows/deadline-index.ts';
import { Head, headFlag, type RowType } from '../../keyspace/rows/head.ts';
import { HELD_FIELD } from '../register/promise-table.ts';
import type { RowRecords } from '../register/row-records.ts';

/** Fields of a record. `TYPE`: the row's type plus 1; 0: nothing is remembered. */
const heldField = { STAMP: HELD_FIELD, ACTOR: HELD_FIELD + 1, SEQUENCE: HELD_FIELD + 2, TYPE: HELD_FIELD + 3 } as const;

const NEEDS_MORE_THAN_HEAD = headFlag.EXPIRES | headFlag.APART | headFlag.CELLS | headFlag.LOCKED;

/** Whether a new head is all that has to be written in its place: no other record and no lock belongs to it. */
export function isSelfContained(head: Head): boolean {
  return (head.flags & NEEDS_MORE_THAN_HEAD) === 0 && fieldDeadlines.dueMs(head) === 0;
}

export class HeldRows {
  private readonly store: Store;
  readonly records: RowRecords;
  /** The store's write count when all writes were last accounted for. */
  private seenAt = 0;
  /** What was written up to here may have been overwritten by others. */
  private otherWritesAt = 0;

  /**
   * Results of `recall`: type and version, which is taken for that of the last modification too, as it mostly is; and
   * the sequence that must be durable before the version may be revealed.
   */
  readonly head = new Head();
  sequence = 0;

  /** `records`: those of the promises. */
  constructor(store: Store, records: RowRecords) {
    this.store = store;
    this.records = records;
  }

  /** Whether the row with this record (-1: it has none) is remembered; then the fields describe it. */
  recall(at: number): boolean {
    this.noteOtherWrites();
    if (at < 0) return false;
    const { numbers } = this.records;
    const type = numbers[at + heldField.TYPE] as number;
    const sequence = numbers[at + heldField.SEQUENCE] as number;
    if (type === 0 || sequence <= this.otherWritesAt) return false;
    const { head } = this;
    head.type = (type - 1) as RowType;
    head.stamp = head.modifiedStamp = numbers[at + heldField.STAMP] as number;
    head.actor = head.modifiedActor = numbers[at + heldField.ACTOR] as number;
    this.sequence = sequence;
    return true;
  }

  /** To be called before a write that is reported here: notices writes of others since the last one. */
  noteOtherWrites(): void {
    const { writeCount } = this.store;
    if (writeCount === this.seenAt) return;
    this.seenAt = writeCount;
    this.otherWritesAt = this.store.lastSequence;
  }

  /** Writes records that belong to no row of a slot, so that all stays remembered. Throws `EngineError`. */
  writeBeside(batch: Batch): void {
    this.noteOtherWrites();
    this.store.write(batch);
    this.seenAt = this.store.writeCount;
  }

  /** The row with this record (-1: it has none) was just written, as the store's last record, with this head. */
  remember(at: number, head: Head, sequence: number): void {
    this.seenAt = this.store.writeCount;
    if (at < 0) return;
    const { numbers } = this.records;
    numbers[at + heldField.STAMP] = head.stamp;
    numbers[at + heldField.ACTOR] = head.actor;
    numbers[at + heldField.SEQUENCE] = sequence;
    numbers[at + heldField.TYPE] = isSelfContained(head) ? head.type + 1 : 0;
  }
}
