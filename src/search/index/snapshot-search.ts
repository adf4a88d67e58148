/** What the searches of one snapshot share: which keys the index answers for, and the ways to read the others. */

import { SLOT_COUNT } from '../../schema/slot.ts';
import type { Store } from '../../engine/store.ts';
import type { ByteText } from '../../util/byte-text.ts';
import type { FlushMarks } from '../../keyspace/rows/deadline-index.ts';
import { Coverage } from './coverage.ts';
import { coveredRowsOf } from './covered-rows.ts';
import { DocumentReader, DocumentScan, type TaskOf } from './document-reader.ts';
import type { StatisticsRequest } from './local-search.ts';
import type { PlanLimits } from './entries/plan-streams.ts';
import { Reading, type Sliced } from '../../keyspace/rows/reading.ts';
import type { StoredIndex } from './stored-index.ts';

export interface SearchedStore {
  readonly store: Store;
  readonly state: FlushMarks;
  /** The physical database. */
  readonly database: number;
  readonly limits: PlanLimits;
}

/** It takes its snapshot when it is constructed, and must be closed. */
export class SnapshotSearch {
  readonly reading: Reading;
  readonly coverage: Coverage;
  private readonly reader: DocumentReader;

  constructor(searched: SearchedStore, index: StoredIndex | undefined, request: StatisticsRequest) {
    const { store, state, database } = searched;
    const reading = (this.reading = new Reading(store));
    const rows = coveredRowsOf(request.search.definition);
    this.coverage = new Coverage(index, request.buckets);

    this.reader = new DocumentReader({ reading, rows, marks: state, database, nowMs: request.nowMs });
  }

  /** The timestamp of the last write of the row that was read last. */
  get stamp(): number {
    return this.reader.head.modifiedStamp;
  }

  close(): void {
    this.reading.close();
  }

  /** Returns undefined if the key holds no value of the index's type. Throws `Miss`. */
  inspect<T>(key: ByteText, task: TaskOf<T>): T | undefined {
    return this.reader.read(key, task);
  }

  /** If `visit` throws `Miss`, it gets the same key again. */
  visitKeys(
    keys: readonly (readonly [ByteText, number])[],
    visit: (key: ByteText, slot: number) => void,
  ): Sliced<void> {
    let done = 0;
    return this.reading.run(() => {
      for (let next = keys[done]; next !== undefined; next = keys[++done]) visit(next[0], next[1]);
    });
  }

  /** Runs a task on the documents of the slots that are scanned, and visits its results. */
  *scan<T>(task: TaskOf<T | undefined>, visit: (key: ByteText, slot: number, result: T) => void): Sliced<void> {
    const { coverage } = this;
    if (!coverage.scansAnySlot) return;
    let firstSlot = 0;
    let endSlot = SLOT_COUNT;
    while (firstSlot < endSlot && !coverage.scans(firstSlot)) firstSlot++;
    while (firstSlot < endSlot && !coverage.scans(endSlot - 1)) endSlot--;
    if (firstSlot === endSlot) return;
    const scan = new DocumentScan(this.reader, task, { firstSlot, endSlot, isWanted: (slot) => coverage.scans(slot) });
    yield* this.reading.run(() => {
      while (scan.next()) {
        const { key, slot, read } = scan;
        if (read !== undefined) visit(key, slot, read);
      }
    });
  }
}
