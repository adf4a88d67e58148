/**
 * The row writer's hook: adds the changes of a row's entries to the row's batch.
 *
 * A write never waits for an index. If the old terms record or a field in a cell is not in memory, or the document exceeds
 * the budget of a tick, the batch marks the key as pending instead. Searches read pending keys from their rows,
 * until the backfill has corrected their entries.
 */

import type { Bytes } from '../../util/bytes.ts';
import { isCorruption } from '../../engine/engine-error.ts';
import type { Batch, Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type Head, shownType } from '../../keyspace/rows/head.ts';
import { Miss } from '../../keyspace/rows/miss.ts';
import { databaseOfHead, slotOfHead, keyText } from '../../keyspace/rows/row-key.ts';
import type { WrittenRow } from '../../keyspace/rows/row-writer.ts';
import { IndexBatch, type IndexChange } from './index-batch.ts';
import { RECORD_KEY_AT, recordKind, writeRecordKey } from './index-keys.ts';
import { type Records, StoredRecords } from '../../keyspace/rows/reading.ts';
import { BEFORE_ALL_DEADLINES, firstDeadline, RowDocument } from './row-document.ts';
import { total } from './slot-totals.ts';
import type { StoredIndex } from './stored-index.ts';
import { withDeadline } from './entries/terms-record.ts';
import { offload } from '../../keyspace/rows/offload.ts';
import { isExceeded, runTask } from './document-job.ts';
import { type Indexed, NOT_INDEXED } from './record-header.ts';
import { budget, work } from '../../util/budget.ts';

/** Every search reads the pending keys. Beyond this many in one index, a key's slot becomes stale instead. */
export const MAX_PENDING_KEYS = 10_000;

/** The keys of terms records are built here unless they are long. */
const scratch = new Uint8Array(512);

/** Returns a key's terms record, which is valid within this tick. Throws `Miss`. */
export function readTerms(records: Records, index: StoredIndex, slot: number, key: ByteText): Bytes | undefined {
  const length = RECORD_KEY_AT + key.length;
  const bytes = length <= scratch.length ? scratch : new Uint8Array(length);
  return records.get(bytes, writeRecordKey(bytes, 0, index.number, recordKind.TERMS, slot, key));
}

/** The change that gives a key the entries of what was read from its row. */
export function changeOf(
  index: StoredIndex,
  key: ByteText,
  before: Bytes | undefined,
  indexed: Indexed,
  stamp: number,
): IndexChange {
  const { record, document, failure } = indexed;
  if (failure !== undefined) index.failureLog.add(key, failure);
  return { key, before, after: record, document, stamp };
}

/** A document that takes less work does not count against its batch, since its write has cost about as much. */
const SMALL_WORK = 50_000;

export class IndexWriter {
  readonly changes: IndexBatch;
  private readonly records: Records;
  private readonly before: RowDocument;
  private readonly after: RowDocument;
  private readonly onUnfinished: () => void;

  /** `onUnfinished` is called when a write leaves work for the backfill. */
  constructor(store: Store, onUnfinished: () => void) {
    this.changes = new IndexBatch(store);
    this.records = new StoredRecords(store);
    this.before = new RowDocument(this.records);
    this.after = new RowDocument(this.records);
    this.onUnfinished = onUnfinished;
  }

  /** `database` is the physical database that the indexes cover. */
  putRow(batch: Batch, indexes: readonly StoredIndex[], database: number, row: WrittenRow): void {
    const { key: head, keyLength, before, after } = row;
    if (databaseOfHead(head) !== database) return;
    let key: ByteText | undefined;
    for (const index of indexes) {
      const { rows } = index;
      if (
        (shownType(after.type) !== rows.type && shownType(before.type) !== rows.type) ||
        !rows.covers(head, keyLength)
      )
        continue;
      key ??= keyText(head, keyLength);
      const slot = slotOfHead(head);
      let change: IndexChange | undefined;
      try {
        if (index.segments?.isBehind === true) this.postpone(batch, index, slot, key);
        else change = this.changeOf(index, slot, key, row);
      } catch (thrown) {
        if (!(thrown instanceof Miss) && !isCorruption(thrown) && !isExceeded(thrown)) throw thrown;
        this.postpone(batch, index, slot, key, thrown);
      }
      if (change !== undefined) this.changes.putTerms(batch, index, slot, change);
    }
  }

  /** Returns undefined if the entries stay as they are. Throws `Miss`. */
  private changeOf(index: StoredIndex, slot: number, key: ByteText, row: WrittenRow): IndexChange | undefined {
    const { rows, pending } = index;
    const { before, after } = row;
    const dueMs = shownType(after.type) === rows.type ? firstDeadline(after) : 0;
    const isInStep = index.isBuilt(slot) && (pending.size === 0 || !pending.has(key));
    const wasCovered = row.wasLive && shownType(before.type) === rows.type;
    this.after.open(rows, row.key, row.keyLength, after, BEFORE_ALL_DEADLINES, row);
    const isSame = isInStep && wasCovered && this.isSameDocument(index, row, before);
    if (isSame && dueMs === firstDeadline(before)) return undefined;
    const hasRecord = isInStep ? wasCovered : index.totals.of(slot, total.RECORDS) > 0;
    const record = hasRecord ? readTerms(this.records, index, slot, key) : undefined;
    const stamp = after.modifiedStamp;
    if (isSame && record !== undefined && index.segments === undefined) {
      return { key, before: record, after: withDeadline(record, dueMs), document: undefined, stamp };
    }
    return changeOf(index, key, record, this.indexed(index, dueMs), stamp);
  }

  /** The large documents of one batch share the budget of a tick. Throws `Miss`, `OverBudget` and `OutOfMemory`. */
  private indexed(index: StoredIndex, dueMs: number): Indexed {
    const { after, changes } = this;
    if (!after.isDocument) return NOT_INDEXED;
    const task = index.task(dueMs);
    if (!offload.hasThread) return runTask(task, after);
    const start = budget.spent;
    try {
      return budget.within(Math.max(work.TICK - changes.spent, SMALL_WORK), after, task.run);
    } finally {
      if (budget.spent - start > SMALL_WORK) changes.spent += budget.spent - start;
    }
  }

  private isSameDocument({ rows }: StoredIndex, { key, keyLength }: WrittenRow, before: Head): boolean {
    // A head from a replica's row cache has no value.
    if (before.bytes === undefined) return false;
    this.before.open(rows, key, keyLength, before, BEFORE_ALL_DEADLINES);
    return this.after.isSameAs(this.before);
  }

  private postpone(batch: Batch, index: StoredIndex, slot: number, key: ByteText, cause?: unknown): void {
    this.onUnfinished();
    if (index.pending.size >= MAX_PENDING_KEYS && !index.pending.has(key)) {
      index.markStale(batch, slot);
      return;
    }
    this.changes.putPending(batch, index, slot, key);
    // The blocks of many writes are then read in parallel. If this read fails, so does the backfill's, which reports it.
    if (cause instanceof Miss) cause.load().catch(() => undefined);
  }
}
