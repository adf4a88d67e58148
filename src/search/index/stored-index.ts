/**
 * One index on this node: for which keys it can be trusted, and how far its backfill has come.
 *
 * ```
 * progress   JSON: `frontier`, `position` and `severalValues`, as described below
 * ```
 *
 * Invariants:
 * - The index holds exactly what the records of its keys name, and the totals are the sums over those records.
 * - In a built slot, every key that is not pending has the record that its row gives.
 * - Distrust is recorded in memory before it is written, and trust after. So a refused write leaves memory on the safe side.
 */

import { EMPTY, latin1, textOf, utf8 } from '../../util/bytes.ts';
import { SLOT_COUNT } from '../../schema/slot.ts';
import { type Batch, lookup, type Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import { type CoveredRows, coveredRowsOf } from './covered-rows.ts';
import { kindOfRecord, RECORD_KEY_AT, recordKey, recordKind, slotOfRecord } from './index-keys.ts';
import type { IdentifiedIndex } from './local-search.ts';
import { SlotTotals } from './slot-totals.ts';
import { analysisTask } from './segments/analysis.ts';
import { type SegmentHost, SegmentSet } from './segments/segment-set.ts';
import type { DocumentTask } from './document-job.ts';
import { termsTask } from './document-tasks.ts';
import type { Indexed } from './record-header.ts';
import { FailureLog } from './failure-log.ts';

/** Where the backfill stopped within a slot. It first checks the slot's terms records, and then its rows. */
export interface Position {
  readonly slot: number;
  readonly phase: 'records' | 'rows';
  readonly after?: ByteText | undefined;
}

export interface Progress {
  /** The slots from this one on have never been built. */
  readonly frontier: number;
  readonly position?: Position | undefined;
}

/** What has changed since the backfill took its snapshot. */
export interface Changed {
  /** These keys were written, and have been indexed or marked as pending by their writes. */
  readonly keys: Set<ByteText>;
  readonly staleSlots: Set<number>;
}

export class StoredIndex implements Progress {
  readonly number: number;
  /** It changes only to a definition with the same documents. */
  identified: IdentifiedIndex;
  /** Undefined if the index has entries instead. */
  readonly segments: SegmentSet | undefined;
  readonly rows: CoveredRows;
  readonly totals = new SlotTotals();
  frontier = 0;
  position: Position | undefined = undefined;
  /** Slots whose rows have changed without the row writer, for example by a flush. They are not built. */
  readonly stale = new Set<number>();
  /** The keys, with their slots, whose writes would have had to wait for the disk to update their entries. */
  readonly pending = new Map<ByteText, number>();
  /** The attributes in which some document has had more than one term, like MongoDB's multikey flag. */
  readonly severalValues = new Set<number>();
  /** Whether the progress record must be written with the next batch. */
  isProgressUnwritten = false;
  /** Present while the backfill reads. */
  changed: Changed | undefined = undefined;
  /** No entry under DUE is earlier than this. Searches begin here, to skip the tombstones of earlier entries. */
  firstDueMs = 0;
  /** While a search looks for the first entry under DUE, the earliest deadline written since it began. */
  private newDueMs: number | undefined = undefined;
  readonly failureLog = new FailureLog();
  /** The index was dropped, or replaced by an empty one with the same number. */
  isGone = false;

  /** Without a host the index has entries. */
  constructor(number: number, identified: IdentifiedIndex, host: SegmentHost | undefined) {
    this.segments = host && new SegmentSet(host, number, identified.definition);
    this.number = number;
    this.identified = identified;
    this.rows = coveredRowsOf(identified.definition);
  }

  /** Whether every slot has been built once. */
  get isFilled(): boolean {
    return this.frontier === SLOT_COUNT;
  }

  get isComplete(): boolean {
    return this.isFilled && this.stale.size === 0;
  }

  isBuilt(slot: number): boolean {
    return slot < this.frontier && (this.stale.size === 0 || !this.stale.has(slot));
  }

  /** The task that derives what this index stores of a value. `dueMs` is the row's first deadline, or 0. */
  task(dueMs: number): DocumentTask<Indexed> {
    return (this.segments === undefined ? termsTask : analysisTask)(this.rows.definition, dueMs);
  }

  markStale(batch: Batch, slot: number): void {
    this.stale.add(slot);
    batch.put(recordKey(this.number, recordKind.STALE, slot), EMPTY);
    this.changed?.staleSlots.add(slot);
    if (this.position?.slot !== slot) return;
    this.position = undefined;
    this.isProgressUnwritten = true;
  }

  noteSeveralValues(attribute: number): void {
    if (this.severalValues.has(attribute)) return;
    this.severalValues.add(attribute);
    this.isProgressUnwritten = true;
  }

  noteDue(dueMs: number): void {
    if (dueMs < this.firstDueMs) this.firstDueMs = dueMs;
    if (this.newDueMs !== undefined && dueMs < this.newDueMs) this.newDueMs = dueMs;
  }

  /**
   * Lets one search at a time raise `firstDueMs`. It calls this when it takes its snapshot, and the returned function
   * with the earliest deadline that it has found there.
   */
  watchDue(): ((foundMs: number) => void) | undefined {
    if (this.newDueMs !== undefined) return undefined;
    this.newDueMs = Infinity;
    return (foundMs) => {
      this.firstDueMs = Math.min(foundMs, this.newDueMs ?? 0);
      this.newDueMs = undefined;
    };
  }

  putProgress(batch: Batch, { frontier, position }: Progress = this): void {
    const progress = { frontier, position, severalValues: [...this.severalValues] };
    batch.put(recordKey(this.number, recordKind.PROGRESS), utf8(JSON.stringify(progress)));
  }

  /** Reads the progress, the totals, the pending keys and the parts. Rejects with an `EngineError`. */
  async load(store: Store): Promise<void> {
    const { number } = this;
    const range = { lower: recordKey(number, recordKind.PROGRESS), upper: recordKey(number, recordKind.TERMS) };
    const cursor = store.cursor(range);
    try {
      for (let step = cursor.next(); step !== lookup.ABSENT; step = cursor.next()) {
        if (step === lookup.MISS) await cursor.load();
        else this.loadRecord(cursor.key, cursor.value);
      }
    } finally {
      cursor.close();
    }
    await this.segments?.load();
  }

  private loadRecord(key: Uint8Array, value: Uint8Array): void {
    const kind = kindOfRecord(key);
    const slot = slotOfRecord(key);
    if (kind === recordKind.PENDING) this.pending.set(latin1(key, RECORD_KEY_AT), slot);
    else if (kind === recordKind.SLOT) this.totals.load(slot, value);
    else if (kind === recordKind.STALE) this.stale.add(slot);
    else {
      const progress = JSON.parse(textOf(value)) as Progress & { severalValues: number[] };
      this.frontier = progress.frontier;
      this.position = progress.position;
      for (const attribute of progress.severalValues) this.severalValues.add(attribute);
    }
  }
}
