/**
 * A cache of the version and type of the rows that this replica wrote most recently. With this cache, the next ACCEPT
 * or version-only (digest) read of such a row needs no lookup in the engine. The cached fields are stored beside the
 * row's Paxos promise, in the in-memory promise table.
 *
 * Two rows whose names have the same hash share a record of that table (register/row-records.ts). That is harmless for
 * three reasons:
 * - A version belongs to only one row, so any comparison of versions detects the collision.
 * - The shared promise is at least the version of either row, so nothing older is accepted.
 * - Values are never cached, but always come from the engine.
 *
 * Invariant: a write to the store that bypasses this cache invalidates all of its entries.
 */

import type { Batch, Store } from '../../engine/store.ts';
import { fieldDeadlines } from '../../keyspace/rows/deadline-index.ts';
import { Head, headFlag, isLinkedType, rowType, type RowType } from '../../keyspace/rows/head.ts';
import { HELD_FIELD } from '../register/promise-table.ts';
import type { RowRecords } from '../register/row-records.ts';

/**
 * The offsets of this cache's fields in a row's record in the promise table. `TYPE` holds the row's type plus 1, or 0
 * if the row is not cached. Its bits above TYPE_BITS hold the length of the value, which eviction counts.
 */
const heldField = { STAMP: HELD_FIELD, ACTOR: HELD_FIELD + 1, SEQUENCE: HELD_FIELD + 2, TYPE: HELD_FIELD + 3 } as const;
const TYPE_BITS = 8;

const NEEDS_MORE_THAN_HEAD = headFlag.EXPIRES | headFlag.APART | headFlag.CELLS | headFlag.LOCKED;

/** Whether the row can be overwritten by just writing a new head: it has no other records, index entries or lock. */
export function isSelfContained(head: Head): boolean {
  return (head.flags & NEEDS_MORE_THAN_HEAD) === 0 && fieldDeadlines.dueMs(head) === 0 && !isLinkedType(head.type);
}

/**
 * Whether this is a collection whose latest write was a no-op, so that its value last changed at an older version. Such
 * a row is not cached, because the cache would lose that older version, and the next no-op write would look like a
 * change.
 *
 * That matters for blocked commands such as BLPOP. Each unsuccessful attempt is a no-op write, and a change wakes the
 * client for another attempt (feeds/row-interest.ts), so the client would retry in a loop.
 */
function needsModification({ type, flags }: Head): boolean {
  return (flags & headFlag.MODIFIED) !== 0 && type !== rowType.STRING && type !== rowType.DELETED;
}

export class HeldRows {
  private readonly store: Store;
  readonly records: RowRecords;
  /**
   * The store's write count after the last write that this cache has seen. If the store's count differs, some write has
   * bypassed the cache.
   */
  private seenAt = 0;
  /**
   * Cache entries whose WAL sequence number is at most this value are invalid, because a write that bypassed the cache
   * may have overwritten their rows.
   */
  private otherWritesAt = 0;

  /**
   * `recall` puts its results in `head` and `sequence`. `head` gets the cached row's type, version and length. Its
   * modification version is not cached and is set to the row's version, which is usually the same. `sequence` is the WAL sequence
   * number that must be durable before the replica may reveal that version.
   */
  readonly head = new Head();
  sequence = 0;

  /** `records` is the promise table's per-row storage, in which this cache keeps its fields. */
  constructor(store: Store, records: RowRecords) {
    this.store = store;
    this.records = records;
  }

  /**
   * Whether a row is cached. `at` is the offset of the row's record in the promise table, or -1 if the row has no
   * record. If the row is cached, the method sets `head` and `sequence`.
   */
  recall(at: number): boolean {
    this.noteOtherWrites();
    if (at < 0) return false;
    const { numbers } = this.records;
    const type = numbers[at + heldField.TYPE] as number;
    const sequence = numbers[at + heldField.SEQUENCE] as number;
    if (type === 0 || sequence <= this.otherWritesAt) return false;
    const { head } = this;
    head.type = ((type & ((1 << TYPE_BITS) - 1)) - 1) as RowType;
    head.valueEnd = type >> TYPE_BITS;
    head.stamp = head.modifiedStamp = numbers[at + heldField.STAMP] as number;
    head.actor = head.modifiedActor = numbers[at + heldField.ACTOR] as number;
    this.sequence = sequence;
    return true;
  }

  /**
   * Invalidates the cache if the store has had writes that bypassed it. Must be called before each write that will be
   * passed to `remember`.
   */
  noteOtherWrites(): void {
    const { writeCount } = this.store;
    if (writeCount === this.seenAt) return;
    this.seenAt = writeCount;
    this.otherWritesAt = this.store.lastSequence;
  }

  /**
   * Writes node-local records, which belong to no slot. They cannot change a row, so the cache stays valid. Throws
   * `EngineError`.
   */
  writeLocalRecords(batch: Batch): void {
    this.noteOtherWrites();
    this.store.write(batch);
    this.seenAt = this.store.writeCount;
  }

  /**
   * Caches the head that was just written for a row. `at` is the offset of the row's record in the promise table. If
   * `at` is -1, the row has no record and is not cached.
   */
  remember(at: number, head: Head, sequence: number): void {
    this.seenAt = this.store.writeCount;
    if (at < 0) return;
    const { numbers } = this.records;
    numbers[at + heldField.STAMP] = head.stamp;
    numbers[at + heldField.ACTOR] = head.actor;
    numbers[at + heldField.SEQUENCE] = sequence;
    const type = (head.type + 1) | ((head.valueEnd - head.valueStart) << TYPE_BITS);
    numbers[at + heldField.TYPE] = isSelfContained(head) && !needsModification(head) ? type : 0;
  }
}
